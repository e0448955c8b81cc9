//! Tests `belay explain node`.

use std::sync::atomic::{AtomicBool, Ordering};

use belay_decide::cost::COST_ANNOTATION as COST;
use belay_decide::ownership::MANAGED_ANNOTATION as MANAGED;

use super::*;
use belay_cluster::project;
use belay_cluster::project::cost::CostExclusions;
use belay_cluster::testing::{Kind, RecordedRequest};

const ALL_PODS: &str = "GET /api/v1/pods";
const ALL_SETS: &str = "GET /apis/apps/v1/replicasets";
const CONTROLLERS: &str = "GET /api/v1/replicationcontrollers";
const ALL_DEPLOYMENTS: &str = "GET /apis/apps/v1/deployments";
const BUDGETS: &str = "GET /apis/policy/v1/poddisruptionbudgets";
const CLAIMS: &str = "GET /apis/karpenter.sh/v1/nodeclaims";
const POOLS: &str = "GET /apis/karpenter.sh/v1/nodepools";

/// The kinds that Karpenter installs.
const KARPENTER: &[Kind] = &[
    Kind::cluster_scoped(["karpenter.sh", "v1", "NodeClaim", "nodeclaims"]),
    Kind::cluster_scoped(["karpenter.sh", "v1", "NodePool", "nodepools"]),
];

/// The objects and responses of a mock API server.
#[derive(Clone, Default)]
struct MockCluster {
    objects: BTreeMap<&'static str, Vec<Value>>,
    replies: BTreeMap<&'static str, Reply>,
    has_karpenter: bool,
}

fn merged(mut value: Value, merge: &Value) -> Value {
    json_patch::merge(&mut value, merge);
    value
}

fn belay_cost(value: &str) -> Value {
    json!({"metadata": {"annotations": {COST: value, MANAGED: json!({COST: value}).to_string()}}})
}

fn annotated(key: &str, value: &str) -> Value {
    json!({"metadata": {"annotations": {key: value}}})
}

impl MockCluster {
    /// Creates three nodes in the pool `default`: `n1` with one `web` pod, `n2` with two `web` pods and one `api` pod,
    /// and `n3` with one `web` pod and two `api` pods.
    fn new() -> Self {
        let mut scene = Self::default();
        for name in ["n1", "n2", "n3"] {
            scene.add(
                NODES,
                json!({"metadata": {"name": name, "creationTimestamp": ago(600),
                "labels": {"karpenter.sh/nodepool": "default", "topology.kubernetes.io/zone": "a"}}}),
            );
        }
        for (name, replicas) in [("web", 4), ("api", 3)] {
            scene.add(
                ALL_SETS,
                json!({"metadata": {"namespace": "ci", "name": name, "uid": format!("uid-of-{name}")},
                "spec": {"replicas": replicas, "template": {"metadata": {"labels": {"app": name}}}}}),
            );
        }
        let pods = [
            ("web-1", "n1"),
            ("web-2", "n2"),
            ("web-3", "n2"),
            ("web-4", "n3"),
            ("api-1", "n2"),
            ("api-2", "n3"),
            ("api-3", "n3"),
        ];
        for (name, node) in pods {
            scene.pod(name, node);
        }
        scene
    }

    fn add(&mut self, what: &'static str, object: Value) {
        self.objects.entry(what).or_default().push(object);
    }

    /// Adds a ready pod. The prefix of its name is the name of its ReplicaSet.
    fn pod(&mut self, name: &str, node: &str) {
        let set = name.split('-').next().unwrap();
        let owner = controller("apps/v1", "ReplicaSet", set, &format!("uid-of-{set}"));
        self.add(ALL_PODS, json!({
            "metadata": {"namespace": "ci", "name": name, "uid": format!("uid-of-{name}"), "creationTimestamp": ago(60),
                "labels": {"app": set}, "ownerReferences": [owner]},
            "spec": {"nodeName": node},
            "status": {"phase": "Running", "startTime": ago(60), "conditions": [
                {"type": "Ready", "status": "True", "lastTransitionTime": ago(59)}]},
        }));
    }

