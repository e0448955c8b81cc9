//! Writes a plan to the ConsolidationPlan, and publishes Events for pools that cannot be consolidated.
//!
//! # Events
//!
//! - `NodePoolKept` (Normal, Plan, ConsolidationPlan): One pod or PodDisruptionBudget blocks the removal of every node
//!   in a pool. To allow consolidation, change the object in the message.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::create::ensure;
use crate::resource::{ConsolidationPlan, NAME, OBJECT, Published};
use belay_client::call::{ApplyError, belay_patch_params, with_timeout};
use belay_holds::action::{Event, Reference};
use belay_plan::KeptBy;
use belay_writes::Applier;
use k8s_openapi::Resource as _;
use k8s_openapi::api::rbac::v1::ClusterRole;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::Patch;
use kube::{Api, Client};
use parking_lot::Mutex;
use serde_json::json;

use super::status;

/// The API server's limit for an Event's note.
const MAX_NOTE_BYTES: usize = 1024;

/// The API server's default retention for Events (`--event-ttl`).
const EVENT_TTL: Duration = Duration::from_hours(1);

/// The writer of the ConsolidationPlan.
pub struct Publisher {
    pub client: Client,
    pub applier: Arc<Applier>,
    /// A ClusterRole that exists only while planning is enabled. It owns the ConsolidationPlan, so an outdated plan is
    /// garbage collected regardless of which version of Belay is running, if any.
    pub owner: Option<String>,
    /// The time of the last Event, by pool and blocker. A blocker can disappear and return while other nodes are removed.
    pub reported_blockers: Mutex<BTreeMap<(String, String), Instant>>,
}

impl Publisher {
    /// Updates the ConsolidationPlan to match `plan`. Returns `true` if its status had to be written.
    pub(super) async fn publish(&self, plan: &Published) -> Result<bool, ApplyError> {
        let api: Api<ConsolidationPlan> = Api::all(self.client.clone());
        let owner = self.owner().await?;
        let stored = ensure(&self.client, &self.applier).await?;
        let uid = stored.metadata.uid.unwrap_or_default();
        let params = belay_patch_params();

        let stored_owners = stored.metadata.owner_references.unwrap_or_default();
        if let Some(owner) = owner
            && !stored_owners.contains(&owner)
        {
            let patch = Patch::Merge(json!({"metadata": {"uid": uid, "ownerReferences": [owner]}}));
            let write = api.patch(NAME, &params, &patch);
            self.applier
                .write("ConsolidationPlan", OBJECT.to_owned(), write)
                .await?;
        }

        let Some(status) = status::patch(&stored.status.plan, plan) else {
            return Ok(false);
        };
        // No resource version is needed, because other writers set different fields.
        let patch = Patch::Merge(json!({"metadata": {"uid": uid}, "status": status}));
        let write = api.patch_status(NAME, &params, &patch);
        self.applier
            .write("ConsolidationPlanStatus", OBJECT.to_owned(), write)
            .await?;

        self.report_blockers(&uid, &status::new_blockers(&stored.status.plan, plan));
        Ok(true)
    }

    /// Publishes an Event for each blocker, unless this replica has reported it within [`EVENT_TTL`].
    fn report_blockers(&self, plan_uid: &str, blockers: &[&KeptBy]) {
        let mut reported = self.reported_blockers.lock();
        reported.retain(|_, at| at.elapsed() < EVENT_TTL);

        for blocker in blockers {
            let key = (blocker.node_pool.clone(), blocker.by.clone());
            if let Entry::Vacant(entry) = reported.entry(key) {
                self.applier
                    .publish_distinct_event(&event(plan_uid, blocker));
                entry.insert(Instant::now());
            }
        }
    }

    async fn owner(&self) -> Result<Option<OwnerReference>, ApplyError> {
        let Some(name) = &self.owner else {
            return Ok(None);
        };

        let roles: Api<ClusterRole> = Api::all(self.client.clone());
        let role = with_timeout(format!("ClusterRole {name}"), roles.get_metadata(name)).await?;
        Ok(Some(OwnerReference {
            api_version: ClusterRole::API_VERSION.to_owned(),
            kind: ClusterRole::KIND.to_owned(),
            name: name.clone(),
            uid: role.metadata.uid.unwrap_or_default(),
            ..OwnerReference::default()
        }))
    }
}

fn event(plan_uid: &str, blocker: &KeptBy) -> Event {
    let KeptBy {
        node_pool,
        by,
        message,
        is_named_in_message,
    } = blocker;
    let cause = if *is_named_in_message {
        String::new()
    } else {
        format!(" because of {by}")
    };
    let mut note = format!("No node in pool {node_pool} can be removed{cause}: {message}");
    note.truncate(note.floor_char_boundary(MAX_NOTE_BYTES));

    Event {
        namespace: String::new(),
        regarding: Reference {
            api_version: ConsolidationPlan::API_VERSION,
            kind: ConsolidationPlan::KIND,
            name: NAME.to_owned(),
            uid: plan_uid.to_owned(),
            field: None,
        },
        related: None,
        warning: false,
        reason: "NodePoolKept",
        action: "Plan",
        note,
    }
}
