//! Manifests are merged with the base revision, the cluster's objects, and the additions of admission and operators.

use super::*;

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

fn change(dump: &Dump, base: &[Value], new: &[Value]) -> Check {
    check_files(
        dump,
        &[("old", &lines(base)), ("new", &lines(new))],
        "--from snapshot.json -f new --base old -n apps",
    )
}

fn web() -> Dump {
    cluster()
        .deployment("web", &[1, 2, 3])
        .budget("web", "web", &json!({"minAvailable": 1}))
}

#[test]
fn objects_and_fields_that_only_the_base_has_are_deleted() {
    let (workload, guard) = (|| deployment("web", 3), || budget("web", "minAvailable", 1));
    let renamed = with(guard(), &json!({"metadata": {"name": "renamed"}}));
    let kept = with(guard(), &annotation("helm.sh/resource-policy", "keep"));
    let table: [(_, _, &[&str], _); _] = [
        (guard(), vec![workload(), guard()], &[], [0, 0, 2, 0]),
        (
            guard(),
            vec![workload()],
            &["NoReplicaLeft web:2"],
            [0, 0, 1, 1],
        ),
        (kept, vec![workload()], &[], [0, 0, 1, 0]),
        (guard(), vec![workload(), renamed], &[], [1, 0, 1, 1]),
        (
            guard(),
            vec![deployment("web", ()), guard()],
            &["BudgetAllowsNone web:1"],
            [0, 1, 1, 0],
        ),
        (
            guard(),
            vec![deployment("web", ()), guard(), autoscaler(2)],
            &[],
            [1, 1, 1, 0],
        ),
        (guard(), vec![deployment("known", 1)], &[], [0, 0, 1, 2]),
    ];
    for (old_budget, new, findings, counts) in table {
        let check = change(&web(), &[workload(), old_budget], &new);
        assert!(
            check.list("findings") == findings && check.counts() == counts,
            "{}: {check:?}",
            json!(new)
        );
    }
}

