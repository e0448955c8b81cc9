//! Test helpers for HandoverPolicies and EvictionHolds.

use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;

use super::namespace::Namespace;

/// Returns the YAML of a HandoverPolicy for a Deployment. `spec` contains additional lines for its spec.
pub fn policy(name: &str, spec: &str) -> String {
    let extra_spec = spec.lines().map(|line| format!("  {}", line.trim_end())).collect::<Vec<_>>().join("\n");
    format!(
        "apiVersion: belay.dev/v1alpha1\nkind: HandoverPolicy\nmetadata: {{name: {name}}}\nspec:\n  targetRef: {{name: \
         {name}}}\n{extra_spec}\n"
    )
}

impl Namespace {
    /// Lists the namespace's EvictionHolds.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn holds(&self) -> anyhow::Result<Vec<Value>> {
        self.list("evictionholds.belay.dev").await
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
            let conditions = policy["status"]["conditions"].as_array().cloned().unwrap_or_default();
            let has_condition = conditions.iter().any(|condition| {
                condition["type"] == *kind && condition["status"] == *status && condition["reason"] == *reason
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
        self.policy_condition(policy, ["Protected", "True", "Protected"], within).await
    }
}
