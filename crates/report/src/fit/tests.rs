use belay_simulate::Reason;
use belay_simulate::fit::{Because, FitReport, FreshNode, FreshNodes, PodFit};
use belay_simulate::template::AllocatedDevice;

use crate::page::{HumanReadable as _, Page};

fn because(message: &str) -> Vec<Because> {
    let (nodes, example) = (Some(3), Some("node-b".into()));
    vec![Because { reason: Reason::Devices, nodes, example, node_pool: None, message: message.into() }]
}

fn placed(pod: &str, on: &str) -> PodFit {
    let devices = vec![AllocatedDevice { claim: "gpu".into(), device: "gpu-1".into(), ..AllocatedDevice::default() }];
    let pending_because = if on.contains("new") { because("claim gpu: no device is free") } else { Vec::new() };
    PodFit { pod: pod.into(), fits: true, on: Some(on.into()), devices, pending_because, ..PodFit::default() }
}

fn unplaced(pod: &str, message: &str) -> PodFit {
    PodFit { pod: pod.into(), because: because(message), ..PodFit::default() }
}

/// Renders the report for an 80-column terminal.
fn text(pods: Vec<PodFit>) -> String {
    let names = pods.iter().filter_map(|pod| pod.on.clone()).filter(|on| on.contains("new"));
    let nodes: Vec<_> = names.map(|name| FreshNode { name, ..FreshNode::default() }).collect();
    let (zones, instance_types) = (vec!["eu-west-1a".into()], vec!["g5.xlarge".into()]);
    let fresh = FreshNodes { node_pool: "gpu".into(), count: nodes.len(), zones, instance_types, nodes };
    let fresh_nodes = Some(fresh).into_iter().filter(|fresh| fresh.count > 0).collect();
    let mut page = Page::new(Some(80), false);
    FitReport { pods, fresh_nodes, ..FitReport::default() }.write(&mut page);
    page.text().to_owned()
}

#[test]
fn first_line_is_the_verdict() {
    let (on_existing, on_new, unschedulable) =
        (placed("ml/a", "node-a"), placed("ml/b", "gpu (new 1)"), unplaced("ml/c", "no"));
    let bound = PodFit { bound: true, ..on_existing.clone() };
    let table: [(&[&PodFit], &str); 9] = [
        (&[], "No pods to schedule"),
        (&[&on_existing], "ml/a fits on node-a"),
        (&[&bound], "ml/a is already on node-a"),
        (&[&on_new], "ml/b fits on a new node in pool gpu"),
        (&[&unschedulable], "ml/c does not fit"),
        (&[&unschedulable, &unschedulable], "None of 2 pods fits"),
        (&[&on_existing, &on_existing], "All 2 pods fit on existing nodes"),
        (&[&on_new, &unschedulable], "1 of 2 pods fits on 1 new node"),
        (&[&on_existing, &on_new], "All 2 pods fit: 1 on existing nodes, 1 on 1 new node"),
    ];
    for (pods, expected) in table {
        assert_eq!(text(pods.iter().copied().cloned().collect()).lines().next(), Some(expected));
    }
}

#[test]
fn ten_thousand_pods_fit_on_one_screen() {
    let pod = |number: usize| match number % 10 {
        0 => unplaced(&format!("ml/huge-{number}"), &format!("volume huge-{number}-data is not there")),
        1..4 => placed(&format!("ml/train-{number}-x7k2p"), &format!("gpu (new {number})")),
        _ => placed(&format!("shop/web-6bc5c68dcb-{number:05}"), &format!("node-{}", number % 100)),
    };
    let expected = "9000 of 10000 pods fit: 6000 on existing nodes, 3000 on 3000 new nodes

Cannot schedule ml/huge-0 and 999 more
  REASON   NODES              MESSAGE
  Devices  node-b and 2 more  volume huge-0-data is not there

New nodes
  POOL  NODES  ZONES       INSTANCE TYPES
  gpu   3000   eu-west-1a  g5.xlarge

Placements
  PODS                                     NODES
  shop/web-6bc5c68dcb-00004 and 5999 more  node-4 and 59 more
  ml/train-1-x7k2p and 2999 more           3000 new nodes in gpu

Existing nodes reject ml/train-1-x7k2p and 2999 more
  REASON   NODES              MESSAGE
  Devices  node-b and 2 more  claim gpu: no device is free
";
    assert_eq!(text((0..10_000).map(pod).collect()), expected);
}

#[test]
fn reasons_differing_only_in_claim_names_are_grouped() {
    let table = [
        (("db-1", "data-db-0 is not there"), ("db-2", "data-db-1 is not there"), 1),
        (("web-x7k2p", "web-x7k2p-tmp is not there"), ("web-2bq9z", "web-2bq9z-tmp is not there"), 1),
        (("db-1", "2 are needed"), ("db-2", "4 are needed"), 2),
    ];
    for (one, other, groups) in table {
        let text = text([one, other].map(|(pod, message)| unplaced(&format!("ml/{pod}"), message)).into());
        assert_eq!(text.matches("Cannot schedule").count(), groups, "{text}");
    }
}

#[test]
fn groups_beyond_the_limit_are_counted() {
    let pod = |number: usize| match number % 2 {
        0 => unplaced(&format!("ml/p{number}"), &format!("{number} devices are needed")),
        _ => placed(&format!("ml/p{number}"), "node-a"),
    };
    let text = text((0..10_000).map(pod).collect());
    assert!(text.lines().count() < 70, "{text}");
    assert!(text.contains("Cannot schedule 4992 more pods") && text.contains("and 4980 more pods"), "{text}");
}
