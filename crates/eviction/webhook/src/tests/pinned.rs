//! Tests for evictions of pods that can run only on their node, with a fake API server on loopback.

use std::sync::atomic::{AtomicBool, Ordering};

use belay_cache::index::IgnoredNamespace;
use belay_cache::subset::StatefulSetSubset;
use belay_client::testing::{ApiServer, Reply};

use super::busy_evictions::{NAME, PLAIN, ago, controller, message, webhook_with_rules_and};
use super::*;

const POD: &str = "GET /api/v1/namespaces/default/pods/db-0";
const CLAIM: &str = "GET /api/v1/namespaces/default/persistentvolumeclaims/data";
const NODE: &str = "GET /api/v1/nodes/node-1";
const VOLUME: &str = "GET /api/v1/persistentvolumes/disk";
const HOSTNAME: &str = "kubernetes.io/hostname";
const HELD: &str = "Hold PinnedPodLast";
const UNKNOWN: &str = "Hold PlacementUnknown";
const ALLOWED: &str = "Allow NotProtected";

/// Returns a StatefulSet's pod on `node-1` that mounts the claim `data`, with this merge patch.
fn database(patch: &Value) -> Value {
    let mut pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": "default", "name": "db-0", "uid": "db", "creationTimestamp": ago(60),
            "ownerReferences": [controller("apps/v1", "StatefulSet", "db", "s")]},
        "spec": {"nodeName": "node-1", "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": ago(59)}]},
    });
    json_patch::merge(&mut pod, patch);
    pod
}

/// Returns a volume whose node affinity has one term for each of these requirements.
fn volume(requirements: &[(&str, &[&str])]) -> Reply {
    let term = |(key, values): &(&str, &[&str])| json!({"matchExpressions": [{"key": key, "operator": "In", "values": values}]});
    let terms: Vec<_> = requirements.iter().map(term).collect();
    Reply::Json(
        json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk"},
        "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}}),
    )
}

fn local_volume() -> Reply {
    volume(&[(HOSTNAME, &["node-1"])])
}

/// Lists two nodes, or only `node-1` if the selector has a value that starts with `unique`.
fn nodes(selector: Option<&String>) -> Reply {
    let count = if selector.is_some_and(|selector| selector.contains("unique")) {
        1
    } else {
        2
    };
    let items: Vec<_> = (1..=count)
        .map(|number| json!({"metadata": {"name": format!("node-{number}")}}))
        .collect();
    Reply::Json(json!({"apiVersion": "v1", "kind": "NodeList", "metadata": {}, "items": items}))
}

/// The cordoned `node-1`, with the pod `db-0` and the pod of the protected Deployment `web`.
struct Drain {
    webhook: Webhook,
    api: ApiServer,
    /// The response to a read of `db-0`.
    live_pod: Arc<parking_lot::Mutex<Reply>>,
    /// Whether a read of the node shows a cordon.
    is_live_node_cordoned: Arc<AtomicBool>,
}

