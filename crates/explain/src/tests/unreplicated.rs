//! StatefulSets, Jobs and CronJobs under the default policy.

use super::*;
use crate::workload::Kind;

const ALL: Selection<'_> = Selection {
    namespace: Some("ci"),
    name: None,
};

fn owned_pod(name: &str, api_version: &str, kind: &str, restart_policy: &str) -> Value {
    let (owner, _) = name.rsplit_once('-').unwrap();
    let mut pod = pod(&controller(api_version, kind, owner, owner));
    json_patch::merge(
        &mut pod,
        &json!({"metadata": {"name": name, "uid": name, "annotations": null},
            "spec": {"restartPolicy": restart_policy}, "status": {"startTime": ago(1)}}),
    );
    pod
}

fn stateful_set(name: &str, replicas: u32) -> Value {
    json!({"metadata": {"namespace": "ci", "name": name, "uid": name}, "spec": {"replicas": replicas}})
}

fn cron_job(name: &str, annotations: &Value) -> Value {
    let template =
        json!({"metadata": {"annotations": annotations}, "spec": {"restartPolicy": "OnFailure"}});
    json!({"metadata": {"namespace": "ci", "name": name}, "spec": {"jobTemplate": {"spec": {"template": template}}}})
}

async fn observe() -> ObservedWorkloads {
    let pods = [
        owned_pod("migrate-a", "batch/v1", "Job", "Never"),
        owned_pod("backup-29000000-a", "batch/v1", "Job", "Never"),
        owned_pod("db-0", "apps/v1", "StatefulSet", "Always"),
        owned_pod("mq-0", "apps/v1", "StatefulSet", "Always"),
        owned_pod("mq-1", "apps/v1", "StatefulSet", "Always"),
    ];
    let cron_jobs = [
        cron_job("backup", &json!({})),
        cron_job("idle", &json!({})),
        cron_job("off", &json!({"belay.dev/handover": "Off"})),
    ];
    let record = json!({"metadata": {"namespace": "ci", "name": "lost-a-busy"},
        "spec": {"reason": "Busy", "victim": {"name": "lost-a", "uid": "lost-a"}, "requestedAt": ago(5), "deadline": ago(1),
            "workload": {"group": "batch", "kind": "Job", "name": "lost", "uid": "lost"}},
        "status": {"phase": "Completed", "outcome": "Expired"}});
    let api = cluster(&[
        (
            "GET /apis/belay.dev/v1alpha1/namespaces/ci/evictionholds",
            list(&[record]),
        ),
        (PODS, list(&pods)),
        (
            "GET /apis/apps/v1/namespaces/ci/statefulsets",
            list(&[stateful_set("db", 1), stateful_set("mq", 2)]),
        ),
        (
            "GET /apis/batch/v1/namespaces/ci/cronjobs",
            list(&cron_jobs),
        ),
    ])
    .await;

    let mut config = testing::config("");
    config.eviction_hold.default_policy.enabled = true;
    fetch::workloads(&api.client, &config, "belay-system", ALL)
        .await
        .unwrap()
}

#[tokio::test]
async fn every_listed_workload_can_be_explained() {
    let observed = observe().await;
    let (report, _) = render(&crate::workloads::explain(
        &observed,
        ALL,
        false,
        Clock::wall(),
    ));
    let expected = [
        (Kind::CronJob, "backup", "DefaultPolicy", 1),
        (Kind::StatefulSet, "db", "SingleMember", 1),
        (Kind::CronJob, "idle", "DefaultPolicy", 0),
        (Kind::Job, "lost", "NotRunning", 0),
        (Kind::Job, "migrate", "DefaultPolicy", 1),
        (Kind::StatefulSet, "mq", "DefaultPolicy", 2),
        (Kind::CronJob, "off", "OptedOut", 0),
    ];
    let listed = report["workloads"].as_array().unwrap();
    assert_eq!(listed.len(), expected.len(), "{report:#}");

    for (row, (kind, name, reason, pods)) in listed.iter().zip(expected) {
        assert_eq!(row["workload"], format!("{}/ci/{name}", kind.as_str()));
        assert_eq!(row["reason"], reason, "{name}");

        let (report, text) =
            render(&workload::explain(&observed, kind, "ci", name, Clock::wall()).unwrap());
        assert_eq!(report["conditions"][0]["reason"], reason, "{text}");
        let evictions = report["pods"].as_array().unwrap();
        assert_eq!(evictions.len(), pods, "{text}");
        assert!(
            evictions
                .iter()
                .all(|pod| pod["eviction"]["held"] == row["protected"]),
            "{text}"
        );
    }
}
