//! A client for the Go oracle `scheduler-filters`, which runs kube-scheduler's filters.

use std::collections::BTreeMap;

use belay_test_programs as programs;
use belay_testing::chance::SeededRng;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use belay_oracles::upstream::Upstream;

/// How many initial orders [`Scheduler::place_in_any_order`] tries.
const ORDERS: usize = 20;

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
        self.unschedulable
            .as_ref()
            .or_else(|| self.refused.get(step.to.as_ref()?))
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
        Self(Upstream::start(&programs::SCHEDULER_FILTERS))
    }

    /// Runs the steps in order, in the cluster without the nodes in `without`.
    pub(crate) fn place(
        &mut self,
        objects: &[Value],
        without: &[String],
        steps: &[Step],
    ) -> Vec<Verdict> {
        let Answer { steps } = self.0.ask(&Question {
            objects,
            without,
            steps,
        });
        steps
    }

    /// Searches for an order in which the filters accept every step. Returns a rejected step if it finds none.
    pub(crate) fn place_in_any_order(
        &mut self,
        objects: &[Value],
        without: &[String],
        mut steps: Vec<Step>,
    ) -> Result<(), String> {
        let (mut chance, mut result) = (SeededRng::from_seed(1), Ok(()));
        for _ in 0..ORDERS {
            result = self.place_greedily(objects, without, &mut steps);
            if result.is_ok() {
                break;
            }
            // If a pod has several spread constraints, an early placement can block all later ones.
            for index in 1..steps.len() {
                steps.swap(index, chance.below(index + 1));
            }
        }
        result
    }

    /// Places the pods that the filters accept, and retries the others until none of them is accepted.
    fn place_greedily(
        &mut self,
        objects: &[Value],
        without: &[String],
        steps: &mut Vec<Step>,
    ) -> Result<(), String> {
        let mut placed = 0;
        while placed < steps.len() {
            let verdicts = self.place(objects, without, steps);
            let is_rejected =
                |index: &usize| verdicts[*index].rejecting_plugin(&steps[*index]).is_some();
            let Some(first_rejected) = (placed..steps.len()).find(is_rejected) else {
                break;
            };
            // The oracle also places a rejected pod, so the later verdicts are invalid. Check those pods without
            // placing them.
            let mut waiting = steps.split_off(first_rejected);
            let unplaced = waiting.iter().map(|step| Step {
                pod: step.pod.clone(),
                to: None,
            });
            let probe: Vec<Step> = steps.iter().cloned().chain(unplaced).collect();
            let verdicts = self
                .place(objects, without, &probe)
                .split_off(first_rejected);
            let accepted = waiting
                .iter()
                .zip(&verdicts)
                .position(|(step, verdict)| verdict.rejecting_plugin(step).is_none());
            let Some(accepted) = accepted else {
                let plugin = verdicts[0]
                    .rejecting_plugin(&waiting[0])
                    .map_or("no plugin", String::as_str);
                let why = format!("{plugin} rejects {:?}", waiting[0]);
                steps.extend(waiting);
                return Err(why);
            };
            waiting.rotate_left(accepted);
            steps.extend(waiting);
            placed = first_rejected + 1;
        }
        Ok(())
    }
}
