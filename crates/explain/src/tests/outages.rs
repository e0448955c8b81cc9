//! Tests how `belay explain` reports a webhook that is not reached and a controller that is not running.

use std::sync::atomic::{AtomicI64, Ordering};

use super::workloads::{policy, three_pods};
use super::*;
use crate::health::Health;
use belay_cache::index::Index;

fn config() -> Config {
    let mut config = testing::config("");
    config.leader_election.retry_period = std::time::Duration::from_millis(1);
    config
}

#[tokio::test]
async fn outage_overrides_the_protected_condition() {
    let absent = |request| (request, Reply::Status(404, "not found"));
    let forbidden = |request| (request, Reply::Status(403, "forbidden"));
    let scaled_to_zero = (
        "GET /apis/apps/v1/namespaces/belay-system/deployments/belay-controller",
        Reply::Json(
            json!({"metadata": {"namespace": "belay-system", "name": "belay-controller", "uid": "c"},
            "spec": {"replicas": 0, "selector": {}, "template": {}}}),
        ),
    );
    let (_, Reply::Json(mut policies)) = policy("Scale") else {
        panic!("the response is not JSON")
    };
    policies["items"][0]["status"] = json!({"conditions": [{"type": "Protected", "status": "False",
        "reason": "WebhookNotReached", "message": "no replica answered", "lastTransitionTime": ago(1)}]});
    let stored = || (POLICIES, Reply::Json(policies.clone()));
    let table = [
        (vec![], "Protected", true, ""),
        (
            vec![forbidden(LEASE), forbidden(WEBHOOKS)],
            "Protected",
            true,
            "Not read: the Lease",
        ),
        (
            vec![absent(WEBHOOKS)],
            "WebhookNotReached",
            false,
            "was not found",
        ),
        (
            vec![webhooks("other", "Ignore")],
            "WebhookNotReached",
            false,
            "is missing from",
        ),
        (
            vec![stored()],
            "WebhookNotReached",
            false,
            "no replica answered",
        ),
        (
            vec![stored(), webhooks(EVICTION_ENTRY, "Fail")],
            "WebhookNotReached",
            true,
            "no replica answered",
        ),
        (
            vec![scaled_to_zero],
            "NoController",
            false,
            "scaled to zero",
        ),
        (vec![absent(LEASE)], "NoController", true, "out of date"),
        (vec![lease("", ago(0))], "NoController", true, "out of date"),
        (
            vec![lease("controller-0", ago(61)), stored()],
            "NoController",
            true,
            "out of date",
        ),
    ];
    for (responses, reason, held, expected) in table {
        let api = cluster(&[three_pods(), vec![policy("Scale")], responses].concat()).await;
        let fetched = fetch::workloads(&api.client, &config(), "belay-system", WEB)
            .await
            .unwrap();
        let (json, text) = render(
            &workload::explain(
                &fetched,
                workload::Kind::Deployment,
                "ci",
                "web",
                Clock::wall(),
            )
            .unwrap(),
        );
        assert_eq!(json["conditions"][2]["reason"], reason, "{text}");
        assert_eq!(json["pods"][0]["eviction"]["held"], held, "{text}");
        assert_eq!(
            text.contains("Protected by"),
            reason == "Protected",
            "{text}"
        );
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[tokio::test]
async fn pod_report_shows_outages() {
    let responses = [
        runner_pod(),
        runner(true),
        (WEBHOOKS, Reply::Status(404, "not found")),
        lease("", ago(0)),
    ];
    let config = Config {
        leader_election: config().leader_election,
        ..config_with_rules()
    };
    let (_, text) = explained(&cluster(&responses).await, &config).await;
    assert!(
        text.contains("Eviction now: allowed (WebhookNotReached)"),
        "{text}"
    );
    assert!(
        text.contains("Warning: Belay's controller is not running") && !text.contains("Waits"),
        "{text}"
    );
}

#[tokio::test]
async fn renewed_lease_is_held_even_if_the_local_clock_is_fast() {
    let age = AtomicI64::new(200);
    let api = ApiServer::start(move |request| match request.method_and_path.as_str() {
        LEASE => lease("controller-0", ago(age.fetch_sub(1, Ordering::Relaxed))).1,
        _ => webhooks(EVICTION_ENTRY, "Ignore").1,
    })
    .await;
    let (index, mut unread) = (Index::new(Vec::new()), Vec::new());
    let health = Health::read(
        &api.client,
        &config(),
        "belay-system",
        (&index, "ci"),
        &mut unread,
    )
    .await;
    assert_eq!((health.outages().next(), unread), (None, Vec::new()));
}

#[tokio::test]
async fn protected_is_true_unless_the_policy_reports_a_rejected_dry_run() {
    let table = [
        (
            "False",
            "DryRunRejected",
            1,
            "False",
            "Not protected, although",
        ),
        ("Unknown", "NotChecked", 1, "True", "Protected by"),
        ("True", "Protected", 0, "True", "Protected by"),
    ];
    for (status, reason, generation, expected_status, expected) in table {
        let (_, Reply::Json(mut policies)) = policy("Scale") else {
            panic!("the response is not JSON")
        };
        policies["items"][0]["status"] = json!({"conditions": [{"type": "Protected", "status": status, "reason": reason,
            "message": "web: denied", "observedGeneration": generation, "lastTransitionTime": ago(1)}]});
        let api = cluster(&[three_pods(), vec![(POLICIES, Reply::Json(policies))]].concat()).await;
        let fetched = fetch::workloads(&api.client, &config(), "belay-system", WEB)
            .await
            .unwrap();
        let (json, text) = render(
            &workload::explain(
                &fetched,
                workload::Kind::Deployment,
                "ci",
                "web",
                Clock::wall(),
            )
            .unwrap(),
        );
        assert_eq!(json["conditions"][2]["status"], expected_status, "{text}");
        assert!(text.contains(expected), "{expected}: {text}");
    }
}
