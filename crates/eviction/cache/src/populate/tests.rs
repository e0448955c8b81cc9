//! Tests for the started watches, against a fake API server.

use std::time::Duration;

use belay_busy_rules::OwnerLookup;
use belay_cost_ranking::cluster::Cluster;
use belay_holds::view::GroupKind;
use belay_holds::view::surge::SURGE_ANNOTATION;
use belay_config::DefaultPolicy;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::index::{BusyFacts, PodKey, WorkloadKey};
use belay_metrics::Metrics;
use belay_client::tasks::Tasks;
use crate::testing;
use belay_client::testing::{ApiServer, Kind, RecordedRequest, Reply};

const RULES: &str = "
- name: runner
  namespaces: [ci, shut]
  podSelector: {matchLabels: {app: runner}, matchExpressions: [{key: tier, operator: NotIn, values: [test]}]}
  owner: {group: ci.example, kind: Runner}
  linkedPods: {labelKey: job-of}
  states: [{state: Busy, when: owner.status.busy || linked.size() > 0}]
- name: member
  podSelector: {matchExpressions: [{key: member, operator: Exists}]}
  owner: {group: ci.example, kind: Pool, through: {group: gone.example, kind: Set}}
  states: [{state: Busy, when: owner.status.busy}]
- name: plain
  podSelector: {matchLabels: {app: plain}}
  states: [{state: Busy, when: 'true'}]
";

fn pod(namespace: &str, name: &str, labels: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": namespace, "name": name, "uid": format!("{namespace}/{name}"), "resourceVersion": "1",
            "labels": labels, "creationTimestamp": "2026-11-30T12:00:00Z",
            "ownerReferences": [{"apiVersion": "ci.example/v2", "kind": "Runner", "name": "r", "uid": "r-1",
                "controller": true}]}})
}

fn list(items: &[Value]) -> Reply {
    Reply::Json(
        json!({"kind": "List", "apiVersion": "v1", "metadata": {"resourceVersion": "1"}, "items": items}),
    )
}

/// Responds to list requests by label selector. Watches receive no events.
fn respond(request: &RecordedRequest) -> Reply {
    let query = |key: &str| request.query.get(key).map(String::as_str);
    if query("watch").is_some() {
        return Reply::Hang;
    }
    match (
        request.method_and_path.as_str(),
        query("labelSelector").unwrap_or_default(),
    ) {
        ("GET /api/v1/pods", "app=runner,tier notin (test)") => list(&[
            pod("ci", "one", &json!({"app": "runner"})),
            pod("other", "one", &json!({"app": "runner"})),
            pod("shut", "one", &json!({"app": "runner"})),
        ]),
        ("GET /api/v1/pods", "job-of") => list(&[pod("ci", "job", &json!({"job-of": "one"}))]),
        ("GET /api/v1/pods", "member" | "app=plain") => list(&[]),
        ("GET /apis/ci.example/v2/runners", "") => {
            list(&[json!({"apiVersion": "ci.example/v2", "kind": "Runner",
            "metadata": {"namespace": "ci", "name": "r", "uid": "r-1"}, "status": {"busy": true, "more": 1}})])
        }
        ("GET /apis/ci.example/v1/pools", "") => Reply::Status(403, "pools is forbidden"),
        _ => Reply::Status(404, "there is no such thing"),
    }
}

