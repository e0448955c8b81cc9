//! Prints one line per event, with its time and actor.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;

use belay_e2e::tools::Line;
use belay_e2e::world::PodInfo;
use kube::ResourceExt as _;
use tokio::time::Instant;

use super::shop::State;

/// The state that was already reported, so that each change is printed once.
pub(super) struct Narrator {
    started: Instant,
    use_color: bool,
    reported_lines: usize,
    /// The pods whose eviction was denied.
    held_pods: BTreeSet<String>,
    /// The names of the last state's pods, by UID, because a StatefulSet reuses its pods' names.
    pods: BTreeMap<String, String>,
    /// Each change, with the UID of its pod.
    reported: BTreeSet<(String, String)>,
}

#[derive(Clone, Copy)]
enum Actor {
    Kubectl,
    Belay,
    Cluster,
}

impl Narrator {
    pub(super) fn start(state: &State, node: &str) -> Self {
        let mut narrator = Self {
            started: Instant::now(),
            use_color: std::io::stdout().is_terminal(),
            reported_lines: 0,
            held_pods: BTreeSet::new(),
            pods: BTreeMap::new(),
            reported: BTreeSet::new(),
        };
        for change in narrator.changes(state) {
            narrator.reported.insert((change.uid, change.message));
        }

        narrator.print_event(Actor::Kubectl, &format!("kubectl drain {node}"));
        narrator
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
            if let Some((request, denial)) = line.text.split_once("denied the request: belay: ") {
                // kubectl repeats the request every five seconds. Its text differs only by the pod's name.
                if self.held_pods.insert(request.to_owned()) {
                    self.print_event(Actor::Belay, denial);
                }
            } else if line.text.ends_with(" drained") {
                self.print_event(Actor::Kubectl, &line.text);
            }
        }
        self.reported_lines = lines.len();
    }

    /// Reports what changed in the cluster since the last call.
    pub(super) fn report_changes(&mut self, state: &State) {
        for change in self.changes(state) {
            if self.reported.insert((change.uid, change.message.clone())) {
                self.print_event(change.actor, &change.message);
            }
        }
    }

    /// Returns the changes that led to this state, including those that were already reported.
    fn changes(&mut self, state: &State) -> Vec<Change> {
        let pods = state.pods.iter();
        let pods = pods
            .map(|pod| (pod.uid.clone(), pod.name.clone()))
            .collect();
        let previous = std::mem::replace(&mut self.pods, pods);

        let mut changes = Vec::new();
        for (uid, name) in previous {
            if !self.pods.contains_key(&uid) {
                changes.push(Change {
                    uid,
                    actor: Actor::Cluster,
                    message: format!("{name} was removed"),
                });
            }
        }
        changes.extend(state.pods.iter().filter_map(latest_change));
        changes
    }
}

struct Change {
    uid: String,
    actor: Actor,
    message: String,
}

fn latest_change(pod: &PodInfo) -> Option<Change> {
    let PodInfo { name, node, .. } = pod;
    let mut owners = pod.pod.owner_references().iter();
    let phase = pod.pod.status.as_ref()?.phase.as_deref();

    let (actor, message) = if owners.any(|owner| owner.kind == "Deployment") {
        let message = format!("detached {name}: it keeps serving, and its ReplicaSet replaces it");
        (Actor::Belay, message)
    } else if pod.terminating {
        return None;
    } else if phase == Some("Succeeded") {
        (Actor::Cluster, format!("{name} has finished its job"))
    } else if pod.ready {
        (Actor::Cluster, format!("{name} is ready on node {node}"))
    } else {
        return None;
    };
    Some(Change {
        uid: pod.uid.clone(),
        actor,
        message,
    })
}
