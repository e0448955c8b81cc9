//! The situations that the seeds take turns to arrange.

use super::{CONTROL_PLANE, Generator};
use crate::tests::scenario::{FOREVER, Fault, Maintenance};
use crate::tests::workload::{Exposure, Workload};

pub(super) const THEMES: [fn(&mut Generator); 18] = [
    Generator::replace_pool,
    Generator::fail_finished_node,
    Generator::break_agent_during_update,
    Generator::delete_control_plane,
    Generator::replace_workers,
    Generator::balance_pinned_pods,
    Generator::maintain_only_node,
    Generator::stop_after_pinned_pod,
    Generator::hold_command,
    Generator::run_long_command,
    Generator::close_budget,
    Generator::await_job,
    Generator::finish_accepted_job,
    Generator::add_late_pod,
    Generator::add_late_pod_without_capacity,
    Generator::fail_requests,
    Generator::stop_repeatedly,
    Generator::hold_pinned_pod,
];

impl Generator {
    /// Chooses so that a few seeds of one theme cover all choices.
    pub(super) fn in_turn<T: Copy>(&self, choices: &[T]) -> T {
        let round = self.scenario.seed as usize / THEMES.len();
        choices[round % choices.len()]
    }

    fn name_workers(&mut self) {
        self.scenario.flags.nodes.clone_from(&self.workers);
    }

    fn unpin_workloads(&mut self) {
        for workload in &mut self.scenario.workloads {
            workload.is_pinned = false;
        }
    }

    fn web(&mut self) -> &mut Workload {
        &mut self.scenario.workloads[0]
    }

    /// Adds a pinned pod that terminates slowly to the last of the named nodes.
    fn add_database(&mut self) {
        let node = *self.workers.last().unwrap();
        self.scenario
            .workloads
            .push(Workload::stateful_set("db", &[node]).pinned().shutdown(25));
        self.accept("restarts");
        self.name_workers();
    }

    fn failure_of(&mut self, node: &'static str) -> Fault {
        let seconds = self.rng.choose(&[150, FOREVER]);
        match self.rng.below(5) {
            0 => Fault::PowerOff { node, seconds },
            1 | 2 => Fault::FailNode { node, seconds },
            _ => Fault::BreakAgents { node, seconds },
        }
    }

    fn replace_pool(&mut self) {
        self.unpin_workloads();
        self.name_workers();
        self.scenario.flags.exec = None;
        self.scenario.nodes.extend(["spare1", "spare2"]);
    }

    fn fail_finished_node(&mut self) {
        let node = self.worker();
        let fault = self.failure_of(node);
        let delay = self.up_to(10);
        self.inject(fault.at(format!("{node} NodeFinished")).delayed(delay));
    }

    fn break_agent_during_update(&mut self) {
        let node = self.worker();
        let seconds = self.rng.choose(&[100, FOREVER]);
        self.scenario.flags.exec = Some(
            self.rng
                .choose(&[Maintenance::FAST_REBOOT, Maintenance::RestartKubelet]),
        );
        self.inject(Fault::BreakAgents { node, seconds }.at(format!("--exec starts for {node}")));
    }

    fn delete_control_plane(&mut self) {
        let successor_after = self.in_turn(&[FOREVER, 30, 90]);
        self.scenario.nodes = [&CONTROL_PLANE[..], &self.workers].concat();
        self.scenario.flags.nodes = CONTROL_PLANE.to_vec();
        self.scenario.flags.exec = Some(Maintenance::DeleteNode { successor_after });

        if self.rng.one_in(2) {
            let stop = self.stop();
            let delay = self.up_to(30);
            self.inject(stop.at("node cp1 is deleted").delayed(delay));
        }
    }

    fn replace_workers(&mut self) {
        let successor_after = self.rng.choose(&[2, 30, FOREVER]);
        self.unpin_workloads();
        self.scenario.flags.exec = Some(Maintenance::DeleteNode { successor_after });
    }

