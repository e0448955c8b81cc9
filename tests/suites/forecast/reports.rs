//! Public reports of stuck drains and upgrade outages, each restated as a small dump with the reported cause.
//!
//! The objects are not those of the reporters. Counts that a report does not give were chosen to show its cause.

use anyhow::{Context as _, ensure};
use belay_e2e::world::belay_binary;
use serde_json::json;

use super::dump::Dump;
use super::generate::{HOSTNAME, ZONE};
use super::output::workload_name;

/// One report: its path on github.com, the cluster, the arguments, and the expected result, workload and reason.
type Report = (&'static str, Dump, &'static str, [&'static str; 3]);

fn stuck_drains() -> Vec<Report> {
    let (min_one, max_one) = (json!({"minAvailable": 1}), json!({"maxUnavailable": 1}));
    let crashing = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    let pinned = json!({"spec": {"nodeSelector": {HOSTNAME: "node-1"}}});
    vec![
        // The upgrade hangs, because istiod has one replica and its budget requires one.
        (
            "hitachienergy/epiphany/issues/2380",
            Dump::new()
                .deployment("istiod", &[2])
                .budget("istiod", "istiod", &min_one),
            "--all",
            ["Blocked", "istiod", "BudgetAllowsNone"],
        ),
        // The operator creates a budget for a database of one pod, which blocks the drain before an upgrade.
        (
            "zalando/postgres-operator/pull/384",
            Dump::new()
                .stateful_set("db", &[1], &json!({}))
                .budget("db", "db", &min_one),
            "node-1",
            ["Blocked", "db", "BudgetAllowsNone"],
        ),
        // CloudNativePG has no standby to promote, so the budget of the primary never allows an eviction.
        (
            "cloudnative-pg/charts/issues/233",
            Dump::new().postgres(&[]),
            "node-1",
            ["Blocked", "pg", "BudgetAllowsNone"],
        ),
        // With three instances, the same budget looks closed, but the operator promotes a standby.
        (
            "cloudnative-pg/cloudnative-pg/issues/6307",
            Dump::new().postgres(&[2, 3]),
            "node-1",
            ["Completes", "pg", "BudgetManagedByOperator"],
        ),
        // The drain waits for a budget that only Longhorn removes. A dump does not show whether Longhorn will.
        (
            "longhorn/longhorn/issues/5910",
            Dump::new().instance_manager(),
            "node-1",
            [
                "Completes",
                "instance-manager-4f1c",
                "BudgetManagedByOperator",
            ],
        ),
        // Each volume adds a budget for the same storage pool pods.
        (
            "openebs/openebs/issues/3536",
            Dump::new()
                .deployment("pool", &[1, 2, 3])
                .budget("a", "pool", &max_one)
                .budget("b", "pool", &max_one),
            "node-1",
            ["Blocked", "pool", "MultipleBudgets"],
        ),
        // Both replicas are in a crash loop, so the budget allows the eviction of neither.
        (
            "atlassian-labs/cyclops/issues/34",
            Dump::new()
                .deployment_with("api", &[1, 2], &crashing)
                .budget("api", "api", &max_one),
            "node-1",
            ["Blocked", "api", "BudgetUsedByUnhealthyPods"],
        ),
        // The pods can only run on the drained node, so the first replacement is Pending and uses up the budget.
        (
            "kubernetes/kubernetes/issues/91141",
            Dump::new()
                .stateful_set("store", &[1, 1], &pinned)
                .budget("store", "store", &max_one),
            "node-1",
            ["Blocked", "store", "BudgetUsedByPendingPods"],
        ),
    ]
}

/// Returns two StatefulSets on `node-1` that must share a zone. Only `db` has a volume, which is in that node's zone.
fn pair_with_one_zonal_volume() -> Dump {
    let term = json!({"topologyKey": ZONE, "labelSelector": {"matchLabels": {"app": "pair"}}});
    let pod = json!({"metadata": {"labels": {"app": "pair"}},
        "spec": {"affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}}});
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    let in_zone =
        json!({"matchExpressions": [{"key": ZONE, "operator": "In", "values": ["zone-1"]}]});
    Dump::new()
        .edit(
            "Node",
            "node-2",
            &json!({"metadata": {"labels": {ZONE: "zone-1"}}}),
        )
        .stateful_set("db", &[1], &pod)
        .stateful_set("peer", &[1], &pod)
        .edit("Pod", "db", &json!({"spec": {"volumes": volumes}}))
        .volume(&json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [in_zone]}}}))
}

fn outages() -> Vec<Report> {
    vec![
        // The pod without a volume starts in another zone, where the other pod cannot follow it.
        (
            "aws/karpenter-provider-aws/issues/8914",
            pair_with_one_zonal_volume(),
            "node-1",
            ["Completes", "db", "NoNodeForReplacement"],
        ),
        // The budget's selector does not match the only pod, so the drain takes the service down.
        (
            "kubernetes/kubernetes/issues/48307",
            Dump::new().deployment("nginx", &[1]).budget(
                "nginx",
                "other",
                &json!({"minAvailable": 1}),
            ),
            "node-1",
            ["Completes", "nginx", "NoReplicaLeft"],
        ),
        // CoreDNS has no budget, so a rolling restart of the nodes stops both replicas.
        (
            "aws/containers-roadmap/issues/1028",
            Dump::new().deployment("coredns", &[1, 2]),
            "--all",
            ["Completes", "coredns", "NoReplicaLeft"],
        ),
        // Both CoreDNS replicas were scheduled on the first node, and that node fails.
        (
            "coredns/deployment/pull/260",
            Dump::new().deployment("coredns", &[1, 1]),
            "--outage node",
            ["Recovers", "coredns", "NoReplicaLeft"],
        ),
        // The only pod of a webhook that fails closed is drained, so other pods cannot be created.
        (
            "gke-labs/pod-migration/issues/16",
            Dump::new().deployment("gate", &[1]).webhook("gate"),
            "node-1",
            ["Completes", "gate", "WebhookLosesBackends"],
        ),
    ]
}

#[test]
fn public_reports_get_their_cause() -> anyhow::Result<()> {
    let binary = belay_binary()?;
    let mut mismatches = Vec::new();
    for (path, dump, args, [result, workload, reason]) in
        stuck_drains().into_iter().chain(outages())
    {
        let url = format!("https://github.com/{path}");
        let forecast = dump.forecast(&binary, args).with_context(|| url.clone())?;
        let has_cause = forecast.findings.iter().any(|finding| {
            workload_name(&finding.workload) == workload && finding.reason == reason
        });
        if forecast.result != result || !has_cause {
            mismatches.push(format!(
                "{url}: expected {result} with {reason} for {workload}, got {forecast:?}"
            ));
        }
    }
    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    Ok(())
}

#[test]
fn defaults_of_healthy_operators_cause_no_certain_blocker() -> anyhow::Result<()> {
    let binary = belay_binary()?;
    let grace = |seconds: u32| json!({"spec": {"terminationGracePeriodSeconds": seconds}});
    let healthy = || {
        Dump::new()
            .postgres(&[2, 3])
            .edit("Pod", "pg", &grace(1800))
            .stateful_set("queue", &[1, 2, 3], &grace(604_800))
            .budget("queue", "queue", &json!({"maxUnavailable": 1}))
            .deployment_with(
                "operator",
                &[1],
                &json!({"spec": {"tolerations": [{"operator": "Exists"}]}}),
            )
    };
    let closed =
        healthy()
            .deployment("web", &[1, 2])
            .budget("web", "web", &json!({"maxUnavailable": 0}));

    for (dump, expected) in [(healthy(), &[][..]), (closed, &["web"])] {
        for client in ["kubectl", "eks", "aks", "gke"] {
            let forecast = dump.forecast(&binary, &format!("--evictor {client}"))?;
            let alerts: Vec<&str> = forecast
                .findings
                .iter()
                .filter(|finding| finding.severity == "Blocked" && finding.certain)
                .map(|finding| workload_name(&finding.workload))
                .collect();
            ensure!(alerts == expected, "{client}: {forecast:?}");
        }
    }
    Ok(())
}

#[test]
fn healthy_cluster_has_only_warnings() -> anyhow::Result<()> {
    let binary = belay_binary()?;
    let max_one = json!({"maxUnavailable": 1});
    let dump = Dump::new()
        .deployment("web", &[1, 2, 3])
        .budget("web", "web", &max_one)
        .service("web")
        .deployment("policy", &[1, 2])
        .budget("policy", "policy", &json!({"minAvailable": 1}))
        .webhook("policy")
        .stateful_set("queue", &[1, 2, 3], &json!({}))
        .budget("queue", "queue", &max_one);
    let queries: [(&str, &str); 5] = [
        ("node-1", "Completes"),
        ("--all", "Completes"),
        ("--all --evictor gke", "Completes"),
        ("--outage node", "Recovers"),
        ("--outage zone", "Recovers"),
    ];
    for (args, result) in queries {
        let forecast = dump.forecast(&binary, args)?;
        let has_only_warnings = forecast
            .findings
            .iter()
            .all(|finding| finding.severity == "Warning");
        ensure!(
            forecast.result == result && has_only_warnings,
            "{args}: {forecast:?}"
        );
    }
    Ok(())
}
