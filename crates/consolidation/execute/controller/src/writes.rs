//! Writes for consolidation commands, used by the controller and by `belay cleanup`. A command is a set of nodes to
//! remove, plus the nodes that replace them.

#[cfg(test)]
mod tests;

use belay_controllers::Shared;
use belay_execute_steps::{Action, added_do_not_disrupt};
use belay_holds::view::ObjectRef;
use belay_kube_rules::annotations::REPLACEMENT_FINISHED;
use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;
use belay_kube_rules::labels::{EXCLUDE_FROM_LOAD_BALANCERS, EXCLUDED_BY_BELAY, REPLACEMENT};
use belay_kube_rules::taints::CONSOLIDATING;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, DynamicObject, Patch};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

use belay_client::call::{
    ApplyError, belay_patch_params, belay_post_params, delete_params_for_uid,
    delete_params_if_unchanged,
};
use belay_client::connection::{node_claims, nodes};
use belay_plan_controller::execution::status_patch;
use belay_plan_controller::resource::ConsolidationPlan;

/// The HTTP status codes with which admission denies a change of labels.
const DENIAL_CODES: [u16; 3] = [400, 403, 422];

/// Returns the kind and name of the object that an action writes.
pub fn target(action: &Action) -> (&'static str, &str) {
    match action {
        Action::Record { plan, .. } => ("ConsolidationPlan", &plan.name),
        Action::Taint { node, .. }
        | Action::ExcludeFromLoadBalancers { node }
        | Action::Untaint { node }
        | Action::UnlabelNode(node) => ("Node", node),
        Action::CreateNodeClaim(claim) => (
            "NodeClaim",
            claim["metadata"]["name"].as_str().unwrap_or_default(),
        ),
        Action::DeleteSource { name, .. } | Action::UnlabelNodeClaim(name) => ("NodeClaim", name),
        Action::DeleteReplacement(claim) => ("NodeClaim", &claim.name),
        Action::Evict(pod) | Action::Nominate { pod, .. } | Action::ClearNomination(pod) => {
            ("Pod", &pod.name)
        }
        Action::Event(event) => ("Event", event.reason),
    }
}

/// Performs actions in order with `write`, and stops at the first failure.
///
/// The exception is an undo action that the API server rejects: the undo actions that directly follow it still run, and
/// then a rejection is returned. A later `Record` does not run, so the command remains in the ConsolidationPlan status.
pub async fn perform_in_order<'a, F: Future<Output = Result<(), ApplyError>>>(
    actions: &'a [Action],
    mut write: impl FnMut(&'a Action) -> F,
) -> Result<(), ApplyError> {
    let mut rejection = None;
    for action in actions {
        if rejection.is_some() && !action.undoes() {
            break;
        }
        match write(action).await {
            Ok(()) => {}
            Err(error @ (ApplyError::Forbidden { .. } | ApplyError::Refused { .. }))
                if action.undoes() =>
            {
                rejection = Some(error);
            }
            Err(error) => return Err(error),
        }
    }

    rejection.map_or(Ok(()), Err)
}

/// Performs one action of a command, with the checks and limits of the applier. Returns whether the API server accepted a write.
pub(crate) async fn perform_as_leader(
    shared: &Shared,
    action: &Action,
) -> Result<bool, ApplyError> {
    let (kind, name) = target(action);
    let (metric_kind, object) = match action {
        Action::Record { .. } => ("ConsolidationPlanStatus", format!("{kind} {name}")),
        Action::Evict(pod) => ("PodEviction", format!("Pod {}/{name}", pod.namespace)),
        Action::Nominate { pod, .. } | Action::ClearNomination(pod) => {
            ("PodStatus", format!("Pod {}/{name}", pod.namespace))
        }
        _ => (kind, format!("{kind} {name}")),
    };

    let write = perform(&shared.client, action);
    shared.applier.write(metric_kind, object, write).await
}

