//! Generates a scenario from a seed.
//!
//! Independent faults would rarely meet the few seconds in which they matter. So each seed has a theme, which arranges
//! one difficult situation in a random cluster. Further faults arrive at random steps.

mod applications;
mod pre_pulls;
mod themes;

use belay_testing::chance::SeededRng;

use self::themes::THEMES;
use super::flags::Flags;
use super::scenario::{
    FOREVER, Fault, Incident, Maintenance, Name, Pulls, Scenario, Seconds, Trigger,
};
use super::workload::{Exposure, Workload};

const WORKERS: [Name; 5] = ["n1", "n2", "n3", "n4", "n5"];
const CONTROL_PLANE: [Name; 3] = ["cp1", "cp2", "cp3"];

/// The steps of a node at which a fault can arrive.
const EVENTS: [&str; 8] = [
    "Cordoned",
    "Detached",
    "Evicted",
    "Drained",
    "ExecStarted",
    "ExecFinished",
    "Uncordoned",
    "NodeFinished",
];

struct Generator {
    rng: SeededRng,
    workers: Vec<Name>,
    scenario: Scenario,
}

pub(super) fn generate(seed: u64) -> Scenario {
    let mut generator = Generator::new(seed);
    generator.choose_flags();
    generator.add_workloads();

    let theme = THEMES[seed as usize % THEMES.len()];
    theme(&mut generator);

    // Another fault can prevent the theme's situation.
    if generator.in_turn(&[false, true, true, true, true]) {
        generator.add_random_faults();
    }

    // Seven does not divide the number of themes, so each theme occurs with and without them.
    if seed % 7 < 2 {
        generator.add_application_and_webhook();
    }

    let mut scenario = generator.scenario;
    pre_pulls::add_faults(&mut scenario);
    let stops = faults(&scenario)
        .filter(|fault| !passes(fault) && !is_lasting(fault))
        .count();
    // Each fault can end one attempt, and the next can be refused before the cluster has recovered.
    let reruns = if can_succeed(&scenario) {
        2 * stops
    } else {
        stops
    };
    scenario.reruns = vec![scenario.flags.clone(); reruns];
    scenario
}

/// Returns the position of an attempt whose exit code the faults of a generated scenario do not explain.
pub(super) fn needless_stop(scenario: &Scenario, exit_codes: &[u8]) -> Option<usize> {
    if !can_succeed(scenario) {
        return None;
    }

    // A finding that would pass during a run can refuse the next attempt, but a stop alone must not.
    if faults(scenario).all(is_stop)
        && let Some(refused) = exit_codes.iter().position(|code| *code == 4)
    {
        return Some(refused);
    }
    let last = exit_codes.len() - 1;
    (exit_codes[last] != 0).then_some(last)
}

fn faults(scenario: &Scenario) -> impl Iterator<Item = &Fault> {
    scenario.incidents.iter().map(|incident| &incident.fault)
}

fn can_succeed(scenario: &Scenario) -> bool {
    match scenario.flags.exec {
        Some(Maintenance::DeleteNode {
            successor_after: FOREVER,
        }) => false,
        // A stop can lose the only record with its Node, whose name is then unknown.
        Some(Maintenance::DeleteNode { .. }) if !scenario.flags.nodes.is_empty() => {
            faults(scenario).all(passes)
        }
        _ => !faults(scenario).any(is_lasting),
    }
}

fn is_lasting(fault: &Fault) -> bool {
    match fault {
        Fault::BlockStarts { seconds, .. }
        | Fault::CloseBudget { seconds, .. }
        | Fault::FailNode { seconds, .. }
        | Fault::PowerOff { seconds, .. }
        | Fault::BreakAgents { seconds, .. } => *seconds == FOREVER,
        Fault::DeleteNode(_) => true,
        Fault::SetPulls { pulls, .. } => *pulls == Pulls::NotFound,
        _ => false,
    }
}

fn is_stop(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Crash | Fault::Interrupt | Fault::Abort | Fault::FailCommand(_)
    )
}

/// Returns whether a run must outlast the fault.
fn passes(fault: &Fault) -> bool {
    match fault {
        Fault::CloseBudget { seconds, .. } | Fault::BreakAgents { seconds, .. } => {
            *seconds < FOREVER
        }
        Fault::SetPulls { .. } => !is_lasting(fault),
        Fault::Create(_)
        | Fault::DeletePrePulls
        | Fault::FinishJob(_)
        | Fault::FailUntil(_)
        | Fault::FailRequests(_)
        | Fault::LoseResponses(_)
        | Fault::Conflicts(_)
        | Fault::StopApiServer(_) => true,
        _ => false,
    }
}

impl Generator {
    fn new(seed: u64) -> Self {
        let mut rng = SeededRng::from_seed(seed);
        let workers = WORKERS[..rng.choose(&[3, 3, 4, 5])].to_vec();
        let control_plane = &CONTROL_PLANE[..rng.choose(&[0, 0, 0, 0, 0, 0, 1, 3])];
        let scenario = Scenario {
            seed,
            lag: rng.choose(&[0, 1, 2]),
            nodes: [control_plane, &workers].concat(),
            pause_after_refusal: 240,
            ..Scenario::default()
        };
        Self {
            rng,
            workers,
            scenario,
        }
    }

