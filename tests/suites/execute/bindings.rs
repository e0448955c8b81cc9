//! Makes the placement of steered pods independent of the machine's speed.
//!
//! Belay's webhook allows a binding if it cannot read the pod within 800 ms, if the pod is 5 seconds old, or if the
//! replica has not seen the command yet. All three happen on a busy machine. The backstop is a second webhook that
//! denies the same bindings without those limits, so the leader's nominations decide the placement.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::ensure;
use belay_e2e::admission::Webhook;
use belay_e2e::world::{Belay, Namespace};
use belay_e2e::{clock, metrics};
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use serde_json::{Value, json};

use crate::execute::writes::{allow_writes, install_webhook};

const SCHEDULER: &str = "system:kube-scheduler";

/// The leader nominates no node for an older pod, so a denial would only keep the pod Pending.
const NOMINATION_WINDOW: SignedDuration = SignedDuration::from_secs(10);

/// The API server counts the denials of each webhook, even if it returns those of another (`k8s.io/apiserver`,
/// `pkg/admission/plugin/webhook/validating/dispatcher.go`, `Dispatch`).
const REJECTIONS: &str = "apiserver_admission_webhook_rejection_count";

/// Denies the bindings of a namespace's new pods to any node except the nominated one.
pub(crate) struct Backstop<'a> {
    ns: &'a Namespace,
    denials: Arc<AtomicUsize>,
    _webhook: Webhook,
}

impl<'a> Backstop<'a> {
    pub(crate) async fn install(ns: &'a Namespace) -> anyhow::Result<Self> {
        let denials = Arc::new(AtomicUsize::new(0));
        let counter = denials.clone();
        let pods: Api<Pod> = ns.api();
        let deny = move |request: Value| {
            let counter = counter.clone();
            let pods = pods.clone();
            async move {
                let pod = pods.get(request["name"].as_str()?).await.ok()?;
                let age = clock::now().duration_since(pod.metadata.creation_timestamp?.0);
                let nominated = pod.status.and_then(|status| status.nominated_node_name);
                if age >= NOMINATION_WINDOW
                    || nominated.as_deref() == request["object"]["target"]["name"].as_str()
                {
                    return None;
                }
                counter.fetch_add(1, Ordering::Relaxed);
                Some(json!({"code": 429, "message": "the node is not nominated"}))
            }
        };
        let webhook = install_webhook(ns, SCHEDULER, &["pods/binding"], deny).await?;
        Ok(Self {
            ns,
            denials,
            _webhook: webhook,
        })
    }

    /// Removes the backstop, and checks that it did not hide a webhook of Belay that denies nothing.
    pub(crate) async fn finish(self, belay: &Belay) -> anyhow::Result<()> {
        allow_writes(self.ns).await?;
        let text = self
            .ns
            .client()
            .request_text(http::Request::get("/metrics").body(Vec::new())?)
            .await?;
        let by_belay = metrics::sum(&text, REJECTIONS, r#"name="binding.steering.belay.dev""#)?;
        let by_backstop = self.denials.load(Ordering::Relaxed);
        let has_failed_open = belay.logs().lines().any(|line| {
            line.contains("binding allowed without steering")
                && line.contains("did not respond in time")
        });
        ensure!(
            by_backstop == 0 || by_belay > 0.0 || has_failed_open,
            "Belay denied none of {by_backstop} bindings to a node that was not nominated"
        );
        Ok(())
    }
}
