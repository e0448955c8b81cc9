//! Each file and object is applied, irrelevant or not checked, and the exit code follows.

use super::*;

const CHECK: &str = "--from snapshot.json -f app -n apps";

fn object(api_version: &str, kind: &str) -> String {
    manifest(api_version, kind, "other", &json!({})).to_string()
}

#[test]
#[expect(clippy::too_many_lines, reason = "one table of cases")]
fn each_entry_of_a_directory_is_accounted_for() {
    let known = deployment("known", 1).to_string();
    let table = [
        ("README.md", "# Shop\n".to_owned(), 0, None),
        ("a.json", object("v1", "ConfigMap"), 0, None),
        (
            "a.json",
            object("rbac.authorization.k8s.io/v1", "Role"),
            0,
            None,
        ),
        ("a.json", known.clone(), 0, None),
        (
            "a.json",
            object("cert-manager.io/v1", "Certificate"),
            0,
            Some("no rules"),
        ),
        (
            "a.json",
            object("minio.min.io/v2", "Tenant"),
            0,
            Some("no rules"),
        ),
        ("a.json", object("v1", "Node"), 0, Some("Nodes as they are")),
        ("a.yaml", "# Disabled.\n".to_owned(), 0, Some("no objects")),
        (
            "settings.yaml",
            "image:\n  tag: a\n".to_owned(),
            0,
            Some("no kind"),
        ),
        (
            "hosts.json",
            r#"["a", "b c"]"#.to_owned(),
            0,
            Some("no objects"),
        ),
        (
            "nginx.conf.tmpl",
            "listen {{ .Port }};\n".to_owned(),
            0,
            Some("no workload"),
        ),
        (
            "secret.yaml.example",
            "apiVersion: v1\nkind: Secret\n".to_owned(),
            0,
            Some("no workload"),
        ),
        (
            "deploy.sh",
            "cat <<E\napiVersion: v1\nkind: Namespace\nE\n".to_owned(),
            0,
            Some("no workload"),
        ),
        (
            "kustomization.yaml",
            "resources: [./known.json]\n".to_owned(),
            0,
            None,
        ),
        (
            "kustomization.yaml",
            "resources: []\n".to_owned(),
            1,
            Some("kubectl kustomize"),
        ),
        (
            "kustomization.yaml",
            "resources: [known.json, ../dump.json]\n".to_owned(),
            1,
            Some("kubectl kustomize"),
        ),
        (
            "deploy.sh",
            "cat <<E\napiVersion: v1\nkind: $KIND\nE\n".to_owned(),
            1,
            Some("Rename"),
        ),
        (
            "web.j2",
            "{% extends 'base' %}\n".to_owned(),
            1,
            Some("template"),
        ),
        (
            "web.yaml.j2",
            "apiVersion: v1\nkind: Service\n---\n{{ web() }}\n".to_owned(),
            1,
            Some("template"),
        ),
        (
            "values.yaml.gotmpl",
            "issuer: {kind: Issuer}\n".to_owned(),
            1,
            Some("template"),
        ),
        (
            "web.yaml.j2",
            "apiVersion: apps/v1\nkind: Deployment\n".to_owned(),
            1,
            Some("template"),
        ),
        (
            "a.yaml",
            "apiVersion: ENC[a]\nkind: ENC[b]\n".to_owned(),
            1,
            Some("--ignore"),
        ),
        (
            "values.yaml",
            "image:\n  tag: a\n".to_owned(),
            1,
            Some("helm template"),
        ),
        (
            "fleet.yaml",
            "helm: {chart: a}\n".to_owned(),
            1,
            Some("template"),
        ),
        (
            "a.json",
            object("helm.cattle.io/v1", "HelmChart"),
            1,
            Some("helm template"),
        ),
        (
            "a.json",
            object("template.openshift.io/v1", "Template"),
            1,
            Some("template"),
        ),
        (
            "deploy.sh",
            "kubectl apply -f .\n".to_owned(),
            0,
            Some("not YAML"),
        ),
        ("a.yaml", String::new(), 1, Some("empty")),
        (
            "a.yaml",
            "Error: chart not found\n".to_owned(),
            1,
            Some("error message"),
        ),
        ("a.yaml", "---\n".to_owned(), 1, Some("empty")),
        (
            "a.yaml",
            "apiVersion: v1\nkind: Secret\nError: no repository\n".to_owned(),
            1,
            Some("error message"),
        ),
        (
            "a.json",
            object("apps.k8s.io/v1", "Deployment"),
            1,
            Some("no such kind"),
        ),
        (
            "a.yaml",
            "apiVersion: v1\n".to_owned(),
            1,
            Some("truncated"),
        ),
        (
            "a.yaml",
            "{{- if .Values.a }}\nkind: Pod\n{{- end }}\n".to_owned(),
            1,
            Some("template"),
        ),
        (
            "a.json",
            deployment("${APP}", 1).to_string(),
            1,
            Some("template"),
        ),
        (
            "a.json",
            deployment("known", 2).to_string(),
            1,
            Some("app/known.json defines"),
        ),
        ("a.json", object("v1", "Servce"), 1, Some("no such kind")),
        (
            "a.json",
            object("helm.toolkit.fluxcd.io/v2", "HelmRelease"),
            1,
            Some("helm template"),
        ),
        (
            "a.json",
            object("kustomize.toolkit.fluxcd.io/v1", "Kustomization"),
            1,
            Some("flux build"),
        ),
        (
            "a.json",
            object("argoproj.io/v1alpha1", "ApplicationSet"),
            1,
            Some("argocd app manifests"),
        ),
        (
            "kustomization.yaml",
            "resources: [known.json]\nnamespace: a\n".to_owned(),
            1,
            Some("kubectl kustomize"),
        ),
        (
            "Chart.yaml",
            "apiVersion: v2\nname: a\n".to_owned(),
            1,
            Some("helm template"),
        ),
        (
            "main.jsonnet",
            "import 'a'\n".to_owned(),
            1,
            Some("template"),
        ),
        ("web.txt", known.clone(), 1, Some("Rename")),
        (".web.json", known.clone(), 1, Some("Rename")),
    ];
    for (name, text, code, why) in table {
        let path = format!("app/{name}");
        let files = [(&*path, &*text), ("app/known.json", &known)];
        let check = check_files(&cluster(), &files, CHECK);
        let account = &check.json["manifests"];
        assert_eq!(
            (check.code, &account["irrelevant"]),
            (code, &json!(u8::from(why.is_none()))),
            "{text}: {check:?}"
        );
        assert_eq!(check.counts(), [0, 0, 1, 0], "{text}");
        let entries = account["notChecked"].as_array().unwrap();
        assert_eq!(entries.len(), usize::from(why.is_some()), "{account}");
        for (entry, why) in entries.iter().zip(why) {
            assert!(
                entry["file"] == path && entry["why"].as_str().unwrap().contains(why),
                "{entry}"
            );
            assert_eq!(
                [check.stderr.contains(why), check.warns(why)],
                [code == 1; 2],
                "{check:?}"
            );
        }
        let is_failed_render = matches!(why, Some("empty" | "error message" | "truncated"));
        assert_eq!(
            check_files(&cluster(), &files, &format!("{CHECK} --allow-partial")).code,
            i32::from(is_failed_render),
            "{text}"
        );
    }
}

