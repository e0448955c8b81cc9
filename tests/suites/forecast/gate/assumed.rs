//! `--assume-cluster`.

use super::*;

fn assume(new: &[Value], base: &[Value], flags: &str) -> Check {
    check_files(
        &Dump::new(),
        &[("new.json", &lines(new)), ("old.json", &lines(base))],
        &format!("-f new.json {flags}"),
    )
}

#[test]
fn every_demand_on_the_cluster_is_satisfied() {
    let rule = |kind: &str, key: &str, app: &str| {
        let term = json!({"topologyKey": key, "labelSelector": {"matchLabels": {"app": app}}});
        json!({"affinity": {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}})
    };
    let claim = json!({"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": "fast"}});
    let table = [
        cpu("500"),
        json!({"containers": [{"name": "a", "resources": {"limits": {"nvidia.com/gpu": 8}}, "ports": [{"hostPort": 80}]}]}),
        json!({"nodeSelector": {"pool": "a"}, "priorityClassName": "a", "runtimeClassName": "a", "schedulerName": "a"}),
        json!({"volumes": [{"name": "shared", "persistentVolumeClaim": {"claimName": "shared"}}]}),
        json!({"resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "gpu"}]}),
        rule("podAntiAffinity", HOSTNAME, "web"),
        rule("podAntiAffinity", "example.com/rack", "web"),
        rule("podAffinity", HOSTNAME, "other"),
    ];
    for spec in table {
        for kind in [
            json!({}),
            json!({"kind": "StatefulSet", "spec": {"volumeClaimTemplates": [claim]}}),
        ] {
            let workload = with(with_pod(deployment("web", 10), &spec), &kind);
            let check = assume(
                &[workload, budget("web", "maxUnavailable", 1)],
                &[],
                "--assume-cluster",
            );
            assert_eq!(
                (check.code, check.counts()),
                (0, [2, 0, 0, 0]),
                "{spec}: {check:?}"
            );
            assert!(
                check.warns("Capacity was not checked") && !check.warns("PartialInput"),
                "{check:?}"
            );
        }
    }
}

#[test]
fn findings_of_the_base_are_not_new() {
    let base = [
        deployment("single", 1),
        deployment("web", 2),
        budget("web", "minAvailable", 1),
    ];
    let table: [(&[Value], _, &[&str]); _] = [
        (&base, "", &["NoReplicaLeft single:1"]),
        (&base, "--base old.json", &[]),
        (&base[..2], "--base old.json", &["NoReplicaLeft web:3"]),
        (&base[1..2], "old.json", &["NoReplicaLeft single:1"]),
    ];
    for (new, flags, findings) in table {
        assert_eq!(
            assume(new, &base, &format!("{flags} --assume-cluster")).list("findings"),
            findings,
            "{flags}"
        );
    }
}

#[test]
fn autoscaled_workload_is_at_its_minimum() {
    let chart = |minimum| {
        [
            deployment("web", ()),
            autoscaler(minimum),
            budget("web", "minAvailable", 2),
        ]
    };
    assert_eq!(
        assume(&chart(1), &chart(3), "--base old.json --assume-cluster").json["result"],
        "Blocked"
    );
}

#[test]
fn flag_is_suggested_without_a_cluster_and_conflicts_with_one() {
    for (flags, code) in [
        ("--kubeconfig missing", 1),
        ("--assume-cluster --from snapshot.json", 2),
    ] {
        let check = assume(&[deployment("web", 1)], &[], flags);
        assert!(
            check.code == code && check.stderr.contains("--assume-cluster"),
            "{check:?}"
        );
    }
}

#[test]
fn large_workload_gets_more_nodes_instead_of_fuller_ones() {
    let check = check_files(
        &cluster(),
        &[("new", &lines(&[deployment("web", 2400)]))],
        "--assume-cluster -f new",
    );
    let pods = check.json["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|node| node["pods"].as_array().unwrap().len());
    assert!(pods.max().unwrap() <= 25);
    assert_eq!(check.list("findings"), ["NoReplicaLeft web:1"]);
}
