//! The state of a run that its nodes share.

use std::cell::{Ref, RefCell, RefMut};
use std::collections::BTreeMap;

use belay_cluster::clock::Clock;
use serde_json::Value;

use crate::attachments::Attachments;
use crate::claim::{self, Claimant};
use crate::event::{Event, EventKind};
use crate::progress::{self, Record, Series};
use crate::proposal::Proposal;
use crate::recheck::Recheck;
use crate::session::{Session, Stop};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Draining,
    Maintenance,
}

/// Each selected node is in exactly one of the collections. A node that has failed is queued again.
#[derive(Default)]
pub(crate) struct Nodes {
    pub(crate) queued: Vec<String>,
    pub(crate) in_progress: BTreeMap<String, Phase>,
    pub(crate) finished: Vec<String>,
    pub(crate) skipped: Vec<String>,
    /// `--exec` has succeeded for a node in this process, and that node is back.
    pub(crate) has_proven_command: bool,
}

pub(crate) struct State<'a> {
    pub(crate) proposal: &'a Proposal,
    pub(crate) recheck: Recheck<'a>,
    pub(crate) claimant: Claimant,
    pub(crate) attachments: Attachments,
    nodes: RefCell<Nodes>,
    series: RefCell<Series>,
    /// The first reason to stop, and its node.
    stop: RefCell<Option<(String, Stop)>>,
}

impl<'a> State<'a> {
    pub(crate) fn new(proposal: &'a Proposal) -> Self {
        let Proposal {
            options,
            plan,
            claims,
            earlier,
            blocked,
            ..
        } = proposal;
        let command = options.digest();
        let series = earlier.as_ref().map(|earlier| earlier.series.clone());
        Self {
            proposal,
            recheck: Recheck::new(plan, proposal.unfinished()),
            claimant: Claimant::new(options, claims.clone()),
            attachments: Attachments::default(),
            nodes: RefCell::new(Nodes {
                queued: plan.nodes.clone(),
                skipped: blocked.clone(),
                ..Nodes::default()
            }),
            series: RefCell::new(series.unwrap_or_else(|| Series {
                command,
                id: claim::new_id(),
                replaced_after: None,
            })),
            stop: RefCell::default(),
        }
    }

    pub(crate) fn nodes(&self) -> Ref<'_, Nodes> {
        self.nodes.borrow()
    }

    pub(crate) fn nodes_mut(&self) -> RefMut<'_, Nodes> {
        self.nodes.borrow_mut()
    }

    /// Returns the merge patch that stores a node's record.
    pub(crate) fn record_patch(&self, record: &Record) -> Value {
        let series = self.series.borrow().clone();
        progress::patch(Some(&Record {
            series,
            updated_at: Clock::wall(),
            ..record.clone()
        }))
    }

    /// Sets [`Series::replaced_after`] in the following records.
    pub(crate) fn note_deleted_node(&self) {
        let mut series = self.series.borrow_mut();
        series.replaced_after = series.replaced_after.or(self.proposal.newest_node);
    }

    pub(crate) fn finish_node(&self, session: &Session<'_>, name: &str) {
        let mut nodes = self.nodes_mut();
        nodes.queued.retain(|queued| queued != name);
        nodes.in_progress.remove(name);
        nodes.finished.push(name.to_owned());
        session.recovery.finish_node(name);
        session
            .reporter
            .emit(&Event::new(EventKind::NodeFinished, Some(name)));
    }

    /// Stops the run. No further node starts, and only the nodes in maintenance continue.
    pub(crate) fn stop(&self, session: &Session<'_>, stop: Stop) {
        session.shared.halted.cancel();
        let mut first = self.stop.borrow_mut();
        match stop {
            _ if first.is_none() => {
                if self
                    .nodes()
                    .in_progress
                    .keys()
                    .any(|node| *node != session.node)
                {
                    session.warn(format!(
                        "no further node starts, and a running --exec can finish: {stop}"
                    ));
                }
                *first = Some((session.node.clone(), stop));
            }
            Stop::Interrupted => {}
            other => session.warn(other.to_string()),
        }
    }

    pub(crate) fn take_stop(&self) -> Option<(String, Stop)> {
        self.stop.take()
    }
}
