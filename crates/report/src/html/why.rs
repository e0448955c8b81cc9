//! Why no more nodes can be removed: the lanes that were searched, and the nodes that are not candidates.

use std::collections::BTreeMap;

use belay_simulate::Reason;
use belay_simulate::plan::{Excluded, LaneReport, LaneResult, Obstacle};

use super::text::{abbreviated_list, number};

/// The maximum number of obstacles shown for a lane, smallest sets first. The rest are counted by reason.
const MAX_SHOWN: usize = 20;

/// The maximum number of nodes listed for a set.
const MAX_LISTED_NODES: usize = 5;

/// The lanes are initially expanded if there are at most this many.
const UNFOLDED: usize = 3;

/// The lanes of the search.
pub(super) struct Lanes<'a> {
    pub(super) searched: Vec<Lane<'a>>,
    /// The names of the lanes without candidates.
    pub(super) empty: Vec<&'a str>,
    /// Whether the lanes are unfolded when the page opens.
    pub(super) is_open: bool,
}

pub(super) struct Lane<'a> {
    pub(super) report: &'a LaneReport,
    pub(super) shown: &'a [Obstacle],
    pub(super) omitted: &'a [Obstacle],
}

impl<'a> Lanes<'a> {
    pub(super) fn new(lanes: &'a [LaneReport]) -> Self {
        let (empty, searched): (Vec<&LaneReport>, Vec<&LaneReport>) =
            lanes.iter().partition(|lane| lane.result == LaneResult::TooFewCandidates);
        let lane = |report: &'a LaneReport| {
            let (shown, omitted) = report.obstacles.split_at(report.obstacles.len().min(MAX_SHOWN));
            Lane { report, shown, omitted }
        };
        Self {
            is_open: searched.len() <= UNFOLDED,
            searched: searched.into_iter().map(lane).collect(),
            empty: empty.into_iter().map(|lane| &*lane.name).collect(),
        }
    }
}

impl Lane<'_> {
    pub(super) fn result(&self) -> &'static str {
        match self.report.result {
            LaneResult::Found => "nodes can be removed",
            LaneResult::NothingFound => "no nodes can be removed",
            LaneResult::Unfinished => "timed out with no result",
            LaneResult::TooFewCandidates => "no candidates",
            LaneResult::NoBudget => "blocked by disruption budgets",
            LaneResult::NotVisited => "not searched within the time limit",
        }
    }

    /// Counts the omitted obstacles by reason.
    pub(super) fn omitted_reasons(&self) -> String {
        let mut reasons: BTreeMap<Reason, usize> = BTreeMap::new();
        for obstacle in self.omitted {
            *reasons.entry(obstacle.reason).or_default() += 1;
        }
        let reasons = reasons.iter().map(|(reason, count)| format!("{} {}", number(*count), reason.as_str()));
        reasons.collect::<Vec<_>>().join(", ")
    }
}

/// Lists the first nodes of the set that the obstacle blocks.
pub(super) fn nodes_of(obstacle: &Obstacle) -> String {
    abbreviated_list(&obstacle.nodes, MAX_LISTED_NODES, "nodes")
}

/// Groups the excluded nodes by reason, the most common reason first.
pub(super) fn by_reason(excluded: &[Excluded]) -> Vec<(Reason, Vec<&Excluded>)> {
    let mut reasons: BTreeMap<Reason, Vec<&Excluded>> = BTreeMap::new();
    for node in excluded {
        reasons.entry(node.reason).or_default().push(node);
    }
    let mut reasons: Vec<(Reason, Vec<&Excluded>)> = reasons.into_iter().collect();
    reasons.sort_by_key(|(reason, nodes)| (std::cmp::Reverse(nodes.len()), *reason));
    reasons
}
