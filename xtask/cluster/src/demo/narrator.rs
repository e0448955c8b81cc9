//! Prints one line per event, with its time and actor.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;

use belay_e2e::tools::Line;
use belay_e2e::world::PodInfo;
use kube::ResourceExt as _;
use serde_json::Value;
use tokio::time::Instant;

use super::stage::{Environment, WorkloadState};

/// The state that was already reported, so that each change is printed once.
pub(super) struct Narrator {
    started: Instant,
    use_color: bool,
    reported_lines: usize,
    held: usize,
    last_denial: String,
    pods: BTreeMap<String, PodState>,
    holds: BTreeMap<String, String>,
    detached_pods: BTreeSet<String>,
    deleted_pods: BTreeSet<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct PodState {
    bound: bool,
    ready: bool,
    terminating: bool,
}

impl PodState {
    fn of(pod: &PodInfo) -> Self {
        Self {
            bound: !pod.node.is_empty(),
            ready: pod.ready,
            terminating: pod.terminating,
        }
    }
}

#[derive(Clone, Copy)]
enum Actor {
    Kubectl,
    Belay,
    Cluster,
}

impl Narrator {
    pub(super) async fn start(
        environment: &Environment,
        evicted_pod: &PodInfo,
    ) -> anyhow::Result<Self> {
        let state = environment.observe().await?;
        let narrator = Self {
            started: Instant::now(),
            use_color: std::io::stdout().is_terminal(),
            reported_lines: 0,
            held: 0,
            last_denial: String::new(),
            pods: state
                .pods
                .iter()
                .map(|pod| (pod.name.clone(), PodState::of(pod)))
                .collect(),
            holds: state
                .holds
                .iter()
                .map(|hold| (name_of(hold), phase_of(hold)))
                .collect(),
            detached_pods: BTreeSet::new(),
            deleted_pods: BTreeSet::new(),
        };
        narrator.print_event(
            Actor::Cluster,
            &format!(
                "{} is serving on node {}",
                evicted_pod.name, evicted_pod.node
            ),
        );
        let node = &evicted_pod.node;
        narrator.print_event(Actor::Kubectl, &format!("kubectl drain {node}"));
        Ok(narrator)
    }

    /// Returns how many evictions were denied.
    pub(super) fn held(&self) -> usize {
        self.held
    }

    fn print_event(&self, actor: Actor, message: &str) {
        let (name, color) = match actor {
            Actor::Kubectl => ("kubectl", "36"),
            Actor::Belay => ("belay", "32"),
            Actor::Cluster => ("cluster", "90"),
        };
        let seconds = self.started.elapsed().as_secs_f64();
        if self.use_color {
            println!("  {seconds:6.1} s  \x1b[{color}m{name:<8}\x1b[0m {message}");
        } else {
            println!("  {seconds:6.1} s  {name:<8} {message}");
        }
    }

    /// Reports new output of the drain.
    pub(super) fn report_drain_output(&mut self, lines: &[Line]) {
        for line in lines.iter().skip(self.reported_lines) {
            if let Some((_, denial)) = line.text.split_once("denied the request: ") {
                self.held += 1;
                // kubectl repeats the denial every five seconds. Print it only when it changes.
                if self.last_denial != denial {
                    self.print_event(Actor::Kubectl, "eviction denied, will retry");
                    self.print_event(
                        Actor::Belay,
                        denial.strip_prefix("belay: ").unwrap_or(denial),
                    );
                }
                denial.clone_into(&mut self.last_denial);
            } else if line.text.ends_with(" drained") || line.text.ends_with(" evicted") {
                self.print_event(Actor::Kubectl, &line.text);
            }
        }
        self.reported_lines = lines.len();
    }

    /// Reports what changed in the cluster since the last call.
    pub(super) fn report_changes(&mut self, state: &WorkloadState) {
        for pod in &state.pods {
            let mut owners = pod.pod.owner_references().iter();
            let is_detached = owners.any(|owner| owner.kind == "Deployment");
            if is_detached && self.detached_pods.insert(pod.name.clone()) {
                let message = format!(
                    "detached {}: it keeps serving, and its ReplicaSet replaces it",
                    pod.name
                );
                self.print_event(Actor::Belay, &message);
            }
        }
        for pod in &state.pods {
            let known = self.pods.get(&pod.name).copied();
            let current = PodState::of(pod);
            let previous = known.unwrap_or_default();
            if known.is_none() || (current.bound && !previous.bound) {
                let placement = if current.bound {
                    format!("on node {}", pod.node)
                } else {
                    "(not scheduled yet)".to_owned()
                };
                self.print_event(
                    Actor::Cluster,
                    &format!("{} was created {placement}", pod.name),
                );
            }
            if current.ready && !previous.ready {
                self.print_event(Actor::Cluster, &format!("{} is ready", pod.name));
            }
            if previous.ready && !current.ready && !current.terminating {
                let message = format!("{} is not ready, so it leaves its Service", pod.name);
                self.print_event(Actor::Cluster, &message);
            }
            if current.terminating && !previous.terminating {
                self.print_event(Actor::Cluster, &format!("{} is terminating", pod.name));
            }
            self.pods.insert(pod.name.clone(), current);
        }
        let current_names: BTreeSet<_> = state.pods.iter().map(|pod| pod.name.clone()).collect();
        let missing: Vec<_> = self
            .pods
            .keys()
            .filter(|name| !current_names.contains(*name))
            .cloned()
            .collect();
        for name in missing {
            self.pods.remove(&name);
            if self.deleted_pods.insert(name.clone()) {
                self.print_event(Actor::Cluster, &format!("{name} was deleted"));
            }
        }
        for hold in &state.holds {
            let (name, phase) = (name_of(hold), phase_of(hold));
            if self.holds.get(&name) == Some(&phase) {
                continue;
            }
            let message = hold["status"]["message"].as_str().unwrap_or_default();
            match phase.as_str() {
                "Released" => {
                    self.print_event(Actor::Belay, &format!("released the hold: {message}"));
                }
                "Completed" => self.print_event(Actor::Belay, "the handover is complete"),
                _ => {}
            }
            self.holds.insert(name, phase);
        }
    }
}

fn name_of(hold: &Value) -> String {
    hold["metadata"]["name"]
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

fn phase_of(hold: &Value) -> String {
    hold["status"]["phase"]
        .as_str()
        .unwrap_or("Pending")
        .to_owned()
}
