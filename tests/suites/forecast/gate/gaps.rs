//! Only a proven gap in the input fails a check.

use super::*;

fn protected() -> Dump {
    Dump::new()
        .deployment("web", &[1, 2])
        .budget("web", "web", &json!({"maxUnavailable": 1}))
}

#[test]
fn missing_pods_are_proven_missing_budgets_are_suspected_and_a_deleted_node_is_neither() {
    let without_pods = |kind, available: u32| {
        protected().object(
            "apps/v1",
            kind,
            "other",
            &with(
                controller("other", 2),
                &json!({"status": {"availableReplicas": available}}),
            ),
        )
    };
    let without_budgets = Dump::new().deployment("web", &[1, 2]);
    // The exit code, a text, and whether standard error has it.
    let table = [
        (without_pods("Deployment", 2), 1, "cannot check", true),
        (without_pods("StatefulSet", 2), 1, "cannot check", true),
        (without_pods("Deployment", 0), 0, "have no pods", true),
        (without_budgets, 0, "no PodDisruptionBudgets", true),
        (
            protected().deployment("other", &[2, 8, 9]),
            0,
            "missing the nodes",
            true,
        ),
        (
            protected().deployment("other", &[2, 9, 9]),
            0,
            "missing the nodes",
            false,
        ),
    ];
    for (dump, code, text, is_reported) in table {
        let check = check(&dump, &[], "node-1");
        assert_eq!(
            (check.code, check.stderr.contains(text)),
            (code, is_reported),
            "{text}: {check:?}"
        );
    }
}

#[test]
fn dump_with_fewer_pods_than_a_status_reports_fails_only_for_a_selected_workload_without_pods() {
    struct Case {
        dump: Dump,
        flags: &'static str,
        code: i32,
        warning: &'static str,
    }
    let status =
        |count: u32| json!({"spec": {"replicas": count}, "status": {"availableReplicas": count}});
    let elsewhere = || {
        let fields = with(
            controller("other", 2),
            &json!({"metadata": {"namespace": "pay"}}),
        );
        protected().object("apps/v1", "Deployment", "other", &with(fields, &status(2)))
    };
    let failed = protected()
        .deployment("other", &[3])
        .edit("Deployment", "other", &status(1))
        .edit("Pod", "other", &json!({"status": {"phase": "Failed"}}));
    let table = [
        Case {
            dump: protected().edit("Deployment", "web", &status(3)),
            flags: "node-3",
            code: 0,
            warning: "apps/web reports 3 available pods, but the dump has 2",
        },
        Case {
            dump: elsewhere(),
            flags: "node-3",
            code: 1,
            warning: "have no pods",
        },
        Case {
            dump: elsewhere(),
            flags: "node-3 -n pay",
            code: 1,
            warning: "have no pods",
        },
        Case {
            dump: elsewhere(),
            flags: "node-3 -n apps",
            code: 0,
            warning: "have no pods",
        },
        Case {
            dump: failed,
            flags: "node-3",
            code: 0,
            warning: "have no pods",
        },
    ];
    for Case {
        dump,
        flags,
        code,
        warning,
    } in table
    {
        let check = check(&dump, &[], flags);
        assert!(
            check.code == code && check.warns(warning),
            "{flags}: {check:?}"
        );
    }
}

#[test]
fn ignore_excludes_and_counts_the_paths_that_end_with_a_pattern() {
    let web = deployment("web", 2).to_string();
    let files = [
        ("app/web.json", &*web),
        (
            "app/keys/db.enc.yaml",
            "apiVersion: ENC[a/b]\nkind: ENC[c]\n",
        ),
    ];
    let table = [
        ("*.enc.yaml", 0),
        ("keys/", 0),
        ("./app/keys/*", 0),
        ("app/**/db.*", 0),
        ("app/*.yaml", 1),
        ("eys", 1),
        ("[", 2),
    ];
    for (pattern, code) in table {
        let check = check_files(
            &protected(),
            &files,
            &format!("--from snapshot.json -f app -n apps --ignore {pattern}"),
        );
        assert_eq!(
            (check.code, check.json["ignored"] == 1),
            (code, code == 0),
            "{pattern}: {check:?}"
        );
    }
    let files = [
        ("export/all.json", &*protected().to_json()),
        ("export/notes.yaml", ""),
    ];
    assert_eq!(
        check_files(&protected(), &files, "--from export --ignore notes.yaml").code,
        0
    );
}