#[test]
fn check_that_read_nothing_fails_unless_it_has_a_finding() {
    let elsewhere = with(
        deployment("web", 1),
        &json!({"metadata": {"namespace": "auth"}}),
    )
    .to_string();
    let (known, single) = (
        deployment("known", 1).to_string(),
        deployment("web", 1).to_string(),
    );
    let table: [(&[(&str, &str)], _, _, _); _] = [
        (&[("app", "")], "", 1, "empty"),
        (
            &[("app/values.yaml", "replicas: 1\n")],
            "",
            1,
            "no Kubernetes objects",
        ),
        (
            &[(
                "app",
                r#"{"apiVersion": "v1", "kind": "List", "items": []}"#,
            )],
            "",
            1,
            "no Kubernetes objects",
        ),
        (&[("app", &elsewhere)], "", 1, "-n excludes"),
        (
            &[("app", &known), ("old", "")],
            "--base old",
            1,
            "in --base",
        ),
        (
            &[("app/a.json", &known), ("app/.gitops/b.json", &single)],
            "",
            1,
            "app/.gitops",
        ),
        (
            &[("app/web.json", &single), ("app/a.yaml", "")],
            "",
            4,
            "found a problem",
        ),
    ];
    for (files, flags, code, message) in table {
        let check = check_files(&cluster(), files, &format!("{CHECK} {flags}"));
        assert!(
            check.code == code && check.stderr.contains(message),
            "{check:?}"
        );
    }
}

