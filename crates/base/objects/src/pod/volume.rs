//! The volumes of a pod.

use serde::{Deserialize, Serialize};

use super::HostPath;
use super::data_directory::Mount;
use crate::service_references::config_maps;
use crate::{ConfigMapUse, Meta, is_default, or_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", from = "FullVolume")]
pub struct Volume {
    /// Empty in a snapshot's Deployment.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub persistent_volume_claim: Option<PvcVolumeSource>,
    /// A generic ephemeral volume. Its PersistentVolumeClaim is named `POD-VOLUME`.
    #[serde(skip_serializing_if = "is_default")]
    pub ephemeral: Option<EphemeralVolume>,
    #[serde(skip_serializing_if = "is_default")]
    pub empty_dir: Option<EmptyDir>,
    #[serde(skip_serializing_if = "is_default")]
    pub host_path: Option<HostPath>,
    /// A file system or a disk outside the node, which the pod uses without a claim.
    #[serde(skip_serializing_if = "is_default")]
    pub remote: Option<RemoteVolume>,
    /// The volume is persistent, but its source or all its mounts are read-only.
    #[serde(skip_serializing_if = "is_default")]
    pub read_only: bool,
    #[serde(skip)]
    pub config_map: Vec<ConfigMapUse>,
    /// The ConfigMaps among the sources of a projected volume.
    #[serde(skip)]
    pub projected: Vec<ConfigMapUse>,
}

/// A volume as it appears in the API or in a snapshot.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct FullVolume {
    #[serde(deserialize_with = "or_default")]
    name: String,
    persistent_volume_claim: Option<FullClaimSource>,
    ephemeral: Option<EphemeralVolume>,
    empty_dir: Option<EmptyDir>,
    host_path: Option<HostPath>,
    #[serde(deserialize_with = "config_maps::mounted")]
    config_map: Vec<ConfigMapUse>,
    #[serde(deserialize_with = "config_maps::projected")]
    projected: Vec<ConfigMapUse>,

    aws_elastic_block_store: Option<FullRemoteSource>,
    azure_disk: Option<FullRemoteSource>,
    azure_file: Option<FullRemoteSource>,
    cephfs: Option<FullRemoteSource>,
    cinder: Option<FullRemoteSource>,
    csi: Option<FullRemoteSource>,
    fc: Option<FullRemoteSource>,
    flex_volume: Option<FullRemoteSource>,
    gce_persistent_disk: Option<FullRemoteSource>,
    glusterfs: Option<FullRemoteSource>,
    iscsi: Option<FullRemoteSource>,
    nfs: Option<FullRemoteSource>,
    portworx_volume: Option<FullRemoteSource>,
    rbd: Option<FullRemoteSource>,
    vsphere_volume: Option<FullRemoteSource>,

    /// Only a snapshot has this field and the next.
    remote: Option<FullRemoteSource>,
    read_only: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FullClaimSource {
    claim_name: String,
    read_only: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FullRemoteSource {
    read_only: Option<bool>,
}

impl From<FullVolume> for Volume {
    fn from(full: FullVolume) -> Self {
        let remote_sources = [
            full.aws_elastic_block_store,
            full.azure_disk,
            full.azure_file,
            full.cephfs,
            full.cinder,
            full.csi,
            full.fc,
            full.flex_volume,
            full.gce_persistent_disk,
            full.glusterfs,
            full.iscsi,
            full.nfs,
            full.portworx_volume,
            full.rbd,
            full.vsphere_volume,
            full.remote,
        ];
        let remote = remote_sources.into_iter().flatten().next();
        let claim = full.persistent_volume_claim;
        let read_only = full.read_only
            || remote.as_ref().is_some_and(|it| it.read_only == Some(true))
            || claim.as_ref().is_some_and(|it| it.read_only == Some(true));

        Self {
            name: full.name,
            persistent_volume_claim: claim.map(|claim| PvcVolumeSource {
                claim_name: claim.claim_name,
            }),
            ephemeral: full.ephemeral,
            empty_dir: full.empty_dir,
            host_path: full.host_path,
            remote: remote.map(|_| RemoteVolume {}),
            read_only,
            config_map: full.config_map,
            projected: full.projected,
        }
    }
}

impl Volume {
    /// Returns the name of the PersistentVolumeClaim behind this volume of `pod`, if it has one.
    pub fn claim_name(&self, pod: &Meta) -> Option<String> {
        match (&self.persistent_volume_claim, &self.ephemeral) {
            (Some(claim), _) => Some(claim.claim_name.clone()),
            (None, Some(_)) => Some(format!("{}-{}", pod.name, self.name)),
            (None, None) => None,
        }
    }

    /// Returns whether the volume is deleted with its pod.
    pub fn is_temporary(&self) -> bool {
        self.empty_dir.is_some() || self.ephemeral.is_some()
    }

    /// Returns whether the volume outlasts its pod, and the pod can store data there.
    pub fn is_writable_and_persistent(&self) -> bool {
        let is_persistent = self.persistent_volume_claim.is_some()
            || self.remote.is_some()
            || self.host_path.as_ref().is_some_and(|path| !path.is_system);
        is_persistent && !self.read_only
    }

    /// Sets [`Self::read_only`] from the mounts of all containers. A block device has no mount.
    pub(crate) fn apply_mounts<'a>(&mut self, mounts: impl Iterator<Item = &'a Mount>) {
        if !self.is_writable_and_persistent() {
            return;
        }
        let mut own = mounts.filter(|mount| mount.name == self.name).peekable();
        self.read_only = own.peek().is_some() && own.all(|mount| mount.read_only);
    }

    /// Returns whether the volume's data is on the node's disk.
    pub fn is_on_local_disk(&self) -> bool {
        self.host_path.is_some()
            || self
                .empty_dir
                .as_ref()
                .is_some_and(|dir| dir.medium != "Memory")
    }
}

/// `emptyDir` of a volume.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EmptyDir {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub medium: String,
}

/// `persistentVolumeClaim` of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PvcVolumeSource {
    pub claim_name: String,
}

/// `nfs` of a volume, or a similar source. Only its presence matters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
pub struct RemoteVolume {}

/// `ephemeral` of a volume. Only its presence matters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EphemeralVolume {}
