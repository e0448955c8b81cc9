//! Reads the outlook of an unschedulable pod from a fake API server.

use belay_holds::handover::plan::Outlook;
use belay_kube_rules::labels::{HOSTNAME, ZONE};
use belay_kube_rules::taints::{DISRUPTED, TO_BE_DELETED, UNSCHEDULABLE};
use jiff::SignedDuration;
use serde_json::{Value, json};

use super::*;
use crate::live::handover::outlook;
use belay_client::testing::{ApiServer, Reply};

const NOW: Timestamp = Timestamp::constant(1_800_000_000, 0);

/// What an outlook shows about the replacement's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Prospect {
    Unknown,
    Added,
    Returning,
    Excluded,
}

/// A workload with the held pod on the node `own` in zone `a`, and another pod on `peer` in zone `b`.
#[derive(Clone, Debug, Default)]
struct Scene {
    /// The replacement's required anti-affinity.
    term: Option<Value>,
    /// A third node.
    other_node: Option<Value>,
    unavailable: Option<&'static str>,
    claim: Option<Value>,
    /// The reason of an Event of the replacement.
    own_event: Option<&'static str>,
    /// Cluster Autoscaler is adding a node for another pod.
    has_other_scale_up: bool,
    has_closed_budget: bool,
}

struct Case {
    name: &'static str,
    scene: Scene,
    expected: Prospect,
}

fn query() -> OutlookQuery {
    OutlookQuery {
        held_pod: "web".into(),
        is_ready: true,
        node: "own".into(),
        requested_at: NOW,
        unschedulable: ["new".into()].into(),
        replacement: Some("web-new".into()),
        needs_node_since: NOW,
        own_nodes: ["own".into(), "peer".into()].into(),
        creating: BTreeSet::new(),
        surge_replicas: 0,
    }
}

fn list(items: impl IntoIterator<Item = Value>) -> Reply {
    let items = Vec::from_iter(items);
    Reply::Json(json!({"apiVersion": "v1", "kind": "List", "metadata": {}, "items": items}))
}

fn taints(key: &str) -> Value {
    json!([{"key": key, "effect": "NoSchedule"}])
}

fn node(name: &str, pool: &str, zone: &str, taint: &str) -> Value {
    json!({"metadata": {"name": name, "labels": {"pool": pool, HOSTNAME: name, ZONE: zone}},
        "spec": {"taints": taints(taint)}})
}

/// Returns a NodeClaim whose node has not registered.
fn claim(pool: &str, zone: &str, spec: &Value) -> Value {
    json!({"metadata": {"name": "claim", "creationTimestamp": NOW, "labels": {"pool": pool, ZONE: zone}}, "spec": spec})
}

fn term(topology_key: &str) -> Value {
    json!({"topologyKey": topology_key, "labelSelector": {"matchLabels": {"app": "web"}}})
}

impl Scene {
    fn apart_by(topology_key: &str) -> Self {
        Self {
            term: Some(term(topology_key)),
            ..Self::default()
        }
    }

    /// The server ignores label selectors.
    fn reply(&self, path: &str, field_selector: &str) -> Reply {
        let event = |reason| json!({"metadata": {}, "involvedObject": {}, "reason": reason, "lastTimestamp": NOW});
        let own_nodes = [
            node("own", "web", "a", UNSCHEDULABLE),
            node("peer", "web", "b", "tolerated"),
        ];
        let mut nodes = own_nodes.into_iter().chain(self.other_node.clone());

        match path.rsplit('/').next().unwrap() {
            "web" | "web-new" => {
                Reply::Json(json!({"metadata": {"labels": {"app": "web"}}, "spec": {
                "nodeSelector": {"pool": "web"}, "tolerations": [{"key": "tolerated"}],
                "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": self.term.as_slice()}}}}))
            }
            "poddisruptionbudgets" => list(
                self.has_closed_budget
                    .then(|| json!({"spec": {"selector": {}}})),
            ),
            "events" if field_selector.starts_with("reason=") => {
                list(self.has_other_scale_up.then(|| event("TriggeredScaleUp")))
            }
            "events" => list(self.own_event.map(event)),
            "nodeclaims" => list(self.claim.clone()),
            "nodes" => list(nodes),
            name => Reply::Json(nodes.find(|node| node["metadata"]["name"] == name).unwrap()),
        }
    }

    async fn outlook(self) -> Outlook {
        let unavailable = self.unavailable.into_iter().map(Arc::from).collect();
        let api = ApiServer::start(move |request| {
            let field_selector = request
                .query
                .get("fieldSelector")
                .map_or("", String::as_str);
            self.reply(&request.method_and_path, field_selector)
        })
        .await;

        let launches = list_launches(&api.client, &query(), NOW).await.unwrap();
        let upcoming = UpcomingNodes {
            launches,
            unavailable,
        };
        outlook(&api.client, "shop", &query(), &upcoming, NOW)
            .await
            .unwrap()
    }
}

