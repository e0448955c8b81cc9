//! What kube-scheduler's filters say: the program `scheduler-filters`.

use std::collections::BTreeMap;

use belay_test_programs as programs;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use belay_oracles::upstream::Upstream;

/// A pod that looks for a node, and where it is put then.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Step {
    /// `namespace/name`.
    pub(crate) pod: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) to: Option<String>,
}

/// What the filters say of a step.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub(crate) struct Verdict {
    /// From nodes to the plugins that refuse them.
    pub(crate) refused: BTreeMap<String, String>,
    /// The plugin that looks at no node.
    #[serde(default)]
    pub(crate) unschedulable: Option<String>,
}

impl Verdict {
    /// The plugin that keeps the pod from where the step puts it.
    pub(crate) fn refuses(&self, step: &Step) -> Option<&String> {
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

/// kube-scheduler, for any number of clusters.
#[derive(Debug)]
pub(crate) struct Scheduler(Upstream);

impl Scheduler {
    pub(crate) fn start() -> Self {
        Self(Upstream::start(&programs::scheduler_filters().expect("the program can be built")))
    }

    /// Asks for one pod after the other, in a cluster without these nodes.
    pub(crate) fn place(&mut self, objects: &[Value], without: &[String], steps: &[Step]) -> Vec<Verdict> {
        let Answer { steps } = self.0.ask(&Question { objects, without, steps });
        steps
    }
}
