//! The sentences and figures of a plan that the text and the HTML page share.

mod kept;

use std::borrow::Cow;

use belay_messages::{Reason, Warning, WarningReason};
use belay_plan::{
    AutoscalerVerdict, BlockerReport, HourlyPrice, NodeVerdict, PlanVerdict, Savings, Step,
};
use belay_scheduler::model::PriceSource;

use crate::money::{HOURS_PER_MONTH, monthly};
use belay_messages::wording::counted;
use belay_terminal::words::{first_and_count, grouped, number};

pub(crate) use kept::{by_reason, other_nodes};

/// A larger distance to the lower bound, in percent, shows more about the bound than about the plan.
const MAX_DISTANCE_PERCENT: f64 = 25.0;

/// Returns what the text and the page show. If the input has no application pods, almost every node would look
/// removable, so the steps, the verdicts, the blockers and most warnings are omitted.
pub(crate) fn presentable(savings: &Savings) -> Cow<'_, Savings> {
    if !savings.lacks_applications {
        return Cow::Borrowed(savings);
    }

    let mut shown = Savings {
        blockers: Vec::new(),
        nodes: Vec::new(),
        ..savings.clone()
    };
    shown.warnings.retain(|warning| match warning.reason {
        WarningReason::UnreadableObject | WarningReason::NodeNotReady => true,
        // A skipped or truncated file can be the reason why the pods are missing.
        WarningReason::PartialInput => !warning.objects.is_empty(),
        _ => false,
    });
    shown.target.steps = Vec::new();
    shown.target.lower_bound_per_hour = None;

    Cow::Owned(shown)
}

/// Splits the warnings into those to read before following a step, and the minor ones.
pub(crate) fn split_warnings(savings: &Savings) -> (Vec<&Warning>, Vec<&Warning>) {
    savings
        .warnings
        .iter()
        .partition(|warning| warning.reason <= WarningReason::ReducedRedundancy)
}

/// The total, which is the first thing that the user reads.
pub(crate) struct Headline {
    /// Why the total cannot be trusted. It is shown first.
    pub(crate) doubt: Option<&'static str>,
    pub(crate) total: String,
}

impl Headline {
    pub(crate) fn new(savings: &Savings) -> Self {
        if let Some(total) = why_no_plan(savings) {
            return Self { doubt: None, total };
        }

        let is_partial = has_warning(savings, WarningReason::PartialInput);
        let is_estimate = has_warning(savings, WarningReason::EstimatedPrices)
            || savings.prices.sources.contains(&PriceSource::Estimate);
        let target = &savings.target;

        let nodes = counted(target.nodes.now, "node");
        let cost = monthly(target.cost_per_hour.now.as_f64());
        let mark = if is_estimate { " (estimated)" } else { "" };
        let outcome = if target.steps.is_empty() {
            why_no_savings(savings).to_owned()
        } else {
            result_of_steps(savings, is_partial)
        };

        Self {
            doubt: is_partial.then_some("The input looks incomplete, so this plan may be wrong."),
            total: format!("{nodes}, {cost} a month{mark}. {outcome}"),
        }
    }
}

fn has_warning(savings: &Savings, reason: WarningReason) -> bool {
    savings
        .warnings
        .iter()
        .any(|warning| warning.reason == reason)
}

/// Returns the headline for an input that has nothing to plan.
fn why_no_plan(savings: &Savings) -> Option<String> {
    let node_count = savings.target.nodes.now;
    if node_count == 0 {
        let headline = if savings.nodes.is_empty() {
            "No plan: the input has no nodes. Check the context, or pass nodes and pods with --from."
        } else {
            "No plan: the input has only control plane, Fargate or virtual nodes."
        };
        return Some(headline.to_owned());
    }

    if savings.lacks_applications {
        let nodes = counted(node_count, "node");
        return Some(format!(
            "No plan for {nodes}: the input has no application pods. Check that it covers all namespaces."
        ));
    }

    None
}

/// Returns the outcome of a plan without steps.
fn why_no_savings(savings: &Savings) -> &'static str {
    let is_unsearched = |node: &NodeVerdict| {
        node.verdict == PlanVerdict::Ignored || node.reason == Some(Reason::NotSearched)
    };
    let blocks_savings = |blocker: &BlockerReport| blocker.savings_per_hour.is_some();

    if has_warning(savings, WarningReason::SearchTimedOut) {
        "No savings found within the time limit."
    } else if savings.nodes.iter().all(is_unsearched) {
        "No node could be evaluated."
    } else if savings.blockers.iter().any(blocks_savings) {
        "Savings are possible, but blocked."
    } else {
        "No savings found."
    }
}

