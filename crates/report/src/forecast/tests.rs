use belay_forecast::{
    BelayState, EvictionClient, Finding, FindingReason, Fold, ForecastResult, Impact, OptIn,
    Severity,
};

use super::sample::{blocked, finding, node};
use super::*;

fn rendered(write: fn(&mut Page, &Forecast), forecast: &Forecast, width: Option<usize>) -> String {
    let mut page = Page::new(width, false);
    write(&mut page, forecast);
    page.text().to_owned()
}

fn complete() -> Forecast {
    Forecast {
        warnings: Vec::new(),
        ..blocked("")
    }
}

#[test]
fn screen_shows_verdict_findings_warnings_and_assumptions_in_order() {
    let expected = "\
Forecast: Blocked. The input looks incomplete, so this may be wrong. 1 of 2 nodes will not drain.
Workloads: 1 Blocked, 1 Downtime. Input: cluster.json.

Blocked or forced drains
  - BudgetAllowsNone: Deployment/shop/db. Fix: a second replica
    On n2: Message for db.

Downtime
  - NoReplicaLeft: Deployment/shop/web (uncertain). Fix: a second replica

Warnings
  - The input is incomplete.

Assumed eviction client (--evictor): kubectl. It adds no surge nodes and waits indefinitely.
Belay is installed, so its policies and busy rules apply.
Outages exclude image pulls, unless the running pod needed one to start.
Use -o wide for every finding, fix and pod, or -o html for a timeline.

Details and fixes
  - BudgetAllowsNone: Deployment/shop/db
    Fix: see Commands.
  - NoReplicaLeft: Deployment/shop/web (uncertain)
    On web-node: Message for web.
    Fix: see Commands.

Commands
  # Comment
  kubectl scale deployment db
  kubectl scale deployment web
";
    assert_eq!(rendered(write_screen, &blocked(""), None), expected);
}

#[test]
fn headline_counts_the_lost_data_of_a_blocked_workload() {
    let mut forecast = complete();
    let loss = finding(Severity::DataLoss, FindingReason::OnlyCopyLost, "db");
    forecast.findings.insert(1, loss);

    let screen = rendered(write_screen, &forecast, None);
    assert!(
        screen.contains("Workloads: 1 Blocked, 1 DataLoss, 1 Downtime."),
        "{screen}"
    );
}

#[test]
fn headline_explains_each_result() {
    let table = [
        (
            ForecastResult::Completes,
            NodeResult::Drained,
            "1 node will drain in about 1 min 30 s",
        ),
        (
            ForecastResult::Completes,
            NodeResult::Forced,
            "1 node will drain (1 by force) in about 1 min 30 s",
        ),
        (
            ForecastResult::Blocked,
            NodeResult::Blocked,
            "1 of 1 node may not drain",
        ),
        (
            ForecastResult::Recovers,
            NodeResult::Recovers,
            "Every replacement pod finds a node in 1 scenario",
        ),
        (
            ForecastResult::Degraded,
            NodeResult::Degraded,
            "Pods remain Pending in 1 of 1 scenario: a",
        ),
    ];
    for (result, node_result, expected) in table {
        let nodes = vec![node("a", node_result, 0, None)];
        let forecast = Forecast {
            result,
            nodes,
            estimated_seconds: Some(90),
            expected_seconds: Some(90),
            findings: Vec::new(),
            ..complete()
        };
        assert_eq!(summary::headline(&forecast), format!("{expected}."));
    }
}

#[test]
fn result_is_good_only_without_findings_above_warning() {
    let table = [
        (ForecastResult::Completes, Severity::Warning, Tone::Good),
        (ForecastResult::Completes, Severity::DataLoss, Tone::Waiting),
        (ForecastResult::Recovers, Severity::Downtime, Tone::Waiting),
        (ForecastResult::Degraded, Severity::Downtime, Tone::Bad),
    ];
    for (result, severity, expected) in table {
        let findings = vec![finding(severity, FindingReason::NoPreStop, "web")];
        assert_eq!(
            summary::tone(&Forecast {
                result,
                findings,
                ..complete()
            }),
            expected,
            "{result:?} {severity:?}"
        );
    }
    let truncated = Forecast {
        result: ForecastResult::Completes,
        findings: Vec::new(),
        is_input_incomplete: true,
        ..complete()
    };
    assert_eq!(summary::tone(&truncated), Tone::Waiting);
}

#[test]
fn overview_claims_no_findings_only_for_a_complete_check() {
    let clean = || Forecast {
        findings: Vec::new(),
        ..complete()
    };
    let table = [
        (clean(), "No findings."),
        (
            Forecast {
                is_input_incomplete: true,
                ..clean()
            },
            "The check is incomplete",
        ),
        (
            Forecast {
                unknown_namespaces: ["shpo".to_owned()].into(),
                ..clean()
            },
            "The check is incomplete",
        ),
    ];
    for (forecast, expected) in table {
        let overview = summary::overview(&forecast);
        assert!(overview.starts_with(expected), "{overview}");
    }
}

