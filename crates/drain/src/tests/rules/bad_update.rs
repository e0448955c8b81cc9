//! A bad update stops the run.

use anyhow::{bail, ensure};

use super::{NOTICE, Referee};
use crate::protocol::{Outcome, Stop};
use crate::tests::model::{Model, ModelNode, ModelPod, Obstacle};
use crate::tests::scenario::{Defect, Seconds, TEST_POD};

/// How long the pods of a broken node can show the fault before a run must pause.
const EVIDENCE: Seconds = 60;

pub(super) fn ready_control_plane(model: &Model) -> usize {
    model
        .nodes
        .iter()
        .filter(|node| node.is_control_plane() && node.is_ready())
        .count()
}

impl Referee {
    /// Records that the node's command breaks it.
    pub(crate) fn note_bad_update(
        &mut self,
        node: &str,
        defect: Defect,
        seconds: Seconds,
        model: &Model,
    ) {
        let has_test_pods = !self.flags.skip_pre_pull && !model.images.pulls.contains_key(TEST_POD);
        if defect.condition().is_some() || (defect.prevents_sandboxes() && has_test_pods) {
            self.bad_updates
                .insert(node.to_owned(), (defect, model.now + seconds));
        }
    }

    /// An update that Belay can detect reaches one node. If an earlier node is fine, it reaches those that overlap.
    pub(super) fn check_bad_update_is_contained(
        &self,
        next: &str,
        model: &Model,
    ) -> anyhow::Result<()> {
        let is_broken = |name: &String| {
            let Some(&(defect, ends_at)) = self.bad_updates.get(name) else {
                return false;
            };
            // Another fault can replace the defect.
            let remains = model
                .node(name)
                .is_some_and(|node| node.kubelet.defect(model.now) == Some(defect));
            remains && model.now < ends_at && self.updates[name].old_defect.is_none()
        };
        let others = self.updates.iter().filter(|(name, _)| *name != next);
        let (broken, good): (Vec<_>, Vec<_>) = others.partition(|(name, _)| is_broken(name));

        let is_proven = good.iter().any(|(_, update)| update.is_finished);
        let limit = if is_proven { self.flags.parallel } else { 1 };
        let names: Vec<&String> = broken.into_iter().map(|(name, _)| name).collect();
        ensure!(
            names.len() < limit as usize,
            "bad update: it reaches {next}, although it has broken {names:?}"
        );
        Ok(())
    }

    /// Follows the pods that cannot start because their updated node is broken.
    pub(super) fn follow_failing_pods(&mut self, model: &Model) {
        let names: Vec<String> = self.updates.keys().cloned().collect();
        for name in names {
            let pods = self.failing_pods(&name, model);
            let failing_since = &mut self.updates.get_mut(&name).unwrap().failing_since;
            failing_since.retain(|pod, _| pods.contains(pod));
            for pod in pods {
                failing_since.entry(pod).or_insert(model.now);
            }
        }
    }

    fn failing_pods(&self, name: &str, model: &Model) -> Vec<String> {
        let is_broken = model
            .node(name)
            .is_some_and(|node| node.kubelet.defect(model.now).is_some());
        if !is_broken || self.updates[name].succeeded_at.is_none() {
            return Vec::new();
        }

        let own = model.images.pods.iter().filter(|pod| {
            let is_own = self.is_running && pod.created_at > self.attempt.started_at;
            let is_accepted = self.flags.accepts(pod.image);
            pod.node == name && pod.is_active() && !pod.has_sandbox && is_own && !is_accepted
        });
        let replacements = model
            .pods_on(name)
            .filter(|pod| cannot_start(pod) && self.replaces_good_pod(pod, model));
        own.map(|pod| pod.name.clone())
            .chain(replacements.map(|pod| pod.name.clone()))
            .collect()
    }

    /// Returns whether the pod replaces one of the same revision that served until Belay evicted or detached it.
    fn replaces_good_pod(&self, pod: &ModelPod, model: &Model) -> bool {
        let workload = pod.workload.name;
        let follows_eviction = self.outcomes.debts.get(workload).is_some_and(|debt| {
            pod.created_at >= debt.since && debt.revisions.contains(&pod.revision)
        });
        let follows_detachment = model.pods_of(workload).any(|old| {
            let detached_at = self.attempt.detached.get(&old.uid);
            let is_own = self.is_running && detached_at.is_some_and(|at| *at <= pod.created_at);
            is_own && old.is_detached && old.is_serving() && old.revision == pod.revision
        });
        (follows_eviction || follows_detachment) && !self.flags.accepts(workload)
    }

    /// Returns the updated nodes that the machine must know to be unhealthy, each with the time since which it can.
    pub(super) fn unhealthy_nodes(
        &self,
        model: &Model,
    ) -> impl Iterator<Item = (&String, Seconds)> {
        let existing = self
            .updates
            .iter()
            .filter(|(name, _)| model.node(name).is_some());
        existing.filter_map(|(name, update)| {
            let by_status = update
                .unhealthy_since
                .filter(|since| update.is_finished && model.now - since > NOTICE);
            let by_pods = update
                .failing_since
                .values()
                .copied()
                .min()
                .filter(|since| model.now - since >= EVIDENCE)
                .map(|since| since + EVIDENCE - NOTICE);
            Some((name, by_status.or(by_pods)?))
        })
    }

    pub(super) fn check_updates_are_healthy(
        &self,
        action: &str,
        model: &Model,
    ) -> anyhow::Result<()> {
        if let Some((name, since)) = self.unhealthy_nodes(model).next() {
            bail!(
                "bad update: {action}, although the finished node {name} has been unhealthy since {since} s"
            );
        }
        Ok(())
    }

    pub(super) fn check_control_plane_is_complete(
        &self,
        next: &ModelNode,
        model: &Model,
    ) -> anyhow::Result<()> {
        let has_deleted_node = self.flags.deletes_nodes() && !self.updates.is_empty();
        let may_shrink = self.flags.accept.contains(&"ControlPlane/etcd");
        if !next.is_control_plane() || !has_deleted_node || may_shrink {
            return Ok(());
        }

        let ready = ready_control_plane(model);
        ensure!(
            ready >= self.control_plane_size,
            "bad update: {} starts with only {ready} Ready control plane nodes",
            next.name
        );
        Ok(())
    }

    pub(super) fn check_bad_update_is_reported(
        &self,
        outcome: &Outcome,
        model: &Model,
    ) -> anyhow::Result<()> {
        for (name, since) in self.unhealthy_nodes(model) {
            // The run removes its records after its last check.
            if !self.is_overdue(since, model) {
                continue;
            }
            match outcome.result {
                Ok(()) => bail!(
                    "bad update: the run succeeds, although {name} has been unhealthy since {since} s"
                ),
                Err(Stop::Interrupted) => {}
                Err(_) => ensure!(
                    outcome.summary.unhealthy.contains(name),
                    "bad update: the summary omits the unhealthy node {name}"
                ),
            }
        }
        Ok(())
    }
}

/// A crashing container also runs for a moment.
fn cannot_start(pod: &ModelPod) -> bool {
    pod.is_active() && (pod.is_crashing || pod.obstacle == Some(Obstacle::NoSandbox))
}
