//! The quick start's example, and its state during a drain.

use anyhow::Context as _;
use belay_e2e::node_agent::READY_AFTER;
use belay_e2e::world::PodInfo;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::web::STARTS_IN;

const EXAMPLE: &str = include_str!("../../../../docs/examples/shop.yaml");

/// The example's namespace, which is also the value of its pods' label `example`.
const NAMESPACE: &str = "belay-shop";

const IMAGE: &str = "nginxinc/nginx-unprivileged:alpine";

/// The name of the Deployment and of its Service.
pub(super) const DEPLOYMENT: &str = "checkout";

const STATEFUL_SET: &str = "queue";

pub(super) const MEMBERS: usize = 3;

/// The template of the Jobs.
pub(super) const CRON_JOB: &str = "report";

/// Returns the example as a List, in another namespace and optionally with another image.
pub(super) fn manifest(namespace: &str, image: Option<&str>) -> anyhow::Result<Value> {
    let text = EXAMPLE
        .replace(NAMESPACE, namespace)
        .replace(IMAGE, image.unwrap_or(IMAGE));
    let mut items: Vec<Value> =
        serde_saphyr::from_multiple(&text).context("cannot parse the example")?;

    // A simulated node does not run the readiness probe.
    for item in &mut items {
        if let Some(metadata) = item.pointer_mut("/spec/template/metadata") {
            metadata["annotations"] = json!({READY_AFTER: format!("{STARTS_IN}s")});
        }
    }
    Ok(json!({"apiVersion": "v1", "kind": "List", "items": items}))
}

/// The example's pods and holds at one moment.
pub(super) struct State {
    pub(super) pods: Vec<PodInfo>,
    pub(super) holds: Vec<Value>,
}

impl State {
    /// Returns the Deployment's ready pod.
    pub(super) fn serving_pod(&self) -> Option<&PodInfo> {
        self.ready_pods(DEPLOYMENT).next()
    }

    pub(super) fn ready_members(&self) -> usize {
        self.ready_pods(STATEFUL_SET).count()
    }

    pub(super) fn has_running_job(&self) -> bool {
        self.ready_pods(CRON_JOB).next().is_some()
    }

    /// Returns whether the Deployment and the StatefulSet are ready, no pod is terminating, and all holds are completed.
    pub(super) fn is_settled(&self) -> bool {
        let is_completed = |hold: &Value| hold["status"]["phase"] == "Completed";
        self.serving_pod().is_some()
            && self.ready_members() == MEMBERS
            && self.pods.iter().all(|pod| !pod.terminating)
            && self.holds.iter().all(is_completed)
    }

    fn ready_pods(&self, app: &'static str) -> impl Iterator<Item = &PodInfo> {
        self.pods.iter().filter(move |pod| {
            let is_of_app = pod.pod.labels().get("app").is_some_and(|name| name == app);
            is_of_app && pod.ready && !pod.terminating
        })
    }
}
