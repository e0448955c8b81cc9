//! Turns a cluster into the one that it becomes after manifests are applied and rolled out.

use std::collections::HashSet;

use belay_manifests::{ChangeSet, Overlay};
use belay_objects::{Change, NewPod, Rollout};
use belay_plan_types::{ManifestAccount, Warning};
use belay_simulate::fit::{RolledOut, Setback, SetbackCause, roll_out};
use belay_snapshot::Cluster;

use crate::input::Input;

/// What applying manifests did to a cluster.
pub(crate) struct Applied {
    pub(crate) changes: Vec<Change>,
    pub(crate) account: ManifestAccount,
    pub(crate) setbacks: Vec<Setback>,
    pub(crate) warnings: Vec<Warning>,
}

/// Applies the manifests to `cluster`. `configure` applies the user's options to each simulation.
pub(crate) fn apply(
    cluster: &mut Cluster,
    manifests: ChangeSet,
    scale_up: bool,
    configure: &dyn Fn(Input) -> Input,
) -> anyhow::Result<Applied> {
    let Overlay {
        mut rollout,
        changes,
        account,
        warnings,
    } = manifests.apply_to(cluster)?;
    let mut applied = Applied {
        changes,
        account,
        setbacks: Vec::new(),
        warnings,
    };
    // Each round replaces pods that were preempted in the previous one. They have lower priorities, so the loop ends.
    loop {
        let Input {
            builder,
            now,
            options,
            ..
        } = configure(Input::from_cluster(cluster.clone(), &mut |_| {})?);
        let deleted = rollout.deleted.clone();
        let RolledOut {
            objects,
            setbacks,
            warnings,
        } = roll_out(builder, now, options, rollout, scale_up)?;
        cluster.update(&deleted, &objects)?;
        rollout = replace_victims(cluster, &setbacks)?;
        applied.setbacks.extend(setbacks);
        applied.warnings.extend(warnings);
        if rollout.created.is_empty() {
            return Ok(applied);
        }
    }
}

/// A victim that no controller moves remains in the cluster, so that its workload can be reported.
fn replace_victims(cluster: &Cluster, setbacks: &[Setback]) -> anyhow::Result<Rollout> {
    let victims = setbacks
        .iter()
        .filter(|setback| setback.cause == SetbackCause::Preempted);
    let victims: HashSet<(&str, &str)> = victims
        .filter_map(|setback| setback.pod.split_once('/'))
        .collect();
    let mut deleted = cluster.pods(|namespace, name| victims.contains(&(namespace, name)))?;
    deleted.retain(|pod| pod.metadata.pod_controller().replacement().is_some());
    let created = deleted
        .iter()
        .map(|old| NewPod::replacing(old, old.recreated()));
    Ok(Rollout {
        created: created.collect(),
        deleted,
        ..Rollout::default()
    })
}
