//! Decides what happens to the pre-pulls of a generated scenario.

use belay_testing::chance::SeededRng;

use crate::tests::scenario::{Fault, Pulls, Scenario};
use crate::tests::workload::Kind;

pub(super) fn add_faults(scenario: &mut Scenario) {
    // A separate stream keeps the other choices of each seed independent of these.
    let mut rng = SeededRng::from_seed(!scenario.seed);
    for workload in &scenario.workloads {
        if workload.kind != Kind::StatefulSet || workload.replicas() > 1 || workload.is_pinned {
            continue;
        }

        let pulls = rng.choose(&[
            Pulls::Take(5),
            Pulls::Take(25),
            Pulls::Take(80),
            Pulls::NotFound,
            Pulls::RateLimited,
            Pulls::NeverStart,
            Pulls::PodFails,
            Pulls::Forbidden,
            Pulls::Rejected,
            Pulls::Injected,
        ]);
        scenario.incidents.push(
            Fault::SetPulls {
                workload: workload.name,
                pulls,
            }
            .at_setup(),
        );

        let fault = match rng.below(8) {
            0 => Fault::Crash,
            1 => Fault::Interrupt,
            2 => Fault::DeletePrePulls,
            3 => Fault::LoseResponses(3),
            _ => continue,
        };
        let delay = rng.choose(&[0, 1, 10]);
        scenario
            .incidents
            .push(fault.at("request to create a pre-pull").delayed(delay));
    }
}
