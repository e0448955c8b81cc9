//! Checks a planner against upstream code, on many snapshots.
//!
//! The planner returns the `status` of a ConsolidationPlan with coverage `Cluster` and search `Prefixes`, so it tries the
//! same node sets as Karpenter. It must find the same command (the nodes to remove, plus at most one replacement node),
//! and kube-scheduler must accept every pod move. If the commands differ and Karpenter's own command would leave a pod
//! pending, the result is inconclusive.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::Value;

use crate::plan;
use crate::scheduler::{Scheduler, Step};
use belay_oracles::karpenter::{Answer, Command, Karpenter, NEW};
use belay_oracles::snapshots::{Recipe, Snapshot, ZONE, name};

/// How many times Karpenter decides initially, and how many times if none of those decisions match the plan.
const TRIES: [usize; 2] = [3, 60];

/// A planner: from a snapshot to the `status` of its plan.
pub(crate) type Planner<'a> = &'a dyn Fn(&Snapshot) -> Value;

/// Statistics over many snapshots.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) snapshots: usize,
    /// Snapshots whose plan has a command.
    pub(crate) commands: usize,
    /// Snapshots for which upstream is not a valid reference, for example because Karpenter would leave a pod pending.
    pub(crate) inconclusive: usize,
    /// How often the planner reported each reason.
    pub(crate) reasons: BTreeMap<String, usize>,
    /// How many snapshots had each feature.
    pub(crate) features: BTreeMap<&'static str, usize>,
}

/// The upstream oracles that judge a plan.
#[derive(Debug)]
pub(crate) struct Referee {
    karpenter: Karpenter,
    scheduler: Scheduler,
}

/// The result of judging a plan.
#[derive(Debug, PartialEq)]
pub(crate) enum Verdict {
    /// The plan matches upstream.
    Right,
    /// Upstream is not a valid reference for this snapshot.
    Inconclusive,
    /// kube-scheduler rejects one of the plan's moves, for this reason.
    Refused(String),
    /// The plan differs from Karpenter's decision, in this way.
    Wrong(String),
}

impl Referee {
    pub(crate) fn start() -> Self {
        Self {
            karpenter: Karpenter::start(),
            scheduler: Scheduler::start(),
        }
    }

    /// Judges a plan for a snapshot.
    pub(crate) fn judge(&mut self, snapshot: &Snapshot, status: &Value) -> Verdict {
        let answer = self.karpenter.decide(snapshot, TRIES[0]);
        if answer.waits {
            return Verdict::Inconclusive;
        }
        let ours = plan::command(status);
        if let Some(refusal) = ours
            .as_ref()
            .and_then(|command| self.rejected_move(snapshot, command))
        {
            return Verdict::Refused(refusal);
        }
        let candidates = plan::candidates(snapshot, status);
        let theirs: BTreeSet<String> = answer
            .candidates
            .iter()
            .map(|candidate| candidate.name.clone())
            .collect();
        if candidates != theirs {
            let (only_ours, only_theirs) = (&candidates - &theirs, &theirs - &candidates);
            return Verdict::Wrong(format!(
                "candidates that Karpenter does not have: {only_ours:?}, candidates that only Karpenter has: {only_theirs:?}; {:?}",
                answer.notes
            ));
        }
        let has_our_command = |answer: &Answer| {
            answer
                .commands
                .iter()
                .any(|theirs| plan::difference(ours.as_ref(), theirs.as_ref()).is_none())
        };
        if has_our_command(&answer) {
            return Verdict::Right;
        }
        let answer = self.karpenter.decide(snapshot, TRIES[1]);
        if has_our_command(&answer) {
            return Verdict::Right;
        }
        if answer
            .commands
            .iter()
            .flatten()
            .any(|command| self.rejected_move_now(snapshot, command).is_some())
            || overlooks_zones(snapshot)
        {
            return Verdict::Inconclusive;
        }
        let difference =
            plan::difference(ours.as_ref(), answer.command.as_ref()).unwrap_or_default();
        Verdict::Wrong(format!(
            "{difference}\n  the plan:  {ours:?}\n  Karpenter: {:?}\n  candidates: {:?}\n  budgets: {:?}\n  its notes: {:?}",
            answer.commands, answer.candidates, answer.budgets, answer.notes
        ))
    }

    /// Returns a move that kube-scheduler rejects in any pod order, both now and after terminating pods have exited.
    pub(crate) fn rejected_move(
        &mut self,
        snapshot: &Snapshot,
        command: &Command,
    ) -> Option<String> {
        self.rejected_move_now(snapshot, command)?;
        let is_terminating = |object: &Value| {
            let is_pod =
                object["kind"] == "Pod" && object["metadata"].get("deletionTimestamp").is_some();
            is_pod && !command.moves.contains_key(&path(object))
        };
        self.rejected_move_now(&snapshot.without(is_terminating), command)
    }