#[test]
fn assumptions_describe_the_client_and_belay() {
    let table = [
        (
            1,
            false,
            BelayState::NotInstalled,
            "1 surge node and gives up after 15 min.",
            "not found",
        ),
        (
            2,
            true,
            BelayState::Assumed,
            "2 surge nodes and removes the remaining pods after 15 min.",
            "--config",
        ),
    ];
    for (surge, forces, belay, client_text, belay_text) in table {
        let mut forecast = Forecast {
            belay,
            ..blocked("")
        };
        let client = forecast.evictor.as_mut().unwrap();
        (client.surge, client.timeout_seconds, client.forces) = (surge, Some(900), forces);
        let lines = summary::assumptions(&forecast);
        assert!(
            lines[0].ends_with(client_text) && lines[1].contains(belay_text),
            "{lines:?}"
        );
    }
    let outage = summary::assumptions(&Forecast {
        evictor: None,
        ..blocked("")
    });
    assert!(
        outage.len() == 3 && outage[0].starts_with("An outage"),
        "{outage:?}"
    );
    assert!(outage[1].contains("add about 6 min"), "{outage:?}");
    assert!(outage[2].contains("image pulls"), "{outage:?}");
}

#[test]
fn screen_collapses_findings_but_shows_every_reason() {
    let groups = [
        (Severity::Blocked, FindingReason::BudgetAllowsNone, 20),
        (Severity::DataLoss, FindingReason::UnmanagedPod, 1),
        (Severity::Warning, FindingReason::NoPreStop, 3),
    ];
    let findings = groups.into_iter().flat_map(|(severity, reason, count)| {
        (0..count).map(move |index| finding(severity, reason, &format!("w{index}")))
    });
    let forecast = Forecast {
        findings: findings.collect(),
        ..blocked("")
    };
    let screen = rendered(write_screen, &forecast, None);
    for expected in [
        "- BudgetAllowsNone: Deployment/shop/w1. Fix: a second replica\n    On w1-node: Message for w1.\n",
        "- BudgetAllowsNone: Deployment/shop/w17. Fix: a second replica\n  - ",
        "- BudgetAllowsNone: Deployment/shop/w18 and 1 more workload\n",
        "- UnmanagedPod: Deployment/shop/w0. Fix",
        "- NoPreStop: Deployment/shop/w0 and 2 more workloads\n\n",
    ] {
        assert!(screen.contains(expected), "{expected}\n{screen}");
    }
    assert_eq!(screen.matches("Message for w17.").count(), 1);
    assert_eq!(
        rendered(write_wide, &forecast, None)
            .matches("Fix (verified):")
            .count(),
        24
    );
}

#[test]
fn collapsed_workloads_do_not_share_the_fix_of_the_first() {
    let findings = (0..20).map(|index| Finding {
        fix: format!("# Advice for w{index}."),
        ..finding(
            Severity::Downtime,
            FindingReason::NoReplicaLeft,
            &format!("w{index}"),
        )
    });
    let forecast = Forecast {
        findings: findings.collect(),
        ..blocked("")
    };

    let screen = rendered(write_screen, &forecast, None);

    assert!(screen.contains("# Advice for w17."), "{screen}");
    assert!(!screen.contains("# Advice for w18."), "{screen}");
    assert!(screen.contains("each workload's fix"), "{screen}");
}

#[test]
fn screen_grows_only_by_one_line_per_distinct_command() {
    let reasons = [
        FindingReason::BudgetAllowsNone,
        FindingReason::BudgetUsedByUnhealthyPods,
        FindingReason::NoReplicaLeft,
        FindingReason::NoNodeForReplacement,
        FindingReason::UnmanagedPod,
        FindingReason::JobInterrupted,
        FindingReason::LocalDataLost,
        FindingReason::NoPreStop,
    ];
    for count in [1, 5, 200] {
        let findings = reasons.into_iter().flat_map(|reason| {
            (0..count).map(move |index| finding(reason.severity(), reason, &format!("w{index}")))
        });
        let screen = rendered(
            write_screen,
            &Forecast {
                findings: findings.collect(),
                ..blocked("")
            },
            None,
        );
        let (summary, commands) = screen.split_once("\nCommands\n  # Comment\n").unwrap();
        let (list, _) = summary.split_once("\nDetails and fixes\n").unwrap();
        assert!(
            list.lines().count() <= 50 && !summary.contains("kubectl scale"),
            "{screen}"
        );
        assert_eq!(commands.lines().count(), count);
    }
}

