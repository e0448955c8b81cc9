use crate::fit::{
    FitReport, FreshNode, FreshNodes, PodFit, Verdict, WorkloadClaim, WorkloadRequests,
};
use crate::template::AllocatedDevice;
use belay_messages::{Because, Reason, Warning, WarningReason};

use belay_terminal::page::{HumanReadable as _, Page};

fn because(message: &str) -> Vec<Because> {
    let (nodes, example) = (Some(3), Some("node-b".into()));
    vec![Because {
        reason: Reason::Devices,
        nodes,
        example,
        node_pool: None,
        message: message.into(),
    }]
}

fn placed(pod: &str, on: &str) -> PodFit {
    let devices = vec![AllocatedDevice {
        claim: "gpu".into(),
        device: "gpu-1".into(),
        ..AllocatedDevice::default()
    }];
    let pending_because = if on.contains("new") {
        because("claim gpu: no device is free")
    } else {
        Vec::new()
    };
    let verdict = if on.contains("new") {
        Verdict::NeedsNewNode
    } else {
        Verdict::Fits
    };
    PodFit {
        pod: pod.into(),
        verdict,
        fits: true,
        on: Some(on.into()),
        devices,
        pending_because,
        ..PodFit::default()
    }
}

fn unplaced(pod: &str, message: &str) -> PodFit {
    PodFit {
        pod: pod.into(),
        because: because(message),
        ..PodFit::default()
    }
}

/// Renders the report for an 80-column terminal.
fn text(pods: Vec<PodFit>) -> String {
    let names = pods
        .iter()
        .filter_map(|pod| pod.on.clone())
        .filter(|on| on.contains("new"));
    let nodes: Vec<_> = names
        .map(|name| FreshNode {
            name,
            ..FreshNode::default()
        })
        .collect();
    let (zones, instance_types) = (vec!["eu-west-1a".into()], vec!["g5.xlarge".into()]);
    let fresh = FreshNodes {
        node_pool: "gpu".into(),
        count: nodes.len(),
        zones,
        instance_types,
        nodes,
    };
    let fresh_nodes = Some(fresh)
        .into_iter()
        .filter(|fresh| fresh.count > 0)
        .collect();
    render(&FitReport {
        pods,
        fresh_nodes,
        ..FitReport::default()
    })
}

fn render(report: &FitReport) -> String {
    let mut page = Page::new(Some(80), false);
    report.write(&mut page);
    page.text().to_owned()
}

#[test]
fn first_line_is_the_verdict() {
    let (on_existing, on_new, unschedulable) = (
        placed("ml/a", "node-a"),
        placed("ml/b", "gpu (new 1)"),
        unplaced("ml/c", "no"),
    );
    let bound = PodFit {
        bound: true,
        ..on_existing.clone()
    };
    let [rejected, unknown] = [Verdict::Rejected, Verdict::Unknown].map(|verdict| PodFit {
        verdict,
        ..unschedulable.clone()
    });
    let preempting = PodFit {
        verdict: Verdict::Preempts,
        preempts: vec!["ml/low".into()],
        ..on_existing.clone()
    };
    let stateful = PodFit {
        name: Some("db-0".into()),
        ..on_existing.clone()
    };
    let table: [(&[&PodFit], &str); 16] = [
        (&[&stateful], "ml/db-0 fits on node-a"),
        (&[&rejected], "ml/c would be rejected by the API server"),
        (&[&unknown], "ml/c cannot be checked"),
        (&[&preempting], "ml/a fits on node-a by preempting 1 pod"),
        (
            &[&unknown, &unknown],
            "None of 2 pods is known to fit; 2 cannot be checked",
        ),
        (
            &[&on_existing, &rejected],
            "1 of 2 pods fits on existing nodes; 1 would be rejected by the API server",
        ),
        (
            &[&on_existing, &preempting],
            "All 2 pods fit on existing nodes; 1 by preempting other pods",
        ),
        (&[], "No pods to schedule"),
        (&[&on_existing], "ml/a fits on node-a"),
        (&[&bound], "ml/a is already on node-a"),
        (&[&on_new], "ml/b fits on a new node in pool gpu"),
        (&[&unschedulable], "ml/c does not fit"),
        (&[&unschedulable, &unschedulable], "None of 2 pods fits"),
        (
            &[&on_existing, &on_existing],
            "All 2 pods fit on existing nodes",
        ),
        (&[&on_new, &unschedulable], "1 of 2 pods fits on 1 new node"),
        (
            &[&on_existing, &on_new],
            "All 2 pods fit: 1 on existing nodes, 1 on 1 new node",
        ),
    ];
    for (pods, expected) in table {
        assert_eq!(
            text(pods.iter().copied().cloned().collect()).lines().next(),
            Some(expected)
        );
    }
}

