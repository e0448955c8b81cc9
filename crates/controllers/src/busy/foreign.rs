//! Hints that a rule asks for and that are somebody else's: counted, and told once where they are many.

use std::collections::HashMap;

use belay_decide::ownership::Key;

use super::Controller;
use belay_cluster::cache::index::PodKey;

/// On so many pods it is a template's doing, and no edit by hand.
const MANY: i64 = 3;

/// A rule by its number, and a hint of it.
type Hint = (usize, Key);

/// On which pods which hints are somebody else's.
#[derive(Default)]
pub(super) struct Tally {
    of_pods: HashMap<PodKey, Vec<Hint>>,
    counts: HashMap<Hint, Count>,
}

#[derive(Default)]
struct Count {
    pods: i64,
    is_told: bool,
}

impl Controller {
    /// Notes which hints are somebody else's on a pod that this rule governs, or none.
    pub(super) fn count_foreign(&self, pod: &PodKey, rule: Option<usize>, keys: &[Key]) {
        let now: Vec<Hint> = keys.iter().filter_map(|key| Some((rule?, key.clone()))).collect();
        let mut tally = self.remembered.foreign.lock();
        let before = tally.of_pods.remove(pod).unwrap_or_default();
        let gone = before.iter().filter(|hint| !now.contains(hint)).map(|hint| (hint, -1));
        let come = now.iter().filter(|hint| !before.contains(hint)).map(|hint| (hint, 1));
        for (hint, change) in gone.chain(come) {
            let Some(rule) = self.shared.index.rules().get(hint.0) else { continue };
            let count = tally.counts.entry(hint.clone()).or_default();
            count.pods += change;
            self.shared.metrics.foreign_hints(&rule.spec.name, hint.1.name(), count.pods);
            if count.pods >= MANY && !count.is_told {
                count.is_told = true;
                self.report_foreign_hint(&rule.spec.name, hint.1.name(), pod);
            }
        }
        if !now.is_empty() {
            tally.of_pods.insert(pod.clone(), now);
        }
    }

    fn report_foreign_hint(&self, rule: &str, hint: &str, pod: &PodKey) {
        tracing::warn!(rule, hint, %pod, "a hint is somebody else's on many pods");
        let note = format!(
            "Rule {rule}: {hint} is somebody else's on {MANY} pods or more, such as {pod}, and does not follow what they \
             do: take it out of their pod template, or switch this hint off in the rule"
        );
        self.shared.applier.publish_distinct_event(&self.own_pod.event(true, "HintNotManaged", "Yield", note));
    }
}