    /// Applies a merge patch to an object.
    fn with(mut self, what: &'static str, name: &str, merge: &Value) -> Self {
        let mut all = self.objects.get_mut(what).unwrap().iter_mut();
        let object = all.find(|object| object["metadata"]["name"] == name).expect("the object exists");
        json_patch::merge(object, merge);
        self
    }

    fn and(mut self, what: &'static str, object: Value) -> Self {
        self.add(what, object);
        self
    }

    fn refusing(mut self, what: &'static str, reply: Reply) -> Self {
        self.replies.insert(what, reply);
        self
    }

    fn on_karpenter(self) -> Self {
        Self { has_karpenter: true, ..self }
    }

    async fn api(&self) -> ApiServer {
        let scene = self.clone();
        ApiServer::serving(if self.has_karpenter { KARPENTER } else { &[] }, move |asked| {
            let what = asked.method_and_path.as_str();
            scene.replies.get(what).cloned().unwrap_or_else(|| {
                let empty = [NODES, ALL_SETS, ALL_PODS, CONTROLLERS, ALL_DEPLOYMENTS, BUDGETS, CLAIMS, POOLS]
                    .contains(&what)
                    .then(Vec::new);
                match scene.objects.get(what).cloned().or(empty) {
                    Some(objects) => page(&objects, asked),
                    None => Reply::Status(404, "there is no such thing"),
                }
            })
        })
        .await
    }

    async fn explain_with_config(&self, settings: &str, node: &str) -> (Value, String) {
        let api = self.api().await;
        let now = Clock::wall();
        let seen = fetch::cluster(&api.client, &testing::config(settings), "belay-system", now).await.unwrap();
        assert!(
            api.take_requests().iter().all(|asked| asked.method_and_path.starts_with("GET ")),
            "explain must send only GET requests"
        );
        let report = node::explain(&seen, node, now).expect("the node exists");
        render(&report)
    }

    async fn explain(&self, node: &str) -> (Value, String) {
        self.explain_with_config("deletionCost: {enabled: true}", node).await
    }
}

/// Returns two objects per page if the request has a limit.
fn page(objects: &[Value], asked: &RecordedRequest) -> Reply {
    if !asked.query.contains_key("limit") {
        return list(objects);
    }
    let from = asked.query.get("continue").map_or(0, |token| token.parse().expect("a numeric token"));
    let to = objects.len().min(from + 2);
    let next = if to < objects.len() { to.to_string() } else { String::new() };
    Reply::Json(json!({"kind": "List", "apiVersion": "v1", "metadata": {"resourceVersion": "1", "continue": next},
        "items": objects[from..to]}))
}

#[tokio::test]
async fn paged_list_restarts_after_expired_token() {
    let scene = MockCluster::new().on_karpenter();
    let refused = AtomicBool::new(false);
    let answering = scene.clone();
    let api = ApiServer::serving(KARPENTER, move |asked| {
        if asked.method_and_path == ALL_PODS
            && asked.query.contains_key("continue")
            && !refused.swap(true, Ordering::Relaxed)
        {
            return Reply::Status(410, "The provided continue parameter is too old");
        }
        answering.objects.get(asked.method_and_path.as_str()).map_or_else(|| list(&[]), |objects| page(objects, asked))
    })
    .await;
    let config = testing::config("deletionCost: {enabled: true}");
    let seen = fetch::cluster(&api.client, &config, "belay-system", Clock::wall()).await.unwrap();
    assert_eq!((seen.cluster.pods_of("uid-of-web").len(), seen.cluster.pods_of("uid-of-api").len()), (4, 3));
    let asked = api.take_requests();
    assert!(asked.iter().all(|asked| asked.query["limit"] == "500"), "{asked:?}");
    let pods: Vec<_> = asked.iter().filter(|asked| asked.method_and_path == ALL_PODS).collect();
    let tokens: Vec<_> = pods.iter().map(|asked| asked.query.get("continue").map_or("", String::as_str)).collect();
    assert_eq!(tokens, ["", "2", "", "2", "4", "6"]);
}

