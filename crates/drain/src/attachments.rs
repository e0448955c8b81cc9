//! Finds the VolumeAttachments that a node's drain waits for.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use belay_cluster::apply::ApplyError;
use belay_objects::{PersistentVolumeClaim, Pod, VolumeAttachment};
use k8s_openapi::api::{core, storage};
use kube::Client;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::node;

/// VolumeAttachments cannot be listed by node, so concurrent nodes share one list for this long.
pub(crate) const INTERVAL: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Attachments(Mutex<Option<(Instant, Arc<[VolumeAttachment]>)>>);

impl Attachments {
    /// Returns the VolumeAttachments of a node that none of its pods uses.
    pub(crate) async fn unused(
        &self,
        client: &Client,
        name: &str,
    ) -> Result<Vec<VolumeAttachment>, ApplyError> {
        let mut attachments: Vec<VolumeAttachment> = self
            .list(client)
            .await?
            .iter()
            .filter(|one| one.spec.node_name == name)
            .cloned()
            .collect();
        if !attachments.is_empty() {
            let used = volumes(client, &node::pods(client, name).await?).await?;
            attachments.retain(|one| !used.contains(&one.spec.source.persistent_volume_name));
        }
        Ok(attachments)
    }

    async fn list(&self, client: &Client) -> Result<Arc<[VolumeAttachment]>, ApplyError> {
        let mut latest = self.0.lock().await;
        if let Some((_, listed)) = latest.as_ref().filter(|(at, _)| at.elapsed() < INTERVAL) {
            return Ok(Arc::clone(listed));
        }
        let at = Instant::now();
        let listed = node::select::<storage::v1::VolumeAttachment, _>(client, "")
            .await?
            .into();
        Ok(Arc::clone(&latest.insert((at, listed)).1))
    }
}

/// Returns the names of the pods' PersistentVolumes.
pub(crate) async fn volumes(client: &Client, pods: &[Pod]) -> Result<BTreeSet<String>, ApplyError> {
    let mut names = BTreeSet::new();
    for Pod { metadata, spec, .. } in pods {
        for claim in spec
            .volumes
            .iter()
            .filter_map(|volume| volume.claim_name(metadata))
        {
            let fields = format!(
                "metadata.namespace={},metadata.name={claim}",
                metadata.namespace
            );
            let claims = node::select::<core::v1::PersistentVolumeClaim, PersistentVolumeClaim>(
                client, &fields,
            )
            .await?;
            names.extend(
                claims
                    .into_iter()
                    .map(|claim| claim.spec.volume_name)
                    .filter(|name| !name.is_empty()),
            );
        }
    }
    Ok(names)
}