impl Drain {
    async fn new(config: &str, pod: Value, volume: Reply) -> Self {
        let live_pod = Arc::new(parking_lot::Mutex::new(Reply::Json(pod.clone())));
        let served = Arc::clone(&live_pod);
        let is_live_node_cordoned = Arc::new(AtomicBool::new(true));
        let is_cordoned = Arc::clone(&is_live_node_cordoned);
        let api = ApiServer::start(move |request| match request.method_and_path.as_str() {
            POD => served.lock().clone(),
            "GET /api/v1/namespaces/default/pods/db-1" => Reply::Json(database(
                &json!({"metadata": {"name": "db-1", "uid": "db-1"}}),
            )),
            "GET /api/v1/namespaces/default/pods/unread" => Reply::Status(429, "too many requests"),
            CLAIM => Reply::Json(json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
                "metadata": {"name": "data"}, "spec": {"volumeName": "disk"}})),
            NODE => Reply::Json(
                json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-1"},
                "spec": {"unschedulable": is_cordoned.load(Ordering::Relaxed)}}),
            ),
            VOLUME => volume.clone(),
            "GET /api/v1/nodes" => nodes(request.query.get("labelSelector")),
            _ => Reply::Status(404, "not found"),
        })
        .await;
        let drain = Self {
            webhook: webhook_with_rules_and(config, Some(&api), |_| {}).await,
            api,
            live_pod,
            is_live_node_cordoned,
        };
        drain.webhook.cache_deployment();
        drain.sink().apply(project::pod(
            &serde_json::from_value::<PodSubset>(pod).unwrap(),
            false,
        ));
        drain.set_cordoned(true);
        drain
    }

    async fn with_local_volume() -> Self {
        Self::new("", database(&json!({})), local_volume()).await
    }

    fn sink(&self) -> IndexSink {
        IndexSink(self.webhook.handlers.index.clone())
    }

    fn set_cordoned(&self, is_cordoned: bool) {
        let node = json!({"metadata": {"name": "node-1"}, "spec": {"unschedulable": is_cordoned}});
        let node: NodeSubset = serde_json::from_value(node).unwrap();
        self.sink().apply(ObservedNode {
            view: project::node(&node),
            at: Clock::wall(),
        });
    }

    async fn evict(&self) -> (String, Value) {
        self.webhook.evict(&EVICTION.replace(NAME, "db-0")).await
    }

    /// Returns the cause of the denial if the request has no time left for reads.
    fn evict_with_slow_reads(&self, entry: eviction::Entry) -> Option<&'static str> {
        let body = EVICTION.replace(NAME, "db-0");
        let request = Review::parse(body.as_bytes()).unwrap().request.unwrap();
        let answer = eviction::answer_from_cache(&self.webhook.handlers, &request, entry).unwrap();
        answer.denial.map(|denial| denial.cause)
    }

    /// Waits until the replica knows the placement of the pod with this UID.
    async fn placement_is_read(&self, uid: &str) {
        let states = &self.webhook.handlers.pinned_pods;
        let is_read = || {
            let state = states.lock().get(uid);
            state.is_some_and(|state| state.placement.is_some())
        };
        let read = async {
            while !is_read() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), read)
            .await
            .expect("the placement was never read");
    }

    fn cache_pod(&self, patch: &Value) {
        let pod = serde_json::from_value(database(patch)).unwrap();
        self.sink().apply(project::pod(&pod, false));
    }

    fn take_reads(&self) -> Vec<String> {
        self.api
            .take_requests()
            .into_iter()
            .map(|request| request.method_and_path)
            .collect()
    }
}

#[tokio::test]
async fn pod_is_held_if_its_replacement_needs_the_node() {
    let owned_by = |kind: &str| json!({"metadata": {"ownerReferences": [controller("apps/v1", kind, "db", "s")]}});
    let zonal = || volume(&[("topology.kubernetes.io/zone", &["a"])]);
    let table = [
        ("a local volume", json!({}), local_volume(), HELD),
        (
            "a CSI driver's node key",
            json!({}),
            volume(&[("topology.topolvm.io/node", &["node-1"])]),
            HELD,
        ),
        (
            "a hostname selector",
            json!({"spec": {"nodeSelector": {HOSTNAME: "node-1"}}}),
            zonal(),
            HELD,
        ),
        (
            "a hostname that is not the node's name",
            json!({}),
            volume(&[(HOSTNAME, &["unique-host"])]),
            HELD,
        ),
        (
            "a zone of one node",
            json!({}),
            volume(&[("topology.kubernetes.io/zone", &["unique-zone"])]),
            HELD,
        ),
        ("a zonal volume", json!({}), zonal(), ALLOWED),
        (
            "a volume on two nodes",
            json!({}),
            volume(&[(HOSTNAME, &["node-1", "node-2"])]),
            ALLOWED,
        ),
        (
            "a term for each of two nodes",
            json!({}),
            volume(&[(HOSTNAME, &["node-1"]), (HOSTNAME, &["node-2"])]),
            ALLOWED,
        ),
        ("a volume without affinity", json!({}), volume(&[]), ALLOWED),
        (
            "no volume",
            json!({"spec": {"volumes": null}}),
            local_volume(),
            ALLOWED,
        ),
        (
            "a DaemonSet's pod",
            owned_by("DaemonSet"),
            local_volume(),
            ALLOWED,
        ),
        ("a mirror pod", owned_by("Node"), local_volume(), ALLOWED),
        (
            "no controller",
            json!({"metadata": {"ownerReferences": null}}),
            local_volume(),
            ALLOWED,
        ),
    ];
    for (name, patch, volume, expected) in table {
        let mut drain = Drain::new("", database(&patch), volume).await;
        assert_eq!(drain.evict().await.0, expected, "{name}");
        let is_recorded = drain.webhook.records.try_recv().is_ok();
        assert_eq!(is_recorded, expected == HELD, "{name}");
    }
}