#[tokio::test]
async fn ranked_node_shows_position_neighbors_and_removals() {
    let scene = MockCluster::new()
        .with(ALL_PODS, "web-4", &belay_cost("-5"))
        .with(ALL_PODS, "web-1", &belay_cost("-900"))
        .with(ALL_PODS, "api-2", &annotated(COST, "100"))
        .with(ALL_PODS, "web-3", &json!({"metadata": {"deletionTimestamp": ago(1)}}));
    let (json, text) = scene.explain("n2").await;
    let rank = json["rank"].clone();
    let ranks = [&rank["before"]["rank"], &rank["rank"], &rank["after"]["rank"]];
    let [before, own, after] = ranks.map(|rank| rank.as_i64().unwrap());
    assert!(before < own && own < after && after < 0, "{rank}");
    assert_eq!((before, after), (-900, -5), "existing ranks are kept");
    let removal = |pod: &str, node: &str, cost: i64, owner: &str, interchangeable: bool| json!({"pod": pod, "node": node, "cost": cost, "owner": owner, "interchangeable": interchangeable});
    let about_to_be = |removal: Value, value: i64| merged(removal, &json!({"aboutToBe": value.to_string()}));
    let expected = json!({
        "name": "n2", "enabled": true, "pool": "default", "group": "Normal",
        "because": "the node is not being removed, has not drifted, and nothing blocks its removal",
        "rank": {"rank": own, "place": 2, "of": 3, "before": {"name": "n1", "rank": -900, "pods": 1},
            "after": {"name": "n3", "rank": -5, "pods": 3}},
        "pods": 2,
        "workloads": [
            {"namespace": "ci", "kind": "ReplicaSet", "replicaSet": "api", "replicas": 3, "podsHere": 1, "spreadOver": [], "next": [
                about_to_be(removal("api-3", "n3", 0, "Nobody", false), -5),
                about_to_be(removal("api-1", "n2", 0, "Nobody", false), own),
                removal("api-2", "n3", 100, "Other", false),
            ]},
            {"namespace": "ci", "kind": "ReplicaSet", "replicaSet": "web", "replicas": 4, "podsHere": 1, "spreadOver": [], "next": [
                removal("web-1", "n1", -900, "Belay", false),
                removal("web-4", "n3", -5, "Belay", false),
                about_to_be(removal("web-2", "n2", 0, "Nobody", false), own),
            ]},
        ],
    });
    assert_eq!(json, expected);
    let lines = [
        "Node n2 in pool default".to_owned(),
        String::new(),
        "Group: Normal".to_owned(),
        "  the node is not being removed, has not drifted, and nothing blocks its removal".to_owned(),
        "  2 of its pods would have to move to other nodes".to_owned(),
        String::new(),
        format!("Rank: {own}, position 2 of 3 to be emptied"),
        "  previous node: n1 (rank -900, 1 pods)".to_owned(),
        "  next node: n3 (rank -5, 3 pods)".to_owned(),
        String::new(),
        "Workloads on this node:".to_owned(),
        String::new(),
        "  ReplicaSet ci/api: 1 of 3 pods on this node".to_owned(),
        "  the next scale-down removes pods in this order:".to_owned(),
        "  POD    NODE      COST".to_owned(),
        "  api-3  n3        0 (Nobody)   pending change: -5".to_owned(),
        format!("  api-1  n2, here  0 (Nobody)   pending change: {own}"),
        "  api-2  n3        100 (Other)".to_owned(),
        String::new(),
        "  ReplicaSet ci/web: 1 of 4 pods on this node".to_owned(),
        "  the next scale-down removes pods in this order:".to_owned(),
        "  POD    NODE      COST".to_owned(),
        "  web-1  n1        -900 (Belay)".to_owned(),
        "  web-4  n3        -5 (Belay)".to_owned(),
        format!("  web-2  n2, here  0 (Nobody)    pending change: {own}"),
        String::new(),
    ];
    assert_eq!(text, lines.join("\n"));
}

