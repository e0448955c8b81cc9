//! Tests for decisions made from the cache, which covers all pods except idle ones, and for how rules and policies combine.

use super::*;

#[tokio::test]
async fn a_busy_pod_is_held_from_the_cache_and_recorded_once() {
    let api = api(&[]).await;
    let mut webhook = webhook_with_rules(Some(&api)).await;
    webhook.cache_idle_pod(RUNNER);
    webhook.cache_owner(runner("r-1", &json!({"phase": "Online", "job": 7})));
    for _ in 0..3 {
        let (decision, response) = webhook.evict(EVICTION).await;
        assert_eq!(decision, "Hold PodBusy");
        assert_eq!(response["uid"], "371e4411-cf51-4018-ae12-4ddcc4b2a6c5");
        assert_eq!(
            (&response["status"]["code"], &response["status"]["reason"]),
            (&json!(429), &json!("TooManyRequests"))
        );
        let cause = &response["status"]["details"]["causes"][0];
        assert_eq!(
            (&cause["reason"], &cause["message"]),
            (
                &json!("PodBusy"),
                &json!("the pod is busy (busy rule runner, states[1])")
            )
        );
        assert!(
            message(&response).starts_with(&format!("belay: holding {NAME}: the pod is busy")),
            "{response}"
        );
        assert!(
            response["status"]["details"]
                .get("retryAfterSeconds")
                .is_none(),
            "clients would retry automatically"
        );
    }
    assert_eq!(
        webhook.recorded(),
        [("Busy", "Runner.ci.example r r-1".into())]
    );
    assert_eq!(api.take_requests(), [], "a busy pod needs no live read");
}

#[tokio::test]
async fn pod_that_is_not_idle_needs_no_live_read() {
    let with_status = |status: Value| runner("r-1", &status);
    let table = [
        (
            "the runner has a job",
            with_status(json!({"phase": "Online", "job": 7})),
            "Hold PodBusy",
        ),
        (
            "the runner is starting",
            with_status(json!({"phase": "Starting"})),
            "Hold PodStarting",
        ),
        (
            "a status that the rule cannot evaluate",
            with_status(json!({})),
            "Hold PodStateUnknown",
        ),
        (
            "the runner has another UID",
            runner("r-2", &json!({"phase": "Online"})),
            "Hold PodStateUnknown",
        ),
        (
            "the runner is done",
            with_status(json!({"phase": "Done", "job": 7})),
            "Allow Idle",
        ),
    ];
    for (name, owner, expected) in table {
        let api = api(&[]).await;
        let mut webhook = webhook_with_rules(Some(&api)).await;
        webhook.cache_idle_pod(RUNNER);
        webhook.cache_owner(owner);
        assert_eq!(webhook.evict(EVICTION).await.0, expected, "{name}");
        assert_eq!(
            webhook.recorded().len(),
            usize::from(expected.starts_with("Hold")),
            "{name}"
        );
        assert_eq!(api.take_requests(), [], "{name}");
    }
}

#[tokio::test]
async fn pod_with_running_linked_pod_is_held() {
    let webhook = webhook_with_rules(None).await;
    webhook.cache_idle_pod(RUNNER);
    let mut sink = LinkedSink {
        index: webhook.handlers.index.clone(),
        label: "job-of".into(),
    };
    let fields = sink.fields();
    sink.apply(
        project::busy::linked(
            &serde_json::from_value(job(1, "Running")).unwrap(),
            "job-of",
            &fields,
        )
        .unwrap(),
    );
    assert_eq!(webhook.evict(EVICTION).await.0, "Hold PodBusy");
}