#[test]
fn check_passes_only_for_namespaces_that_are_known_to_exist() {
    let scaled_down = with(
        controller("web", 0),
        &json!({"metadata": {"namespace": "idle"}}),
    );
    let dump = cluster()
        .namespace("empty")
        .object("apps/v1", "Deployment", "web", &scaled_down);
    let limit = budget("web", "maxUnavailable", 1);
    let closed = with(
        budget("known", "maxUnavailable", 0),
        &json!({"metadata": {"namespace": "apps"}}),
    );
    let namespace = manifest("v1", "Namespace", "new", &json!({}));
    // The manifests, the flags, and the exit code.
    let table = [
        (vec![], "-n aps", 1),
        (vec![], "-n aps --outage zone", 1),
        (vec![], "-n empty,aps,aps", 1),
        (vec![], "-n aps --allow-partial", 0),
        (vec![], "-n apps,aps", 4),
        (vec![], "-n empty", 0),
        (vec![], "-n idle", 0),
        (vec![limit.clone()], "-n aps", 1),
        (vec![limit.clone()], "-n empty,aps", 1),
        (vec![limit.clone()], "-n empty", 0),
        (vec![limit.clone(), namespace], "-n new", 0),
        (vec![limit.clone(), deployment("web", 3)], "-n new", 0),
        (vec![limit, deployment("web", 3), closed], "-n aps", 1),
        (
            vec![manifest("v1", "Service", "web", &json!({}))],
            "-n new",
            0,
        ),
        (
            vec![manifest("v1", "ConfigMap", "web", &json!({}))],
            "-n new",
            0,
        ),
    ];
    for (manifests, flags, code) in table {
        let input = if manifests.is_empty() { "" } else { "-f input" };
        let check = check(&dump, &manifests, &format!("{input} {flags}"));
        let is_reported = code == 1 || flags.contains("--allow-partial");
        assert_eq!(
            (check.code, check.stderr.contains("namespace aps,")),
            (code, is_reported),
            "{flags}: {check:?}"
        );
    }
}

#[test]
fn only_a_first_installation_can_use_a_namespace_that_the_cluster_lacks() {
    let app = lines(&[deployment("web", 3), budget("web", "maxUnavailable", 1)]);
    let files = [("app", &*app), ("empty", &object("v1", "ConfigMap"))];
    // The flags, the exit code, and whether a warning states the assumption.
    let table = [
        ("--from snapshot.json -f app -n aps", 0, true),
        ("--from snapshot.json -f app -n apps", 0, false),
        ("--from snapshot.json -f app --base app -n aps", 1, false),
        ("--from snapshot.json -f empty --base app -n aps", 1, false),
        ("--assume-cluster -f app --base app -n shop,other", 0, false),
    ];
    for (flags, code, warns) in table {
        let check = check_files(&cluster(), &files, flags);
        assert_eq!(
            (check.code, check.warns("first installation")),
            (code, warns),
            "{flags}: {check:?}"
        );
    }
}

#[test]
fn dump_that_is_truncated_before_its_pods_reports_the_truncation() {
    let text = format!(
        "{}\n{{\"apiVersion\": \"v1\", \"kind\": \"Pod\", \"meta",
        Dump::new().to_json()
    );
    let check = check_files(&cluster(), &[("cut.json", &text)], "--from cut.json");
    assert!(
        check.code == 1 && check.stderr.contains("truncated") && check.stderr.contains("no pods"),
        "{check:?}"
    );
}

#[test]
fn dump_passes_only_if_its_other_files_hide_no_object() {
    let dump = guarded("web", &[1, 2], &json!({})).edit(
        "Deployment",
        "known",
        &annotation("belay.dev/accept-findings", "NoReplicaLeft"),
    );
    let table = [
        ("version.json", r#"{"info": {"major": "1"}}"#, 0),
        (
            "pdb.yaml",
            "Warning: v1 is deprecated\napiVersion: v1\nitems: []\nkind: List\n",
            1,
        ),
        ("nodepools.yaml", "", 0),
        ("poddisruptionbudgets.yaml", "", 1),
        ("pdb.yaml", "", 1),
        ("pdb.yaml", "apiVersion: policy/v1\nkind: PodDisr", 1),
        (
            "pdb.json",
            "{\"kind\": \"List\", \"items\": []}\nKilled\n",
            1,
        ),
        ("pdb.yaml", "Killed\n", 1),
        ("pdb.json", r#"{"message": "Unauthorized"}"#, 1),
        ("pdb.txt", "apiVersion: v1\n", 1),
    ];
    for (name, text, code) in table {
        let (path, objects) = (format!("export/{name}"), dump.to_json());
        let run = |flags| {
            check_files(
                &dump,
                &[(&path, text), ("export/all.json", &objects)],
                flags,
            )
            .code
        };
        assert_eq!(
            [run("--from export"), run("--from export --allow-partial")],
            [code, 0],
            "{name}: {text}"
        );
    }
}

#[test]
fn probable_mistakes_get_a_warning() {
    let old_budget = with(
        budget("known", "maxUnavailable", 1),
        &json!({"apiVersion": "policy/v1beta1"}),
    );
    let table = [
        (deployment("known", 1), "", "(exists in apps)", true),
        (deployment("known", 1), "-n staging", "exists in", false),
        (deployment("web", 1), "", "exists in", false),
        (old_budget, "-n apps", "removed policy/v1beta1", true),
    ];
    for (manifest, flags, text, expected) in table {
        let check = check(&cluster(), &[manifest], &format!("-f input {flags}"));
        assert_eq!(check.warns(text), expected, "{check:?}");
    }
}