#[test]
fn without_a_base_a_field_is_removed_if_an_apply_set_it() {
    let managed = |manager: &str, operation: &str| json!({"metadata": {"managedFields": [{"manager": manager, "operation": operation, "fieldsV1": {"f:spec": {"f:replicas": {}}}}]}});
    let mut shared = managed("handover-to-hpa", "Apply");
    let applier =
        json!({"operation": "Apply", "fieldsV1": {"f:spec": {"f:replicas": {}, "f:template": {}}}});
    shared["metadata"]["managedFields"]
        .as_array_mut()
        .unwrap()
        .push(applier);
    let table = [
        (shared, 0, false),
        (
            annotation(LAST_APPLIED, r#"{"spec": {"replicas": 3, "template": {}}}"#),
            4,
            false,
        ),
        (
            annotation(LAST_APPLIED, r#"{"spec": {"template": {}}}"#),
            0,
            false,
        ),
        (managed("helm", "Update"), 4, false),
        (managed("ci", "Apply"), 4, false),
        (managed("kube-controller-manager", "Update"), 0, true),
    ];
    for (metadata, code, is_assumed) in table {
        let check = apply(
            &web().edit("Deployment", "web", &metadata),
            &[deployment("web", ())],
            "",
        );
        assert_eq!(
            (check.code, check.warns("assumed to remain")),
            (code, is_assumed),
            "{metadata}"
        );
    }

    let too_large = [with_pod(deployment("web", 3), &cpu("9"))];
    for (applied, code) in [(r#"{"spec": {"paused": true}}"#, 4), ("{}", 0)] {
        let paused = with(
            annotation(LAST_APPLIED, applied),
            &json!({"spec": {"paused": true}}),
        );
        assert_eq!(
            apply(&web().edit("Deployment", "web", &paused), &too_large, "").code,
            code,
            "{applied}"
        );
    }

    let labels = json!({"metadata": {"namespace": "", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    for (applied, is_removed) in [(labels.to_string(), true), ("{}".to_owned(), false)] {
        let dump = web().object(
            "v1",
            "Namespace",
            "apps",
            &with(annotation(LAST_APPLIED, &applied), &labels),
        );
        let check = apply(
            &dump,
            &[manifest("v1", "Namespace", "apps", &json!({}))],
            "",
        );
        assert_eq!(
            check
                .list("removed")
                .contains(&"ReplacementRejected web".to_owned()),
            is_removed,
            "{check:?}"
        );
    }
}

#[test]
fn new_pods_keep_what_admission_or_another_client_added() {
    let tolerant = json!({"tolerations": [{"key": "gpu", "operator": "Exists"}]});
    let tainted = || {
        Dump::new()
            .edit(
                "Node",
                "",
                &json!({"spec": {"taints": [{"key": "gpu", "effect": "NoSchedule"}]}}),
            )
            .deployment_with("web", &[1, 2], &json!({"spec": tolerant}))
            .budget("web", "web", &json!({"maxUnavailable": 1}))
    };
    let in_template = || tainted().edit("ReplicaSet", "web", &with_pod(json!({}), &tolerant));
    let unknown = json!({"spec": {"template": null}});
    let plain = || deployment("web", 2);
    let table = [
        (tainted(), None, 0),
        (tainted(), Some(plain()), 0),
        (tainted().edit("ReplicaSet", "web", &unknown), None, 0),
        (in_template(), Some(plain()), 0),
        (
            in_template().edit(
                "Deployment",
                "web",
                &annotation(LAST_APPLIED, &plain().to_string()),
            ),
            None,
            0,
        ),
        (in_template(), Some(with_pod(plain(), &tolerant)), 4),
        (in_template(), None, 4),
        (
            in_template().edit(
                "Deployment",
                "web",
                &annotation(LAST_APPLIED, &with_pod(plain(), &tolerant).to_string()),
            ),
            Some(plain()),
            4,
        ),
        (
            tainted()
                .edit("ReplicaSet", "web", &unknown)
                .edit("Deployment", "web", &unknown),
            None,
            4,
        ),
    ];
    for (row, (dump, base, code)) in table.into_iter().enumerate() {
        let new = [with_pod(deployment("web", 3), &cpu("1"))];
        let check = base.map_or_else(
            || apply(&dump, &new, ""),
            |base| change(&dump, &[base], &new),
        );
        assert_eq!(check.code, code, "row {row}: {check:?}");
    }
    for addition in [
        json!({"schedulerName": "fargate-scheduler"}),
        json!({"securityContext": {"runAsNonRoot": true}}),
    ] {
        let check = apply(&guarded("web", &[1, 2], &addition), &[plain()], "");
        assert_eq!(
            (check.code, check.counts()),
            (0, [0, 0, 1, 0]),
            "{addition}"
        );
    }
    let confined = guarded(
        "web",
        &[1, 1],
        &json!({"nodeSelector": {HOSTNAME: "node-1"}}),
    );
    let larger = apply(&confined, &[with_pod(plain(), &cpu("3"))], "");
    assert!(
        larger
            .list("findings")
            .contains(&"NoNodeForReplacement web:1".to_owned()),
        "{larger:?}"
    );
}

#[test]
fn operator_contributes_its_budgets() {
    let existing = || cluster().postgres(&[2, 3]);
    let table = [
        (cluster(), json!({"instances": 1}), "Blocked"),
        (cluster(), json!({"instances": 3}), "Completes"),
        (
            cluster(),
            json!({"instances": 1, "enablePDB": false}),
            "Completes",
        ),
        (existing(), json!({"instances": 1}), "Blocked"),
        (existing(), json!({"instances": 2}), "Completes"),
        (
            existing(),
            json!({"instances": 1, "enablePDB": false}),
            "Completes",
        ),
    ];
    for (dump, spec, result) in table {
        let check = apply(
            &dump,
            &[manifest("postgresql.cnpg.io/v1", "Cluster", "pg", &spec)],
            "",
        );
        let is_down = check
            .list("findings")
            .contains(&"NoReplicaLeft pg:1".to_owned());
        assert!(
            check.json["result"] == result && is_down == (spec["enablePDB"] == false),
            "{spec}: {check:?}"
        );
    }
    let pooler = manifest(
        "postgresql.cnpg.io/v1",
        "Pooler",
        "pool",
        &json!({"cluster": {"name": "pg"}}),
    );
    assert_eq!(
        apply(&cluster(), &[pooler], "").list("findings"),
        ["NoReplicaLeft pool:1", "NoPreStop pool:1"]
    );
}

#[test]
fn budget_that_needs_replica_counts_is_closed_by_the_pods_of_a_cron_job() {
    let job = |app: &str| {
        let spec = json!({"schedule": "@daily", "jobTemplate": {"spec": {"template": controller(app, 1)["spec"]["template"]}}});
        manifest("batch/v1", "CronJob", "report", &spec)
    };
    let relative = || guarded("web", &[1, 2], &json!({}));
    let table: [(_, _, _, &[&str]); _] = [
        (
            relative(),
            job("report"),
            job("web"),
            &["BudgetAllowsNone web:1"],
        ),
        (relative(), job("web"), job("web"), &[]),
        (relative(), job("web"), job("report"), &[]),
        (web(), job("report"), job("web"), &[]),
    ];
    for (dump, old, new, findings) in table {
        assert_eq!(change(&dump, &[old], &[new]).list("findings"), findings);
    }
}

#[test]
fn fields_of_other_managers_remain() {
    for (operation, code) in [("Apply", 0), ("Update", 4)] {
        let applier = json!({"manager": "helm", "operation": operation, "fieldsV1": {"f:spec": {"f:template": {}}}});
        let dump = web().edit(
            "Deployment",
            "web",
            &json!({"metadata": {"managedFields": [applier]}}),
        );
        assert_eq!(
            change(&dump, &[deployment("web", 3)], &[deployment("web", ())]).code,
            code,
            "{operation}"
        );
    }
    let edited = json!({"containers": [{"name": "main", "resources": {"requests": {"cpu": "1", "memory": "9Gi"}}}]});
    let dump =
        guarded("web", &[1, 2], &edited).edit("ReplicaSet", "web", &with_pod(json!({}), &edited));
    let [old, new] = [2, 4].map(|replicas| with_pod(deployment("web", replicas), &cpu("1")));
    assert!(
        change(&dump, &[old], &[new])
            .list("findings")
            .contains(&"NoNodeForReplacement web:1".to_owned())
    );
}

#[test]
fn deleted_budget_warns_that_it_needs_pruning() {
    let check = change(
        &web(),
        &[budget("web", "minAvailable", 1)],
        &[deployment("web", 3)],
    );
    assert!(
        check.warns("PodDisruptionBudget apps/web: the budget is assumed to be deleted"),
        "{check:?}"
    );
}

#[test]
fn simplifications_cause_no_finding_or_warning() {
    let labels =
        json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    let objects = [
        with(manifest("v1", "Namespace", "apps", &json!({})), &labels),
        manifest(
            "postgresql.cnpg.io/v1",
            "Cluster",
            "db",
            &json!({"instances": 3, "storage": {"size": "1Gi"}}),
        ),
        manifest(
            "monitoring.coreos.com/v1",
            "Prometheus",
            "main",
            &json!({"containers": [{"name": "proxy"}]}),
        ),
    ];
    let check = check_files(
        &cluster(),
        &[("new", &lines(&objects))],
        "--assume-cluster -f new -n apps",
    );
    let output = check.json.to_string();
    assert!(check.json["result"] == "Completes", "{check:?}");
    assert!(
        ["ReplacementRejected", "NoRequests", " times"]
            .iter()
            .all(|text| !output.contains(text)),
        "{output}"
    );
}