#[tokio::test]
async fn dry_run_warns_without_side_effects() {
    let api = api(&[
        (
            OWNER,
            Reply::Json(runner("r-1", &json!({"phase": "Online"}))),
        ),
        (LINKED, list(&[])),
    ])
    .await;
    let in_body = DRY_RUN.replace("rec-6dbcd878fd-98q5c", NAME);
    let by_url = EVICTION
        .replacen("\"dryRun\": false", "\"dryRun\": true", 1)
        .replacen("\"dryRun\":false", "\"dryRun\":true", 1);
    assert_ne!(by_url, EVICTION);
    for (status, awaited) in [
        (json!({"phase": "Online", "job": 7}), "the pod is busy"),
        (json!({"phase": "Online"}), "the pod's owner r"),
    ] {
        for review in [&in_body, &by_url] {
            let mut webhook = webhook_with_rules(Some(&api)).await;
            webhook.cache_idle_pod(RUNNER);
            webhook.cache_owner(runner("r-1", &status));
            let (decision, response) = webhook.evict(review).await;
            assert_eq!(decision, "Allow DryRun");
            let warning = response["warnings"][0].as_str().unwrap();
            assert!(
                warning.contains("would be held") && warning.contains(awaited),
                "{warning}"
            );
            assert_eq!(webhook.recorded(), []);
            assert_eq!(
                webhook.handlers.busy_victims.lock().get("p"),
                None,
                "the hold's timer must not start"
            );
        }
    }
}

#[tokio::test]
async fn rule_can_allow_eviction_of_busy_pods() {
    let mut webhook = webhook_with_rules(None).await;
    webhook.cache_idle_pod(EASY);
    webhook.cache_owner(runner("r-1", &json!({"job": 7})));
    assert_eq!(webhook.evict(EVICTION).await.0, "Allow NotProtected");
    assert_eq!(webhook.recorded(), []);
}