#[tokio::test]
async fn rule_inputs_are_watched_and_denial_affects_only_that_rule() {
    let api = ApiServer::start(respond).await;
    let (rules, selectors) = testing::rules(RULES);
    let (index, selectors, stop) = (
        Index::new(rules),
        Arc::new(selectors),
        CancellationToken::new(),
    );
    let watches = Watches {
        client: api.client.clone(),
        tasks: Tasks::new(stop.clone()),
        metrics: Arc::new(Metrics::default()),
        stop: stop.clone(),
    };
    let resources = Resources::default();
    let rules = Rules {
        excluded_namespaces: vec!["kube-system".to_owned(), "shut".to_owned()],
        ..Rules::default()
    };
    let health = watch_busy_inputs(&watches, &index, &resources, &selectors, &rules);
    let wait_for_sync = async {
        while !health.are_governed_pods_synced()
            || health.inputs_ready(0).is_err()
            || health.inputs[1].iter().any(|one| one.settled().is_err())
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), wait_for_sync)
        .await
        .expect("the caches did not sync");

    let governed = |namespace: &str| {
        index.busy(
            &PodKey::new(namespace, "one"),
            |BusyFacts { governed, .. }| {
                governed.map(|governed| {
                    let owner = match governed.inputs.owner {
                        OwnerLookup::Owner(owner) => owner.object.clone(),
                        OwnerLookup::Missing | OwnerLookup::NotConfigured => Value::Null,
                    };
                    (governed.rule_index, owner, governed.inputs.linked.len())
                })
            },
        )
    };
    assert_eq!(
        governed("ci"),
        Some((0, json!({"status": {"busy": true}}), 1)),
        "only the fields that the rule reads"
    );
    assert_eq!(
        governed("other"),
        None,
        "the pod's rule does not apply to this namespace"
    );
    assert_eq!(governed("shut"), None, "an excluded namespace");

    assert_eq!(
        (
            health.pods.len(),
            health.inputs.iter().map(Vec::len).collect::<Vec<_>>()
        ),
        (3, vec![2, 2, 0])
    );
    let error = health.inputs_ready(1).unwrap_err();
    assert!(
        error.contains("Pool.ci.example") && error.contains("pools is forbidden"),
        "{error}"
    );
    assert_eq!(
        health.inputs_ready(2),
        Ok(()),
        "the rule has no other inputs"
    );
    let served = |group: &str, kind: &str| resources.get(&GroupKind::new(group, kind)).is_some();
    assert!(served("ci.example", "Runner") && served("ci.example", "Pool"));
    assert!(
        !served("gone.example", "Set") && health.inputs[1].iter().any(Health::is_synced),
        "a kind that is not served is treated as synced"
    );

    let requests = api.take_requests();
    assert!(
        requests
            .iter()
            .all(|request| request.method_and_path.starts_with("GET ")),
        "nothing is written"
    );
    let lists_all = |request: &&RecordedRequest| {
        request.method_and_path == "GET /api/v1/pods"
            && !request.query.contains_key("labelSelector")
    };
    assert_eq!(
        requests.iter().filter(lists_all).count(),
        0,
        "no rule lists pods without a selector"
    );
    stop.cancel();
}

#[test]
fn unparsable_policy_is_invalid_and_unparsable_hold_is_skipped() {
    let guarded = |spec: Value| {
        serde_json::from_value::<DeserializeGuard<HandoverPolicy>>(json!({
            "apiVersion": "belay.dev/v1alpha1", "kind": "HandoverPolicy",
            "metadata": {"namespace": "ci", "name": "web", "uid": "h", "generation": 3}, "spec": spec,
        }))
        .unwrap()
    };
    let good = policy(&guarded(json!({"targetRef": {"name": "web"}})));
    assert!(
        matches!(&good.target, PolicyTarget::Name(name) if name == "web"),
        "{:?}",
        good.target
    );
    let newer = policy(&guarded(
        json!({"targetRef": {"name": "web"}, "handover": "Teleport"}),
    ));
    assert!(
        matches!(&newer.target, PolicyTarget::Invalid(problem) if problem.contains("Teleport")),
        "{:?}",
        newer.target
    );
    assert_eq!(
        (
            newer.view.name.as_str(),
            newer.uid.as_str(),
            newer.generation
        ),
        ("web", "h", 3),
        "an unparsable policy keeps its metadata, so that its status can be written"
    );

    let guarded = |reason: &str| {
        serde_json::from_value::<DeserializeGuard<EvictionHold>>(json!({
            "apiVersion": "belay.dev/v1alpha1", "kind": "EvictionHold",
            "metadata": {"namespace": "ci", "name": "w", "uid": "e"},
            "spec": {"victim": {"name": "w", "uid": "p"}, "reason": reason, "requestedAt": "2026-11-30T12:00:00Z",
                "deadline": "2026-11-30T13:00:00Z"},
        }))
        .unwrap()
    };
    assert_eq!(
        hold(&guarded("Retire")).map(|hold| hold.name),
        Some("w".to_owned())
    );
    assert_eq!(hold(&guarded("Moonlight")), None);
}

/// The kinds that Karpenter and KEDA add to a cluster.
const ADDON_KINDS: &[Kind] = &[
    Kind::cluster_scoped(["karpenter.sh", "v1", "NodeClaim", "nodeclaims"]),
    Kind::cluster_scoped(["karpenter.sh", "v1", "NodePool", "nodepools"]),
    Kind::namespaced(["keda.sh", "v1alpha1", "ScaledObject", "scaledobjects"]),
];

/// A surge record, which marks a handover in progress.
const SURGE: &str =
    r#"{"workload": "d", "base": 1, "floor": 1, "surge": 1, "since": "2026-11-30T12:00:00Z"}"#;