/// Returns the outcome of a plan with steps: the nodes and the cost after the last one.
fn result_of_steps(savings: &Savings, is_partial: bool) -> String {
    let target = &savings.target;
    let verb = if is_partial { "might" } else { "would" };
    let nodes = match target.nodes.after {
        0 => format!("None {verb} be needed"),
        count if count < target.nodes.now => format!("{} {verb} do", number(count)),
        1 => format!("1 of a cheaper type {verb} do"),
        count => format!("{} of cheaper types {verb} do", number(count)),
    };

    let now = target.cost_per_hour.now.as_f64();
    let after = target.cost_per_hour.after.as_f64();
    let cost = monthly(after);
    let reduction = reduction(now, after);
    let steps = counted(target.steps.len(), "step");
    let spot = if target.moves_to_spot {
        ", with a move to spot nodes"
    } else {
        ""
    };
    format!("{nodes}: {cost} a month{reduction}, in {steps}{spot}.")
}

/// Compares the cost after the last step with the lower bound. Returns `None` if there is no positive bound, or if the
/// cost exceeds it by more than [`MAX_DISTANCE_PERCENT`].
pub(crate) fn distance_to_bound(savings: &Savings) -> Option<String> {
    let target = &savings.target;
    let bound = target
        .lower_bound_per_hour
        .map(HourlyPrice::as_f64)
        .filter(|bound| *bound > 0.0)?;
    let exact_percent = (target.cost_per_hour.after.as_f64() / bound - 1.0) * 100.0;
    // The tolerance prevents a rounding error from turning exactly 3% into 4%.
    let percent = (exact_percent - 1e-9).ceil().max(1.0);
    if percent > MAX_DISTANCE_PERCENT {
        return None;
    }

    // The bound includes the price of the blocked nodes, and of the nodes in the pools that were not selected.
    let is_timed_out = has_warning(savings, WarningReason::SearchTimedOut);
    let is_unsearched = |node: &NodeVerdict| node.reason == Some(Reason::NotSearched);
    let condition = if !is_timed_out && savings.nodes.iter().any(is_unsearched) {
        " that keeps the other pools"
    } else if target.bound_keeps_blocked_nodes {
        " that keeps the blocked nodes"
    } else {
        ""
    };

    let subject = if target.steps.is_empty() {
        "The current cost"
    } else {
        "That"
    };
    Some(format!(
        "{subject} is within {percent:.0}% of the cheapest possible cluster{condition}."
    ))
}

/// Formats the change in cost, such as ` (-35%)`.
fn reduction(now: f64, after: f64) -> String {
    if after >= now {
        return String::new();
    }
    let percent = (now - after) * 100.0 / now;
    let decimals = usize::from(percent < 1.0);
    format!(" (-{percent:.decimals$}%)")
}

/// Returns the monthly savings of some steps.
pub(crate) fn saved(steps: &[Step]) -> String {
    monthly(savings_per_hour(steps))
}

fn savings_per_hour(steps: &[Step]) -> f64 {
    steps
        .iter()
        .map(|step| step.savings_per_hour.as_f64())
        .sum()
}

fn move_count(steps: &[Step]) -> usize {
    steps.iter().map(|step| step.moves.len()).sum()
}

/// Describes the first steps that give at least half of the savings. If that takes all steps, it describes all except
/// the last. Returns `None` for fewer than two steps.
pub(crate) fn first_steps(steps: &[Step]) -> Option<String> {
    let total = savings_per_hour(steps);
    let gives_half = |first: &[Step]| savings_per_hour(first) >= total / 2.0 - 1e-9;
    let first = (1..steps.len())
        .map(|count| &steps[..count])
        .find(|first| gives_half(first) || first.len() + 1 == steps.len())?;

    let subject = match first.len() {
        1 => "Step 1 gives".to_owned(),
        count => format!("The first {count} steps give"),
    };
    let percent = 100.0 * savings_per_hour(first) / total;
    let moves = move_count(first);
    let all_moves = counted(move_count(steps), "pod move");
    Some(format!(
        "{subject} {percent:.0}% of the savings, with {moves} of the {all_moves}."
    ))
}