#[test]
fn screen_groups_missing_budgets_and_counts_what_a_handover_saves() {
    let impact = Impact {
        fold: Fold::NoBudget,
        is_preventable: true,
        ..Impact::default()
    };
    let findings = ["a", "b", "c", "d", "e"].map(|name| Finding {
        impact,
        accepted: name == "e",
        ..finding(Severity::Downtime, FindingReason::NoReplicaLeft, name)
    });
    let screen = rendered(
        write_screen,
        &Forecast {
            findings: findings.into(),
            ..complete()
        },
        None,
    );
    for expected in [
        "\nThe Belay webhook would keep 4 workloads available",
        "- A PodDisruptionBudget would protect 4 workloads",
    ] {
        assert!(screen.contains(expected), "{screen}");
    }
    assert!(
        !screen.contains("NoReplicaLeft") && !screen.contains("deployment e"),
        "{screen}"
    );
}

#[test]
fn headline_suggests_belay_drain_only_if_it_can_replace_the_client() {
    struct Case {
        client: &'static str,
        belay: BelayState,
        is_preventable_by_drain: bool,
        expected: &'static str,
    }
    let case = |client, expected| Case {
        client,
        belay: BelayState::NotInstalled,
        is_preventable_by_drain: true,
        expected,
    };
    let drain = "`belay drain` would keep at least 1 workload available";
    let install = "Installing the Belay webhook would keep 1 workload available";
    let table = [
        case("kubectl", drain),
        Case {
            belay: BelayState::Installed,
            ..case("kubectl", drain)
        },
        Case {
            is_preventable_by_drain: false,
            ..case("kubectl", install)
        },
        case("karpenter", install),
        Case {
            belay: BelayState::Installed,
            ..case("eks", "The Belay webhook would keep 1 workload")
        },
    ];
    for case in table {
        let mut forecast = Forecast {
            belay: case.belay,
            ..complete()
        };
        forecast.findings[1].impact.is_preventable = true;
        forecast.findings[1].impact.is_preventable_by_drain = case.is_preventable_by_drain;
        forecast.evictor.as_mut().unwrap().name = EvictionClient::from_flag(case.client).unwrap();

        let screen = rendered(write_screen, &forecast, None);
        assert!(
            screen.lines().nth(2).unwrap().starts_with(case.expected),
            "{screen}"
        );
    }
}

#[test]
fn each_open_workload_is_opted_in_once() {
    let opted_in = |opt_in| Finding {
        opt_in: Some(opt_in),
        ..finding(Severity::Downtime, FindingReason::NoReplicaLeft, "web")
    };
    let command = |name: &str| opted_in(OptIn::Command(format!("kubectl annotate {name}")));
    let manifest = |name: &str| opted_in(OptIn::Manifest(format!("name: {name}")));
    let accepted = Finding {
        accepted: true,
        ..command("accepted")
    };
    let forecast = Forecast {
        findings: vec![
            manifest("a"),
            command("b"),
            command("b"),
            accepted,
            manifest("c"),
        ],
        ..complete()
    };

    for write in [write_screen, write_wide, write_for_drain] {
        let text = rendered(write, &forecast, None);
        let (_, section) = text.split_once("\nOpt-in for the webhook\n").unwrap();
        let lines: Vec<&str> = section
            .lines()
            .map(str::trim)
            .filter(|line| !line.starts_with('#'))
            .collect();
        assert_eq!(lines, ["kubectl annotate b", "name: a", "---", "name: c"]);
    }
    assert!(markdown(&forecast).contains("\nkubectl annotate b\n"));
}

#[test]
fn first_screen_has_one_line_per_outage_and_the_yaml_follows() {
    let outages = (0..15).map(|index| Finding {
        fix: format!("kind: Deployment\nname: w{index}"),
        fix_title: Some("a long title ".repeat(10)),
        ..finding(
            Severity::Downtime,
            FindingReason::NoReplicaLeft,
            &format!("w{index}"),
        )
    });
    let forecast = Forecast {
        findings: outages.collect(),
        ..complete()
    };

    let screen = rendered(write_screen, &forecast, None);
    let list = screen.split("\n\n").nth(1).unwrap();
    assert_eq!(
        (list.lines().count(), list.matches("Fix: a long").count()),
        (16, 15),
        "{screen}"
    );
    assert!(screen.ends_with("      name: w14\n"), "{screen}");
}

#[test]
fn fix_is_escaped_but_never_wrapped() {
    let command = "kubectl annotate deployment web --namespace shop belay.dev/handover=Auto";
    let mut forecast = blocked("");
    forecast.findings[0].fix = format!("{command}\u{1b}");
    let text = rendered(write_screen, &forecast, Some(40));
    assert!(
        text.contains(&format!("\n  {command}\\u{{1b}}\n")),
        "{text}"
    );
}