#[tokio::test]
async fn node_is_read_if_the_cache_shows_no_cordon() {
    for (is_cordoned, expected) in [(true, HELD), (false, ALLOWED)] {
        let drain = Drain::with_local_volume().await;
        drain.set_cordoned(false);
        drain
            .is_live_node_cordoned
            .store(is_cordoned, Ordering::Relaxed);
        assert_eq!(
            (&*drain.evict().await.0, &*drain.take_reads()[0]),
            (expected, NODE)
        );
    }
}

#[tokio::test]
async fn pod_without_a_reason_to_wait_costs_no_read() {
    fn opt_out_stateful_set(drain: &Drain) {
        let set = json!({"metadata": {"namespace": "default", "name": "db", "uid": "s", "annotations": {"belay.dev/handover": "Off"}}});
        drain.sink().apply(project::stateful_set(
            &serde_json::from_value::<StatefulSetSubset>(set).unwrap(),
        ));
    }
    let table: [(_, _, fn(&Drain)); 5] = [
        ("disabled", "evictionHold: {pinnedPodsLast: false}", |_| {}),
        ("the namespace is ignored", "", |drain| {
            drain.sink().apply(IgnoredNamespace("default".into()));
        }),
        ("the StatefulSet opted out", "", opt_out_stateful_set),
        ("the other hold timed out", "", |drain| {
            drain.webhook.cache_handover_hold();
        }),
        ("the other policy ignores the client", "", |drain| {
            drain
                .webhook
                .protect(&json!({"targetRef": {"name": "web"}, "ignoreEvictors": ["drainer"]}));
        }),
    ];
    for (name, config, change) in table {
        let drain = Drain::new(config, database(&json!({})), local_volume()).await;
        change(&drain);
        assert_eq!(
            (&*drain.evict().await.0, drain.take_reads()),
            (ALLOWED, Vec::new()),
            "{name}"
        );
    }
}

#[tokio::test]
async fn pod_waits_for_a_busy_pod_until_it_is_idle() {
    let drain = Drain::with_local_volume().await;
    drain.webhook.cache_handover_hold();
    let worker = |annotations| {
        database(&json!({"metadata": {"name": "worker", "uid": "w", "annotations": annotations}}))
    };
    drain.webhook.cache_pod(PLAIN, worker(json!({"work": "7"})));
    let (_, response) = drain.evict().await;
    assert!(
        message(&response)
            .contains("evicted last; waiting for the eviction of pod default/worker;"),
        "{response}"
    );
    drain.webhook.cache_pod(PLAIN, worker(json!({})));
    assert_eq!(drain.evict().await.0, ALLOWED);
}

#[tokio::test]
async fn held_pod_stays_held_if_a_read_fails_and_is_released_by_an_opt_out() {
    let drain = Drain::with_local_volume().await;
    assert_eq!(drain.evict().await.0, HELD);
    assert_eq!(drain.take_reads(), [POD, CLAIM, VOLUME]);
    assert_eq!(drain.evict().await.0, HELD);
    assert_eq!(drain.take_reads(), [POD]);
    *drain.live_pod.lock() = Reply::Status(500, "etcdserver: request timed out");
    assert_eq!(drain.evict().await.0, HELD);
    *drain.live_pod.lock() = Reply::Json(database(
        &json!({"metadata": {"annotations": {"belay.dev/handover": "Off"}}}),
    ));
    assert_eq!(drain.evict().await.0, ALLOWED);
}

#[tokio::test]
async fn pod_is_held_until_a_read_shows_that_it_is_not_pinned() {
    let drain = Drain::new("", database(&json!({})), volume(&[])).await;
    *drain.live_pod.lock() = Reply::Status(500, "etcdserver: request timed out");
    assert_eq!(drain.evict().await.0, UNKNOWN);
    *drain.live_pod.lock() = Reply::Json(database(&json!({})));
    assert_eq!(drain.evict().await.0, ALLOWED);
}

#[tokio::test]
async fn unread_placement_is_denied_twice_and_is_not_reported_as_pinned() {
    let drain = Drain::with_local_volume().await;
    *drain.live_pod.lock() = Reply::Status(429, "too many requests");
    for _ in 0..2 {
        let (decision, response) = drain.evict().await;
        let message = message(&response);
        assert_eq!(decision, UNKNOWN);
        assert!(
            message.contains("has not read") && !message.contains("can run only"),
            "{message}"
        );
    }

    let (decision, response) = drain.evict().await;
    let warning = response["warnings"][0].as_str().unwrap();
    assert_eq!(decision, ALLOWED);
    assert!(
        warning.contains("not evicted last") && warning.contains("too many requests"),
        "{warning}"
    );
}