    /// Returns a move that kube-scheduler rejects now. A terminating pod still blocks other pods, which Karpenter ignores.
    pub(crate) fn rejected_move_now(
        &mut self,
        snapshot: &Snapshot,
        command: &Command,
    ) -> Option<String> {
        let mut objects = snapshot.objects.clone();
        objects.extend(snapshot.new_node(
            NEW,
            &command.node_pool,
            &command.instance_types,
            &command.zones,
        ));
        // Pods on deleting nodes also move, and are not counted on any node.
        let deleting_claims = snapshot
            .of_kind("NodeClaim")
            .filter(|claim| claim["metadata"].get("deletionTimestamp").is_some());
        let deleting_nodes = deleting_claims
            .filter_map(|claim| Some(claim["status"]["nodeName"].as_str()?.to_owned()));
        let removed_nodes: Vec<String> = command
            .nodes
            .iter()
            .cloned()
            .chain(deleting_nodes)
            .collect();
        let step = |(pod, to): (&String, &String)| Step {
            pod: pod.clone(),
            to: Some(to.clone()),
        };
        let is_moved = |pod: &Value| {
            pod["spec"]["nodeName"]
                .as_str()
                .is_some_and(|node| removed_nodes.iter().any(|removed| removed == node))
        };
        let mut unplaced_pods: Vec<String> = snapshot
            .of_kind("Pod")
            .filter(|pod| is_moved(pod))
            .map(path)
            .collect();
        unplaced_pods.retain(|pod| !command.moves.contains_key(pod));
        let mut steps: Vec<Step> = command.moves.iter().map(step).collect();
        let mut refusal = None;
        for _ in 0..=steps.len() + unplaced_pods.len() {
            let verdicts = self.scheduler.place(&objects, &removed_nodes, &steps);
            let refused: Vec<Option<&String>> = verdicts
                .iter()
                .zip(&steps)
                .map(|(verdict, step)| verdict.rejecting_plugin(step))
                .collect();
            let first_rejected = refused.iter().position(Option::is_some)?;
            refusal = Some(format!(
                "{} rejects {:?}",
                refused[first_rejected].map_or("no plugin", |plugin| plugin),
                steps[first_rejected]
            ));
            // Constraints such as topology spread depend on the order, so move a pod that is schedulable now to the front.
            if let Some(schedulable) =
                (first_rejected..steps.len()).rfind(|&index| refused[index].is_none())
            {
                steps[first_rejected..=schedulable].rotate_right(1);
            } else if let Some((sibling_index, step)) = self.place_sibling(
                &objects,
                &removed_nodes,
                &steps[..=first_rejected],
                &unplaced_pods,
            ) {
                unplaced_pods.remove(sibling_index);
                steps.insert(first_rejected, step);
            } else {
                break;
            }
        }
        refusal
    }

    /// Picks a pod in `unplaced_pods` from the last step's workload, and places it as kube-scheduler would prefer: in the
    /// zone and on the node with the fewest pods of that workload. Returns the pod's index and the step that places it.
    fn place_sibling(
        &mut self,
        objects: &[Value],
        removed_nodes: &[String],
        steps: &[Step],
        unplaced_pods: &[String],
    ) -> Option<(usize, Step)> {
        let (last, before) = steps.split_last()?;
        let pod = |pod_path: &str| {
            objects
                .iter()
                .find(|object| object["kind"] == "Pod" && path(object) == pod_path)
        };
        let app = |pod_path: &str| pod(pod_path).map(|pod| &pod["metadata"]["labels"]["app"]);
        let sibling_index = unplaced_pods
            .iter()
            .position(|other| app(other) == app(&last.pod))?;
        let trial_steps = [
            before,
            &[Step {
                pod: unplaced_pods[sibling_index].clone(),
                to: None,
            }],
        ]
        .concat();
        let verdicts = self.scheduler.place(objects, removed_nodes, &trial_steps);
        let refused = &verdicts
            .last()
            .filter(|verdict| verdict.unschedulable.is_none())?
            .refused;
        let siblings = objects
            .iter()
            .filter(|object| object["kind"] == "Pod" && app(&path(object)) == app(&last.pod));
        let sibling_nodes = siblings.filter_map(|pod| pod["spec"]["nodeName"].as_str());
        let remaining =
            sibling_nodes.filter(|node| removed_nodes.iter().all(|removed| removed != node));
        let moved_to = before
            .iter()
            .filter(|step| app(&step.pod) == app(&last.pod))
            .filter_map(|step| step.to.as_deref());
        let occupied_nodes: Vec<&str> = remaining.chain(moved_to).collect();
        let nodes = objects.iter().filter(|object| object["kind"] == "Node");
        let zone = |node_name: &str| {
            nodes
                .clone()
                .find(|node| name(node) == node_name)
                .map(|node| &node["metadata"]["labels"][ZONE])
        };
        let feasible_nodes = nodes.clone().map(name).filter(|node| {
            !refused.contains_key(*node) && removed_nodes.iter().all(|removed| removed != node)
        });
        let to = feasible_nodes.min_by_key(|node| {
            let in_zone = occupied_nodes
                .iter()
                .filter(|other| zone(other) == zone(node))
                .count();
            (
                in_zone,
                occupied_nodes.iter().filter(|other| *other == node).count(),
            )
        })?;
        Some((
            sibling_index,
            Step {
                pod: unplaced_pods[sibling_index].clone(),
                to: Some(to.to_owned()),
            },
        ))
    }