#[tokio::test]
async fn first_and_last_nodes_have_one_neighbor() {
    let scene = MockCluster::new();
    let (first, text) = scene.explain("n1").await;
    assert_eq!(
        (&first["rank"]["place"], first["rank"].get("before"), &first["rank"]["after"]["name"]),
        (&json!(1), None, &json!("n2"))
    );
    assert!(!text.contains("previous node:") && text.contains("next node: n2"), "{text}");
    let (last, _) = scene.explain("n3").await;
    assert_eq!(
        (&last["rank"]["place"], &last["rank"]["before"]["name"], last["rank"].get("after")),
        (&json!(3), &json!("n2"), None)
    );
}

#[tokio::test]
async fn protected_node_shows_reason() {
    let budget = |allowed: i32| {
        json!({"metadata": {"namespace": "ci", "name": "api", "creationTimestamp": ago(60)},
            "spec": {"selector": {"matchLabels": {"app": "api"}}}, "status": {"disruptionsAllowed": allowed}})
    };
    let never = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "default"},
        "spec": {"disruption": {"consolidateAfter": "Never"}}});
    let on = "deletionCost: {enabled: true}";
    let node = |merge: &Value| MockCluster::new().with(NODES, "n2", merge);
    let pod = |merge: &Value| MockCluster::new().with(ALL_PODS, "api-1", merge);
    let table = [
        (
            node(&annotated("karpenter.sh/do-not-disrupt", "true")),
            on,
            "the node has the annotation karpenter.sh/do-not-disrupt",
        ),
        (
            node(&annotated("cluster-autoscaler.kubernetes.io/scale-down-disabled", "true")),
            on,
            "the node has the annotation cluster-autoscaler.kubernetes.io/scale-down-disabled",
        ),
        (node(&json!({"metadata": {"labels": {"node-role.kubernetes.io/control-plane": ""}}})), on, "control plane"),
        (MockCluster::new().on_karpenter().and(POOLS, never), on, "consolidateAfter: Never"),
        (
            MockCluster::new(),
            "deletionCost: {enabled: true, nodePools: [other]}",
            "pool is not listed in deletionCost.nodePools",
        ),
        (
            pod(&annotated("karpenter.sh/do-not-disrupt", "true")),
            on,
            "pod ci/api-1 blocks node removal: annotation karpenter.sh/do-not-disrupt",
        ),
        (
            pod(&annotated("karpenter.sh/do-not-disrupt", "2h")),
            on,
            "pod ci/api-1 blocks node removal: annotation karpenter.sh/do-not-disrupt",
        ),
        (pod(&annotated("cluster-autoscaler.kubernetes.io/safe-to-evict", "false")), on, "safe-to-evict: \"false\""),
        (pod(&json!({"metadata": {"ownerReferences": null}})), on, "no controller would recreate the pod"),
        (MockCluster::new().and(BUDGETS, budget(0)), on, "PodDisruptionBudgets block the eviction of pod ci/api-1"),
    ];
    for (scene, settings, words) in table {
        let (json, text) = scene.explain_with_config(settings, "n2").await;
        assert_eq!((&json["group"], json.get("rank"), json.get("pods")), (&json!("Protected"), None, None), "{words}");
        let because = json["because"].as_str().unwrap();
        assert!(because.contains(words), "{words:?} is not in {because:?}");
        assert!(text.contains("Group: Protected") && text.contains(because) && text.contains("Rank: none"), "{text}");
        assert!(!text.contains("would have to move to other nodes"), "{text}");
    }
    let (json, _) = MockCluster::new().and(BUDGETS, budget(1)).explain("n2").await;
    assert_eq!(json["group"], "Normal", "the budget allows the eviction");
}

