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
    for (namespace, app, is_allowed) in [("shop", "web", false), ("shop", "api", true), ("blog", "web", true)] {
        let allowed = gates.wait_until_allowed(&pod(namespace, app, "pod")).now_or_never();
        assert_eq!(allowed.is_some(), is_allowed, "{namespace}/{app}");
    }
}

#[test]
fn allow_unblocks_one_pod_and_open_unblocks_the_rest() {
    let gates = ReadinessGates::default();
    let gate = gates.block("shop", "web");
    let pods = ["first", "second", "later"].map(|name| pod("shop", "web", name));
    let [mut first, mut second, later] = pods.each_ref().map(|pod| Box::pin(gates.wait_until_allowed(pod)));
    assert!((&mut first).now_or_never().is_none());

    gate.allow("first");
    assert!(first.now_or_never().is_some());
    assert!((&mut second).now_or_never().is_none());

    gate.open();
    assert!(second.now_or_never().is_some());
    assert!(later.now_or_never().is_some());
}
