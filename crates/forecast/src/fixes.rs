//! The fixes of findings. A fix has commands or YAML, and comments that start with `#`.
//!
//! A command must be safe to paste. A change that depends on knowing the application, or that the object's manager
//! would revert or conflict with, is advice in a comment.

mod availability;
mod budgets;
mod replicas;
#[cfg(test)]
mod tests;

pub(crate) use availability::{downtime, no_node};
use belay_core::eviction::Marker;
use belay_core::managers::Manager;
use belay_plan_types::Reason;
use belay_simulate::drain::{RejectedBy, Rejection};
pub(crate) use budgets::{USED_BY_PENDING, allows_none, multiple_budgets, used_by_unhealthy};

use crate::facts::{Termination, Workload, WorkloadKind};
use crate::inventory::Inventory;

/// The text output indents a fix by 6 of its 100 columns.
const COMMENT_WIDTH: usize = 94;

pub(crate) const LOWER_ORDINAL: &str =
    "# Repair the pod that is not ready, or recreate the StatefulSet with:\npodManagementPolicy: Parallel";
pub(crate) const LOCAL_DATA_LOST: &str = "# If the data must survive, replace emptyDir in the volume with:\n\
                                          persistentVolumeClaim: {claimName: CLAIM_NAME}";
pub(crate) const NODE_DATA_LOST: &str =
    "# If the data must survive, copy it first, or check that the application replicates it.";
pub(crate) const TOLERATES_CORDON: &str = "# In the pod template, tolerate only the taints that the pod needs:\n\
                                           tolerations: [{key: TAINT_KEY, operator: Exists}]";
pub(crate) const NO_PRE_STOP: &str =
    "# Add to the container in the pod template:\nlifecycle: {preStop: {sleep: {seconds: 5}}}";
pub(crate) const PREEMPTED: &str = "# Add capacity for the pod that preempts, or give this workload a PriorityClass\n\
                                    # with at least the same priority.";
pub(crate) const UNMANAGED_POD: &str =
    "# If you need the pod, run it from a Deployment, StatefulSet or Job. Otherwise delete it.";
pub(crate) const TEMPLATE_CHANGED: &str = "# Finish or revert the StatefulSet's update before the drain.";
pub(crate) const SPREAD_COUNTS_LOST_NODES: &str =
    "# Add to the topology spread constraint in the pod template:\nnodeTaintsPolicy: Honor";
pub(crate) const LOCAL_TRAFFIC_POLICY: &str =
    "# Let the load balancer target pods, or sleep in preStop until its health check has failed.";
pub(crate) const EVICTION_WEBHOOK: &str =
    "# To see its response, drain one node with `kubectl drain --dry-run=server`.";
pub(crate) const FAILED_EVICTION_WEBHOOK: &str =
    "# Run two replicas of the webhook with a PodDisruptionBudget, or exclude evictions from it.";
pub(crate) const RAISE_TIMEOUT: &str = "# Raise the drain timeout, or move these pods before the upgrade.";
pub(crate) const CONTROL_PLANE: &str = "# Run at least three control plane nodes, each in a different failure domain.";

/// Returns text as comment lines. A name in a dump can contain a line break, which would otherwise end the comment.
pub(crate) fn comment(text: &str) -> String {
    let mut lines = vec!["#".to_owned()];
    for word in text.split(|letter: char| letter.is_whitespace() || letter.is_control()).filter(|word| !word.is_empty())
    {
        match lines.last_mut() {
            Some(line) if line.len() == 1 || line.len() + 1 + word.len() <= COMMENT_WIDTH => line.extend([" ", word]),
            _ => lines.push(format!("# {word}")),
        }
    }
    lines.join("\n")
}

/// Turns the commands of a fix into comments.
pub(crate) fn without_commands(fix: &str) -> String {
    let line = |line: &str| if line.starts_with("kubectl") { format!("# {line}") } else { line.to_owned() };
    fix.lines().map(line).collect::<Vec<_>>().join("\n")
}

/// Returns a name for use in a command. A dump can contain any text, so a name that the API server would reject is
/// replaced. Quoting would not be enough, because kubectl reads a quoted `--all` as a flag.
fn safe(name: &str) -> &str {
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '.'));
    if is_valid { name } else { "INVALID_NAME" }
}

/// Says where to make the change of a fix. `object` is `workload` or `budget`.
pub(crate) fn through_manager(manager: &Manager, object: &str, fix: String) -> String {
    [comment(&format!("{}.", manager.advice(object))), fix].join("\n")
}

pub(crate) fn protected(marker: Marker) -> String {
    comment(&format!("If the pod can be interrupted, remove {} from the pod and from its template.", marker.key()))
}

/// Limits a hold to half of the client's timeout, which leaves time for the pod to terminate.
pub(crate) fn hold_outlasts(is_busy: bool, timeout: u64) -> String {
    let seconds = timeout / 2;
    let setting = if is_busy {
        format!("the busy rule, which interrupts longer jobs:\nmaxBusy: {seconds}s")
    } else {
        format!("the HandoverPolicy or the default policy:\nreadinessDeadlineSeconds: {seconds}")
    };
    format!("# Raise the drain timeout, or set in {setting}")
}

pub(crate) fn job_interrupted(inventory: &Inventory<'_>, workload: &Workload, is_outage: bool) -> String {
    const WAIT: &str = "# Wait for the run before the drain, or protect its pods with a busy rule.";
    if is_outage {
        return "# Make the run save its progress, so that a new pod can resume the work.".to_owned();
    }
    if workload.kind != WorkloadKind::Job {
        return WAIT.to_owned();
    }
    let (kubectl, namespace, name) = (&inventory.kubectl, safe(&workload.namespace), safe(&workload.name));
    format!("{WAIT}\n{kubectl} -n {namespace} wait --for=condition=Complete job/{name} --timeout=1h")
}

/// Lets a pod finish terminating. Forcing that can run two pods with one identity, so there is no command.
pub(crate) fn termination(termination: &Termination) -> String {
    comment(match termination {
        Termination::Finalizer(_) => "Check that the controller of the finalizer is running, and is not drained first.",
        Termination::StuckFinalizer(_) => {
            "Repair the controller of the finalizer. Remove the finalizer only if its cleanup is not needed."
        }
        Termination::Unreachable => "Make sure that the machine is shut down, and then delete the Node.",
        Termination::Normal | Termination::Overdue => {
            "Check the pod's Events and the kubelet's log. A volume that cannot be unmounted is a common cause."
        }
    })
}

/// Lets the API server accept a new pod.
pub(crate) fn rejected(rejection: &Rejection) -> String {
    comment(match rejection.reason {
        RejectedBy::Plugin(Reason::ResourceQuota) => {
            "Change the ResourceQuota or the pod template, so that the quota allows one more pod. A terminating pod \
             counts until it is gone."
        }
        RejectedBy::Plugin(Reason::LimitRange) => "Change the LimitRange, or the resources in the pod template.",
        RejectedBy::Plugin(Reason::PriorityClass) => {
            "Create the PriorityClass, or change priorityClassName in the pod template."
        }
        RejectedBy::Plugin(Reason::RuntimeClass) => {
            "Create the RuntimeClass, or change runtimeClassName in the pod template."
        }
        RejectedBy::Plugin(_) => "Change the namespace or the pod template, so that the API server accepts new pods.",
        RejectedBy::PodSecurity => {
            "Make the pod template comply, or change the namespace's label pod-security.kubernetes.io/enforce."
        }
        RejectedBy::Webhook => {
            "Exclude the webhook's own namespace with a namespaceSelector, and run two replicas of it with a PodDisruptionBudget."
        }
    })
}
