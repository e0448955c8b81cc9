use belay_messages::{Reason, WarningReason};
use belay_plan::{CommandReport, HourlyPrice, Plan, PlanVerdict};

use super::*;
use crate::sample::Sample;
use belay_terminal::page::TEXT_WIDTH;

fn execution(page: &mut Page) {
    write_section_title(page, "Executing");
}

fn screen(savings: &Savings) -> String {
    let mut page = Page::new(None, false);
    write_screen(&mut page, savings, &Sample("").plan().unread, &execution);
    page.text().to_owned()
}

fn wide(savings: &Savings) -> String {
    let mut page = Page::new(None, false);
    write_wide(&mut page, savings, &Sample("").plan(), &execution);
    page.text().to_owned()
}

/// Returns a plan with long names, and with more warnings, steps and blockers than fit on a screen.
fn large(name: &str) -> Savings {
    let mut savings = Sample("").savings();
    let names = vec![name.to_owned(); 12];
    savings.target.steps[1].nodes.clone_from(&names);
    savings.target.steps = vec![savings.target.steps[1].clone(); 30];
    savings.blockers[0].nodes = names;
    savings.blockers = vec![savings.blockers[0].clone(); 15];
    let unreadable = Warning::new(
        WarningReason::UnreadableObject,
        "A file was skipped. ".repeat(8),
    );
    savings.warnings = vec![unreadable; 20];
    savings.warnings.push(Warning::new(
        WarningReason::NodeNotReady,
        format!("Node {name} is NotReady."),
    ));
    savings
}

#[test]
fn default_output_starts_with_the_total() {
    let expected = "\
9 nodes, $1,261 a month. 5 would do: $701 a month (-44%), in 3 steps.

Warnings
  - Pod shop/mailer-1 requests no CPU.

Executing

Steps (7 pod moves)
  #  SAVES    MOVES  LAUNCH    REMOVE
  1  $280/mo  4      -         node-a, node-b
  2  $210/mo  2      m5.large  node-e, node-f
  3  $70/mo   1      -         batch (new 1)
  Step 1 gives 50% of the savings, with 4 of the 7 pod moves.

Cluster Autoscaler will not remove 2 of the 4 removable nodes
  - $280 a month, 2 nodes (LocalStorageRequested): node-a and 1 more
    On the first node: Pod shop/web-1 has an emptyDir volume.
    Fix: Annotate the pod with safe-to-evict.

What blocks further savings
  - $140 a month, 1 node (DoNotDisrupt): node-h
    Pod shop/db-0 has the annotation karpenter.sh/do-not-disrupt.
    Fix: Remove the annotation if the pod can be evicted. Further savings: about $70 a month.

Other nodes: 4 needed for capacity.
Prices from the price file. A month is 730 hours.
Missing from the input: PodDisruptionBudget.
Use -o wide for every pod move and every node's verdict, or -o html for a page with charts.
";
    assert_eq!(screen(&Sample("").savings()), expected);
}

#[test]
fn default_output_fits_on_one_screen_and_counts_what_it_omits() {
    let eks = "ip-10-123-145-167.eu-central-1.compute.internal";
    let gke = "gke-production-europe-west4-general-purpose-n2d-16-1a2b3c4d-x7k9";
    for (name, removed) in [
        (eks, format!("m5.large  {eks} +11 more")),
        (gke, "m5.large  12 nodes".to_owned()),
    ] {
        let text = screen(&large(name));
        assert!(text.lines().count() <= screen::HEIGHT, "{text}");
        assert!(text.lines().all(|line| line.len() <= TEXT_WIDTH), "{text}");
        for expected in [
            &*removed,
            "is NotReady.",
            "17 more warnings",
            "more steps: ",
            "more causes: ",
        ] {
            assert!(
                text.contains(expected),
                "{expected:?} is missing from\n{text}"
            );
        }
    }
}

#[test]
fn step_with_hundreds_of_nodes_takes_one_line() {
    let mut savings = Sample("").savings();
    let step = &mut savings.target.steps[1];
    step.nodes = (0..500).map(|index| format!("node-{index}")).collect();
    step.new_nodes = vec![step.new_nodes[0].clone(); 120];
    let text = screen(&savings);
    assert!(text.contains("120 x m5.large  node-0, node-1, "), "{text}");
    assert_eq!(
        text.lines().count(),
        screen(&Sample("").savings()).lines().count(),
        "{text}"
    );
    assert!(text.lines().all(|line| line.len() <= TEXT_WIDTH), "{text}");
    savings.target.steps[1].new_nodes[7]
        .instance_types
        .reverse();
    assert!(screen(&savings).contains("120 nodes  node-0, node-1, "));
}

