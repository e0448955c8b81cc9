//! The annotation with which a run claims the node that it is draining, and the detached pods on that node.
//!
//! A run renews its claim continuously. Another run treats a claim that does not change as abandoned, so the two need no
//! common clock.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, RandomState};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use belay_cluster::apply::{ApplyError, FIELD_MANAGER};
use belay_cluster::clock::Clock;
use belay_forecast::NodeSelection;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Client;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::node::{self, CLAIM_ANNOTATION};
use crate::options::Options;
use crate::progress::RESUMABLE_FOR;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);
const ABANDONED_AFTER: Duration = Duration::from_secs(12);

/// Claims by the name of their node.
pub(crate) type Claims = BTreeMap<String, Claim>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Claim {
    /// A random identifier of the run.
    run: String,
    /// Version 0.4.0 skips the nodes before a claim that has its own digest. It must not recognize this one, because the
    /// nodes no longer start in alphabetical order.
    command: String,
    renewed_at: Timestamp,
}

/// Returns the digest that version 0.4.0 computes.
fn old_digest(nodes: &NodeSelection, exec: Option<&str>) -> String {
    format!(
        "{:016x}",
        BuildHasherDefault::<DefaultHasher>::default().hash_one((format!("{nodes:?}"), exec))
    )
}

/// Returns a random identifier.
pub(crate) fn new_id() -> String {
    format!("{:016x}", RandomState::new().hash_one(std::process::id()))
}

/// Returns the nodes that a crashed run of version 0.4.0 has finished. It recorded only the node that it had reached.
pub(crate) fn finished_by_old_version(
    claims: &Claims,
    selection: &NodeSelection,
    exec: &str,
    selected: &[String],
    now: Timestamp,
) -> Vec<String> {
    let mut nodes = selected.to_vec();
    if !matches!(selection, NodeSelection::Named(_)) {
        nodes.sort_unstable();
    }
    let command = old_digest(selection, Some(exec));
    let is_current = |claim: &Claim| {
        claim.command == command && now.duration_since(claim.renewed_at) < RESUMABLE_FOR
    };
    nodes.truncate(
        nodes
            .iter()
            .rposition(|node| claims.get(node).is_some_and(is_current))
            .unwrap_or(0),
    );
    nodes
}

impl Claim {
    /// An annotation that cannot be parsed is a claim that is never renewed.
    fn read(node: &ObjectMeta) -> Option<Self> {
        Some(
            serde_json::from_str(node.annotations.as_ref()?.get(CLAIM_ANNOTATION)?)
                .unwrap_or_default(),
        )
    }
}

pub(crate) fn read_all(nodes: &[ObjectMeta]) -> Claims {
    nodes
        .iter()
        .filter_map(|node| Some((node.name.clone()?, Claim::read(node)?)))
        .collect()
}

/// Lists the nodes before a run, when no request is retried.
pub(crate) async fn list_nodes(client: &Client) -> anyhow::Result<Vec<ObjectMeta>> {
    node::list(client)
        .await
        .map_err(|error| anyhow!(error.for_user()))
        .context("cannot read the cluster")
}

/// Returns the error for a node that another run has claimed.
pub(crate) fn taken(node: &str) -> String {
    format!("another `belay drain` is working on node {node}; wait until it has finished")
}

/// Observes the claims, and fails if one of them changes.
pub(crate) async fn ensure_abandoned(client: &Client, claims: &Claims) -> anyhow::Result<()> {
    let started = Instant::now();
    while !claims.is_empty() && started.elapsed() < ABANDONED_AFTER {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let current = read_all(&list_nodes(client).await?);
        for (name, claim) in claims {
            ensure!(current.get(name) == Some(claim), taken(name));
        }
    }
    Ok(())
}

/// The result of a write to a node's claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    /// The API server's clock was ahead of the local one by this much.
    Done(SignedDuration),
    NodeDeleted,
    /// Another run has the claim, so nothing was written.
    Taken,
}

/// The writer of one run's claims.
#[derive(Clone)]
pub(crate) struct Claimant {
    client: Client,
    own: Claim,
    /// The claims of crashed runs, which this run can replace.
    abandoned: Claims,
}

impl Claimant {
    pub(crate) fn new(options: &Options, abandoned: Claims) -> Self {
        let command = options.digest();
        Self {
            client: options.client.clone(),
            own: Claim {
                run: new_id(),
                command,
                ..Claim::default()
            },
            abandoned,
        }
    }

    /// Creates or renews the claim on a node.
    pub(crate) async fn claim(&self, name: &str) -> Result<Written, ApplyError> {
        self.write(
            name,
            Some(
                json!(Claim {
                    renewed_at: Clock::wall(),
                    ..self.own.clone()
                })
                .to_string(),
            ),
        )
        .await
    }

    pub(crate) async fn release(&self, name: &str) -> Result<Written, ApplyError> {
        self.write(name, None).await
    }

    /// Returns whether another run has claimed the node.
    pub(crate) fn is_taken(&self, name: &str, node: &ObjectMeta) -> bool {
        Claim::read(node).is_some_and(|claim| {
            claim.run != self.own.run && self.abandoned.get(name) != Some(&claim)
        })
    }

    async fn write(&self, name: &str, value: Option<String>) -> Result<Written, ApplyError> {
        let Some(current) = node::metadata(&self.client, name).await? else {
            return Ok(Written::NodeDeleted);
        };
        if self.is_taken(name, &current) {
            return Ok(Written::Taken);
        }
        let metadata = json!({"resourceVersion": current.resource_version, "annotations": {CLAIM_ANNOTATION: value}});
        let Some(written) = node::patch(&self.client, name, &json!({"metadata": metadata})).await?
        else {
            return Ok(Written::NodeDeleted);
        };
        let entries = written
            .managed_fields
            .into_iter()
            .flatten()
            .filter(|one| one.manager.as_deref() == Some(FIELD_MANAGER));
        let skew = entries
            .filter_map(|one| one.time)
            .map(|time| time.0.duration_since(Clock::wall()))
            .max();
        // The server's time is truncated to seconds.
        Ok(Written::Done(
            skew.filter(|skew| skew.as_secs().abs() > 2)
                .unwrap_or_default(),
        ))
    }

    /// Renews the claim until the handle is dropped. Cancels `lost` if another run has replaced the claim.
    pub(crate) fn keep(self, name: String, lost: CancellationToken) -> AbortOnDropHandle<()> {
        AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                tokio::time::sleep(RENEWAL_INTERVAL).await;
                match self.claim(&name).await {
                    Ok(Written::Taken) => return lost.cancel(),
                    Ok(Written::Done(_) | Written::NodeDeleted) => {}
                    Err(error) => {
                        tracing::debug!(%error, "failed to renew the claim on a node; retrying");
                    }
                }
            }
        }))
    }
}