/// Serves a cluster with one Karpenter node and one pod of a KEDA-scaled workload. Watches receive no events.
fn one_of_each(request: &RecordedRequest) -> Reply {
    if request.query.contains_key("watch") {
        return Reply::Hang;
    }
    let owner = json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": "s", "controller": true}]);
    let objects = match request.method_and_path.as_str() {
        "GET /api/v1/pods" => {
            json!({"metadata": {"namespace": "ci", "name": "web-1", "uid": "p", "labels": {"app": "web"},
            "ownerReferences": owner}, "spec": {"nodeName": "n1"}, "status": {"phase": "Running"}})
        }
        "GET /api/v1/nodes" => {
            json!({"metadata": {"name": "n1", "labels": {"karpenter.sh/nodepool": "default"}}})
        }
        "GET /apis/apps/v1/replicasets" => {
            json!({"metadata": {"namespace": "ci", "name": "web", "uid": "s"}})
        }
        "GET /apis/policy/v1/poddisruptionbudgets" => {
            json!({"metadata": {"namespace": "ci", "name": "web"},
            "spec": {"selector": {}}, "status": {"disruptionsAllowed": 0, "currentHealthy": 1, "desiredHealthy": 1,
                "expectedPods": 1}})
        }
        "GET /apis/karpenter.sh/v1/nodeclaims" => {
            json!({"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim",
            "metadata": {"name": "c"}, "status": {"nodeName": "n1", "conditions": [{"type": "Drifted", "status": "True"}]}})
        }
        "GET /apis/karpenter.sh/v1/nodepools" => {
            json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool",
            "metadata": {"name": "default"}, "spec": {"disruption": {"consolidateAfter": "Never"}}})
        }
        "GET /apis/apps/v1/deployments" => {
            json!({"metadata": {"namespace": "ci", "name": "web", "uid": "d",
            "annotations": {SURGE_ANNOTATION: SURGE}}})
        }
        "GET /apis/autoscaling/v2/horizontalpodautoscalers" => {
            json!({"metadata": {"namespace": "ci", "name": "horizontal"},
            "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 3}})
        }
        "GET /apis/keda.sh/v1alpha1/scaledobjects" => {
            json!({"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject",
            "metadata": {"namespace": "ci", "name": "scaled"}, "spec": {"scaleTargetRef": {"name": "web"}}})
        }
        _ => return list(&[]),
    };
    list(&[objects])
}

/// The kinds that are listed for eviction holds.
const ALL: &[&str] = &[
    "pods",
    "nodes",
    "replicasets",
    "deployments",
    "evictionholds",
    "handoverpolicies",
    "horizontalpodautoscalers",
];
// If ScaledObjects are not served, readiness still waits for discovery to confirm that.
const SCALED: (&str, &str) = ("scaledobject.keda.sh", "scaledobjects");
const OBSTACLES: [&str; 2] = ["persistentvolumeclaims", "statefulsets"];
const TERMINATIONS: [&str; 2] = [
    "spot interruptions",
    "nodeclaim.karpenter.sh for node terminations",
];
const COSTS: &[&str] = &["poddisruptionbudgets", "nodeclaims", "nodepools"];
const RANKED: &[&str] = &["pods", "nodes", "replicasets"];
const BUSY: &[&str] = &["pods", "evictionholds"];

