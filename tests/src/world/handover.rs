//! Test helpers for HandoverPolicies and EvictionHolds.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::belay::Belay;
use super::namespace::Namespace;
use crate::clock;

/// Returns the YAML of a HandoverPolicy for a Deployment. `spec` contains additional lines for its spec. Unless they
/// specify a method, it is `Restart`, so that a policy behaves the same with every version of the CRD.
pub fn policy(name: &str, spec: &str) -> String {
    let method = (!spec.contains("handover:")).then_some("handover: Restart");
    let extra_spec = spec
        .lines()
        .chain(method)
        .map(|line| format!("  {}", line.trim_end()))
        .collect::<Vec<_>>()
        .join("\n");
    format!(
        "apiVersion: belay.dev/v1alpha1\nkind: HandoverPolicy\nmetadata: {{name: {name}}}\nspec:\n  targetRef: {{name: \
         {name}}}\n{extra_spec}\n"
    )
}

impl Namespace {
    /// Lists the namespace's EvictionHolds, without those that only record an eviction or the wait of a pinned pod.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn holds(&self) -> anyhow::Result<Vec<Value>> {
        let mut holds = self.holds_and_records().await?;
        holds.retain(|hold| {
            let spec = &hold["spec"];
            spec["reason"] != "Pinned" && spec["deadline"] != spec["requestedAt"]
        });
        Ok(holds)
    }

    /// Lists all of the namespace's EvictionHolds.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn holds_and_records(&self) -> anyhow::Result<Vec<Value>> {
        self.list("evictionholds.belay.dev").await
    }

    /// Applies a change that enqueues a Deployment, such as a cordon of its node, and waits until the handover controller
    /// has completed a reconcile of the Deployment that started later.
    ///
    /// # Errors
    /// If the change fails, or no reconcile is logged. Belay must be installed with [`super::Cluster::belay_with`].
    pub async fn reconcile_after(
        &self,
        deployment: &str,
        change: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        let since = clock::now();
        change.await?;
        let key = format!(r#""key":"{}/{deployment}""#, self.name());
        let texts = [
            key.as_str(),
            r#""message":"reconciled""#,
            "handover::Controller",
        ];
        Belay::in_cluster(self.cluster())
            .wait_for_log_lines(since, &texts, 1)
            .await
    }

    /// Makes the handover controller reconcile a Deployment, and waits until it has. Changes only a label, which affects
    /// neither the Deployment's generation nor its pods.
    ///
    /// # Errors
    /// See [`Namespace::reconcile_after`].
    pub async fn reconcile(&self, deployment: &str) -> anyhow::Result<()> {
        let labels = json!({ "example.com/reconcile": clock::now().as_microsecond().to_string() });
        let patch = Patch::Merge(json!({ "metadata": { "labels": labels } }));
        let change = async {
            self.api::<Deployment>()
                .patch(deployment, &PatchParams::default(), &patch)
                .await?;
            Ok(())
        };
        self.reconcile_after(deployment, change).await
    }

    /// Like [`Namespace::throughout`], but then reconciles the Deployment and checks again. A controller that was stalled
    /// for the whole duration therefore cannot pass the check.
    ///
    /// # Errors
    /// As soon as the condition fails, or if the Deployment is not reconciled.
    pub async fn throughout_and_after_reconcile(
        &self,
        what: &str,
        deployment: &str,
        during: Duration,
        mut condition: impl AsyncFnMut() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.throughout(what, during, &mut condition).await?;
        self.reconcile(deployment).await?;
        condition()
            .await
            .with_context(|| format!("no longer true after a reconcile: {what}"))
    }

    /// Waits until a HandoverPolicy has this condition.
    ///
    /// # Errors
    /// If that does not happen `within` the timeout.
    pub async fn policy_condition(
        &self,
        policy: &str,
        [kind, status, reason]: [&str; 3],
        within: Duration,
    ) -> anyhow::Result<()> {
        let what = format!("HandoverPolicy {policy} is {kind}={status} ({reason})");
        self.eventually(&what, within, async || {
            let policy = self.get("handoverpolicies.belay.dev", policy).await?;
            let conditions = policy["status"]["conditions"]
                .as_array()
                .cloned()
                .unwrap_or_default();
            let has_condition = conditions.iter().any(|condition| {
                condition["type"] == *kind
                    && condition["status"] == *status
                    && condition["reason"] == *reason
            });
            ensure!(has_condition, "the policy's conditions are {conditions:?}");
            Ok(())
        })
        .await
    }

    /// Waits until a HandoverPolicy reports `Protected`, so that it applies to the next eviction.
    ///
    /// # Errors
    /// If that does not happen `within` the timeout.
    pub async fn protected(&self, policy: &str, within: Duration) -> anyhow::Result<()> {
        self.policy_condition(policy, ["Protected", "True", "Protected"], within)
            .await
    }
}
