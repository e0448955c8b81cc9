//! Input that a check reads only in part: the files of renders, templates, and mistakes in manifests.

use super::*;

const CHECK: &str = "--from snapshot.json -n apps";
const CHART: (&str, &str) = ("app/alerts/Chart.yaml", "apiVersion: v2\nname: alerts\n");
const KUSTOMIZATION: (&str, &str) = ("app/overlay/kustomization.yaml", "namePrefix: a\n");
const CONFIG_MAP: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n";
const CONFLICT: &str =
    "apiVersion: batch/v1\nkind: Job\n<<<<<<< main\nmetadata: {name: a}\n=======\n>>>>>>> other\n";

const TWO_AVAILABLE: &str = "apiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata: {name: web}\n\
    spec: {minAvailable: 2, selector: {matchLabels: {app: web}}}\n";

fn protected() -> Dump {
    guarded("web", &[1, 2], &json!({}))
}

/// Runs a check with an unchanged Deployment in `app`, and with these other files.
fn check_beside_web(files: &[(&str, &str)], flags: &str) -> Check {
    let web = deployment("web", 2).to_string();
    let files = [files, &[("app/web.json", &*web)]].concat();
    check_files(&protected(), &files, &format!("{CHECK} {flags}"))
}

#[test]
fn allow_partial_accepts_the_input_of_a_render_but_not_an_empty_result() {
    struct Case {
        files: &'static [(&'static str, &'static str)],
        sources: &'static str,
        is_accepted: bool,
    }
    let table = [
        Case {
            files: &[CHART, ("app/alerts/values.yaml", "")],
            sources: "-f app",
            is_accepted: true,
        },
        Case {
            files: &[CHART, ("app/alerts/ci/test.yaml", "note: a b\n")],
            sources: "-f app",
            is_accepted: true,
        },
        Case {
            files: &[CHART, ("app/alerts/values.yaml", "")],
            sources: "-f app/web.json -f app/alerts/values.yaml",
            is_accepted: true,
        },
        Case {
            files: &[("app/staging/values.yaml", "")],
            sources: "-f app",
            is_accepted: true,
        },
        Case {
            files: &[KUSTOMIZATION, ("app/overlay/patch.yaml", "")],
            sources: "-f app",
            is_accepted: true,
        },
        Case {
            files: &[("app/patch.yaml", "spec: {replicas: 1}\n")],
            sources: "-f app",
            is_accepted: true,
        },
        Case {
            files: &[("patch.yaml", "metadata: {name: a}\n")],
            sources: "-f app -f patch.yaml",
            is_accepted: true,
        },
        Case {
            files: &[CHART, ("app/render.yaml", "")],
            sources: "-f app",
            is_accepted: false,
        },
        Case {
            files: &[("Chart.yaml", "name: a\n"), ("app/render.yaml", "")],
            sources: "-f app",
            is_accepted: false,
        },
        Case {
            files: &[("render.yaml", "# Nothing.\n")],
            sources: "-f app -f render.yaml",
            is_accepted: false,
        },
        Case {
            files: &[("render.json", r#"{"message": "Unauthorized"}"#)],
            sources: "-f app -f render.json",
            is_accepted: false,
        },
        Case {
            files: &[CHART, ("app/alerts/values.yaml", "")],
            sources: "-f app/alerts",
            is_accepted: false,
        },
    ];
    for Case {
        files,
        sources,
        is_accepted,
    } in table
    {
        let strict = check_beside_web(files, sources);
        let partial = check_beside_web(files, &format!("{sources} --allow-partial"));
        assert_eq!(
            (strict.code, partial.code),
            (1, i32::from(!is_accepted)),
            "{files:?} {sources}: {partial:?}"
        );
    }
}

#[test]
fn without_fail_on_an_empty_file_fails_only_if_nothing_else_was_read() {
    let directory = TempDir::new();
    directory.write("dump.json", &protected().to_json());
    directory.write("web.json", &deployment("web", 2).to_string());
    directory.write("empty.yaml", "");
    for (sources, code) in [("-f web.json -f empty.yaml", 0), ("-f empty.yaml", 1)] {
        let output = Command::new(belay_binary().unwrap())
            .current_dir(directory.path())
            .args(format!("forecast --from dump.json -n apps --allow-partial {sources}").split(' '))
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}

#[test]
fn file_fails_the_check_only_if_its_content_can_change_the_result() {
    struct Case {
        name: &'static str,
        text: &'static str,
        passes: bool,
    }
    let table = [
        Case {
            name: "default-values.yaml",
            text: "currency: EUR\n",
            passes: true,
        },
        Case {
            name: "production-values.yaml",
            text: "web: {replicaCount: 1}\n",
            passes: false,
        },
        Case {
            name: "fleet.yaml",
            text: "defaultNamespace: apps\n",
            passes: true,
        },
        Case {
            name: "fleet.yaml",
            text: "apiVersion: agones.dev/v1\nkind: Fleet\nmetadata: {name: a}\n",
            passes: true,
        },
        Case {
            name: "fleet.yaml",
            text: "defaultNamespace: apps\nkustomize: {dir: a}\n",
            passes: false,
        },
        Case {
            name: "ns.yaml.j2",
            text: "apiVersion: v1\nkind: Namespace\nmetadata:\n  labels:\n    team: {{ team }}\n",
            passes: true,
        },
        Case {
            name: "ns.yaml.j2",
            text: "apiVersion: v1\nkind: Namespace\nmetadata:\n  labels:\n    pod-security.kubernetes.io/enforce: restricted\n",
            passes: false,
        },
        Case {
            name: "ns.yaml.j2",
            text: "apiVersion: v1\nkind: Namespace\nmetadata:\n  labels:\n    {{ key }}: a\n",
            passes: false,
        },
        Case {
            name: "web.tmpl",
            text: "apiVersion: v1\nkind: Service\n{{ if .Values.pdb }}{{ include \"pdb\" . }}{{ end }}\n",
            passes: false,
        },
    ];
    for Case { name, text, passes } in table {
        let check = check_beside_web(&[(&format!("app/{name}"), text)], "-f app");
        assert_eq!(check.code, i32::from(!passes), "{name}: {text}: {check:?}");
    }
}

#[test]
fn kustomization_is_compared_only_with_the_files_of_its_own_directory() {
    let other = budget("web", "maxUnavailable", 1).to_string();
    for (path, code) in [
        ("app/a.json", 0),
        ("app/a-b/c.json", 0),
        ("app/a/A.json", 1),
        ("app/a/z/c.json", 1),
    ] {
        let files = [
            ("app/a/kustomization.yaml", "resources: [map.yaml]\n"),
            ("app/a/map.yaml", CONFIG_MAP),
            (path, &other),
        ];
        assert_eq!(check_beside_web(&files, "-f app").code, code, "{path}");
    }
}

#[test]
fn missing_separator_fails_only_if_kubectl_would_ignore_a_relevant_object() {
    struct Case {
        text: String,
        is_listed: bool,
        code: i32,
    }
    let service = "apiVersion: v1\nkind: Service\nmetadata: {name: a}\n";
    let budget = "kind: PodDisruptionBudget\napiVersion: policy/v1\nmetadata: {name: web}\n\
        spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}\n";
    let kind = "kind: PodDisruptionBudget\n";
    let table = [
        Case {
            text: [CONFIG_MAP, service].concat(),
            is_listed: true,
            code: 0,
        },
        Case {
            text: [service, CONFIG_MAP].concat(),
            is_listed: true,
            code: 0,
        },
        Case {
            text: [budget, budget].concat(),
            is_listed: true,
            code: 1,
        },
        Case {
            text: [kind, budget].concat(),
            is_listed: false,
            code: 0,
        },
        Case {
            text: [budget, kind].concat(),
            is_listed: false,
            code: 0,
        },
    ];
    for Case {
        text,
        is_listed,
        code,
    } in table
    {
        let files = [("app/joined.yaml", &*text)];
        let check = check_beside_web(&files, "-f app");
        let entries = check.json["manifests"]["notChecked"].to_string();
        assert_eq!(
            (check.code, entries.contains("`---` is missing before line")),
            (code, is_listed),
            "{text}: {check:?}"
        );
        assert_eq!(
            check_beside_web(&files, "-f app --allow-partial").code,
            0,
            "{text}"
        );
    }
}

#[test]
fn added_separator_adds_the_object_that_kubectl_ignored() {
    let web = deployment("web", 2).to_string();
    let files = [
        ("old/web.json", &*web),
        ("app/web.json", &web),
        ("old/other.yaml", &[TWO_AVAILABLE, CONFIG_MAP].concat()),
        (
            "app/other.yaml",
            &[TWO_AVAILABLE, "---\n", CONFIG_MAP].concat(),
        ),
    ];
    let check = check_files(&cluster(), &files, "--assume-cluster -f app --base old");
    assert_eq!((check.code, check.counts()), (4, [1, 0, 1, 0]), "{check:?}");
}

#[test]
fn ignored_file_is_not_deleted() {
    let web = deployment("web", 2).to_string();
    let budget = budget("web", "maxUnavailable", 1).to_string();
    let files = [
        ("old/web.json", &*web),
        ("old/a/pdb.json", &budget),
        ("app/a/pdb.json", &budget),
    ];
    for pattern in ["app/a/pdb.json", "app/a"] {
        let check = check_beside_web(&files, &format!("-f app --base old --ignore {pattern}"));
        assert_eq!((check.code, check.counts()), (0, [0, 0, 1, 0]), "{check:?}");
    }
}

#[test]
fn invalid_manifest_is_an_error_only_if_the_change_touches_it() {
    let web = deployment("web", 2).to_string();
    let without_containers =
        "apiVersion: batch/v1\nkind: Job\nmetadata: {name: a}\nspec: {template: {spec: {}}}\n";
    for invalid in [CONFLICT, without_containers] {
        let edited = invalid.replace("{name: a}", "{name: a, labels: {a: b}}");
        for (earlier, code) in [(invalid, 0), (&*edited, 1), (CONFIG_MAP, 1)] {
            let files = [
                ("old/web.json", &*web),
                ("old/job.yaml", earlier),
                ("app/job.yaml", invalid),
            ];
            let check = check_beside_web(&files, "-f app --base old");
            assert_eq!(check.code, code, "{earlier}: {check:?}");
            assert!(check.stderr.contains("app/job.yaml, line"), "{check:?}");
        }
    }

    let error = check_beside_web(&[("app/job.yaml", CONFLICT)], "-f app").stderr;
    assert!(
        error.contains("--ignore") && !error.contains("2>&1"),
        "{error}"
    );
}

#[test]
fn unchanged_invalid_manifest_hides_no_budget_of_an_assumed_cluster() {
    struct Case {
        text: String,
        code: i32,
    }
    let table = [
        Case {
            text: [TWO_AVAILABLE, "---\n", CONFLICT].concat(),
            code: 1,
        },
        Case {
            text: TWO_AVAILABLE.replace("spec: {", "spec: {colour: red, "),
            code: 1,
        },
        Case {
            text: [CONFIG_MAP, "---\n", CONFLICT].concat(),
            code: 0,
        },
    ];
    let [three, two] = [3, 2].map(|replicas| deployment("web", replicas).to_string());
    for Case { text, code } in table {
        let files = [
            ("old/web.json", &*three),
            ("app/web.json", &two),
            ("old/other.yaml", &text),
            ("app/other.yaml", &text),
        ];
        let check = check_files(&cluster(), &files, "--assume-cluster -f app --base old");
        assert_eq!(check.code, code, "{text}: {check:?}");
    }
}

#[test]
fn number_as_a_label_causes_a_warning() {
    for (version, warns) in [
        (json!(1.5), true),
        (json!(true), true),
        (json!("1.5"), false),
    ] {
        let fields = json!({"spec": {"template": {"metadata": {"labels": {"version": version}}}}});
        let check = apply(&protected(), &[with(deployment("web", 2), &fields)], "");
        assert_eq!(
            (check.code, check.warns("Put the value in quotes")),
            (0, warns),
            "{check:?}"
        );
    }
}
