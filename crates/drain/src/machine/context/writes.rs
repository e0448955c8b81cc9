//! Writes the [`Marks`] of the nodes, and reports writes to pods.

use belay_decide::view::ObjectRef;

use super::Context;
use crate::claim;
use crate::event::EventKind;
use crate::machine::marks::Marks;
use crate::machine::pause::{Flow, Pause};
use crate::machine::requests::Freshness;
use crate::pod::name_of;
use crate::progress::Record;
use crate::protocol::Request;

/// Limits the patches when a run cordons or releases all its nodes. The nodes in progress are exempt.
const CONCURRENT_PATCHES: usize = 16;

impl Context<'_> {
    pub(in crate::machine) fn marks(&mut self, node: &str) -> &mut Marks {
        self.marks.entry(node.to_owned()).or_default()
    }

    /// Stores a node's record if it has changed. A run without `--exec` needs none.
    pub(in crate::machine) fn set_record(&mut self, node: &str, record: &Record) {
        if self.has_exec() {
            let series = self.series.clone();
            self.marks(node).set_record(Record {
                series,
                ..record.clone()
            });
        }
    }

    /// Stores a node's record, and waits until all marks of the node are written.
    pub(in crate::machine) fn save(&mut self, node: &str, record: &Record) -> Flow {
        self.set_record(node, record);
        self.marks(node).await_written()
    }

    pub(in crate::machine) fn await_all_marks(&self) -> Flow {
        self.marks.values().try_for_each(Marks::await_written)
    }

    /// Returns whether the run has certainly changed nothing.
    pub(in crate::machine) fn is_untouched(&self) -> bool {
        !self.has_written && !self.marks.values().any(Marks::is_in_flight)
    }

    /// Ends all writes to nodes, including the renewals of claims.
    pub(in crate::machine) fn forget_marks(&mut self) {
        self.marks.clear();
    }

    /// Fails if another run has claimed the node. This process can have been suspended meanwhile.
    pub(in crate::machine) fn check_claim(&self, name: &str) -> Flow {
        if self
            .nodes
            .get(name)
            .is_some_and(|node| self.claimant.is_taken(node))
        {
            return Err(Pause::failed(claim::taken(name)));
        }
        Ok(())
    }

    /// Sends the patches that are due.
    pub(in crate::machine) fn write_marks(&mut self) {
        for (name, marks) in &mut self.marks {
            if let Some(node) = self.nodes.get(name) {
                marks.restore_record(node);
            }
        }

        let mut active = self
            .marks
            .values()
            .filter(|marks| marks.is_in_flight())
            .count();
        for (name, marks) in self
            .marks
            .iter_mut()
            .filter(|(_, marks)| marks.is_due(self.now))
        {
            if active >= CONCURRENT_PATCHES && !self.in_progress.contains(name) {
                continue;
            }

            if self.nodes.read_at(name) < Some(marks.read_since) {
                let read = self.requests.fetch(
                    Request::GetNode(name.clone()),
                    Freshness::Since(marks.read_since),
                    self.now,
                );
                if let Ok(Err(failure)) = read {
                    marks.failure = Some(failure);
                }
                active += 1;
            } else if let Some(node) = self.nodes.get(name)
                && !self.claimant.is_taken(node)
            {
                let patch = marks.start_patch(node, &self.claimant, self.now);
                self.requests.send(
                    Request::PatchNode {
                        node: name.clone(),
                        patch,
                    },
                    self.now,
                );
                active += 1;
            } else {
                marks.discard();
            }
        }
    }

    /// Reports that a pod is detached or returned. Both writes also succeed if they change nothing.
    pub(in crate::machine) fn report_pod_write(
        &mut self,
        kind: EventKind,
        node: &str,
        pod: &ObjectRef,
    ) {
        if self.pod_events.insert(pod.uid.clone(), kind) != Some(kind) {
            self.emit_for_pod(kind, node, name_of(pod));
        }
    }
}
