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
        Self { karpenter: Karpenter::start(), scheduler: Scheduler::start() }
    }

    /// Judges a plan for a snapshot.
    pub(crate) fn judge(&mut self, snapshot: &Snapshot, status: &Value) -> Verdict {
        let answer = self.karpenter.decide(snapshot, TRIES[0]);
        if answer.waits {
            return Verdict::Inconclusive;
        }
        let ours = plan::command(status);
        if let Some(refusal) = ours.as_ref().and_then(|command| self.rejected_move(snapshot, command)) {
            return Verdict::Refused(refusal);
        }
        let candidates = plan::candidates(snapshot, status);
        let theirs: BTreeSet<String> = answer.candidates.iter().map(|candidate| candidate.name.clone()).collect();
        if candidates != theirs {
            let (more, fewer) = (&candidates - &theirs, &theirs - &candidates);
            return Verdict::Wrong(format!(
                "candidates that Karpenter does not have: {more:?}, candidates that only Karpenter has: {fewer:?}; {:?}",
                answer.notes
            ));
        }
        let found = |answer: &Answer| {
            answer.commands.iter().any(|theirs| plan::difference(ours.as_ref(), theirs.as_ref()).is_none())
        };
        if found(&answer) {
            return Verdict::Right;
        }
        let answer = self.karpenter.decide(snapshot, TRIES[1]);
        if found(&answer) {
            return Verdict::Right;
        }
        if answer.commands.iter().flatten().any(|command| self.rejected_move_now(snapshot, command).is_some())
            || overlooks_zones(snapshot)
        {
            return Verdict::Inconclusive;
        }
        let difference = plan::difference(ours.as_ref(), answer.command.as_ref()).unwrap_or_default();
        Verdict::Wrong(format!(
            "{difference}\n  the plan:  {ours:?}\n  Karpenter: {:?}\n  candidates: {:?}\n  budgets: {:?}\n  its notes: {:?}",
            answer.commands, answer.candidates, answer.budgets, answer.notes
        ))
    }

    /// Returns a move that kube-scheduler rejects in any pod order, both now and after terminating pods have exited.
    pub(crate) fn rejected_move(&mut self, snapshot: &Snapshot, command: &Command) -> Option<String> {
        self.rejected_move_now(snapshot, command)?;
        let is_stopping = |object: &Value| {
            let is_pod = object["kind"] == "Pod" && object["metadata"].get("deletionTimestamp").is_some();
            is_pod && !command.moves.contains_key(&path(object))
        };
        self.rejected_move_now(&snapshot.without(is_stopping), command)
    }

    /// Returns a move that kube-scheduler rejects now. A terminating pod still blocks other pods, which Karpenter ignores.
    pub(crate) fn rejected_move_now(&mut self, snapshot: &Snapshot, command: &Command) -> Option<String> {
        let mut objects = snapshot.objects.clone();
        objects.extend(snapshot.new_node(NEW, &command.node_pool, &command.instance_types, &command.zones));
        // Pods on deleting nodes also move, and are not counted on any node.
        let leaving =
            snapshot.of_kind("NodeClaim").filter(|claim| claim["metadata"].get("deletionTimestamp").is_some());
        let leaving = leaving.filter_map(|claim| Some(claim["status"]["nodeName"].as_str()?.to_owned()));
        let gone: Vec<String> = command.nodes.iter().cloned().chain(leaving).collect();
        let step = |(pod, to): (&String, &String)| Step { pod: pod.clone(), to: Some(to.clone()) };
        let is_moved =
            |pod: &Value| pod["spec"]["nodeName"].as_str().is_some_and(|node| gone.iter().any(|one| one == node));
        let mut others: Vec<String> = snapshot.of_kind("Pod").filter(|pod| is_moved(pod)).map(path).collect();
        others.retain(|pod| !command.moves.contains_key(pod));
        let mut steps: Vec<Step> = command.moves.iter().map(step).collect();
        let mut refusal = None;
        for _ in 0..=steps.len() + others.len() {
            let verdicts = self.scheduler.place(&objects, &gone, &steps);
            let refused: Vec<Option<&String>> =
                verdicts.iter().zip(&steps).map(|(one, step)| one.rejecting_plugin(step)).collect();
            let first = refused.iter().position(Option::is_some)?;
            refusal =
                Some(format!("{} rejects {:?}", refused[first].map_or("no plugin", |plugin| plugin), steps[first]));
            // Constraints such as topology spread depend on the order, so move a pod that is schedulable now to the front.
            if let Some(good) = (first..steps.len()).rfind(|&at| refused[at].is_none()) {
                steps[first..=good].rotate_right(1);
            } else if let Some((other, step)) = self.place_sibling(&objects, &gone, &steps[..=first], &others) {
                others.remove(other);
                steps.insert(first, step);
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
        gone: &[String],
        steps: &[Step],
        others: &[String],
    ) -> Option<(usize, Step)> {
        let (last, before) = steps.split_last()?;
        let pod = |full: &str| objects.iter().find(|object| object["kind"] == "Pod" && path(object) == full);
        let app = |full: &str| pod(full).map(|pod| &pod["metadata"]["labels"]["app"]);
        let number = others.iter().position(|other| app(other) == app(&last.pod))?;
        let asked = [before, &[Step { pod: others[number].clone(), to: None }]].concat();
        let verdicts = self.scheduler.place(objects, gone, &asked);
        let refused = &verdicts.last().filter(|verdict| verdict.unschedulable.is_none())?.refused;
        let stay = objects.iter().filter(|object| object["kind"] == "Pod" && app(&path(object)) == app(&last.pod));
        let stay = stay.filter_map(|pod| pod["spec"]["nodeName"].as_str());
        let stay = stay.filter(|node| gone.iter().all(|gone| gone != node));
        let came = before.iter().filter(|step| app(&step.pod) == app(&last.pod)).filter_map(|step| step.to.as_deref());
        let there: Vec<&str> = stay.chain(came).collect();
        let nodes = objects.iter().filter(|object| object["kind"] == "Node");
        let zone = |of: &str| nodes.clone().find(|node| name(node) == of).map(|node| &node["metadata"]["labels"][ZONE]);
        let open =
            nodes.clone().map(name).filter(|node| !refused.contains_key(*node) && gone.iter().all(|gone| gone != node));
        let to = open.min_by_key(|node| {
            let in_zone = there.iter().filter(|other| zone(other) == zone(node)).count();
            (in_zone, there.iter().filter(|other| *other == node).count())
        })?;
        Some((number, Step { pod: others[number].clone(), to: Some(to.to_owned()) }))
    }

    /// Checks a planner on these recipes, and stops after `max_disagreements` disagreements. For each disagreement,
    /// prints the smallest cluster that reproduces it.
    pub(crate) fn check_planner(
        &mut self,
        planner: Planner<'_>,
        recipes: impl Iterator<Item = Recipe>,
        patience: usize,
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
                    let found = self.shrink(planner, &recipe);
                    println!("snapshot {}: {found}", tally.snapshots);
                    disagreements.push(found);
                    if disagreements.len() == patience {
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
        let mut wrong = |snapshot: &Snapshot| match self.judge(snapshot, &planner(snapshot)) {
            Verdict::Refused(why) | Verdict::Wrong(why) => Some(why),
            Verdict::Right | Verdict::Inconclusive => None,
        };
        let (recipe, snapshot) = recipe.shrink(&mut |snapshot| wrong(snapshot).is_some());
        let why = wrong(&snapshot).unwrap_or_else(|| "not reproducible: the result is nondeterministic".to_owned());
        Disagreement { recipe, snapshot, why }
    }
}

/// Returns whether a Karpenter limitation applies. When it checks inverse anti-affinity, it ignores nodes in zones that
/// no NodePool offers (`updateInverseAntiAffinity` in `topology.go`), and creates a new node instead.
fn overlooks_zones(snapshot: &Snapshot) -> bool {
    let keeps_zone = |pod: &Value| {
        let terms = &pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
        terms.as_array().into_iter().flatten().any(|term| term["topologyKey"] == ZONE)
    };
    let offers = |pool: &Value, zone: &Value| {
        let asked = pool["spec"]["template"]["spec"]["requirements"].as_array().into_iter().flatten();
        let mut asked = asked.filter(|requirement| requirement["key"] == ZONE);
        let is_ready = pool["status"]["conditions"].as_array().into_iter().flatten();
        let is_ready = is_ready.filter(|one| one["type"] == "Ready").all(|one| one["status"] == "True");
        is_ready
            && pool["spec"].get("replicas").is_none()
            && asked.all(|requirement| {
                let is_named = requirement["values"].as_array().is_some_and(|values| values.contains(zone));
                is_named == (requirement["operator"] == "In")
            })
    };
    let mut zones = snapshot.of_kind("Node").map(|node| &node["metadata"]["labels"][ZONE]);
    snapshot.of_kind("Pod").any(keeps_zone)
        && zones.any(|zone| !snapshot.of_kind("NodePool").any(|pool| offers(pool, zone)))
}

/// Returns `namespace/name`.
fn path(object: &Value) -> String {
    format!("{}/{}", object["metadata"]["namespace"].as_str().unwrap_or_default(), name(object))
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
        let Self { recipe, snapshot, why } = self;
        write!(formatter, "{why}\n\n{:?}, seed {}, {snapshot}", recipe.features, recipe.seed)
    }
}
