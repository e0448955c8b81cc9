//! A client for the Go oracle `scheduler-filters`, which runs kube-scheduler's filters.

use std::collections::BTreeMap;

use belay_test_programs as programs;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use belay_oracles::upstream::Upstream;

/// A pod to run the filters for, and the node to place it on afterwards.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Step {
    /// `namespace/name`.
    pub(crate) pod: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) to: Option<String>,
}

/// The filters' result for one step.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(crate) struct Verdict {
    /// Maps each rejected node to the plugin that rejects it.
    pub(crate) refused: BTreeMap<String, String>,
    /// The plugin that rejects the pod before any node is checked.
    #[serde(default)]
    pub(crate) unschedulable: Option<String>,
}

impl Verdict {
    /// Returns the plugin that rejects the step's placement, if any.
    pub(crate) fn rejecting_plugin(&self, step: &Step) -> Option<&String> {
        self.unschedulable.as_ref().or_else(|| self.refused.get(step.to.as_ref()?))
    }
}

#[derive(Debug, Serialize)]
struct Question<'a> {
    objects: &'a [Value],
    without: &'a [String],
    steps: &'a [Step],
}

#[derive(Debug, Deserialize)]
struct Answer {
    steps: Vec<Verdict>,
}

/// A running oracle that can be queried for any number of clusters.
#[derive(Debug)]
pub(crate) struct Scheduler(Upstream);

impl Scheduler {
    pub(crate) fn start() -> Self {
        Self(Upstream::start(&programs::scheduler_filters().expect("the oracle can be built")))
    }

    /// Runs the steps in order, in the cluster without the nodes in `without`.
    pub(crate) fn place(&mut self, objects: &[Value], without: &[String], steps: &[Step]) -> Vec<Verdict> {
        let Answer { steps } = self.0.ask(&Question { objects, without, steps });
        steps
    }
}