    fn choose_flags(&mut self) {
        let rng = &mut self.rng;
        let maintenance = rng.choose(&[
            Maintenance::Sleep(10),
            Maintenance::RestartKubelet,
            Maintenance::FAST_REBOOT,
            Maintenance::SLOW_REBOOT,
            Maintenance::Reboot {
                down_for: 10,
                returns_after: 45,
            },
        ]);
        self.scenario.flags = Flags {
            nodes: if rng.one_in(3) {
                self.workers.clone()
            } else {
                Vec::new()
            },
            exec: Some(maintenance),
            parallel: rng.choose(&[1, 1, 2, 3]),
            timeout: rng.choose(&[360, 480]),
            until: rng.one_in(6),
            skip_blocked: rng.one_in(5),
            ..Flags::default()
        };
    }

    fn add_workloads(&mut self) {
        let exposure = self.rng.choose(&[
            Exposure::ClusterIp,
            Exposure::ClusterIp,
            Exposure::ClusterIp,
            Exposure::NodePort,
            Exposure::LoadBalancer,
            Exposure::Local,
        ]);
        let mut web = Workload::deployment("web", &[self.worker()]).exposed(exposure);
        web.min_available = self.rng.one_in(2).then_some(1);
        self.add(web);
        self.add(Workload::daemon_set("agent"));

        if self.rng.one_in(3) {
            let nodes = [self.worker(), self.worker()];
            self.add(Workload::deployment("api", &nodes));
        }
        if self.rng.one_in(3) {
            let mut members = Workload::stateful_set("quorum", &self.workers[..3]);
            members.min_available = self.rng.one_in(2).then_some(2);
            self.add(members);
        }
        if self.rng.one_in(3) {
            let mut cache = Workload::stateful_set("cache", &[self.worker()]);
            cache.is_pinned = self.rng.one_in(2);
            cache.has_volume = self.rng.one_in(2);
            self.add(cache);
            self.accept("restarts");
        }
    }

    /// Adds a workload with a random startup and shutdown.
    fn add(&mut self, workload: Workload) {
        let startup = self.rng.choose(&[0, 3, 12, 40]);
        let shutdown = self.rng.choose(&[1, 2, 15]);
        self.scenario
            .workloads
            .push(workload.startup(startup).shutdown(shutdown));
    }

    fn accept(&mut self, value: Name) {
        self.scenario.flags.accept.push(value);
    }

    fn worker(&mut self) -> Name {
        self.rng.choose(&self.workers)
    }

    fn up_to(&mut self, limit: usize) -> Seconds {
        self.rng.below(limit + 1) as Seconds
    }

    fn inject(&mut self, incident: Incident) {
        self.scenario.incidents.push(incident);
    }

    /// Some faults closely follow another one, while the machine is still reacting.
    fn add_random_faults(&mut self) {
        let count = self.rng.choose(&[0, 0, 1, 2, 3, 5]);
        for name in &["alpha", "beta", "gamma", "delta", "zeta"][..count] {
            let fault = self.any_fault(name);
            match self.scenario.incidents.last().cloned() {
                Some(previous) if self.rng.one_in(3) => {
                    let delay = previous.delay + self.up_to(15);
                    self.inject(fault.when(previous.trigger).delayed(delay));
                }
                _ => self.inject_anywhere(fault),
            }
        }
    }

    fn inject_anywhere(&mut self, fault: Fault) {
        let trigger = if self.rng.one_in(2) {
            Trigger::Requests(1 + self.rng.below(300))
        } else {
            Trigger::Line(format!("{} {}", self.worker(), self.rng.choose(&EVENTS)))
        };
        let delay = self.rng.choose(&[0, 0, 1, 5]);
        self.inject(fault.when(trigger).delayed(delay));
    }

    /// Returns a random fault. If it creates a workload, that has this name.
    fn any_fault(&mut self, name: Name) -> Fault {
        let node = self.worker();
        let seconds = self.rng.choose(&[20, 70, FOREVER]);
        match self.rng.below(16) {
            0 if self.workers.len() > 1 => Fault::Create(Workload::deployment(name, &[node])),
            1 => Fault::Create(Workload::job(name, node, 5 + self.up_to(60))),
            2 => Fault::Create(Workload::bare_pod(name, node, 5 + self.up_to(60))),
            3 => Fault::FailNode { node, seconds },
            4 => Fault::PowerOff { node, seconds },
            5 => Fault::BreakAgents { node, seconds },
            6 => Fault::DeleteNode(node),
            7 => Fault::BlockStarts {
                workload: "web",
                seconds,
            },
            8 => Fault::FailUntil(20),
            9 => Fault::FailCommand(node),
            10..=12 => self.request_fault(),
            _ => self.stop(),
        }
    }

    fn request_fault(&mut self) -> Fault {
        match self.rng.below(5) {
            0 => Fault::FailRequests(1 + self.rng.below(5)),
            1 => Fault::StopApiServer(5 + self.up_to(15)),
            2 => Fault::Conflicts(5),
            _ => Fault::LoseResponses(1 + self.rng.below(3)),
        }
    }

    fn stop(&mut self) -> Fault {
        match self.rng.below(6) {
            0 => Fault::Abort,
            1 | 2 => Fault::Interrupt,
            _ => Fault::Crash,
        }
    }
}