#[test]
fn allow_partial_never_accepts_a_failed_render() {
    let table = [
        ("app", ""),
        ("app", "Error: chart not found\n"),
        ("app", "# Nothing.\n"),
        ("app/Chart.yaml", "name: a\n"),
    ];
    for file in table {
        assert_eq!(
            check_files(
                &protected(),
                &[file],
                "--from snapshot.json -f app --allow-partial"
            )
            .code,
            1,
            "{file:?}"
        );
    }
}

#[test]
fn change_that_the_forecast_would_hide_fails_the_check() {
    let elsewhere = |object| with(object, &json!({"metadata": {"namespace": "pay"}}));
    let web = || with_pod(deployment("web", 2), &json!({"serviceAccountName": "web"}));
    let account = |name| manifest("v1", "ServiceAccount", name, &json!({}));
    let labels = json!({"tier": "front"});
    let selector = json!({"spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}}});
    let joined = [budget("web", "maxUnavailable", 1), web()]
        .map(|one| serde_saphyr::to_string(&one).unwrap())
        .concat();
    let table = [
        (lines(&[web(), account("web")]), ""),
        (lines(&[web(), account("unused")]), "still uses it"),
        (
            lines(&[with(web(), &selector), account("web")]),
            "spec.selector",
        ),
        (
            lines(&[web(), account("web"), elsewhere(deployment("ledger", 1))]),
            "Add -n pay",
        ),
        (
            lines(&[
                web(),
                account("web"),
                elsewhere(deployment("ledger", 2)),
                elsewhere(budget("ledger", "maxUnavailable", 1)),
            ]),
            "",
        ),
        (joined, "`---` is missing"),
    ];
    for (new, error) in table {
        let files = [
            ("old", &*lines(&[web(), account("web"), account("unused")])),
            ("new", &new),
        ];
        let check = check_files(
            &protected(),
            &files,
            "--from snapshot.json -f new --base old -n apps",
        );
        assert!(
            check.code == i32::from(!error.is_empty()) && check.stderr.contains(error),
            "{new}: {check:?}"
        );
    }
}

#[test]
fn baseline_accepts_only_the_reasons_that_its_version_lacked() {
    let dump = Dump::new()
        .stateful_set("db", &[1, 2, 3], &json!({}))
        .edit(
            "StatefulSet",
            "db",
            &json!({"spec": {"minReadySeconds": 60}}),
        )
        .budget("db", "db", &json!({"maxUnavailable": 1}));
    let version = check(&dump, &[], "").json["version"].take();
    assert_eq!(version, env!("CARGO_PKG_VERSION"));
    let table = [
        (json!({"evictor": {}}), 0),
        (json!({"evictor": {}, "preventable": 0}), 4),
        (json!({"evictor": {}, "version": version}), 4),
        (json!({}), 4),
    ];
    for (fields, code) in table {
        let check = check(
            &dump,
            &[with(json!({"findings": []}), &fields)],
            "--baseline input",
        );
        assert_eq!(
            (check.code, check.warns("MinReadySecondsIgnored")),
            (code, code == 0),
            "{fields}"
        );
    }
}

#[test]
fn snapshot_shows_its_time_and_warns_after_a_day() {
    let header = json!({"apiVersion": "belay.dev/v1alpha1", "kind": "ClusterSnapshot", "format": 1, "takenAt": "2026-02-01T00:00:00Z"});
    for (now, is_old) in [
        ("2026-02-01T23:59:00Z", false),
        ("2026-02-02T00:00:00Z", true),
    ] {
        let check = check(
            &protected(),
            std::slice::from_ref(&header),
            &format!("--from input --at {now}"),
        );
        assert_eq!(
            (&check.json["takenAt"], check.warns("1 day old")),
            (&header["takenAt"], is_old),
            "{check:?}"
        );
    }
}

#[test]
fn whole_numbers_can_have_a_fraction_or_an_exponent() {
    let dump = protected().edit("Pod", "web", &json!({"spec": {"priority": 1e9}}));
    for (replicas, code) in [(2.0, 0), (2.5, 1)] {
        assert_eq!(
            apply(&dump, &[deployment("web", replicas)], "").code,
            code,
            "{replicas}"
        );
    }
}