#[tokio::test]
async fn draining_or_drifted_node_shows_reason() {
    let claim = |merge: &Value| {
        let claim = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "metadata": {"name": "c3"},
            "status": {"nodeName": "n3"}});
        MockCluster::new().on_karpenter().and(CLAIMS, merged(claim, merge))
    };
    let node = |merge: &Value| MockCluster::new().with(NODES, "n3", merge);
    let deleted = json!({"metadata": {"deletionTimestamp": ago(1)}});
    let drifted = json!({"status": {"conditions": [{"type": "Drifted", "status": "True"}]}});
    let table = [
        (node(&json!({"spec": {"unschedulable": true}})), "Draining", "the node is being removed: cordoned"),
        (
            node(&json!({"spec": {"taints": [{"key": "karpenter.sh/disrupted"}]}})),
            "Draining",
            "the node is being removed: Karpenter",
        ),
        (node(&deleted), "Draining", "the Node or its NodeClaim is being deleted"),
        (claim(&deleted), "Draining", "the Node or its NodeClaim is being deleted"),
        (claim(&drifted), "Drifted", "the node's NodeClaim has the Drifted condition"),
        (claim(&json!({})), "Normal", "nothing blocks its removal"),
    ];
    for (scene, group, words) in table {
        let (json, _) = scene.explain("n3").await;
        assert_eq!(json["group"], group, "{words}");
        assert!(json["because"].as_str().unwrap().contains(words), "{words:?} is not in {}", json["because"]);
        assert_eq!(json["rank"]["place"], if group == "Normal" { 3 } else { 1 }, "{words}");
        assert_eq!(json.get("unread"), None);
    }
}

#[tokio::test]
async fn node_beyond_max_nodes_shows_reason() {
    let (json, text) = MockCluster::new().explain_with_config("deletionCost: {enabled: true, maxNodes: 1}", "n2").await;
    assert_eq!((&json["group"], &json["pods"], json.get("rank")), (&json!("Normal"), &json!(3), None));
    let words = "it has no rank because only the first 1 nodes are ranked (deletionCost.maxNodes)";
    assert!(json["because"].as_str().unwrap().ends_with(words), "{json}");
    assert!(text.contains("Rank: none"), "{text}");
}

#[tokio::test]
async fn workload_without_costs_shows_reason() {
    let ended = json!({"status": {"phase": "Succeeded"}});
    let one = MockCluster::new().with(ALL_PODS, "api-2", &ended).with(ALL_PODS, "api-3", &ended);
    let api = |replicas: i32| one.clone().with(ALL_SETS, "api", &json!({"spec": {"replicas": replicas}}));
    let table = [
        (api(1), Some("the workload has at most one pod")),
        (api(0), Some("the workload has at most one pod")),
        (
            MockCluster::new().with(ALL_PODS, "api-3", &annotated(COST, "-1")),
            Some("another client set a negative deletion cost on pod api-3"),
        ),
        (MockCluster::new().with(ALL_PODS, "api-3", &annotated(COST, "1")), None),
    ];
    for (scene, words) in table {
        let (json, text) = scene.explain("n2").await;
        let (api, web) = (&json["workloads"][0], &json["workloads"][1]);
        assert_eq!((&api["replicaSet"], &web["replicaSet"]), (&json!("api"), &json!("web")));
        assert_eq!(web.get("withheld"), None, "{words:?}");
        match words {
            None => assert_eq!(api.get("withheld"), None),
            Some(words) => {
                assert!(api["withheld"].as_str().unwrap().contains(words), "{words:?} is not in {api}");
                let line = format!("Belay sets no deletion costs: {}", api["withheld"].as_str().unwrap());
                assert!(text.contains(&line), "{text}");
                assert!(api["next"].as_array().unwrap().iter().all(|next| next["aboutToBe"].is_null()), "{api}");
            }
        }
    }
}