    fn balance_pinned_pods(&mut self) {
        self.web().exposure =
            Some(
                self.rng
                    .choose(&[Exposure::NodePort, Exposure::LoadBalancer, Exposure::Local]),
            );
        self.add_database();

        // The first node's drain is often shorter than the wait.
        self.add(Workload::stateful_set("store", &["n1"]).pinned());
    }

    fn maintain_only_node(&mut self) {
        self.workers.truncate(1);
        self.scenario.nodes.clone_from(&self.workers);
        self.scenario.workloads.clear();
        self.add(
            Workload::stateful_set("web", &["n1"])
                .pinned()
                .exposed(Exposure::LoadBalancer),
        );
        self.add_database();
    }

    fn stop_after_pinned_pod(&mut self) {
        self.add_database();
        let stop = self.rng.one_in(3).then(|| self.stop());
        let delay = self.up_to(25);
        self.inject(
            stop.unwrap_or(Fault::Interrupt)
                .at("pod db-0 is terminating")
                .delayed(delay),
        );
    }

    fn hold_command(&mut self) {
        self.add_database();
        let fault = self.failure_of("n1");
        self.inject(fault.at("pod db-0 is terminating"));
    }

    fn hold_pinned_pod(&mut self) {
        self.balance_pinned_pods();
        let last = *self.workers.last().unwrap();
        let fault = self.failure_of("n1");
        self.inject(fault.at(format!("{last} Cordoned")));
    }

    fn run_long_command(&mut self) {
        self.add_database();
        let flags = &mut self.scenario.flags;
        flags.nodes.drain(..self.workers.len() - 2);
        flags.exec = Some(Maintenance::Sleep(flags.timeout - 5));
    }

    fn close_budget(&mut self) {
        self.add(Workload::stateful_set("search", &self.workers[..3]).min_available(2));
        let seconds = self.in_turn(&[200, 120, FOREVER, 200, 60]);
        self.inject(
            Fault::CloseBudget {
                workload: "search",
                seconds,
            }
            .at("pod search-* is terminating"),
        );
    }

    fn await_job(&mut self) {
        let job = Workload::job("backup", self.worker(), 280);
        if self.rng.one_in(3) {
            self.inject_anywhere(Fault::Create(job));
        } else {
            self.scenario.workloads.push(job);
        }
    }

    fn finish_accepted_job(&mut self) {
        let node = self.web().nodes[0];
        self.web().startup = 20;
        self.scenario
            .workloads
            .push(Workload::job("backup", node, FOREVER));
        self.accept("shop/backup");

        let delay = self.up_to(35);
        self.inject(
            Fault::FinishJob("backup")
                .at("Detached shop/web-0")
                .delayed(delay),
        );
    }

    fn add_late_pod(&mut self) {
        let node = self.worker();
        let workload = match self.rng.below(4) {
            0 => Workload::job("late", node, 40),
            1 => Workload::bare_pod("late", node, 40),
            _ => Workload::deployment("late", &[node]),
        };
        self.inject(Fault::Create(workload).at(format!("request to cordon {node}")));
    }

    /// The late pod's replacement fits only on the node that is in maintenance.
    fn add_late_pod_without_capacity(&mut self) {
        self.workers = vec!["small", "n2", "n3"];
        self.scenario.nodes.clone_from(&self.workers);
        self.scenario.workloads = vec![Workload::deployment("web", &["n2"])];
        self.scenario.flags.parallel = 2;
        self.name_workers();
        if self.in_turn(&[true, true, false]) {
            self.accept("restarts");
        }
        self.inject(
            Fault::Create(Workload::deployment("late", &["n3"]).large()).at("request to cordon n3"),
        );
    }

    fn fail_requests(&mut self) {
        if self.in_turn(&[false, true]) {
            let node = self.worker();
            self.inject(Fault::FailCommand(node).at_setup());
        }

        self.inject_anywhere(Fault::StopApiServer(15));
        for _ in 0..3 {
            let fault = self.request_fault();
            self.inject_anywhere(fault);
        }
    }

    fn stop_repeatedly(&mut self) {
        if self.rng.one_in(4) {
            self.replace_pool();
        }
        for _ in 0..3 {
            let fault = self.stop();
            self.inject_anywhere(fault);
        }
    }
}
