use belay_messages::Warning;
use belay_plan::HourlyPrice;

use super::*;
use crate::sample::Sample;

fn warn(savings: &mut Savings, reason: WarningReason) {
    savings.warnings.push(Warning::new(reason, ""));
}

#[test]
fn headline_states_the_total_and_how_certain_it_is() {
    type Edit = fn(&mut Savings);
    let table: [(Edit, &str); 15] = [
        (
            |it| it.target.moves_to_spot = true,
            "in 3 steps, with a move to spot nodes.",
        ),
        (
            |_| {},
            "9 nodes, $1,261 a month. 5 would do: $701 a month (-44%), in 3 steps.",
        ),
        (
            |it| warn(it, WarningReason::EstimatedPrices),
            "9 nodes, $1,261 a month (estimated). 5 would do",
        ),
        (
            |it| it.prices.sources.push(PriceSource::Estimate),
            "9 nodes, $1,261 a month (estimated). 5 would do",
        ),
        (
            |it| warn(it, WarningReason::PartialInput),
            "so this plan may be wrong. 9 nodes, $1,261 a month. 5 might do",
        ),
        (
            |it| it.target.nodes.after = 9,
            "a month. 9 of cheaper types would do: $701",
        ),
        (
            |it| it.target.nodes.after = 0,
            "a month. None would be needed",
        ),
        (
            |it| it.target.cost_per_hour.after = HourlyPrice::new(1.72),
            "$1,256 a month (-0.5%)",
        ),
        (
            |it| (it.target.nodes.now, it.target.nodes.after) = (1, 1),
            "a month. 1 of a cheaper type would do",
        ),
        (
            |it| it.target.steps.clear(),
            "9 nodes, $1,261 a month. Savings are possible, but blocked.",
        ),
        (
            |it| (it.target.steps, it.blockers) = (Vec::new(), Vec::new()),
            "9 nodes, $1,261 a month. No savings found.",
        ),
        (
            |it| {
                it.target.steps.clear();
                warn(it, WarningReason::SearchTimedOut);
            },
            "No savings found within the time limit.",
        ),
        (
            |it| {
                it.target.steps.clear();
                it.nodes
                    .iter_mut()
                    .for_each(|node| node.reason = Some(Reason::NotSearched));
            },
            "a month. No node could be evaluated.",
        ),
        (
            |it| it.target.nodes.now = 0,
            "No plan: the input has only control plane",
        ),
        (
            |it| (it.target.nodes.now, it.nodes) = (0, Vec::new()),
            "No plan: the input has no nodes.",
        ),
    ];
    for (edit, expected) in table {
        let mut savings = Sample("").savings();
        edit(&mut savings);
        let Headline { doubt, total } = Headline::new(&savings);
        let headline = format!("{} {total}", doubt.unwrap_or_default());
        assert!(
            headline.contains(expected),
            "{headline:?} does not contain {expected:?}"
        );
    }
}

#[test]
fn distance_to_the_bound_is_rounded_up() {
    let table = [
        (1.0, Some(1.0), Some("That is within 1% of")),
        (1.03, Some(1.0), Some("That is within 3% of")),
        (1.0301, Some(1.0), Some("That is within 4% of")),
        (1.25, Some(1.0), Some("That is within 25% of")),
        (1.2501, Some(1.0), None),
        (0.0, Some(0.0), None),
        (1.0, None, None),
    ];
    for (after, bound, expected) in table {
        let mut savings = Sample("").savings();
        savings.target.lower_bound_per_hour = bound.map(HourlyPrice::new);
        savings.target.cost_per_hour.after = HourlyPrice::new(after);
        let text = distance_to_bound(&savings);
        assert_eq!(text.is_some(), expected.is_some(), "{after} and {bound:?}");
        assert!(
            text.unwrap_or_default()
                .contains(expected.unwrap_or_default()),
            "{after} and {bound:?}"
        );
    }
}

#[test]
fn distance_to_the_bound_states_which_nodes_the_bound_keeps() {
    let mut savings = Sample("").savings();
    assert!(
        distance_to_bound(&savings)
            .unwrap()
            .ends_with("cluster that keeps the blocked nodes.")
    );
    savings.target.steps.clear();
    savings.target.bound_keeps_blocked_nodes = false;
    assert_eq!(
        distance_to_bound(&savings).unwrap(),
        "The current cost is within 3% of the cheapest possible cluster."
    );
    savings.nodes[0].reason = Some(Reason::NotSearched);
    assert!(
        distance_to_bound(&savings)
            .unwrap()
            .ends_with("cluster that keeps the other pools.")
    );
}

#[test]
fn blocker_shows_its_savings_if_known() {
    let blocker = Sample("").savings().blockers.remove(0);
    let savings = "Further savings: about $70 a month.";
    assert!(
        Finding::from_blocker(&blocker)
            .fix
            .unwrap()
            .ends_with(savings)
    );
    assert!(
        Finding::from_blocker(&BlockerReport {
            fix: String::new(),
            ..blocker.clone()
        })
        .message
        .ends_with(savings)
    );
    assert!(
        !Finding::from_blocker(&BlockerReport {
            savings_per_hour: None,
            ..blocker
        })
        .fix
        .unwrap()
        .contains('$')
    );
}

#[test]
fn outlook_counts_the_removable_nodes_that_the_autoscaler_keeps() {
    let nodes = Sample("").savings().nodes;
    let unmanaged = [
        NodeVerdict {
            autoscaler: None,
            ..nodes[0].clone()
        },
        nodes[1].clone(),
    ];
    let table: [(&[NodeVerdict], &[&str]); 5] = [
        (
            &nodes,
            &["Cluster Autoscaler will not remove 2 of the 4 removable nodes"],
        ),
        (
            &nodes[..2],
            &["Cluster Autoscaler will not remove the 2 removable nodes"],
        ),
        (
            &nodes[2..],
            &["Cluster Autoscaler should remove the 2 removable nodes automatically"],
        ),
        (&nodes[6..], &[]),
        (
            &unmanaged,
            &[
                "Cluster Autoscaler will not remove the removable node",
                "No autoscaler was found for the removable node",
            ],
        ),
    ];
    for (nodes, expected) in table {
        assert_eq!(
            outlooks(nodes)
                .iter()
                .map(|outlook| &*outlook.title)
                .collect::<Vec<_>>(),
            expected
        );
    }
}

#[test]
fn messages_become_sentences_without_changing_names() {
    for (message, expected) in [
        ("pod a/b is busy", "Pod a/b is busy."),
        ("a/b is busy.", "a/b is busy."),
        ("removing it saves nothing", "Removing it saves nothing."),
        ("é", "é."),
    ] {
        assert_eq!(sentence(message), expected);
    }
}

#[test]
fn hourly_prices_become_monthly_amounts() {
    for (per_hour, expected) in [
        (0.0, "$0"),
        (0.0042, "$3.07"),
        (0.192, "$140"),
        (1500.0, "$1,095,000"),
    ] {
        assert_eq!(monthly(per_hour), expected);
    }
}
