use std::time::Duration;

use belay_cache::index::{Index, WorkloadKey};
use belay_cache::populate::{WatchHealth, WatchNeeds, start_watches};
use belay_client::tasks::Tasks;
use belay_client::testing::{ApiServer, Kind, RecordedRequest, Reply};
use belay_client::watch::WatchMetrics;
use belay_config::{DefaultPolicy, DeletionCost, testing};
use belay_holds::view::NodeView;
use belay_holds::view::surge::SURGE_ANNOTATION;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::options::empty_cluster;

fn feed() -> CostFeed {
    let costs = DeletionCostCache::new(empty_cluster(&DeletionCost::default()));
    CostFeed::new(costs, CostExclusions::default())
}

#[test]
fn strings_are_shared_across_pods_and_caches() {
    let interner = Interner::default();
    let feed = feed();
    let project_and_intern = |name: &str| {
        let pod: PodSubset = serde_json::from_value(json!({
            "metadata": {"namespace": "shop", "name": name, "uid": name, "labels": {"pod-template-hash": "abc"},
                "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-abc", "uid": "set",
                    "controller": true}]},
            "spec": {"nodeName": "n1"},
        }))
        .unwrap();
        let mut view = belay_cache::project::pod(&pod, true);
        let mut known = project::pod(&pod, &CostExclusions::default(), Clock::wall());
        let before = (view.clone(), known.clone());
        interner.pod(&mut view);
        feed.intern_pod(&mut known, Some(&view), &interner);
        assert_eq!(
            (&view, &known),
            (&before.0, &before.1),
            "interning changes no value"
        );
        (view, known)
    };
    let ((first_view, first_cost_pod), (second_view, second_cost_pod)) =
        (project_and_intern("web-1"), project_and_intern("web-2"));
    let texts = |view: &PodView| {
        [
            view.node.clone(),
            view.replica_set.clone(),
            view.template_hash.clone(),
        ]
    };
    let pairs = texts(&first_view)
        .into_iter()
        .zip(texts(&second_view))
        .map(|(first_view, other)| first_view.zip(other).unwrap());
    for (first_view, other) in
        pairs.chain([(first_view.namespace.clone(), second_view.namespace.clone())])
    {
        assert!(Arc::ptr_eq(&first_view, &other), "{first_view}");
    }
    let pod = &first_cost_pod.pod;
    let pairs = [
        (&first_view.namespace, &pod.namespace),
        (&first_view.name, &pod.name),
        (&first_view.uid, &pod.uid),
        (
            first_view.node.as_ref().unwrap(),
            pod.node.as_ref().unwrap(),
        ),
        (
            first_view.replica_set.as_ref().unwrap(),
            pod.set.as_ref().unwrap(),
        ),
    ];
    for (view, known) in pairs {
        assert!(Arc::ptr_eq(view, known), "{view}");
    }
    assert!(Arc::ptr_eq(&first_cost_pod.labels, &second_cost_pod.labels));
    // A pod that is only in the deletion cost cache, and a node.
    let mut alone = second_cost_pod.clone();
    alone.pod.node = Some("n1".into());
    feed.intern_pod(&mut alone, None, &interner);
    let mut node = NodeView {
        name: "n1".into(),
        ..NodeView::default()
    };
    interner.node(&mut node);
    for name in [alone.pod.node.as_ref().unwrap(), &node.name] {
        assert!(Arc::ptr_eq(name, first_view.node.as_ref().unwrap()));
    }
}

#[test]
fn node_labels_are_unchanged_and_shared() {
    let interner = Interner::default();

    let [one, other] = ["n1", "n2"].map(|name| {
        let node =
            serde_json::from_value(json!({"metadata": {"name": name, "labels": {"zone": "a"}}}))
                .unwrap();
        let projected = project::node(&node, Clock::wall());
        let mut facts = projected.clone();
        intern_node(&mut facts, &interner);
        assert_eq!(facts, projected);
        facts.topology
    });
    let ((key, value), (same_key, same_value)) =
        one.first_key_value().zip(other.first_key_value()).unwrap();
    assert!(Arc::ptr_eq(key, same_key) && Arc::ptr_eq(value, same_value));
}

fn list(items: &[Value]) -> Reply {
    Reply::Json(
        json!({"kind": "List", "apiVersion": "v1", "metadata": {"resourceVersion": "1"}, "items": items}),
    )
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
                metrics: WatchMetrics::default(),
                stop: stop.clone(),
            };
            let options = &config.deletion_cost;
            let costs = cost.then(|| DeletionCostCache::new(empty_cluster(options)));
            let exclusions = CostExclusions::new(config.rules("belay-system"), &[], &[]);
            let feed = costs.clone().map(|costs| CostFeed::new(costs, exclusions));
            let needs = WatchNeeds::from_config(&config);
            let index = Index::new(Vec::new());
            let resources = Resources::default();
            let WatchHealth {
                holds,
                second: cost_health,
            } = start_watches(&watches, &index, &resources, &needs, feed);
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
