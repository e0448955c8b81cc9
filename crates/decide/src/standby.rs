//! Which webhook replica stands behind which of the two standby entries.
//!
//! Under `failurePolicy: Ignore` an eviction passes that meets a replica which has just died. So the API server asks two
//! more entries, either of which can hold, each by a Service of its own. The pods of a Deployment are all alike; a label
//! parts them, so that no death takes both.

use std::collections::BTreeMap;

use crate::action::Action;
use crate::ownership::Key;
use crate::view::ObjectRef;

/// The label by which the two Services select.
pub const STANDBY_LABEL: &str = "belay.dev/standby";

const GROUPS: [&str; 2] = ["a", "b"];

/// A webhook replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Its pod.
    pub pod: ObjectRef,
    /// Label `pod-template-hash`.
    pub revision: String,
    /// Its [`STANDBY_LABEL`].
    pub group: Option<String>,
    /// It has not ended, and was not asked to.
    pub active: bool,
}

/// The labels that leave no replica outside a group, and no group empty while the other has two. Each revision is parted
/// by itself, so that a rollout ends without a replica changing its group.
pub fn assign<'a>(replicas: impl Iterator<Item = &'a Replica>) -> Vec<Action> {
    let mut revisions: BTreeMap<&str, Vec<&Replica>> = BTreeMap::new();
    for replica in replicas.filter(|replica| replica.active) {
        revisions.entry(&replica.revision).or_default().push(replica);
    }
    revisions.into_values().flat_map(part).collect()
}

fn part(mut replicas: Vec<&Replica>) -> Vec<Action> {
    replicas.sort_by_key(|replica| &replica.pod.name);
    let is_in = |replica: &Replica, group| replica.group.as_deref() == Some(group);
    let mut sizes = GROUPS.map(|group| (replicas.iter().filter(|replica| is_in(replica, group)).count(), group));
    let are_together = replicas.len() > 1 && sizes.iter().any(|(size, _)| *size == replicas.len());
    if are_together {
        replicas.truncate(1);
    } else {
        replicas.retain(|replica| !GROUPS.into_iter().any(|group| is_in(replica, group)));
    }
    let join = |replica: &Replica| {
        let (size, group) = sizes.iter_mut().min()?;
        *size += 1;
        let changes = BTreeMap::from([(Key::label(STANDBY_LABEL), Some((*group).to_owned()))]);
        Some(Action::PatchPod { pod: replica.pod.clone(), changes })
    };
    replicas.into_iter().filter_map(join).collect()
}

#[cfg(test)]
mod tests;