#[test]
fn wide_has_one_row_per_node_and_pod() {
    let text = rendered(write_wide, &blocked(""), None);
    let rows: Vec<String> = text
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect();
    for expected in [
        "n1 Drained 30 s 30 s 0 s 1",
        "n2 Blocked - - 30 s 1",
        "POD NODE OUTCOME TO EVICTED READY REASON",
        "shop/web n1 Moved web-to 0 s 10 s",
        "shop/db n2 Blocked - - - BudgetAllowsNone",
    ] {
        assert!(rows.iter().any(|row| row == expected), "{expected}\n{text}");
    }
}

#[test]
fn duration_has_at_most_two_units() {
    for (seconds, expected) in [
        (0, "0 s"),
        (60, "1 min"),
        (61, "1 min 1 s"),
        (3601, "1 h"),
        (3900, "1 h 5 min"),
    ] {
        assert_eq!(duration(seconds), expected);
    }
}

const HOSTILE: &str = "a\n::error::<b>|[x](http://h) @team ``` 5%,\r";

#[test]
fn markdown_keeps_input_as_text() {
    let text = markdown(&sample::blocked(HOSTILE));
    // The fixes contain three backticks, so their fences have four.
    let prose: String = text.split("\n````\n").step_by(2).collect();
    assert!(
        prose
            .contains(r"a\\n::error::&lt;b&gt;\|\[x\](http:&#8203;//h) @&#8203;team \`\`\` 5%,\\r"),
        "{text}"
    );
    for markup in ["<b>", "[x]", "://", "@team", "```", "\r", "\n::"] {
        assert!(!prose.contains(markup), "{markup} in {prose}");
    }
}

#[test]
fn markdown_fits_in_a_comment() {
    let mut forecast = sample::blocked("");
    forecast.findings = vec![forecast.findings[0].clone(); 5000];
    let text = markdown(&forecast);
    assert!(
        text.len() < 65_536 && text.contains("more items"),
        "{}",
        text.len()
    );
    let (summary, details) = text.split_once("<details>").unwrap();
    assert!(
        summary.lines().count() < 20 && details.contains("\n</details>\n\nThe size limit"),
        "{summary}"
    );
}

#[test]
fn each_open_finding_is_one_workflow_command() {
    let mut forecast = sample::blocked(HOSTILE);
    forecast.findings[0].source = Some(belay_forecast::Location {
        file: "./a,b::c%\n.yaml".to_owned(),
        line: 7,
    });
    forecast.findings[1].accepted = true;
    let text = github_annotations(&forecast);
    let commands: Vec<_> = text
        .split_terminator(['\n', '\r'])
        .map(|line| line.split("::").nth(1))
        .collect();
    assert_eq!(
        commands,
        [
            Some("notice title=Belay forecast"),
            Some("error file=a%2Cb%3A%3Ac%25%0A.yaml,line=7,title=Blocked%3A BudgetAllowsNone"),
        ]
    );
}

#[test]
fn drain_shows_every_finding_above_warning_and_no_flag_of_forecast() {
    for (severity, expected) in [
        (Severity::Downtime, 30),
        (Severity::DataLoss, 30),
        (Severity::Warning, 1),
    ] {
        let findings = (0..30).map(|index| {
            finding(
                severity,
                FindingReason::NoReplicaLeft,
                &format!("web-{index}"),
            )
        });
        let text = rendered(
            write_for_drain,
            &Forecast {
                findings: findings.collect(),
                ..complete()
            },
            None,
        );
        assert_eq!(text.matches("Message for").count(), expected, "{text}");
        assert!(
            !text.contains("--evictor") && !text.contains("-o wide"),
            "{text}"
        );
    }
}

#[test]
fn drain_shows_no_duration_for_an_outage_that_awaits_the_node() {
    for (awaits_node, expected) in [
        (false, "(about 13 s, at most 40 s"),
        (true, "(until its node returns"),
    ] {
        let mut outage = finding(Severity::Downtime, FindingReason::NoReplicaLeft, "db");
        outage.impact.seconds = 40;
        outage.expected_seconds = Some(13);
        outage.impact.awaits_node = awaits_node;
        let forecast = Forecast {
            findings: vec![outage],
            ..complete()
        };

        let text = rendered(write_for_drain, &forecast, None);
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn manifests_with_many_findings_are_collapsed() {
    for (count, messages) in [(5, 5), (100, 1)] {
        let warning = |number| {
            finding(
                Severity::Warning,
                FindingReason::NoPreStop,
                &format!("app-{number}"),
            )
        };
        let forecast = Forecast {
            findings: (0..count).map(warning).collect(),
            removed: Some(Vec::new()),
            ..complete()
        };
        let text = rendered(write_screen, &forecast, None);
        assert_eq!(text.matches("Message for").count(), messages, "{text}");
    }
}
