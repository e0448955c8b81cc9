//! The state machine that steers a run. It has no client, clock or randomness.
//!
//! Each [step](Machine::step) applies the observations, advances every node through its [`Phase`]s, and lets the
//! [`Dispatcher`] start the next node. When no node can advance any more, [`Closing`] ends the run.
//!
//! A function whose name starts with `await_` checks a condition. If that does not hold, the function requests what it needs,
//! and returns a [`pause::Pause`]. The next step calls it again.

mod cache;
mod closing;
mod context;
mod departures;
mod dispatch;
mod emptying;
mod evictions;
mod handovers;
mod health;
mod load_balancers;
mod marks;
mod node_return;
mod node_run;
mod nodes;
mod outages;
mod overrides;
mod pause;
mod peers;
mod pre_pulls;
mod recheck;
mod replacements;
mod requests;
mod sandboxes;
mod summarize;

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use self::closing::Closing;
use self::context::Context;
use self::dispatch::Dispatcher;
use self::node_run::{NodeRun, Phase};
use self::pre_pulls::PrePulls;
use crate::event::WaitMessage;
use crate::progress::{Record, Step};
use crate::proposal::Proposal;
use crate::protocol::{Action, Observation, Stop};

pub(crate) struct Machine<'a> {
    cx: Context<'a>,
    /// The selected nodes, in the order of the proposal.
    nodes: Vec<NodeRun>,
    dispatcher: Dispatcher,
    pre_pulls: PrePulls,
    closing: Option<Closing>,
    /// What each node is shown to wait for.
    shown: BTreeMap<String, Shown>,
}

#[derive(PartialEq, Eq)]
struct Shown {
    waits: Vec<WaitMessage>,
    /// Since when `--timeout` counts.
    since: Option<Timestamp>,
}

impl<'a> Machine<'a> {
    /// `run_id` must differ from that of any other run.
    pub(crate) fn new(proposal: &'a Proposal, run_id: String, now: Timestamp) -> Self {
        let cx = Context::new(proposal, run_id, now);
        let nodes = proposal
            .plan
            .nodes
            .iter()
            .map(|name| NodeRun::new(&cx, name))
            .collect();

        Self {
            nodes,
            cx,
            dispatcher: Dispatcher::new(now),
            pre_pulls: PrePulls::default(),
            closing: None,
            shown: BTreeMap::new(),
        }
    }

    /// Returns what to do now. Call it after observations, and several times per second, until [`Action::Exit`].
    pub(crate) fn step(&mut self, observations: Vec<Observation>, now: Timestamp) -> Vec<Action> {
        // The times of requests show whether a response is from after an event, so they must increase.
        self.cx.now = now.max(self.cx.now + SignedDuration::from_nanos(1));
        for observation in observations {
            self.cx.observe(observation);
        }

        if self.closing.is_none() {
            health::follow_defects(&mut self.cx);
            self.advance_nodes();
            self.cx.update_replacements();
            self.dispatcher.advance(&mut self.cx, &mut self.nodes);
            self.update_in_progress();
            self.pass_on_marks();
            self.close_if_idle();
        } else {
            self.cx.update_replacements();
            if self.closing.as_ref().is_some_and(Closing::is_checking) {
                self.pass_on_marks();
            }
        }
        self.pre_pulls.advance(&mut self.cx);

        let outcome = match &mut self.closing {
            Some(closing) => closing.advance(&mut self.cx, &mut self.nodes, &mut self.pre_pulls),
            None => None,
        };
        self.cx.write_marks();
        self.cx.poll_nodes();

        let mut actions: Vec<Action> = self.cx.events.drain(..).map(Action::Report).collect();
        if self.cx.take_list_request() {
            actions.push(Action::RestartWatches);
        }
        actions.extend(self.changed_waits());
        actions.extend(self.cx.requests.finish_step(self.cx.now));
        if let Some(outcome) = outcome {
            debug_assert!(
                outcome.result.is_err() || outcome.summary.remaining.is_empty(),
                "the run succeeds before all nodes are finished"
            );
            actions.push(Action::Exit(Box::new(outcome)));
        }
        actions
    }

    fn advance_nodes(&mut self) {
        self.update_queued();

        // A failed command must be noticed before another node evicts a pod or starts its own command.
        let (executing, others): (Vec<_>, Vec<_>) = self
            .nodes
            .iter_mut()
            .partition(|node| node.phase == Phase::Executing);
        for node in executing.into_iter().chain(others) {
            node.advance(&mut self.cx);
        }

        self.update_in_progress();
    }

    fn update_in_progress(&mut self) {
        self.cx.in_progress = self
            .nodes
            .iter()
            .filter(|node| node.phase.is_in_progress())
            .map(|node| node.name.clone())
            .collect();
    }

    /// Copies the names of the queued nodes if they have changed. The queue can be long, and few steps change it.
    fn update_queued(&mut self) {
        let queued = self
            .nodes
            .iter()
            .filter(|node| node.phase.is_queued())
            .map(|node| &node.name);
        if !queued.clone().eq(&self.cx.queued) {
            self.cx.queued = queued.cloned().collect();
        }
    }