#[tokio::test]
async fn slow_read_finishes_between_retries() {
    for (volume, expected) in [(local_volume(), Some("PinnedPodLast")), (volume(&[]), None)] {
        let drain = Drain::new("", database(&json!({})), volume).await;
        // The standby entries receive the same request, so they use up no retry.
        for entry in [
            eviction::Entry::Standby,
            eviction::Entry::Standby,
            eviction::Entry::First,
        ] {
            assert_eq!(drain.evict_with_slow_reads(entry), Some("PlacementUnknown"));
        }

        drain.placement_is_read("db").await;
        let reads = drain.take_reads();
        assert_eq!(reads.iter().filter(|read| *read == POD).count(), 1);
        for _ in 0..5 {
            assert_eq!(
                drain.evict_with_slow_reads(eviction::Entry::First),
                expected
            );
        }
    }
}

#[tokio::test]
async fn pinned_pod_waits_for_a_neighbor_of_unknown_placement_only_during_its_handover() {
    let in_minutes = |minutes| Clock::wall() + jiff::SignedDuration::from_mins(minutes);
    let drain = Drain::with_local_volume().await;
    drain.cache_pod(
        &json!({"metadata": {"name": "unread", "uid": "unread", "deletionTimestamp": in_minutes(9)}}),
    );
    assert_eq!(drain.evict().await.0, HELD);

    let handed_over = serde_json::from_value(database(&json!({"metadata": {"name": NAME}})));
    drain
        .sink()
        .delete(project::pod(&handed_over.unwrap(), false));
    drain.webhook.cache_handover_hold_with(
        &json!({"phase": "Completed", "outcome": "HandedOver", "deadline": in_minutes(9)}),
    );
    assert_eq!(drain.evict().await.0, ALLOWED);
}

#[tokio::test]
async fn pod_with_a_ready_sibling_on_another_node_needs_no_placement_read() {
    let owners = json!([controller("apps/v1", "ReplicaSet", "db-1a", "db-set")]);
    for (node, ready, expected) in [
        ("node-2", "True", ALLOWED),
        ("node-2", "False", UNKNOWN),
        ("node-1", "True", UNKNOWN),
    ] {
        let pod = database(&json!({"metadata": {"ownerReferences": owners}}));
        let drain = Drain::new("", pod, volume(&[])).await;
        *drain.live_pod.lock() = Reply::Status(429, "too many requests");
        drain.cache_pod(&json!({
            "metadata": {"name": "db-1", "uid": "db-1", "ownerReferences": owners},
            "spec": {"nodeName": node},
            "status": {"conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": ago(59)}]},
        }));
        assert_eq!(drain.evict().await.0, expected, "{node} {ready}");
    }
}

#[tokio::test]
async fn unreadable_volume_fails_open_with_a_warning() {
    let drain = Drain::new(
        "",
        database(&json!({})),
        Reply::Status(403, "persistentvolumes is forbidden"),
    )
    .await;
    let (decision, response) = drain.evict().await;
    let warning = response["warnings"][0].as_str().unwrap();
    assert_eq!(decision, ALLOWED);
    assert!(
        warning.contains("not evicted last") && warning.contains("persistentvolumes is forbidden"),
        "{warning}"
    );
}

#[tokio::test]
async fn dry_run_reports_the_hold_and_stores_nothing() {
    let drain = Drain::with_local_volume().await;
    let (decision, response) = drain
        .webhook
        .evict(&DRY_RUN.replace("rec-6dbcd878fd-98q5c", "db-0"))
        .await;
    assert_eq!(decision, "Allow DryRun");
    assert!(
        response["warnings"][0]
            .as_str()
            .unwrap()
            .contains("db-0 would be held: the pod can run only"),
        "{response}"
    );
    assert!(
        drain
            .webhook
            .handlers
            .pinned_pods
            .lock()
            .get("db")
            .is_none()
    );
}

