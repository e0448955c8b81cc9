//! Admission webhooks that stop a command at one of Belay's writes.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use belay_e2e::admission::Webhook;
use belay_e2e::world::{BELAY_USER_PREFIX, Belay, Namespace};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use crate::execute::stage::{ensure_nothing_is_left, execution, kill_the_leader, start_node};
use crate::karpenter::scene::PATIENCE;

/// The writes that are blocked in admission: a description of each, and the sender that allows it.
pub(crate) type PendingWrites = mpsc::UnboundedReceiver<(String, oneshot::Sender<()>)>;

/// How often to check for a starting node or for completion while there are no writes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The resources that a command writes.
const COMMAND_RESOURCES: [&str; 5] = [
    "nodes",
    "nodeclaims",
    "consolidationplans/status",
    "pods/eviction",
    "pods/status",
];

/// Describes a write. Returns `None` if the write is not part of a command, or does not change the step.
fn describe_write(request: &Value) -> Option<String> {
    let (old, new) = (&request["oldObject"], &request["object"]);
    let step = |plan: &Value| {
        plan["status"]["execution"]["step"]
            .as_str()
            .unwrap_or("none")
            .to_owned()
    };
    let is_tainted = |node: &Value| {
        node["spec"]["taints"]
            .to_string()
            .contains("belay.dev/consolidating")
    };
    match request["kind"]["kind"].as_str()? {
        "ConsolidationPlan" => {
            (step(old) != step(new)).then(|| format!("record: {} to {}", step(old), step(new)))
        }
        "Node" if is_tainted(new) => Some("Node: tainted".to_owned()),
        "Node" if is_tainted(old) => Some("Node: not tainted".to_owned()),
        "Node" => Some("Node: unlabelled".to_owned()),
        "Eviction" => Some("Pod: evicted".to_owned()),
        "Pod" if new["status"]["nominatedNodeName"].is_string() => {
            Some("Pod: nominated".to_owned())
        }
        "Pod" => Some("Pod: not nominated".to_owned()),
        kind => Some(format!("{kind}: {}", request["operation"].as_str()?)),
    }
}

/// Installs a webhook for the writes to `resources` by the users with this prefix, except for writes in other namespaces.
/// Its configuration has the namespace's name. Returns when the API server calls the webhook.
pub(crate) async fn install_webhook<F: Future<Output = Option<Value>> + Send + 'static>(
    ns: &Namespace,
    user_prefix: &str,
    resources: &[&str],
    deny: impl Fn(Value) -> F + Clone + Send + Sync + 'static,
) -> anyhow::Result<Webhook> {
    let review = move |request: Value| {
        let is_probe = request["kind"]["kind"] == "ConfigMap";
        let response = (request["dryRun"] != true).then(|| deny(request));
        async move {
            match response {
                Some(response) => response.await,
                None => is_probe.then(|| json!({"code": 400, "message": "intercepted"})),
            }
        }
    };
    let webhook = Webhook::serve(ns, "writes", review).await?;
    let resources = [resources, &["configmaps"]].concat();
    let rule = json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": resources});
    let match_expression =
        format!("request.userInfo.username.startsWith('{user_prefix}') || request.dryRun");
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": ns.name()},
        "webhooks": [{"name": "writes.example.com", "clientConfig": webhook.client_config, "rules": [rule],
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": ns.name()}},
            "matchConditions": [{"name": "belay", "expression": match_expression}],
            "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 30}],
    });
    ns.apply(&configuration.to_string()).await?;
    ns.eventually("writes are intercepted", PATIENCE, async || {
        let exit = ns
            .kubectl(["create", "configmap", "probe", "--dry-run=server"])
            .output()
            .await?;
        ensure!(exit.text().contains("intercepted"), "{exit}");
        Ok(())
    })
    .await?;
    Ok(webhook)
}

/// Installs a webhook that blocks each write of a command until the test allows it.
pub(crate) async fn intercept(ns: &Namespace) -> anyhow::Result<(Webhook, PendingWrites)> {
    let (sender, pending_writes) = mpsc::unbounded_channel();
    let review = move |request: Value| {
        let sender = sender.clone();
        async move {
            let (allow, allowed) = oneshot::channel();
            sender.send((describe_write(&request)?, allow)).ok()?;
            allowed
                .await
                .err()
                .map(|_| json!({"code": 503, "message": "the client was killed"}))
        }
    };
    Ok((
        install_webhook(ns, BELAY_USER_PREFIX, &COMMAND_RESOURCES, review).await?,
        pending_writes,
    ))
}

