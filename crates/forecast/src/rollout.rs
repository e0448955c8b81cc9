//! Reports the pods that applied manifests cannot start, or preempt, before any drain.

use belay_simulate::drain::{RejectedBy, Rejection};
use belay_simulate::fit::{Setback, SetbackCause};

use crate::findings::Findings;
use crate::fixes;
use crate::inventory::Inventory;
use crate::report::FindingReason;

const NO_NODE: &str = "# Lower the requests or the replica count, relax the constraints, or add a node.\n\
# If an autoscaler adds nodes, forecast with --scale-up.";

pub(crate) fn report_setbacks(inventory: &Inventory<'_>, findings: &mut Findings) {
    for Setback { pod, cause, message } in inventory.setbacks.iter().flatten() {
        let pod = pod.split_once('/').and_then(|(namespace, name)| inventory.model.find_pod(namespace, name));
        let Some(pod) = pod.filter(|pod| inventory.has_facts(*pod)) else { continue };
        let (reason, is_certain, event, fix) = match *cause {
            SetbackCause::Rejected(reason) => {
                let rejection =
                    Rejection { reason: RejectedBy::Plugin(reason), message: String::new(), is_certain: true };
                (
                    FindingReason::ReplacementRejected,
                    true,
                    "the API server rejects a new pod",
                    fixes::rejected(&rejection),
                )
            }
            SetbackCause::Unschedulable { is_certain } => {
                (FindingReason::NoNodeForReplacement, is_certain, "a new pod remains Pending", NO_NODE.to_owned())
            }
            SetbackCause::Preempted => {
                (FindingReason::Preempted, false, "a pod is preempted", fixes::PREEMPTED.to_owned())
            }
        };
        let key = (inventory.pod(pod).workload, reason);
        findings.add_without_node(key, reason.severity(), is_certain);
        findings.describe(key, || (format!("When the manifests are applied, {event}: {message}."), fix));
    }
}
