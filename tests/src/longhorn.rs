//! Creates the objects that the `longhorn` preset reads. Longhorn itself does not run.
//!
//! The fields of a Volume follow `k8s/pkg/apis/longhorn/v1beta2/volume.go` in longhorn/longhorn-manager at `007fd62`.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kube::Api;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use crate::clock;
use crate::world::{Namespace, PodInfo, merge};

/// The CRD of the kind `Volume`.
pub const CRDS: &str = include_str!("../fixtures/crds/longhorn.io.yaml");

const ENGINE_IMAGE: &str = "longhornio/longhorn-engine:v1.7.2";

/// The numbered Volumes of one namespace.
pub struct Volumes(Api<DynamicObject>);

impl Volumes {
    /// Creates `count` attached and healthy Volumes. Their names sort by their numbers, which start at 0.
    ///
    /// # Errors
    /// If [`CRDS`] is not installed.
    pub async fn create(ns: &Namespace, count: usize) -> anyhow::Result<Self> {
        let api = ns.custom(&ApiResource::from_gvk(&GroupVersionKind::gvk(
            "longhorn.io",
            "v1beta2",
            "Volume",
        )));
        let create = async |number: usize| {
            api.create(
                &PostParams::default(),
                &serde_json::from_value(volume(number))?,
            )
            .await?;
            anyhow::Ok(())
        };
        stream::iter(0..count)
            .map(create)
            .buffer_unordered(2)
            .try_collect::<()>()
            .await?;
        Ok(Self(api))
    }

    /// Marks a Volume as degraded since now.
    ///
    /// # Errors
    /// If there is no such Volume.
    pub async fn degrade(&self, number: usize) -> anyhow::Result<()> {
        self.patch_status(
            number,
            json!({"robustness": "degraded", "lastDegradedAt": clock::time()}),
        )
        .await
    }

    /// Marks a Volume as healthy.
    ///
    /// # Errors
    /// If there is no such Volume.
    pub async fn recover(&self, number: usize) -> anyhow::Result<()> {
        self.patch_status(number, json!({"robustness": "healthy"}))
            .await
    }

    /// Merges fields into a Volume's status.
    ///
    /// # Errors
    /// If there is no such Volume.
    pub async fn patch_status(&self, number: usize, status: Value) -> anyhow::Result<()> {
        self.0
            .patch(
                &name(number),
                &PatchParams::default(),
                &Patch::Merge(json!({"status": status})),
            )
            .await?;
        Ok(())
    }
}

/// Creates a node with an instance manager pod, and returns the pod once it is Ready.
///
/// # Errors
/// If the pod is not Ready `within` the timeout.
pub async fn start_instance_manager(ns: &Namespace, within: Duration) -> anyhow::Result<PodInfo> {
    ns.nodes(1).await?;
    let labels = json!({"longhorn.io/component": "instance-manager"});
    let pod = ns
        .pod(json!({"metadata": {"name": "instance-manager", "labels": labels}}))
        .await?;
    ns.ready(&pod.name, within).await
}

fn name(number: usize) -> String {
    format!("pvc-{number:08x}-5c1e-4b7a-9d42-7f3a6e0c81b5")
}

fn volume(number: usize) -> Value {
    let (name, node, app) = (
        name(number),
        format!("worker-{}", number % 50),
        format!("app-{number}"),
    );
    let labels = json!({
        "longhornvolume": name, "recurring-job-group.longhorn.io/default": "enabled",
        "setting.longhorn.io/remove-snapshots-during-filesystem-trim": "ignored",
        "setting.longhorn.io/replica-auto-balance": "ignored", "setting.longhorn.io/snapshot-data-integrity": "ignored",
    });
    let mut spec = json!({
        "accessMode": "rwo", "backupCompressionMethod": "lz4", "dataEngine": "v1", "dataLocality": "disabled",
        "frontend": "blockdev", "image": ENGINE_IMAGE, "nodeID": node, "numberOfReplicas": 3, "size": "21474836480",
        "snapshotMaxCount": 250, "snapshotMaxSize": "0", "staleReplicaTimeout": 30, "revisionCounterDisabled": true,
    });
    // Longhorn also serializes the fields that are not set.
    let unset = json!({
        "Standby": false, "disableFrontend": false, "encrypted": false, "migratable": false, "diskSelector": [],
        "nodeSelector": [], "backendStoreDriver": "", "backingImage": "", "dataSource": "", "engineImage": "",
        "fromBackup": "", "lastAttachedBy": "", "migrationNodeID": "", "freezeFilesystemForSnapshot": "ignored",
        "replicaAutoBalance": "ignored", "replicaDiskSoftAntiAffinity": "ignored", "replicaSoftAntiAffinity": "ignored",
        "replicaZoneSoftAntiAffinity": "ignored", "restoreVolumeRecurringJob": "ignored",
        "snapshotDataIntegrity": "ignored", "unmapMarkSnapChainRemoved": "ignored",
    });
    merge(&mut spec, &unset);
    let conditions = ["Scheduled", "Restore", "TooManySnapshots", "WaitForBackingImage"].map(|kind| {
        json!({"type": kind, "status": if kind == "Scheduled" { "True" } else { "False" },
            "lastProbeTime": "", "lastTransitionTime": "2026-01-05T08:00:00Z", "message": "", "reason": ""})
    });
    let workload = json!({"podName": format!("{app}-0"), "podStatus": "Running", "workloadName": app, "workloadType": "StatefulSet"});
    let kubernetes = json!({
        "namespace": format!("team-{}", number % 40), "pvName": name, "pvStatus": "Bound",
        "pvcName": format!("data-{app}-0"), "lastPVCRefAt": "", "lastPodRefAt": "", "workloadsStatus": [workload],
    });
    let clone = json!({"attemptCount": 0, "nextAllowedAttemptAt": "", "snapshot": "", "sourceVolume": "", "state": ""});
    let status = json!({
        "state": "attached", "robustness": "healthy", "lastDegradedAt": "", "actualSize": number << 20,
        "ownerID": node, "currentNodeID": node, "currentImage": ENGINE_IMAGE, "conditions": conditions,
        "kubernetesStatus": kubernetes, "cloneStatus": clone, "expansionRequired": false, "frontendDisabled": false,
        "isStandby": false, "restoreInitiated": false, "restoreRequired": false, "currentMigrationNodeID": "",
        "lastBackup": "", "lastBackupAt": "", "pendingNodeID": "", "remountRequestedAt": "", "shareEndpoint": "",
        "shareState": "",
    });
    json!({"apiVersion": "longhorn.io/v1beta2", "kind": "Volume",
        "metadata": {"name": name, "labels": labels}, "spec": spec, "status": status})
}
