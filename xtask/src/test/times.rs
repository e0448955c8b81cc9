//! Summarizes the wall and CPU time of a run's stages, and compares them with their budgets.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use super::stages::STAGES;

/// The step that compiles the test binaries.
pub(super) const BUILD: &str = "build";

/// The step that downloads or builds other programs. It has no budget, because its time depends only on the cache.
pub(super) const PROGRAMS: &str = "programs";

/// The CPU budget of [`BUILD`] in a clean clone, in seconds.
const BUILD_BUDGET: u64 = 1900;

/// The number of stages in the summary.
const LARGEST: usize = 10;

#[derive(Clone, Copy)]
pub(super) struct StepTime {
    pub(super) stage: &'static str,
    pub(super) started: Instant,
    pub(super) wall: Duration,
    /// The time of the step's process and of all its descendants.
    pub(super) cpu: Duration,
}

/// Returns a table of the stages with the most CPU time, and a line for each stage that exceeds its budget.
pub(super) fn summary(steps: &[StepTime]) -> String {
    let mut stages = BTreeMap::<&str, StepTime>::new();
    for step in steps {
        let add = |stage: &mut StepTime| {
            let (started, ended) = (
                stage.started.min(step.started),
                (stage.started + stage.wall).max(step.started + step.wall),
            );
            *stage = StepTime {
                started,
                wall: ended - started,
                cpu: stage.cpu + step.cpu,
                ..*step
            };
        };
        stages.entry(step.stage).and_modify(add).or_insert(*step);
    }
    let mut stages: Vec<StepTime> = stages.into_values().collect();
    stages.sort_by_key(|stage| std::cmp::Reverse(stage.cpu));
    let mut text = String::new();
    if stages.len() > 1 {
        let _ = writeln!(
            text,
            "\n{:20}{:>8}{:>8}{:>12}",
            "largest stages", "wall s", "CPU s", "CPU budget"
        );
        for StepTime {
            stage, wall, cpu, ..
        } in stages.iter().take(LARGEST)
        {
            let budget = budget(stage).map_or_else(|| "-".to_owned(), |budget| budget.to_string());
            let _ = writeln!(
                text,
                "{stage:20}{:8}{:8}{budget:>12}",
                wall.as_secs(),
                cpu.as_secs()
            );
        }
        text.push('\n');
    }
    for StepTime { stage, cpu, .. } in &stages {
        if let Some(budget) = budget(stage).filter(|budget| cpu.as_secs() > *budget) {
            let _ = writeln!(
                text,
                "over budget: {stage} used {} CPU-seconds, and its budget is {budget}",
                cpu.as_secs()
            );
        }
    }
    text
}

fn budget(name: &str) -> Option<u64> {
    let stage = STAGES.iter().find(|stage| stage.name == name);
    stage
        .map(|stage| stage.cpu_budget)
        .or((name == BUILD).then_some(BUILD_BUDGET))
}

#[cfg(test)]
mod tests;