/// Summarizes the steps that a list omits.
pub(crate) fn more_steps(steps: &[Step]) -> String {
    let nodes = counted(steps.iter().map(|step| step.nodes.len()).sum(), "node");
    format!(
        "and {}: {nodes}, {} a month",
        counted(steps.len(), "more step"),
        saved(steps)
    )
}

/// Returns the instance type of the nodes that a step launches, or their number if the types differ.
pub(crate) fn launched(step: &Step) -> String {
    let mut types = step
        .new_nodes
        .iter()
        .map(|node| node.instance_types.first().unwrap_or(&node.name));
    let Some(first) = types.next() else {
        return "-".to_owned();
    };

    let is_uniform = types.all(|other| other == first);
    match step.new_nodes.len() {
        1 => first.clone(),
        count if is_uniform => format!("{count} x {first}"),
        count => counted(count, "node"),
    }
}

/// Something that keeps nodes, with their cost and the fix.
pub(crate) struct Finding<'a> {
    /// The cost and the reason, such as `$280 a month, 2 nodes (NotReplicated)`.
    pub(crate) title: String,
    pub(crate) per_hour: f64,
    pub(crate) nodes: Vec<&'a str>,
    pub(crate) message: String,
    pub(crate) fix: Option<String>,
}

impl<'a> Finding<'a> {
    fn new(
        reason: Option<&str>,
        per_hour: f64,
        nodes: Vec<&'a str>,
        message: &str,
        fix: Option<&str>,
    ) -> Self {
        let reason = reason
            .map(|reason| format!(" ({reason})"))
            .unwrap_or_default();
        let title = format!(
            "{} a month, {}{reason}",
            monthly(per_hour),
            counted(nodes.len(), "node")
        );
        Self {
            title,
            per_hour,
            nodes,
            message: sentence(message),
            fix: fix.filter(|fix| !fix.is_empty()).map(sentence),
        }
    }

    pub(crate) fn from_blocker(blocker: &'a BlockerReport) -> Self {
        let nodes = blocker.nodes.iter().map(String::as_str).collect();
        let cost = blocker.cost_per_hour.as_f64();
        let mut finding = Self::new(
            Some(blocker.reason.as_str()),
            cost,
            nodes,
            &blocker.message,
            Some(&blocker.fix),
        );

        if let Some(savings) = &blocker.savings_per_hour {
            let text = finding.fix.as_mut().unwrap_or(&mut finding.message);
            *text = format!(
                "{text} Further savings: about {} a month.",
                monthly(savings.as_f64())
            );
        }
        finding
    }

    /// Describes nodes that an autoscaler keeps for the same reason. The first node is the example.
    fn from_kept(nodes: &[&'a NodeVerdict]) -> Option<Self> {
        let verdict = nodes.first()?.autoscaler.as_ref()?;
        let is_message_shared = nodes.iter().all(|node| {
            node.autoscaler
                .as_ref()
                .is_some_and(|other| other.message == verdict.message)
        });
        let prefix = if is_message_shared {
            ""
        } else {
            "On the first node: "
        };
        let message = format!("{prefix}{}", verdict.message);

        Some(Self::for_nodes(
            verdict.reason,
            nodes,
            &message,
            verdict.fix.as_deref(),
        ))
    }

    /// Like [`Self::new`], with the names and the total price of these nodes.
    fn for_nodes(
        reason: Option<&str>,
        nodes: &[&'a NodeVerdict],
        message: &str,
        fix: Option<&str>,
    ) -> Self {
        let cost = nodes
            .iter()
            .filter_map(|node| node.price_per_hour)
            .map(HourlyPrice::as_f64)
            .sum();
        let names = nodes.iter().map(|node| &*node.name).collect();
        Self::new(reason, cost, names, message, fix)
    }

    /// Returns the first node and the number of others.
    pub(crate) fn example(&self) -> String {
        self.nodes
            .first()
            .map(|first| first_and_count(first, self.nodes.len()))
            .unwrap_or_default()
    }
}

/// Ends a message with a period. Capitalizes only a known first word, because another could be a name or a field.
fn sentence(message: &str) -> String {
    const ORDINARY_WORDS: [&str; 8] = [
        "after ",
        "the ",
        "pod ",
        "node ",
        "its ",
        "no ",
        "removing ",
        "spot-to-spot ",
    ];

    let mut sentence = format!("{}.", message.trim_end_matches('.'));
    if ORDINARY_WORDS.iter().any(|word| message.starts_with(word)) {
        sentence[..1].make_ascii_uppercase();
    }
    sentence
}

/// A list of nodes that remain, such as those that one autoscaler will not remove.
pub(crate) struct Outlook<'a> {
    pub(crate) title: String,
    /// Why they remain, most expensive first.
    pub(crate) findings: Vec<Finding<'a>>,
}

/// Returns the autoscalers' outlooks, and then the pinned nodes.
pub(crate) fn remaining(savings: &Savings) -> Vec<Outlook<'_>> {
    outlooks(&savings.nodes)
        .into_iter()
        .chain(kept::pinned(savings))
        .collect()
}