#[tokio::test]
async fn conflict_with_another_controller_is_reported() {
    let words = "paused because another controller sets deletion costs on these pods";
    let theirs = json!({"metadata": {"annotations": {COST: "7", MANAGED: json!({COST: "-9"}).to_string()}}});
    for (names, is_of_node) in [(["web-2", "web-3", "api-1"], true), (["api-1", "api-2", "api-3"], false)] {
        let scene = MockCluster::new();
        let (api, now) = (scene.api().await, Clock::wall());
        let config = testing::config("deletionCost: {enabled: true}");
        let mut seen = fetch::cluster(&api.client, &config, "belay-system", now).await.unwrap();
        for (seconds, name) in [0, 60, 120].into_iter().zip(names) {
            let pod = scene.objects[ALL_PODS].iter().find(|pod| pod["metadata"]["name"] == name).unwrap();
            let pod = serde_json::from_value(merged(pod.clone(), &theirs)).unwrap();
            let now = now + SignedDuration::from_secs(seconds);
            seen.cluster.put_pod(project::cost::pod(&pod, &CostExclusions::default(), now), now);
        }
        let now = now + SignedDuration::from_secs(121);
        seen.cluster.reconcile(now);
        let report = node::explain(&seen, "n2", now).unwrap();
        let (json, text) = render(&report);
        assert_eq!((json["group"] == "Protected", json["because"] == words), (is_of_node, is_of_node), "{json}");
        let (api, web) = (&json["workloads"][0], &json["workloads"][1]);
        assert_eq!((api["withheld"] == words, web.get("withheld")), (!is_of_node, None), "{json}");
        assert!(text.contains(words), "{text}");
    }
}