    /// Checks a planner on these recipes, and stops after `max_disagreements` disagreements. For each disagreement,
    /// prints the smallest cluster that reproduces it.
    pub(crate) fn check_planner(
        &mut self,
        planner: Planner<'_>,
        recipes: impl Iterator<Item = Recipe>,
        max_disagreements: usize,
    ) -> (Tally, Vec<Disagreement>) {
        let (mut tally, mut disagreements) = (Tally::default(), Vec::new());
        for recipe in recipes {
            tally.snapshots += 1;
            let snapshot = recipe.snapshot();
            let status = planner(&snapshot);
            match self.judge(&snapshot, &status) {
                Verdict::Right => {}
                Verdict::Inconclusive => tally.inconclusive += 1,
                Verdict::Refused(_) | Verdict::Wrong(_) => {
                    let disagreement = self.shrink(planner, &recipe);
                    println!("snapshot {}: {disagreement}", tally.snapshots);
                    disagreements.push(disagreement);
                    if disagreements.len() == max_disagreements {
                        break;
                    }
                }
            }
            tally.commands += usize::from(plan::command(&status).is_some());
            plan::count_reasons(&status, &mut tally.reasons);
            for feature in &recipe.features {
                *tally.features.entry(feature.name).or_default() += 1;
            }
        }
        println!("{tally:#?}");
        (tally, disagreements)
    }

    fn shrink(&mut self, planner: Planner<'_>, recipe: &Recipe) -> Disagreement {
        let mut failure_reason =
            |snapshot: &Snapshot| match self.judge(snapshot, &planner(snapshot)) {
                Verdict::Refused(why) | Verdict::Wrong(why) => Some(why),
                Verdict::Right | Verdict::Inconclusive => None,
            };
        let (recipe, snapshot) = recipe.shrink(&mut |snapshot| failure_reason(snapshot).is_some());
        let why = failure_reason(&snapshot)
            .unwrap_or_else(|| "not reproducible: the result is nondeterministic".to_owned());
        Disagreement {
            recipe,
            snapshot,
            why,
        }
    }
}

/// Returns whether a Karpenter limitation applies. When it checks inverse anti-affinity, it ignores nodes in zones that
/// no NodePool offers (`updateInverseAntiAffinity` in `topology.go`), and creates a new node instead.
fn overlooks_zones(snapshot: &Snapshot) -> bool {
    let has_zone_anti_affinity = |pod: &Value| {
        let terms = &pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
        terms
            .as_array()
            .into_iter()
            .flatten()
            .any(|term| term["topologyKey"] == ZONE)
    };
    let offers = |pool: &Value, zone: &Value| {
        let requirements = pool["spec"]["template"]["spec"]["requirements"]
            .as_array()
            .into_iter()
            .flatten();
        let mut zone_requirements = requirements.filter(|requirement| requirement["key"] == ZONE);
        let conditions = pool["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten();
        let is_ready = conditions
            .filter(|condition| condition["type"] == "Ready")
            .all(|one| one["status"] == "True");
        is_ready
            && pool["spec"].get("replicas").is_none()
            && zone_requirements.all(|requirement| {
                let is_listed = requirement["values"]
                    .as_array()
                    .is_some_and(|values| values.contains(zone));
                is_listed == (requirement["operator"] == "In")
            })
    };
    let mut zones = snapshot
        .of_kind("Node")
        .map(|node| &node["metadata"]["labels"][ZONE]);
    snapshot.of_kind("Pod").any(has_zone_anti_affinity)
        && zones.any(|zone| !snapshot.of_kind("NodePool").any(|pool| offers(pool, zone)))
}

/// Returns `namespace/name`.
pub(crate) fn path(object: &Value) -> String {
    format!(
        "{}/{}",
        object["metadata"]["namespace"].as_str().unwrap_or_default(),
        name(object)
    )
}

/// A cluster for which a planner is wrong.
#[derive(Debug)]
pub(crate) struct Disagreement {
    pub(crate) recipe: Recipe,
    pub(crate) snapshot: Snapshot,
    pub(crate) why: String,
}

impl fmt::Display for Disagreement {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            recipe,
            snapshot,
            why,
        } = self;
        write!(
            formatter,
            "{why}\n\n{:?}, seed {}, {snapshot}",
            recipe.features, recipe.seed
        )
    }
}
