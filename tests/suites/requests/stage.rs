//! Helpers for a cluster that serves `lifecycle.k8s.io`, and for pods that list Belay as a responder. A responder is a
//! controller in a pod's `spec.evictionResponders`; the responders handle the pod's Eviction in turn.

use anyhow::{Context as _, ensure};
use belay_e2e::eviction_requests::EvictionRequestSimulator;
use belay_e2e::world::{Cluster, Namespace, Options, PodInfo, Web, Workload, test_on};
use serde_json::Value;

use crate::busy_support;
use crate::support::{SOON, condition, policy};

/// Belay's name in a pod's list of responders.
pub(crate) const RESPONDER: &str = "belay.dev/hold";

/// The requester of the EvictionRequests in these tests.
pub(crate) const REQUESTER: &str = "acme.io/upgrade";

/// Returns the shared cluster, and starts it on first use.
fn cluster() -> Cluster {
    let options = Options {
        feature_gates: vec!["EvictionRequestAPI=true".into()],
        runtime_config: vec!["lifecycle.k8s.io/v1alpha1=true".into()],
        ..Options::default()
    };
    Cluster::shared_with("requests", options)
}

/// Runs a test in its own namespace, with Belay and a simulated evictionrequest-controller.
pub(crate) fn requested(
    name: &str,
    body: impl AsyncFnOnce(&Namespace, &EvictionRequestSimulator) -> anyhow::Result<()>,
) {
    test_on(&cluster(), name, async |ns: &Namespace| {
        for crds in busy_support::PRESET_CRDS {
            ns.cluster().install_crds(crds).await?;
        }
        ns.cluster().belay_with(busy_support::values()?).await?;
        let simulator = EvictionRequestSimulator::start(ns);
        body(ns, &simulator).await
    });
}

/// Creates Deployment `web` and a policy with `spec` before the only pod is created. Returns the workload and the pod.
pub(crate) async fn protected_before(
    web: Web<'_>,
    spec: &str,
) -> anyhow::Result<(Workload, PodInfo)> {
    let ns = web.namespace();
    let web = web.replicas(0).create().await?;
    ns.apply(&policy("web", spec)).await?;
    condition(ns, "web", "Protected", "False", "ZeroReplicas").await?;
    web.scale(1).await?;
    web.available(SOON).await?;
    condition(ns, "web", "Protected", "True", "Protected").await?;
    let pod = web.only_pod().await?;
    ensure!(
        responders(&pod) == [RESPONDER],
        "{} has responders {:?}",
        pod.name,
        responders(&pod)
    );
    Ok((web, pod))
}

/// Returns the names of a pod's responders.
pub(crate) fn responders(pod: &PodInfo) -> Vec<&str> {
    let spec = pod.pod.spec.as_ref();
    let entries = spec
        .and_then(|spec| spec.eviction_responders.as_deref())
        .unwrap_or_default();
    entries.iter().map(|one| one.name.as_str()).collect()
}

/// Returns a responder's state and report from an Eviction's status.
pub(crate) fn report<'a>(eviction: &'a Value, name: &str) -> anyhow::Result<(&'a str, &'a Value)> {
    let find_entry = |list: &'a Value| {
        list.as_array()
            .into_iter()
            .flatten()
            .find(|one| one["name"] == *name)
    };
    let status = &eviction["status"];
    let state = find_entry(&status["targetResponders"]).and_then(|one| one["state"].as_str());
    Ok((
        state.with_context(|| format!("{name} is not a responder: {status}"))?,
        find_entry(&status["responders"]).unwrap_or(&Value::Null),
    ))
}

/// Waits until a pod's Eviction satisfies the predicate, and returns it.
pub(crate) async fn eviction(
    ns: &Namespace,
    simulator: &EvictionRequestSimulator,
    pod: &PodInfo,
    expectation: &str,
    predicate: impl Fn(&Value) -> bool,
) -> anyhow::Result<Value> {
    ns.eventually(
        &format!("the Eviction of {} {expectation}", pod.name),
        SOON,
        async || {
            let eviction = simulator.eviction(pod).await?;
            ensure!(
                predicate(&eviction),
                "the Eviction's status is {}",
                eviction["status"]
            );
            Ok(eviction)
        },
    )
    .await
}

/// Returns whether an Eviction has a true condition with this type and reason.
pub(crate) fn has_condition(eviction: &Value, kind: &str, reason: &str) -> bool {
    let conditions = eviction["status"]["conditions"].as_array();
    conditions
        .into_iter()
        .flatten()
        .any(|one| one["type"] == *kind && one["status"] == "True" && one["reason"] == *reason)
}

/// Returns whether the Eviction has succeeded. The kubelet sets a final phase just before it deletes a pod, and the
/// controller reports whichever it observes first.
pub(crate) fn is_evicted(eviction: &Value) -> bool {
    ["PodDeleted", "PodTerminal"]
        .iter()
        .any(|reason| has_condition(eviction, "TargetEvicted", reason))
}

/// Returns the status codes of the namespace's eviction API calls, oldest first.
pub(crate) fn eviction_status_codes(ns: &Namespace) -> anyhow::Result<Vec<u16>> {
    let all = ns.writes_by("")?;
    let evictions = all
        .into_iter()
        .filter(|write| write.resource == "pods/eviction");
    Ok(evictions.map(|write| write.code).collect())
}
