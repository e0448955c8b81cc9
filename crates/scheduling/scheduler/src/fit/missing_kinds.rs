//! Detects pods whose devices cannot be checked, because a kind is missing from the input.

use belay_messages::{Because, Reason};
use belay_objects::Kind;

use super::PodResult;
use crate::ids::PodId;
use crate::model::{Cluster, Pod};
use crate::names::Name;

/// Returns what to add to the input, if the pod was refused for a claim or for devices whose kind was not read.
pub(super) fn for_devices(cluster: &Cluster, pod: PodId, result: &PodResult) -> Option<Because> {
    let pod = &cluster.pods[pod];
    let index = pod.devices?;
    let claims = &cluster.devices.pod_claims[index as usize];

    let (reason, unread_kind) = match &claims.missing {
        Some((claim, _)) => (
            Reason::ClaimNotFound,
            unread_claim_kind(cluster, pod, *claim),
        ),
        None => (Reason::Devices, unread_device_kind(cluster)),
    };
    let kind = unread_kind?;
    let refusal = result
        .node_refusals
        .iter()
        .find(|because| because.reason == reason)?;

    Some(Because {
        message: format!("add the cluster's {} objects to the input", kind.name()),
        ..refusal.clone()
    })
}

/// Returns the kind of the object that a pod's claim refers to, if that kind was not read.
fn unread_claim_kind(cluster: &Cluster, pod: &Pod, claim: Name) -> Option<Kind> {
    let is_from_template = pod
        .claim_names
        .iter()
        .any(|reference| reference.name == claim && reference.template.is_some());
    let kind = if is_from_template {
        Kind::ResourceClaimTemplate
    } else {
        Kind::ResourceClaim
    };
    (!cluster.read_kinds.contains(&kind)).then_some(kind)
}

fn unread_device_kind(cluster: &Cluster) -> Option<Kind> {
    [Kind::DeviceClass, Kind::ResourceSlice]
        .into_iter()
        .find(|kind| cluster.devices.unread.contains(kind))
}