async fn check(cases: Vec<Case>) {
    for Case {
        name,
        scene,
        expected,
    } in cases
    {
        let outlook = Box::pin(scene.outlook()).await;
        let prospect = match (
            outlook.is_node_being_added,
            outlook.is_node_returning,
            outlook.is_excluded_by_own_pods,
        ) {
            (false, false, false) => Prospect::Unknown,
            (true, false, false) => Prospect::Added,
            (false, true, false) => Prospect::Returning,
            (false, false, true) => Prospect::Excluded,
            _ => panic!("{name}: {outlook:?}"),
        };
        assert_eq!(prospect, expected, "{name}");
    }
}

#[tokio::test]
async fn only_another_node_that_the_pod_selects_and_tolerates_is_awaited() {
    let unavailable = |pool, taint| Scene {
        other_node: Some(node("other", pool, "a", taint)),
        unavailable: Some("other"),
        ..Scene::default()
    };
    check(vec![
        Case {
            name: "cordoned",
            scene: unavailable("web", UNSCHEDULABLE),
            expected: Prospect::Returning,
        },
        Case {
            name: "tolerated",
            scene: unavailable("web", "tolerated"),
            expected: Prospect::Returning,
        },
        Case {
            name: "another pool",
            scene: unavailable("batch", UNSCHEDULABLE),
            expected: Prospect::Unknown,
        },
        Case {
            name: "being deleted",
            scene: unavailable("web", TO_BE_DELETED),
            expected: Prospect::Unknown,
        },
        Case {
            name: "the held pod's node",
            scene: Scene {
                unavailable: Some("own"),
                ..Scene::default()
            },
            expected: Prospect::Unknown,
        },
    ])
    .await;
}

#[tokio::test]
async fn only_a_launch_that_the_pod_could_use_is_awaited() {
    let launching = |pool, spec: Value| Scene {
        claim: Some(claim(pool, "a", &spec)),
        ..Scene::default()
    };
    let created_after = |seconds| {
        let mut claim = claim("web", "a", &json!({}));
        claim["metadata"]["creationTimestamp"] = json!(NOW + SignedDuration::from_secs(seconds));
        Scene {
            claim: Some(claim),
            ..Scene::default()
        }
    };
    check(vec![
        Case {
            name: "tolerated taint",
            scene: launching("web", json!({"taints": taints("tolerated")})),
            expected: Prospect::Added,
        },
        Case {
            name: "startup taint",
            scene: launching("web", json!({"startupTaints": taints("cni")})),
            expected: Prospect::Added,
        },
        Case {
            name: "other taint",
            scene: launching("web", json!({"taints": taints("gpu")})),
            expected: Prospect::Unknown,
        },
        Case {
            name: "another pool",
            scene: launching("batch", json!({})),
            expected: Prospect::Unknown,
        },
        Case {
            name: "in time",
            scene: created_after(60),
            expected: Prospect::Added,
        },
        Case {
            name: "too late to be for the pod",
            scene: created_after(61),
            expected: Prospect::Unknown,
        },
        Case {
            name: "timed out",
            scene: created_after(-900),
            expected: Prospect::Unknown,
        },
    ])
    .await;
}

