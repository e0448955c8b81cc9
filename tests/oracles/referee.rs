//! Holding a planner against upstream's own code, snapshot after snapshot.
//!
//! The planner is asked for the `status` of a ConsolidationPlan, with the coverage `Cluster` and the search `Prefixes`: so it
//! tries what Karpenter tries. It has to find what Karpenter finds, and kube-scheduler has to take the pods where it moves
//! them. Where Karpenter would itself leave a pod pending, there is nothing to be held against.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::Value;

use crate::plan;
use crate::scheduler::{Scheduler, Step};
use belay_oracles::karpenter::{Answer, Command, Karpenter, NEW};
use belay_oracles::snapshots::{Recipe, Snapshot, ZONE, name};

/// How often Karpenter decides at first, and where it has not done what the planner would.
const TRIES: [usize; 2] = [3, 60];

/// A planner: from a snapshot to the `status` of its plan.
pub(crate) type Planner<'a> = &'a dyn Fn(&Snapshot) -> Value;

/// What came of many snapshots.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) snapshots: usize,
    /// In how many something could go.
    pub(crate) commands: usize,
    /// In how many upstream was no measure: Karpenter would have left a pod pending, say.
    pub(crate) open: usize,
    /// How often the planner named each reason.
    pub(crate) reasons: BTreeMap<String, usize>,
    /// How many snapshots had each feature.
    pub(crate) features: BTreeMap<&'static str, usize>,
}

/// Who knows what is right.
#[derive(Debug)]
pub(crate) struct Referee {
    karpenter: Karpenter,
    scheduler: Scheduler,
}

/// What a plan was found to be.
#[derive(Debug, PartialEq)]
pub(crate) enum Verdict {
    /// As upstream has it.
    Right,
    /// Upstream is no measure here.
    Open,
    /// kube-scheduler would not put a pod where the plan moves it, and why.
    Refused(String),
    /// Not what Karpenter would do, and why.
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
            return Verdict::Open;
        }
        let ours = plan::command(status);
        if let Some(refusal) = ours.as_ref().and_then(|command| self.refusal(snapshot, command)) {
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
        if answer.commands.iter().flatten().any(|command| self.refusal_now(snapshot, command).is_some())
            || overlooks_zones(snapshot)
        {
            return Verdict::Open;
        }
        let difference = plan::difference(ours.as_ref(), answer.command.as_ref()).unwrap_or_default();
        Verdict::Wrong(format!(
            "{difference}\n  the plan:  {ours:?}\n  Karpenter: {:?}\n  candidates: {:?}\n  budgets: {:?}\n  its notes: {:?}",
            answer.commands, answer.candidates, answer.budgets, answer.notes
        ))
    }

    /// A move of a command that kube-scheduler would not make, whichever pods come first: neither at once, nor when those
    /// that are about to stop have stopped.
    pub(crate) fn refusal(&mut self, snapshot: &Snapshot, command: &Command) -> Option<String> {
        self.refusal_now(snapshot, command)?;
        let is_stopping = |object: &Value| {
            let is_pod = object["kind"] == "Pod" && object["metadata"].get("deletionTimestamp").is_some();
            is_pod && !command.moves.contains_key(&path(object))
        };
        self.refusal_now(&snapshot.without(is_stopping), command)
    }

    /// The same at once: a pod that is stopping still keeps others away, which Karpenter overlooks.
    pub(crate) fn refusal_now(&mut self, snapshot: &Snapshot, command: &Command) -> Option<String> {
        let mut objects = snapshot.objects.clone();
        objects.extend(snapshot.new_node(NEW, &command.node_pool, &command.instance_types, &command.zones));
        // What is on nodes that are on their way out moves as well, and counts nowhere.
        let leaving = snapshot.of("NodeClaim").filter(|claim| claim["metadata"].get("deletionTimestamp").is_some());
        let leaving = leaving.filter_map(|claim| Some(claim["status"]["nodeName"].as_str()?.to_owned()));
        let gone: Vec<String> = command.nodes.iter().cloned().chain(leaving).collect();
        let step = |(pod, to): (&String, &String)| Step { pod: pod.clone(), to: Some(to.clone()) };
        let is_moved =
            |pod: &Value| pod["spec"]["nodeName"].as_str().is_some_and(|node| gone.iter().any(|one| one == node));
        let mut others: Vec<String> = snapshot.of("Pod").filter(|pod| is_moved(pod)).map(path).collect();
        others.retain(|pod| !command.moves.contains_key(pod));
        let mut steps: Vec<Step> = command.moves.iter().map(step).collect();
        let mut refusal = None;
        for _ in 0..=steps.len() + others.len() {
            let verdicts = self.scheduler.place(&objects, &gone, &steps);
            let refused: Vec<Option<&String>> =
                verdicts.iter().zip(&steps).map(|(one, step)| one.refuses(step)).collect();
            let first = refused.iter().position(Option::is_some)?;
            refusal = Some(format!("{} refuses {:?}", refused[first].map_or("nobody", |plugin| plugin), steps[first]));
            // A spread, say, lets pods come by turns: whoever may come now goes first.
            if let Some(good) = (first..steps.len()).rfind(|&at| refused[at].is_none()) {
                steps[first..=good].rotate_right(1);
            } else if let Some((other, step)) = self.way(&objects, &gone, &steps[..=first], &others) {
                others.remove(other);
                steps.insert(first, step);
            } else {
                break;
            }
        }
        refusal
    }

    /// One of the others of the last step's workload, and where kube-scheduler would rather have it: where fewest of them are.
    fn way(&mut self, objects: &[Value], gone: &[String], steps: &[Step], others: &[String]) -> Option<(usize, Step)> {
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

    /// Asks a planner about these snapshots, until it was wrong so often. For each time the smallest cluster is printed for
    /// which it still is.
    pub(crate) fn hold(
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
                Verdict::Open => tally.open += 1,
                Verdict::Refused(_) | Verdict::Wrong(_) => {
                    let found = self.smallest(planner, &recipe);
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

    fn smallest(&mut self, planner: Planner<'_>, recipe: &Recipe) -> Disagreement {
        let mut wrong = |snapshot: &Snapshot| match self.judge(snapshot, &planner(snapshot)) {
            Verdict::Refused(why) | Verdict::Wrong(why) => Some(why),
            Verdict::Right | Verdict::Open => None,
        };
        let (recipe, snapshot) = recipe.shrink(&mut |snapshot| wrong(snapshot).is_some());
        let why = wrong(&snapshot).unwrap_or_else(|| "not always: something is left to chance".to_owned());
        Disagreement { recipe, snapshot, why }
    }
}

/// Karpenter knows of no node in a zone that no NodePool offers when it looks where a pod is away from those that want
/// nothing to do with it (`updateInverseAntiAffinity` of `topology.go`), and makes a new one.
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
    let mut zones = snapshot.of("Node").map(|node| &node["metadata"]["labels"][ZONE]);
    snapshot.of("Pod").any(keeps_zone) && zones.any(|zone| !snapshot.of("NodePool").any(|pool| offers(pool, zone)))
}

/// `namespace/name`.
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