/// Denies these kinds of write with HTTP 429. Unlike a PodDisruptionBudget, a denial of `Pod: evicted` does not keep a
/// command from starting.
pub(crate) async fn deny_writes(
    ns: &Namespace,
    denied: &'static [&'static str],
) -> anyhow::Result<Webhook> {
    let deny = move |request: Value| {
        let is_denied =
            describe_write(&request).is_some_and(|write| denied.contains(&write.as_str()));
        std::future::ready(
            is_denied.then(|| json!({"code": 429, "message": "the test denies this write"})),
        )
    };
    install_webhook(ns, BELAY_USER_PREFIX, &COMMAND_RESOURCES, deny).await
}

/// Undoes [`install_webhook`] and [`deny_writes`].
pub(crate) async fn allow_writes(ns: &Namespace) -> anyhow::Result<()> {
    ns.kubectl(["delete", "validatingwebhookconfiguration", ns.name()])
        .ok()
        .await
        .map(drop)
}

/// Waits until the command in the namespace's pool is in the `Evicting` step, and an eviction was denied.
pub(crate) async fn wait_for_denied_eviction(ns: &Namespace) -> anyhow::Result<()> {
    ns.eventually("an eviction is denied", PATIENCE, async || {
        let record = execution(ns).await?;
        ensure!(record["step"] == "Evicting", "{record}");
        let writes = ns.pod_writes()?;
        ensure!(
            writes
                .iter()
                .any(|write| write.resource == "pods/eviction" && write.code == 429),
            "{writes:?}"
        );
        Ok(())
    })
    .await
}

/// Kills the leader before each kind of write that no leader has attempted yet, which is just after the previous
/// write. For the kinds in `repeated`, the first write is allowed and the leader is killed before the second.
///
/// Starts the pool's new nodes, and continues until `is_done` succeeds. Returns the writes that preceded a kill.
pub(crate) async fn kill_leaders_between_writes(
    ns: &Namespace,
    belay: &Belay,
    pending_writes: &mut PendingWrites,
    repeated: &[&str],
    is_done: impl AsyncFn() -> anyhow::Result<()>,
) -> anyhow::Result<Vec<String>> {
    let (mut attempted, mut allowed_writes) = (Vec::<String>::new(), BTreeSet::<String>::new());
    let work = async {
        loop {
            let Ok(write) = tokio::time::timeout(POLL_INTERVAL, pending_writes.recv()).await else {
                if is_done().await.is_ok() {
                    return anyhow::Ok(());
                }
                // This can conflict with a write by Karpenter. The next iteration retries.
                drop(start_node(ns).await);
                continue;
            };
            let (write, allow) = write.context("the intercepting webhook stopped")?;
            let is_first_of_several =
                repeated.contains(&write.as_str()) && !allowed_writes.contains(&write);
            if !attempted.contains(&write) && !is_first_of_several {
                kill_the_leader(ns, belay).await?;
                attempted.push(write);
            } else if allow.send(()).is_ok() {
                if write == "record: Withdrawing to none" {
                    reset_after_withdrawal(ns, belay, pending_writes).await?;
                }
                allowed_writes.insert(write);
            }
        }
    };
    let outcome = tokio::time::timeout(4 * PATIENCE, Box::pin(work)).await;
    outcome
        .with_context(|| format!("the node was not replaced; attempted writes: {attempted:?}"))??;
    Ok(attempted)
}

/// Waits for cleanup and kills the leader, which would otherwise back off from the node for minutes.
async fn reset_after_withdrawal(
    ns: &Namespace,
    belay: &Belay,
    pending_writes: &mut PendingWrites,
) -> anyhow::Result<()> {
    // Belay retries the last write if a plan was published in the meantime.
    let allow_retries = async {
        while let Some((_, allow)) = pending_writes.recv().await {
            let _ = allow.send(());
        }
    };
    let is_clean = async || {
        // Karpenter may have launched a node for a pod that did not fit.
        start_node(ns).await?;
        ensure_nothing_is_left(ns).await
    };
    tokio::select! {
        clean = ns.eventually("cleanup is complete", PATIENCE, is_clean) => clean?,
        () = allow_retries => bail!("the intercepting webhook stopped"),
    }
    kill_the_leader(ns, belay).await
}