#[tokio::test]
#[expect(clippy::too_many_lines, reason = "one table of cases")]
async fn each_needed_kind_is_listed_exactly_once() {
    // Columns: [eviction hold, busy hints, deletion costs], the listed kinds, and the kinds that decisions wait for.
    let table: [([bool; 3], &[&str], &[&str]); 8] = [
        // The webhook still responds and becomes ready.
        ([false, false, false], ALL, ALL),
        ([true, false, false], ALL, ALL),
        (
            [false, true, false],
            &["pods", "nodes", "evictionholds"],
            BUSY,
        ),
        ([true, true, false], ALL, ALL),
        ([false, false, true], RANKED, &[]),
        ([true, false, true], ALL, ALL),
        (
            [false, true, true],
            &["pods", "nodes", "replicasets", "evictionholds"],
            BUSY,
        ),
        ([true, true, true], ALL, ALL),
    ];
    for ([hold, busy, cost], expected, needed) in table {
        for has_addons in [true, false] {
            let label = format!("hold {hold}, busy {busy}, cost {cost}, others {has_addons}");
            let api =
                ApiServer::serving(if has_addons { ADDON_KINDS } else { &[] }, one_of_each).await;
            let rules = "[{name: plain, podSelector: {matchLabels: {app: x}}, states: [{state: Busy, when: 'true'}]}]";
            let config = testing::config(&format!(
                "evictionHold: {{enabled: {hold}}}\nbusyHints: {{enabled: {busy}, rules: {rules}}}\n\
                 deletionCost: {{enabled: {cost}}}"
            ));
            let stop = CancellationToken::new();
            let watches = Watches {
                client: api.client.clone(),
                tasks: Tasks::new(stop.clone()),
                metrics: Arc::new(Metrics::default()),
                stop: stop.clone(),
            };
            let options = &config.deletion_cost;
            let costs = cost.then(|| {
                DeletionCostCache::new(Cluster::new(options.options(), options.initial_pause()))
            });
            let exclusions = CostExclusions::new(config.rules("belay-system"), &[], &[]);
            let needs = WatchNeeds::from_config(&config, costs.clone(), exclusions);
            let index = Index::new(Vec::new());
            let resources = Resources::default();
            let WatchHealth {
                holds,
                costs: cost_health,
            } = start_watches(&watches, &index, &resources, &needs);
            let names = |health: &[Health]| {
                health
                    .iter()
                    .map(|one| one.what.to_lowercase())
                    .collect::<Vec<_>>()
            };
            let hands_over = expected.len() == ALL.len();
            let handover_only = [
                SCALED.0,
                "poddisruptionbudgets for the default policy",
                "protected namespaces",
                "rollout.argoproj.io",
            ]
            .into_iter()
            .chain(OBSTACLES)
            .filter(|_| hands_over);
            let with_namespaces = |name: &&'static str| {
                [*name]
                    .into_iter()
                    .chain((*name == "evictionholds").then_some("namespaces"))
            };
            let with_terminations = |name| {
                [name].into_iter().chain(
                    TERMINATIONS
                        .into_iter()
                        .filter(move |_| name == "namespaces"),
                )
            };
            assert_eq!(
                names(&holds),
                needed
                    .iter()
                    .flat_map(with_namespaces)
                    .flat_map(with_terminations)
                    .chain(handover_only)
                    .collect::<Vec<_>>(),
                "{label}"
            );
            assert_eq!(
                names(&cost_health),
                if cost { RANKED } else { &[] },
                "{label}"
            );
            let mut health = [holds, cost_health].concat();
            if let Some(costs) = &costs {
                health.extend(watch_cost_inputs(&watches, &resources, costs));
            }
            let wait_for_sync = belay_client::watch::synced(&health, &stop);
            assert!(
                tokio::time::timeout(Duration::from_secs(20), wait_for_sync)
                    .await
                    .expect("the caches did not sync")
            );

            let mut expected: Vec<_> = expected.iter().flat_map(with_namespaces).collect();
            let terminations = [Some("events"), has_addons.then_some("nodeclaims")]
                .into_iter()
                .flatten();
            expected.extend(terminations.filter(|_| !needed.is_empty()));
            expected.extend(OBSTACLES.into_iter().filter(|_| hands_over));
            // The default policy has its own watches, because a missing permission for them must stop nothing else.
            expected.extend(
                ["namespaces", "poddisruptionbudgets"]
                    .into_iter()
                    .filter(|_| hands_over),
            );
            expected.extend((hands_over && has_addons).then_some(SCALED.1));
            expected.extend(cost.then_some("replicationcontrollers"));
            expected.extend((cost && !hands_over).then_some("deployments"));
            match (cost, has_addons) {
                (true, true) => expected.extend(COSTS),
                (true, false) => expected.push(COSTS[0]),
                (false, _) => {}
            }
            let listed = lists(&api, expected.len()).await;
            let mut listed: Vec<_> = listed
                .iter()
                .map(|path| path.rsplit('/').next().unwrap())
                .collect();
            listed.sort_unstable();
            expected.sort_unstable();
            assert_eq!(listed, expected, "{label}");
            let governing = index.with_workload(
                &WorkloadKey::new("ci", "web"),
                &DefaultPolicy::default(),
                |workload, _, _| Some(workload?.autoscaler?.object.name.clone()),
            );
            let expected = if has_addons { "scaled" } else { "horizontal" };
            assert_eq!(
                governing,
                hands_over.then(|| Some(expected.to_owned())),
                "{label}"
            );

            let Some(costs) = costs else { continue };
            costs.read(|cluster| {
                assert_eq!(
                    cluster.known_set_of("ci", "web-1"),
                    Some(Some("s")),
                    "{label}"
                );
                assert!(cluster.set("s").is_some(), "{label}");
                let node = cluster.node("n1").expect("node n1 is cached");
                assert_eq!(
                    (node.drifted, node.keep.is_some()),
                    (has_addons, has_addons),
                    "{label}"
                );
            });
            stop.cancel();
        }
    }
}

/// Waits for `count` list requests and returns them. Syncing is not enough, because it does not wait for every kind.
async fn lists(api: &ApiServer, count: usize) -> Vec<String> {
    let (started, mut listed) = (std::time::Instant::now(), Vec::new());
    while listed.len() < count && started.elapsed() < Duration::from_secs(20) {
        listed.extend(
            api.take_requests()
                .into_iter()
                .filter(|request| !request.query.contains_key("watch"))
                .map(|asked| asked.method_and_path),
        );
        tokio::task::yield_now().await;
    }
    listed
}