#[test]
fn ten_thousand_pods_fit_on_one_screen() {
    let pod = |number: usize| match number % 10 {
        0 => unplaced(
            &format!("ml/huge-{number}"),
            &format!("volume huge-{number}-data is not there"),
        ),
        1..4 => placed(
            &format!("ml/train-{number}-x7k2p"),
            &format!("gpu (new {number})"),
        ),
        _ => placed(
            &format!("shop/web-6bc5c68dcb-{number:05}"),
            &format!("node-{}", number % 100),
        ),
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
        (
            ("db-1", "data-db-0 is not there"),
            ("db-2", "data-db-1 is not there"),
            1,
        ),
        (
            ("web-x7k2p", "web-x7k2p-tmp is not there"),
            ("web-2bq9z", "web-2bq9z-tmp is not there"),
            1,
        ),
        (("db-1", "2 are needed"), ("db-2", "4 are needed"), 2),
    ];
    for (one, other, groups) in table {
        let text = text(
            [one, other]
                .map(|(pod, message)| unplaced(&format!("ml/{pod}"), message))
                .into(),
        );
        assert_eq!(text.matches("Cannot schedule").count(), groups, "{text}");
    }
}

#[test]
fn groups_beyond_the_limit_are_counted() {
    let pod = |number: usize| match number % 2 {
        0 => unplaced(
            &format!("ml/p{number}"),
            &format!("{number} devices are needed"),
        ),
        _ => placed(&format!("ml/p{number}"), "node-a"),
    };
    let text = text((0..10_000).map(pod).collect());
    assert!(text.lines().count() < 70, "{text}");
    assert!(
        text.contains("Cannot schedule 4992 more pods") && text.contains("and 4980 more pods"),
        "{text}"
    );
}

#[test]
fn headline_is_qualified_and_warnings_follow_it() {
    let uncounted = "; some kinds in the manifests were not counted";
    let table = [
        (
            0,
            WarningReason::KindNotCounted,
            "No pods were counted",
            uncounted,
        ),
        (
            1,
            WarningReason::KindNotCounted,
            "ml/a fits on node-a",
            uncounted,
        ),
        (
            2,
            WarningReason::KindNotCounted,
            "2 counted pods fit on existing nodes",
            uncounted,
        ),
        (
            1,
            WarningReason::PartialInput,
            "ml/a fits on node-a",
            "; the input looks incomplete, see the warnings",
        ),
        (
            1,
            WarningReason::OtherScheduler,
            "ml/a fits on node-a",
            "; this is uncertain, see the warnings",
        ),
        (1, WarningReason::AssumedSetting, "ml/a fits on node-a", ""),
    ];
    for (count, reason, verdict, caveat) in table {
        let pods = vec![
            PodFit {
                devices: Vec::new(),
                ..placed("ml/a", "node-a")
            };
            count
        ];
        let text = render(&FitReport {
            pods,
            warnings: vec![Warning::new(reason, "Why.")],
            ..FitReport::default()
        });
        assert!(
            text.starts_with(&format!("{verdict}{caveat}\n\nWarnings\n  - Why.\n")),
            "{text}"
        );
    }
}

#[test]
fn rejections_preemptions_and_workloads_have_sections() {
    let pod = |number: usize| match number {
        ..100 => PodFit {
            verdict: Verdict::Rejected,
            ..unplaced(&format!("ml/web-{number}"), "over quota")
        },
        _ => PodFit {
            verdict: Verdict::Preempts,
            preempts: vec![format!("ml/low-{number}")],
            ..placed(&format!("ml/train-{number}"), "node-a")
        },
    };
    let claim = WorkloadClaim {
        name: "data".into(),
        request: Some("1Gi".into()),
        ..WorkloadClaim::default()
    };
    let workload = WorkloadRequests {
        kind: "RayCluster".into(),
        namespace: "ml".into(),
        name: "llm".into(),
        role: Some("head".into()),
        pods: 200,
        requests: [("cpu".to_owned(), "2".to_owned())].into(),
        claims: vec![claim],
    };
    let pods = (0..200).map(pod).collect();
    let text = render(&FitReport {
        pods,
        workloads: vec![workload],
        ..FitReport::default()
    });
    for expected in [
        "The API server would reject ml/web-0 and 99 more",
        "ml/train-100 and 99 more  ml/low-100, ml/low-101, ml/low-102 and 97 more",
        "RayCluster ml/llm (head)  200   cpu 2, claim data (1Gi)",
    ] {
        assert!(
            text.contains(expected) && text.lines().count() < 20,
            "{expected}: {text}"
        );
    }
}

#[test]
fn failure_of_another_component_comes_first() {
    let stalled = |name: &str| {
        let mut pod = placed(name, "gpu (new 1)");
        pod.pending_because.insert(
            0,
            Because {
                reason: Reason::ScaleUpFailed,
                ..because("No quota.").remove(0)
            },
        );
        pod
    };
    let one = text(vec![stalled("ml/a")]);
    assert!(
        one.starts_with("ml/a stays Pending, although it would fit on a new node"),
        "{one}"
    );
    let two = text(vec![stalled("ml/a"), stalled("ml/b")]);
    assert!(
        two.contains("2 cannot start until a failure is fixed\n\nWhat keeps pods Pending\n"),
        "{two}"
    );
    assert_eq!(two.matches("No quota.").count(), 1, "{two}");
}
