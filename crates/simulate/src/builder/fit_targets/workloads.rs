//! Describes what the pods of each manifest request after admission.

use std::collections::BTreeMap;

use belay_objects::quantity::format_amount;
use belay_objects::{DeviceRequest, Kind, Meta, PersistentVolumeClaim, PodSpec, QueriedWorkload};
use schemars::JsonSchema;
use serde::Serialize;

use crate::builder::{Builder, requests};

/// What Belay read from one pod template of a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct WorkloadRequests {
    /// Kind of the manifest, such as `Deployment` or `RayCluster`.
    pub kind: String,
    /// Namespace of the manifest.
    pub namespace: String,
    /// Name of the manifest.
    pub name: String,
    /// Which of the manifest's pod templates this is, if it has several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// Number of pods.
    pub pods: usize,
    /// Requests of each pod after admission, including defaults, init containers and overhead.
    pub requests: BTreeMap<String, String>,
    /// ResourceClaims and PersistentVolumeClaims of each pod.
    pub claims: Vec<WorkloadClaim>,
}

/// A claim that each pod of a workload uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct WorkloadClaim {
    /// `ResourceClaim` or `PersistentVolumeClaim`.
    pub kind: String,
    /// Name in the pod's `resourceClaims` or `volumes`.
    pub name: String,
    /// What the claim requests, such as `2 devices of class gpu`. Omitted if the input does not show it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
}

impl From<&QueriedWorkload> for WorkloadRequests {
    fn from(workload: &QueriedWorkload) -> Self {
        Self {
            kind: workload.kind.clone(),
            namespace: workload.namespace.clone(),
            name: workload.name.clone(),
            role: workload.role.clone(),
            ..Self::default()
        }
    }
}

impl Builder {
    /// Sets a workload's requests and claims from one of its pods after admission.
    pub(super) fn describe_workload(
        &self,
        workload: &mut WorkloadRequests,
        meta: &Meta,
        spec: &PodSpec,
    ) {
        let amounts = requests::for_spec(spec);
        workload.requests = amounts
            .iter()
            .map(|(name, amount)| (name.clone(), format_amount(name, *amount)))
            .collect();
        let devices = spec.resource_claims.iter().map(|claim| {
            let requests = self
                .device_claim_spec(&meta.namespace, claim)
                .map(|spec| &spec.devices.requests);
            let request = requests.map(|requests| match requests.as_slice() {
                [] => "no devices".to_owned(),
                all => all
                    .iter()
                    .map(describe_devices)
                    .collect::<Vec<_>>()
                    .join(" and "),
            });
            WorkloadClaim {
                kind: Kind::ResourceClaim.name().to_owned(),
                name: claim.name.clone(),
                request,
            }
        });
        let volumes = spec.volumes.iter().filter_map(|volume| {
            let claim = self.storage.claims.get(&format!(
                "{}/{}",
                meta.namespace,
                volume.claim_name(meta)?
            ));
            let request = claim.and_then(|claim| self.describe_storage(claim));
            let kind = Kind::PersistentVolumeClaim.name().to_owned();
            Some(WorkloadClaim {
                kind,
                name: volume.name.clone(),
                request,
            })
        });
        workload.claims = devices.chain(volumes).collect();
    }

    fn describe_storage(&self, claim: &PersistentVolumeClaim) -> Option<String> {
        let size = format_amount("storage", *claim.spec.resources.requests.get("storage")?);
        Some(match self.storage.class_of(claim) {
            "" => size,
            class => format!("{size} of class {class}"),
        })
    }
}

fn describe_devices(request: &DeviceRequest) -> String {
    let exact = request
        .exactly
        .iter()
        .map(|one| (&one.device_class_name, &one.allocation_mode, one.count));
    let others = request
        .first_available
        .iter()
        .map(|one| (&one.device_class_name, &one.allocation_mode, one.count));
    let alternatives =
        exact
            .chain(others)
            .map(|(class, mode, count)| match (mode.as_str(), count) {
                ("All", _) => format!("all devices of class {class}"),
                (_, ..=1) => format!("1 device of class {class}"),
                _ => format!("{count} devices of class {class}"),
            });
    alternatives.collect::<Vec<_>>().join(" or ")
}