#[tokio::test]
async fn own_pods_exclude_the_replacement_unless_a_node_is_in_a_free_domain() {
    let launching = |pool, zone| Scene {
        claim: Some(claim(pool, zone, &json!({}))),
        ..Scene::apart_by(ZONE)
    };
    let with_node = |zone, taint| Scene {
        other_node: Some(node("other", "web", zone, taint)),
        ..Scene::apart_by(ZONE)
    };
    let cordoned = |zone| Scene {
        unavailable: Some("other"),
        ..with_node(zone, UNSCHEDULABLE)
    };
    check(vec![
        Case {
            name: "launch in another pool",
            scene: launching("batch", "c"),
            expected: Prospect::Excluded,
        },
        Case {
            name: "launch in the held pod's zone",
            scene: launching("web", "a"),
            expected: Prospect::Excluded,
        },
        Case {
            name: "launch in a free zone",
            scene: launching("web", "c"),
            expected: Prospect::Added,
        },
        Case {
            name: "launch for a hostname term",
            scene: Scene {
                term: Some(term(HOSTNAME)),
                ..launching("web", "a")
            },
            expected: Prospect::Added,
        },
        Case {
            name: "full node in a free zone",
            scene: with_node("c", "tolerated"),
            expected: Prospect::Unknown,
        },
        Case {
            name: "terminating node in a free zone",
            scene: with_node("c", DISRUPTED),
            expected: Prospect::Excluded,
        },
        Case {
            name: "cordoned node in a free zone",
            scene: cordoned("c"),
            expected: Prospect::Returning,
        },
        Case {
            name: "cordoned node in the other pod's zone",
            scene: cordoned("b"),
            expected: Prospect::Excluded,
        },
    ])
    .await;
}

#[tokio::test]
async fn event_ends_an_exclusion_only_if_it_announces_a_free_domain() {
    let with_event = |key, reason| Scene {
        own_event: Some(reason),
        has_closed_budget: true,
        ..Scene::apart_by(key)
    };
    let other_scale_up = |key| Scene {
        has_other_scale_up: true,
        ..Scene::apart_by(key)
    };
    check(vec![
        Case {
            name: "own scale-up",
            scene: with_event(ZONE, "TriggeredScaleUp"),
            expected: Prospect::Added,
        },
        Case {
            name: "nomination without a NodeClaim in a free zone",
            scene: with_event(ZONE, "Nominated"),
            expected: Prospect::Excluded,
        },
        Case {
            name: "nomination for a hostname term",
            scene: with_event(HOSTNAME, "Nominated"),
            expected: Prospect::Added,
        },
        Case {
            name: "other scale-up",
            scene: other_scale_up(ZONE),
            expected: Prospect::Excluded,
        },
        Case {
            name: "other scale-up for a hostname term",
            scene: other_scale_up(HOSTNAME),
            expected: Prospect::Added,
        },
    ])
    .await;
}

#[tokio::test]
async fn only_a_term_that_selects_the_held_pod_excludes_nodes() {
    let with_field = |field: &str, value: Value| {
        let mut term = term(ZONE);
        term[field] = value;
        Scene {
            term: Some(term),
            ..Scene::default()
        }
    };
    check(vec![
        Case {
            name: "all namespaces",
            scene: with_field("namespaceSelector", json!({})),
            expected: Prospect::Excluded,
        },
        Case {
            name: "own namespace",
            scene: with_field("namespaces", json!(["shop"])),
            expected: Prospect::Excluded,
        },
        Case {
            name: "another namespace",
            scene: with_field("namespaces", json!(["other"])),
            expected: Prospect::Unknown,
        },
        Case {
            name: "another workload",
            scene: with_field("labelSelector", json!({"matchLabels": {"app": "db"}})),
            expected: Prospect::Unknown,
        },
        Case {
            name: "one revision",
            scene: with_field("matchLabelKeys", json!(["pod-template-hash"])),
            expected: Prospect::Unknown,
        },
        Case {
            name: "a label that no node has",
            scene: Scene::apart_by("rack"),
            expected: Prospect::Unknown,
        },
    ])
    .await;
}

#[tokio::test]
async fn unreadable_node_claims_show_no_launch() {
    for reply in [
        Reply::Status(404, "not found"),
        Reply::Status(403, "forbidden"),
    ] {
        let api = ApiServer::start(move |_| reply.clone()).await;
        assert_eq!(list_launches(&api.client, &query(), NOW).await.unwrap(), []);
    }
}
