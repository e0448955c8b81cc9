//! Detects pods whose devices cannot be checked, because a kind is missing from the input.

use belay_objects::Kind;
use belay_plan_types::{Because, Reason};

use super::PodResult;
use crate::ids::PodId;
use crate::model::Cluster;

/// Returns what to add to the input, if the pod was refused for a claim or for devices whose kind was not read.
pub(super) fn for_devices(cluster: &Cluster, pod: PodId, result: &PodResult) -> Option<Because> {
    let pod = &cluster.pods[pod];
    let (reason, kinds): (Reason, &[Kind]) =
        match &cluster.devices.pod_claims[pod.devices? as usize].missing {
            Some((name, _))
                if pod
                    .claim_names
                    .iter()
                    .any(|claim| claim.name == *name && claim.template.is_some()) =>
            {
                (Reason::ClaimNotFound, &[Kind::ResourceClaimTemplate])
            }
            Some(_) => (Reason::ClaimNotFound, &[Kind::ResourceClaim]),
            None => (Reason::Devices, &[Kind::DeviceClass, Kind::ResourceSlice]),
        };
    let refusal = result
        .node_refusals
        .iter()
        .find(|because| because.reason == reason)?;
    let kind = kinds.iter().find(|kind| match reason {
        Reason::Devices => cluster.devices.unread.contains(*kind),
        _ => !cluster.read_kinds.contains(*kind),
    })?;
    Some(Because {
        message: format!("add the cluster's {} objects to the input", kind.name()),
        ..refusal.clone()
    })
}