/// Returns whether the only recorded hold is a handover of a Deployment.
fn is_handed_over(recorded: &[(&'static str, String)]) -> bool {
    matches!(recorded, [("Handover", workload)] if workload.starts_with("Deployment."))
}

#[tokio::test]
async fn pod_allowed_by_rule_can_still_be_held_for_handover() {
    let replies = [(POD, Reply::Json(pod("p", &runner_ref(), &json!({}))))];
    let api = api(&replies).await;

    let mut webhook = webhook_with_rules(Some(&api)).await;
    webhook.cache_idle_pod(PLAIN);
    webhook.cache_deployment();
    let (decision, _) = webhook.evict(EVICTION).await;
    let recorded = webhook.recorded();
    assert!(
        decision.starts_with("Hold ") && is_handed_over(&recorded),
        "idle: {decision} {recorded:?}"
    );

    let mut webhook = webhook_with_rules(Some(&api)).await;
    webhook.cache_pod(PLAIN, pod("p", &runner_ref(), &json!({"work": ""})));
    webhook.cache_deployment();
    assert_eq!(webhook.evict(EVICTION).await.0, "Hold PodBusy");
    assert_eq!(
        webhook.recorded(),
        [("Busy", "Runner.ci.example r r-1".into())],
        "no handover may start while busy"
    );

    webhook.cache_hold(HoldReason::Busy, "Released");
    let (decision, _) = webhook.evict(EVICTION).await;
    let recorded = webhook.recorded();
    assert!(
        decision.starts_with("Hold ") && is_handed_over(&recorded),
        "released: {decision} {recorded:?}"
    );
}

#[tokio::test]
async fn request_held_by_rule_extends_handover_drain() {
    let mut webhook = webhook_with_rules(None).await;
    webhook.cache_pod(PLAIN, pod("p", &runner_ref(), &json!({"work": ""})));
    webhook.cache_deployment();
    webhook.cache_hold(HoldReason::Busy, "Active");
    webhook.cache_handover_hold();
    assert_eq!(webhook.evict(EVICTION).await.0, "Hold PodBusy");
    let operation = webhook.records.try_recv().map(|entry| entry.operation);
    assert!(
        matches!(&operation, Ok(Operation::SetLastRequestedAt { name, .. }) if *name == format!("{NAME}-p")),
        "{operation:?}"
    );
}

#[tokio::test]
async fn released_pod_without_policy_is_evicted() {
    let mut webhook = webhook_with_rules(None).await;
    webhook.cache_pod(PLAIN, pod("p", &runner_ref(), &json!({"work": ""})));
    webhook.cache_hold(HoldReason::Busy, "Released");
    assert_eq!(webhook.evict(EVICTION).await.0, "Allow Released");
    assert_eq!(webhook.recorded(), []);
}

#[tokio::test]
async fn busy_pods_are_held_when_handovers_are_disabled() {
    let api = api(&[]).await;
    let webhook =
        webhook_with_rules_and("evictionHold: {enabled: false}", Some(&api), |_| {}).await;
    webhook.cache_deployment();
    assert_eq!(
        webhook.evict(EVICTION).await.0,
        "uncounted",
        "no rule selects the pod, and handovers are disabled"
    );
    webhook.cache_idle_pod(PLAIN);
    assert_eq!(webhook.evict(EVICTION).await.0, "Allow Idle");
    webhook.cache_pod(PLAIN, pod("p", &runner_ref(), &json!({"work": ""})));
    assert_eq!(webhook.evict(EVICTION).await.0, "Hold PodBusy");
}

#[tokio::test]
async fn ignored_evictors_and_excluded_namespaces_skip_rules() {
    let busy = || pod("p", &runner_ref(), &json!({"work": ""}));
    let webhook =
        webhook_with_rules_and("evictionHold: {ignoreEvictors: ['drain*']}", None, |_| {}).await;
    webhook.cache_pod(PLAIN, busy());
    assert_eq!(webhook.evict(EVICTION).await.0, "Allow IgnoredEvictor");
    let webhook = webhook_with_rules_and(
        "evictionHold: {excludedNamespaces: [default]}",
        None,
        |_| {},
    )
    .await;
    webhook.cache_pod(PLAIN, busy());
    assert_eq!(webhook.evict(EVICTION).await.0, "Allow ExcludedNamespace");
}

#[tokio::test]
async fn unsynced_pods_fail_open_and_unsynced_inputs_hold_per_rule() {
    let unsynced = || Health::new("pods", Gauge::default());
    let synced = || {
        let health = unsynced();
        health.mark_absent();
        health
    };
    // The caches of the pods that rules select have not synced.
    let webhook = webhook_with_rules_and("evictionHold: {enabled: false}", None, |handlers| {
        handlers.rule_health = RuleHealth {
            pods: vec![synced(), unsynced()],
            inputs: vec![],
        };
    })
    .await;
    webhook.cache_pod(PLAIN, pod("p", &runner_ref(), &json!({"work": ""})));
    let (decision, response) = webhook.evict(EVICTION).await;
    assert_eq!(decision, "Allow NotSynced");
    assert!(response["warnings"][0].is_string(), "{response}");

    // One rule's inputs have not synced.
    let mut webhook = webhook_with_rules_and("", None, |handlers| {
        let health = unsynced();
        health.report_error("missing right", true);
        handlers.rule_health = RuleHealth {
            pods: vec![synced()],
            inputs: vec![vec![synced(), health], vec![], vec![]],
        };
    })
    .await;
    webhook.cache_idle_pod(RUNNER);
    let (decision, response) = webhook.evict(EVICTION).await;
    assert_eq!(decision, "Hold PodStateUnknown");
    assert!(message(&response).contains("missing right"), "{response}");
    assert_eq!(webhook.recorded().len(), 1);
    BusyPodSink {
        index: webhook.handlers.index.clone(),
        rule: RUNNER,
    }
    .replace(Vec::new());
    webhook.cache_pod(PLAIN, pod("p", &runner_ref(), &json!({"work": ""})));
    assert_eq!(
        webhook.evict(EVICTION).await.0,
        "Hold PodBusy",
        "other rules are not affected"
    );
}

#[tokio::test]
async fn unrecorded_hold_expires_by_job_age() {
    let since = Clock::wall()
        .checked_sub(SignedDuration::from_hours(7))
        .unwrap()
        .to_string();
    let annotations = json!({"work": "", "belay.dev/busy-since": since,
        "belay.dev/managed": format!("{{\"belay.dev/busy-since\":\"{since}\"}}")});
    let webhook = webhook_with_rules(None).await;
    webhook.cache_pod(PLAIN, pod("p", &runner_ref(), &annotations));
    assert_eq!(webhook.evict(EVICTION).await.0, "Allow DeadlinePassed");
}