#[tokio::test]
async fn pod_waits_for_a_terminating_neighbor_only_after_a_hold_and_unless_that_one_is_pinned() {
    let in_minutes = |minutes| Clock::wall() + jiff::SignedDuration::from_mins(minutes);
    // The neighbor, the minutes until the end of its grace period and until the deadline of an earlier hold.
    for row @ (name, grace, deadline, expected) in [
        ("worker", 9, Some(9), HELD),
        ("worker", 9, None, ALLOWED),
        ("worker", 9, Some(-1), ALLOWED),
        ("worker", -1, Some(9), ALLOWED),
        ("db-1", 9, Some(9), ALLOWED),
    ] {
        let drain = Drain::with_local_volume().await;
        let view = |metadata| {
            project::pod(
                &serde_json::from_value(database(&json!({"metadata": metadata}))).unwrap(),
                false,
            )
        };
        drain.sink().delete(view(json!({"name": NAME})));
        drain.sink().apply(view(
            json!({"name": name, "uid": name, "deletionTimestamp": in_minutes(grace)}),
        ));
        if let Some(minutes) = deadline {
            let status = json!({"phase": "Completed", "outcome": "HandedOver", "deadline": in_minutes(minutes)});
            drain.webhook.cache_handover_hold_with(&status);
        }
        assert_eq!(drain.evict().await.0, expected, "{row:?}");
    }
}

#[tokio::test]
async fn pod_of_a_deployment_is_held_if_only_its_node_has_the_labels() {
    const NODES: &str = "GET /api/v1/nodes";
    struct Case {
        node_selector: Value,
        decision: &'static str,
        /// The reads for two eviction requests.
        reads: &'static [&'static str],
    }
    let cases = [
        Case {
            node_selector: json!({"pool": "unique"}),
            decision: HELD,
            reads: &[POD, NODES, POD],
        },
        Case {
            node_selector: json!({"pool": "general"}),
            decision: ALLOWED,
            reads: &[POD, NODES],
        },
        Case {
            node_selector: json!({}),
            decision: ALLOWED,
            reads: &[],
        },
    ];
    for Case {
        node_selector,
        decision,
        reads,
    } in cases
    {
        let spec = json!({"volumes": null, "nodeSelector": node_selector});
        let pod = json!({"spec": spec,
            "metadata": {"ownerReferences": [controller("apps/v1", "ReplicaSet", "db-1a", "db-set")]}});
        let set = json!({"metadata": {"namespace": "default", "name": "db-1a", "uid": "db-set",
            "ownerReferences": [controller("apps/v1", "Deployment", "db", "db-deployment")]}});
        let deployment = json!({"metadata": {"namespace": "default", "name": "db", "uid": "db-deployment"},
            "spec": {"replicas": 1, "selector": {"matchLabels": {"app": "db"}}, "template": {"spec": spec}}});
        let drain = Drain::new("", database(&pod), local_volume()).await;
        drain.sink().apply(project::deployment(
            &serde_json::from_value(deployment).unwrap(),
        ));
        drain
            .sink()
            .apply(project::replica_set(&serde_json::from_value(set).unwrap()));

        for _ in 0..2 {
            assert_eq!(drain.evict().await.0, decision, "{node_selector}");
        }
        // The policies are read for every Deployment that seems unprotected.
        let mut placement_reads = drain.take_reads();
        placement_reads.retain(|read| !read.ends_with("/handoverpolicies"));
        assert_eq!(placement_reads, reads, "{node_selector}");
    }
}

#[tokio::test]
async fn hold_of_a_pinned_pod_is_recorded() {
    let mut drain = Drain::with_local_volume().await;
    assert_eq!(drain.evict().await.0, HELD);

    let entry = drain.webhook.records.try_recv().unwrap();
    let crate::recorder::Operation::CreateHold(spec, None) = entry.operation else {
        panic!("{entry:?}");
    };
    assert_eq!(
        (spec.reason.as_str(), spec.workload.name.as_str()),
        ("Pinned", "db")
    );
}

#[tokio::test]
async fn job_is_held_although_the_cache_lacks_the_cordon() {
    let config = "evictionHold: {defaultPolicy: {enabled: true}}";
    let job = json!({"metadata": {"ownerReferences": null}, "spec": {"restartPolicy": "Never"},
        "status": {"startTime": ago(1), "conditions": []}});
    let drain = Drain::new(config, database(&job), local_volume()).await;
    drain.set_cordoned(false);
    assert_eq!(drain.evict().await.0, "Hold NotSeenYet");

    drain.is_live_node_cordoned.store(false, Ordering::Relaxed);
    assert_eq!(drain.evict().await.0, "Allow NotReady");

    drain.set_cordoned(true);
    assert_eq!(drain.evict().await.0, "Hold PodBusy");
}
