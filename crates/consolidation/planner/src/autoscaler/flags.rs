//! Advises a change of Cluster Autoscaler's flags, as far as the provider offers it.

use belay_scheduler::model::autoscaler::Host;

pub(super) const THRESHOLD: &str = "scale-down-utilization-threshold";
pub(super) const GPU_THRESHOLD: &str = "scale-down-gpu-utilization-threshold";
pub(super) const IGNORE_DAEMON_SETS: &str = "ignore-daemonsets-utilization";

/// Returns how to set a flag or to get its effect, or `None` if the provider offers neither.
///
/// AKS offers some flags ("Use the cluster autoscaler in AKS"). GKE offers none (kubernetes/autoscaler#966).
pub(super) fn advice(host: Host, flag: &str, value: &str) -> Option<String> {
    match (host, flag) {
        (Host::User, THRESHOLD | GPU_THRESHOLD) => {
            Some(format!("Raise Cluster Autoscaler's --{flag} to {value} or more"))
        }
        (Host::User, _) => Some(format!("Set --{flag}={value} on Cluster Autoscaler")),
        (Host::Aks, THRESHOLD | IGNORE_DAEMON_SETS) => {
            Some(format!("Set {flag}={value} in AKS's cluster autoscaler profile"))
        }
        (Host::Gke, THRESHOLD | GPU_THRESHOLD) => Some(
            "Use GKE's autoscaling profile optimize-utilization, or raise the threshold in a ComputeClass".to_owned(),
        ),
        (Host::Aks | Host::Gke, _) => None,
    }
}