#[tokio::test]
async fn pending_removals_constraints_and_ties_are_reported() {
    let constraint = json!({"topologyKey": "topology.kubernetes.io/zone", "maxSkew": 2,
        "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"app": "web"}}});
    let spec = json!({"spec": {"replicas": 9, "template": {"spec": {"topologySpreadConstraints": [constraint]}}}});
    let mut scene = MockCluster::new().with(ALL_SETS, "web", &spec);
    for at in 5..=9 {
        scene.pod(&format!("web-{at}"), "n1");
    }
    // The `web` pods on `n1` tie in the scale-down order.
    let ended = json!({"status": {"phase": "Succeeded"}});
    scene = scene.with(ALL_SETS, "api", &json!({"spec": {"replicas": 1}})).with(ALL_PODS, "api-1", &belay_cost("-7"));
    scene = scene.with(ALL_PODS, "api-2", &ended).with(ALL_PODS, "api-3", &ended);
    let (json, text) = scene.explain("n2").await;
    let (api, web) = (&json["workloads"][0], &json["workloads"][1]);
    assert_eq!((&api["next"][0]["pod"], &api["next"][0]["aboutToBe"]), (&json!("api-1"), &json!("(removed)")));
    assert_eq!(web["spreadOver"], json!(["topology.kubernetes.io/zone (maxSkew 2)"]));
    assert!(text.contains("kept balanced across topology.kubernetes.io/zone (maxSkew 2)"), "{text}");
    let next = web["next"].as_array().unwrap();
    assert_eq!(next.len(), 5, "only the first five of nine removals are listed");
    assert!(next.iter().all(|next| next["node"] == "n1" && next["interchangeable"] == true), "{web}");
    assert!(text.contains("tied with the next pod"), "{text}");
}

#[tokio::test]
async fn only_applied_spread_constraints_are_reported() {
    let constraint = |key: &str, when: &str| {
        json!({"topologyKey": key, "maxSkew": 1, "whenUnsatisfiable": when,
        "labelSelector": {"matchLabels": {"app": "web"}}})
    };
    let zone = "topology.kubernetes.io/zone";
    let on = "deletionCost: {enabled: true}";
    let zones = "deletionCost: {enabled: true, spreadZones: true}";
    let table: [(&str, Vec<Value>, Option<&str>); 5] = [
        (on, vec![constraint("kubernetes.io/hostname", "ScheduleAnyway")], None),
        (on, vec![constraint("example.com/rack", "DoNotSchedule")], None),
        (on, vec![constraint(zone, "ScheduleAnyway")], Some("topology.kubernetes.io/zone (maxSkew 1)")),
        (on, vec![], None),
        (zones, vec![], Some("topology.kubernetes.io/zone (maxSkew 1, from deletionCost.spreadZones)")),
    ];
    for (settings, constraints, expected) in table {
        let spec = json!({"spec": {"template": {"spec": {"topologySpreadConstraints": constraints}}}});
        let (json, text) = MockCluster::new().with(ALL_SETS, "web", &spec).explain_with_config(settings, "n1").await;
        let told = json["workloads"][0]["spreadOver"].as_array().unwrap();
        assert_eq!(told.iter().map(|one| one.as_str().unwrap()).collect::<Vec<_>>(), Vec::from_iter(expected));
        assert_eq!(text.contains("kept balanced across"), expected.is_some(), "{text}");
    }
}

#[tokio::test]
async fn excluded_pods_and_busy_rule_costs_are_not_ranked() {
    let (json, text) = MockCluster::new()
        .explain_with_config("deletionCost: {enabled: true}\nevictionHold: {excludedNamespaces: [ci]}", "n2")
        .await;
    assert_eq!((&json["workloads"], &json["pods"]), (&json!([]), &json!(3)), "excluded pods are still counted");
    assert!(text.contains("Workloads on this node: no ranked ReplicaSets"), "{text}");
    let rules = "
deletionCost: {enabled: true}
busyHints:
  enabled: true
  rules:
    - name: api
      podSelector: {matchLabels: {app: api}}
      states: [{state: Busy, when: 'true'}]
      hints: {deletionCost: true}
";
    let (json, _) = MockCluster::new().with(ALL_PODS, "api-1", &belay_cost("7")).explain_with_config(rules, "n2").await;
    let next = json["workloads"][0]["next"].as_array().unwrap();
    assert!(next.iter().all(|next| next["owner"] == "Other" && next["aboutToBe"].is_null()), "{next:?}");
}

#[tokio::test]
async fn disabled_costs_are_previewed() {
    let (json, text) = MockCluster::new().explain_with_config("", "n2").await;
    assert_eq!((&json["enabled"], &json["rank"]["place"]), (&json!(false), &json!(2)));
    let words = "Deletion costs are disabled (deletionCost.enabled). This shows what Belay would set.";
    assert!(text.contains(words), "{text}");
}

#[tokio::test]
async fn node_report_lists_read_errors() {
    let denied = || Reply::Status(403, "User \"dev\" cannot");
    let scene = MockCluster::new().on_karpenter().refusing(BUDGETS, denied()).refusing(CLAIMS, denied());
    let (json, text) = scene.refusing(POOLS, denied()).explain("n2").await;
    let expected =
        ["PodDisruptionBudgets", "NodeClaims", "NodePools"].map(|what| format!("{what}: User \"dev\" cannot"));
    assert_eq!(json["unread"], json!(expected));
    assert_eq!(json["rank"]["place"], 2, "the node is ranked despite the read errors");
    for unread in expected {
        assert!(text.contains(&format!("Not read: {unread}")), "{text}");
    }
    // These kinds are required.
    for (what, named) in [(NODES, "nodes"), (ALL_SETS, "ReplicaSets"), (ALL_PODS, "pods")] {
        let api = MockCluster::new().refusing(what, denied()).api().await;
        let config = testing::config("");
        let error = fetch::cluster(&api.client, &config, "belay-system", Clock::wall()).await.map(|_| ()).unwrap_err();
        let words = format!("cannot read {named}: User \"dev\" cannot; request this permission");
        assert!(format!("{error:#}").starts_with(&words), "{error:#}");
    }
}

#[tokio::test]
async fn missing_node_has_no_report() {
    let api = MockCluster::new().api().await;
    let now = Clock::wall();
    let seen = fetch::cluster(&api.client, &testing::config(""), "belay-system", now).await.unwrap();
    assert!(seen.unread.is_empty(), "a cluster without Karpenter has no read errors: {:?}", seen.unread);
    assert!(node::explain(&seen, "n4", now).is_none());
}