/// Returns an outlook for each autoscaler that manages a removable node, and one for the nodes without an autoscaler.
fn outlooks(nodes: &[NodeVerdict]) -> Vec<Outlook<'_>> {
    let removable = nodes
        .iter()
        .filter(|node| node.verdict == PlanVerdict::Remove);
    let mut groups = grouped(removable, |node| {
        node.autoscaler.as_ref().map(|verdict| verdict.name)
    });
    groups.sort_by_key(|(name, _)| (name.is_none(), *name));
    groups
        .into_iter()
        .map(|(name, removable)| outlook(name, &removable, nodes))
        .collect()
}

/// Describes what an autoscaler will do with its `removable` nodes. `nodes` has all nodes of the cluster.
fn outlook<'a>(
    autoscaler: Option<&str>,
    removable: &[&'a NodeVerdict],
    nodes: &[NodeVerdict],
) -> Outlook<'a> {
    let all = match removable.len() {
        1 => "the removable node".to_owned(),
        count => format!("the {} removable nodes", number(count)),
    };
    let Some(autoscaler) = autoscaler else {
        let title = format!("No autoscaler was found for {all}");
        return Outlook {
            title,
            findings: Vec::new(),
        };
    };

    let name = if autoscaler == "ClusterAutoscaler" {
        "Cluster Autoscaler"
    } else {
        autoscaler
    };

    let is_unknown =
        |verdict: &AutoscalerVerdict| verdict.reason == Some(Reason::NotSearched.as_str());
    if removable
        .iter()
        .flat_map(|node| &node.autoscaler)
        .any(is_unknown)
    {
        return Outlook {
            title: format!("The search timed out before it predicted what {name} will do"),
            findings: Vec::new(),
        };
    }

    let findings = kept_findings(removable);
    let removed_instead = nodes
        .iter()
        .filter(|node| node.verdict == PlanVerdict::Keep)
        .flat_map(|node| &node.autoscaler)
        .filter(|verdict| verdict.name == autoscaler && verdict.removes)
        .count();
    let instead = match removed_instead {
        0 => String::new(),
        count => format!(", but should remove {}", counted(count, "other node")),
    };

    let kept: usize = findings.iter().map(|finding| finding.nodes.len()).sum();
    let title = match kept {
        0 => format!("{name} should remove {all} automatically"),
        count if count == removable.len() => format!("{name} will not remove {all}{instead}"),
        count => format!("{name} will not remove {} of {all}{instead}", number(count)),
    };
    Outlook { title, findings }
}

/// Returns why the autoscaler keeps removable nodes, with the most expensive reason first.
fn kept_findings<'a>(removable: &[&'a NodeVerdict]) -> Vec<Finding<'a>> {
    let kept = removable.iter().copied().filter(|node| {
        node.autoscaler
            .as_ref()
            .is_some_and(|verdict| !verdict.removes)
    });
    let reasons = grouped(kept, |node| {
        node.autoscaler.as_ref().and_then(|verdict| verdict.reason)
    });

    let mut findings: Vec<Finding<'a>> = reasons
        .iter()
        .filter_map(|(_, nodes)| Finding::from_kept(nodes))
        .collect();
    findings.sort_by(|one, other| other.per_hour.total_cmp(&one.per_hour));
    findings
}

/// Describes where the prices come from. Returns `None` if there is no plan, for lack of nodes or of application pods.
pub(crate) fn price_source(savings: &Savings) -> Option<String> {
    if savings.target.nodes.now == 0 || savings.lacks_applications {
        return None;
    }
    let source = savings.prices.message.trim_end_matches('.');
    Some(format!("{source}. A month is {HOURS_PER_MONTH} hours."))
}

#[cfg(test)]
mod tests;