/// Performs one action, ignoring Events. Returns whether the API server accepted a write.
pub async fn perform(client: &Client, action: &Action) -> kube::Result<bool> {
    match action {
        Action::Record { plan, .. } => {
            let status = status_patch(&action.recorded().unwrap_or_default());
            record_status(client, plan, status).await
        }
        Action::Taint { node, provider_id } => taint(client, node, provider_id).await,
        Action::ExcludeFromLoadBalancers { node } => {
            exclude_from_load_balancers(client, node).await
        }
        Action::Untaint { node } => read_and_patch(&nodes(client), node, restore_patch).await,
        Action::UnlabelNode(node) => unlabel_node(client, node).await,
        Action::UnlabelNodeClaim(claim) => {
            read_and_patch(&node_claims(client), claim, unlabel_patch).await
        }
        Action::CreateNodeClaim(claim) => create_node_claim(client, claim).await,
        Action::DeleteSource { name, uid } => {
            delete_node_claim(client, name, &delete_params_for_uid(uid)).await
        }
        Action::DeleteReplacement(claim) => {
            delete_node_claim(client, &claim.name, &delete_params_if_unchanged(claim)).await
        }
        Action::Evict(pod) => {
            let response = belay_writes::evict(client, pod, None).await?;
            Ok(matches!(response, belay_writes::EvictionResponse::Accepted))
        }
        Action::Nominate { pod, node } => {
            let metadata = json!({ "uid": pod.uid, "resourceVersion": pod.resource_version });
            patch_nomination(client, pod, metadata, Some(node)).await
        }
        Action::ClearNomination(pod) => clear_nomination(client, pod).await,
        Action::Event(_) => Ok(false),
    }
}

/// Patches the status of the ConsolidationPlan if the object is unchanged.
async fn record_status(client: &Client, plan: &ObjectRef, status: Value) -> kube::Result<bool> {
    let patch = json!({
        "metadata": { "uid": plan.uid, "resourceVersion": plan.resource_version },
        "status": status,
    });
    let plans: Api<ConsolidationPlan> = Api::all(client.clone());
    plans
        .patch_status(&plan.name, &belay_patch_params(), &Patch::Merge(patch))
        .await?;
    Ok(true)
}

/// Adds Belay's taint to a node, unless the name now belongs to another machine.
async fn taint(client: &Client, name: &str, provider_id: &str) -> kube::Result<bool> {
    read_and_patch(&nodes(client), name, |node| {
        if node.data["spec"]["providerID"] != provider_id {
            return None;
        }
        taint_patch(node, true)
    })
    .await
}

async fn exclude_from_load_balancers(client: &Client, node: &str) -> kube::Result<bool> {
    match read_and_patch(&nodes(client), node, exclude_patch).await {
        // An admission policy can allow the taint but no label. Such a cluster must still be consolidated.
        Err(kube::Error::Api(status)) if DENIAL_CODES.contains(&status.code) => {
            tracing::warn!(
                node,
                error = status.message,
                "cannot exclude a node from load balancers before its drain; allow Belay to label nodes"
            );
            Ok(false)
        }
        result => result,
    }
}

async fn unlabel_node(client: &Client, node: &str) -> kube::Result<bool> {
    match read_and_patch(&nodes(client), node, unlabel_patch).await {
        // AKS's node webhook may deny changes to the labels that a node was created with.
        Err(kube::Error::Api(status)) if DENIAL_CODES.contains(&status.code) => {
            read_and_patch(&nodes(client), node, finished_patch).await
        }
        result => result,
    }
}

async fn create_node_claim(client: &Client, claim: &Value) -> kube::Result<bool> {
    let claim = serde_json::from_value(claim.clone()).map_err(kube::Error::SerdeError)?;
    node_claims(client)
        .create(&belay_post_params(), &claim)
        .await?;
    Ok(true)
}

async fn delete_node_claim(
    client: &Client,
    name: &str,
    params: &DeleteParams,
) -> kube::Result<bool> {
    match node_claims(client).delete(name, params).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(false),
        deleted => deleted.map(|_| true),
    }
}

async fn clear_nomination(client: &Client, pod: &ObjectRef) -> kube::Result<bool> {
    match patch_nomination(client, pod, json!({ "uid": pod.uid }), None).await {
        // The chart removes this permission if steering is disabled during a command. The command must still end.
        Err(kube::Error::Api(status)) if status.code == 403 => {
            tracing::warn!(
                pod.namespace,
                pod.name,
                error = status.message,
                "cannot clear a pod's status.nominatedNodeName"
            );
            Ok(false)
        }
        result => result,
    }
}