    /// Keeps the run visible to other runs and to later attempts as its nodes change.
    fn pass_on_marks(&mut self) {
        let cx = &mut self.cx;

        // A finished node keeps its claim until another node has one.
        if self.nodes.iter().any(|node| node.phase == Phase::Draining) {
            for node in &mut self.nodes {
                if matches!(node.phase, Phase::Finished | Phase::Skipped) {
                    node.release_claim(cx);
                }
            }
        }

        let needs_series = cx.series.replaced_after.is_some()
            || !cx.series.control_plane.is_empty()
            || !cx.series.awaited.is_empty();
        if needs_series && cx.has_written {
            self.cx.series_holder = self.store_series();
            // Another run can have had the node when the record was due.
            if let Some(holder) = self.cx.series_holder.clone() {
                self.cx.marks(&holder).retry_record();
            }
        }
    }

    /// Stores the series on a node that outlasts the current ones, because `--exec` can delete a Node with its record.
    /// Returns the name of that node.
    fn store_series(&mut self) -> Option<String> {
        let cx = &mut self.cx;
        let is_writable = |name: &str| cx.nodes.get(name).is_some() && !cx.is_taken(name);
        if let Some(last) = self
            .nodes
            .iter()
            .rfind(|node| node.phase.is_queued() && is_writable(&node.name))
        {
            last.store_record(cx);
            return Some(last.name.clone());
        }

        let is_finished = |name: &&String| is_writable(name) && !cx.in_progress.contains(name);
        if let Some(name) = cx.maintained.keys().find(is_finished).cloned() {
            cx.renew_record(&name);
            return Some(name);
        }

        // Without a record, the next attempt would replace the successors too, and take a shrunken control plane as
        // complete.
        let replaced_after = cx.series.replaced_after?;
        let is_selected = |name: &str| self.nodes.iter().any(|node| node.name == name);
        let successor = cx.nodes.iter().find(|node| {
            let name = node.name();
            node.created_at() > Some(replaced_after) && !is_selected(name) && is_writable(name)
        })?;
        let name = successor.name().to_owned();
        cx.set_record(&name, &Record::at(Step::Finished));
        Some(name)
    }

    /// Starts to end the run once no node is in progress and none can start, or if it stops before its first write.
    fn close_if_idle(&mut self) {
        let has_not_started = match &self.cx.stop {
            None => false,
            Some((_, Stop::Failed(_) | Stop::Refused(_))) => self.cx.is_untouched(),
            // What an earlier attempt has left must still be undone.
            Some(_) => self.cx.is_untouched() && self.cx.proposal.claims.is_empty(),
        };

        if self.cx.stop.is_some() {
            // The stop can be from this step.
            self.dispatcher.reset(&mut self.cx);
            self.advance_nodes();
        } else if self.nodes.iter().any(|node| node.phase.is_queued()) {
            return;
        }

        if has_not_started || self.cx.in_progress.is_empty() {
            self.closing = Some(Closing::new(&self.cx, has_not_started));
        }
    }

    /// Returns an action for each node whose waits differ from those that are shown.
    fn changed_waits(&mut self) -> Vec<Action> {
        let current = self.current_waits();

        let mut actions = Vec::new();
        for node in self.shown.keys() {
            if !current.contains_key(node) {
                actions.push(Action::ShowWaits {
                    node: node.clone(),
                    waits: Vec::new(),
                    remaining: None,
                });
            }
        }
        for (node, shown) in &current {
            if self.shown.get(node) != Some(shown) {
                let elapsed = shown.since.map(|since| self.cx.elapsed(since));
                actions.push(Action::ShowWaits {
                    node: node.clone(),
                    waits: shown.waits.clone(),
                    remaining: elapsed.and_then(|elapsed| self.cx.timeout.remaining(elapsed)),
                });
            }
        }

        self.shown = current;
        actions
    }

    /// Returns the waits by the node under which they appear.
    fn current_waits(&self) -> BTreeMap<String, Shown> {
        let mut current = BTreeMap::new();
        let mut add = |node: &String, waits: &[WaitMessage], since: Option<Timestamp>| {
            if !waits.is_empty() {
                let waits = waits.to_vec();
                current.insert(node.clone(), Shown { waits, since });
            }
        };

        if let Some(closing) = &self.closing {
            let proposal = self.cx.proposal;
            let last_finished = self.cx.summary.finished.last();
            let node = last_finished
                .or(proposal.plan.nodes.first())
                .or(proposal.finished.last());
            if let Some(node) = node {
                add(
                    node,
                    &closing.timer.waits,
                    closing.is_checking().then_some(closing.timer.since),
                );
            }
            return current;
        }

        // The queued nodes have no time limit while another one is in progress.
        let Dispatcher { node, timer, .. } = &self.dispatcher;
        let queue_since = self.cx.in_progress.is_empty().then_some(timer.since);
        for node in &self.nodes {
            let since = match node.phase {
                Phase::Withdrawing { .. } => None,
                phase if phase.is_queued() => queue_since,
                _ => Some(node.timer.since),
            };
            add(&node.name, &node.timer.waits, since);
        }
        add(node, &timer.waits, queue_since);
        current
    }
}
