use futures::FutureExt as _;
use serde_json::json;

use super::*;

fn pod(namespace: &str, app: &str, name: &str) -> Pod {
    let metadata = json!({ "namespace": namespace, "name": name, "labels": { "app": app } });
    serde_json::from_value(json!({ "metadata": metadata })).unwrap()
}

#[test]
fn gate_blocks_only_its_workload() {
    let gates = ReadinessGates::default();
    let _gate = gates.block("shop", "web");
    for (namespace, app, is_allowed) in [
        ("shop", "web", false),
        ("shop", "api", true),
        ("blog", "web", true),
    ] {
        let allowed = gates
            .wait_until_allowed(&pod(namespace, app, "pod"))
            .now_or_never();
        assert_eq!(allowed.is_some(), is_allowed, "{namespace}/{app}");
    }
}

#[test]
fn open_unblocks_waiting_and_later_pods() {
    let (gates, pod) = (ReadinessGates::default(), pod("shop", "web", "pod"));
    let gate = gates.block("shop", "web");
    let mut waiting = Box::pin(gates.wait_until_allowed(&pod));
    assert!((&mut waiting).now_or_never().is_none());

    gate.open();
    assert!(waiting.now_or_never().is_some());
    assert!(gates.wait_until_allowed(&pod).now_or_never().is_some());
}