/// Sets or clears a pod's `status.nominatedNodeName`, with the preconditions in `metadata`.
async fn patch_nomination(
    client: &Client,
    pod: &ObjectRef,
    metadata: Value,
    node: Option<&str>,
) -> kube::Result<bool> {
    let api: Api<Pod> = Api::namespaced(client.clone(), &pod.namespace);
    let params = belay_patch_params();
    let patch =
        Patch::Merge(json!({ "metadata": metadata, "status": { "nominatedNodeName": node } }));

    match api.patch_status(&pod.name, &params, &patch).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(false),
        result => result.map(|_| true),
    }
}

/// Reads an object and patches it with its resourceVersion as a precondition. A merge patch replaces the whole taint
/// list, so without the precondition it could restore or drop another controller's taint.
async fn read_and_patch(
    api: &Api<DynamicObject>,
    name: &str,
    patch_for: impl FnOnce(&DynamicObject) -> Option<Value>,
) -> kube::Result<bool> {
    let Some(object) = api.get_opt(name).await? else {
        return Ok(false);
    };
    let Some(mut patch) = patch_for(&object) else {
        return Ok(false);
    };

    patch["metadata"]["resourceVersion"] = json!(object.metadata.resource_version);
    api.patch(name, &belay_patch_params(), &Patch::Merge(patch))
        .await
        .map(|_| true)
}

/// Returns the patch that adds or removes Belay's taint, or `None` if no change is needed.
fn taint_patch(node: &DynamicObject, is_wanted: bool) -> Option<Value> {
    let taints = node.data["spec"]["taints"]
        .as_array()
        .into_iter()
        .flatten()
        .cloned();
    let (ours, mut remaining): (Vec<Value>, Vec<Value>) =
        taints.partition(|taint| taint["key"] == CONSOLIDATING);
    let is_tainted = !ours.is_empty();
    if is_tainted == is_wanted {
        return None;
    }

    if is_wanted {
        remaining.push(json!({ "key": CONSOLIDATING, "effect": "NoSchedule" }));
    }
    Some(json!({ "spec": { "taints": remaining } }))
}

/// Returns the patch that excludes a node from load balancers, or `None` if the node already has the label. Requires
/// the taint, so that a stale leader cannot add the label after the command was withdrawn.
fn exclude_patch(node: &DynamicObject) -> Option<Value> {
    let is_tainted = taint_patch(node, true).is_none();
    if !is_tainted || node.labels().contains_key(EXCLUDE_FROM_LOAD_BALANCERS) {
        return None;
    }
    Some(json!({ "metadata": { "labels": { EXCLUDE_FROM_LOAD_BALANCERS: EXCLUDED_BY_BELAY } } }))
}

/// Returns the patch that removes Belay's taint and reverts [`exclude_patch`].
fn restore_patch(node: &DynamicObject) -> Option<Value> {
    let is_excluded_by_belay = node
        .labels()
        .get(EXCLUDE_FROM_LOAD_BALANCERS)
        .is_some_and(|value| value == EXCLUDED_BY_BELAY);

    let mut patch = taint_patch(node, false);
    if is_excluded_by_belay {
        patch.get_or_insert_default()["metadata"] =
            json!({ "labels": { EXCLUDE_FROM_LOAD_BALANCERS: null } });
    }
    patch
}

/// Returns the patch that removes the replacement label, and `karpenter.sh/do-not-disrupt` if Belay added it. Returns
/// `None` if the object does not have the label.
fn unlabel_patch(object: &DynamicObject) -> Option<Value> {
    let label = object.labels().get(REPLACEMENT)?;
    let mut patch = json!({ "metadata": { "labels": { REPLACEMENT: null } } });
    if added_do_not_disrupt(label) {
        patch["metadata"]["annotations"] = json!({ DO_NOT_DISRUPT: null });
    }
    Some(patch)
}

/// Like [`unlabel_patch`], but keeps the label and marks its command as finished.
fn finished_patch(node: &DynamicObject) -> Option<Value> {
    if node.annotations().contains_key(REPLACEMENT_FINISHED) {
        return None;
    }

    let mut patch = unlabel_patch(node)?;
    patch["metadata"].as_object_mut()?.remove("labels");
    patch["metadata"]["annotations"][REPLACEMENT_FINISHED] = json!("true");
    Some(patch)
}