#[test]
fn wide_output_omits_nothing() {
    let text = wide(&large("node-e"));
    assert_eq!(
        ["Step ", "Fix: Remove", "  - A file"].map(|start| text.matches(start).count()),
        [30, 15, 20]
    );
    let text = wide(&Sample("").savings());
    let mut rest = &*text;
    for expected in [
        "9 nodes, $1,261 a month.",
        "within 3% of the cheapest possible cluster",
        "Executing",
        "Launch batch (new 1): m5.large, m5a.large",
        "Step 3: remove 1 node, saving $70 a month\n  Remove batch (new 1)\n    ml/train-1 -> node-i",
        "(LocalStorageRequested): node-a, node-b",
        "ClusterAutoscaler: Pod shop/search-0 has an emptyDir volume.",
        "node-h  databases  $140/mo  Keep     DoNotDisrupt",
        "Next command",
        "allow 2 removals at a time",
        "Blocked removals in NodePool/general",
        "cannot check whether pods can be evicted",
    ] {
        rest = rest
            .split_once(expected)
            .unwrap_or_else(|| panic!("{expected:?} is missing from\n{text}"))
            .1;
    }
}

#[test]
fn control_characters_are_escaped() {
    let savings = Sample("\u{1b}[31m").savings();
    assert!(!screen(&savings).contains('\u{1b}') && !wide(&savings).contains('\u{1b}'));
}

fn all_formats(savings: &Savings) -> [String; 3] {
    [
        screen(savings),
        wide(savings),
        crate::html::page(savings, &Sample("").plan(), &Sample("").nodes()).unwrap(),
    ]
}

#[test]
fn savings_are_omitted_without_application_pods() {
    let warnings = vec![
        Warning::new(WarningReason::PartialInput, "Skipped pods.yaml.txt.")
            .with_objects(["pods.yaml.txt"]),
        Warning::new(
            WarningReason::PartialInput,
            "Budgets may block these removals.",
        ),
    ];
    for text in all_formats(&Savings {
        lacks_applications: true,
        warnings,
        ..Sample("").savings()
    }) {
        assert!(
            text.contains("Skipped pods.yaml.txt") && !text.contains("these removals"),
            "{text}"
        );
        assert!(
            text.contains("no application pods") && !text.contains('$') && !text.contains("Step"),
            "{text}"
        );
    }
}

#[test]
fn steps_come_between_serious_and_minor_warnings() {
    let warnings = vec![
        Warning::new(WarningReason::ReducedRedundancy, "Serious."),
        Warning::new(WarningReason::AssumedSetting, "Minor."),
    ];
    for text in all_formats(&Savings {
        warnings,
        ..Sample("").savings()
    }) {
        let between = text
            .split_once("Serious.")
            .and_then(|(_, rest)| rest.split_once("Minor."));
        assert!(
            between.is_some_and(|(between, _)| between.contains("Step"))
                && text.contains("% of the savings"),
            "{text}"
        );
    }
}

#[test]
fn pod_that_pins_an_underused_node_is_named() {
    for is_underused in [true, false] {
        let mut savings = Savings {
            blockers: Vec::new(),
            ..Sample("").savings()
        };
        let node = savings
            .nodes
            .iter_mut()
            .find(|node| node.verdict == PlanVerdict::Keep)
            .unwrap();
        (node.reason, node.message, node.is_underused) = (
            Some(Reason::DoNotDisrupt),
            Some("pod shop/pin is busy".into()),
            is_underused,
        );
        let text = screen(&savings);
        assert_eq!(
            (
                text.contains("shop/pin"),
                text.contains("2 kept by an annotation")
            ),
            (is_underused, !is_underused),
            "{text}"
        );
    }
}

#[test]
fn nodes_that_the_autoscaler_removes_instead_are_counted() {
    let mut savings = Sample("").savings();
    let removes = savings
        .nodes
        .iter()
        .find_map(|node| node.autoscaler.clone().filter(|verdict| verdict.removes));
    savings
        .nodes
        .iter_mut()
        .find(|node| node.verdict == PlanVerdict::Keep)
        .unwrap()
        .autoscaler = removes;
    assert!(screen(&savings).contains("removable nodes, but should remove 1 other node"));
}

#[test]
fn command_mentions_savings_only_with_exact_prices() {
    for savings_per_hour in [None, Some(HourlyPrice::new(0.5))] {
        let command = CommandReport {
            decision: "Delete",
            lane: "NodePool/general".into(),
            nodes: vec!["node-a".into()],
            node_pools: vec!["general".into()],
            savings_per_hour,
            replacement: None,
            moves: Vec::new(),
        };
        let mut page = Page::new(None, false);
        search::write(
            &mut page,
            &Plan {
                command: Some(command),
                ..Sample("").plan()
            },
        );
        assert_eq!(
            page.text().contains("saving"),
            savings_per_hour.is_some(),
            "{}",
            page.text()
        );
    }
}
