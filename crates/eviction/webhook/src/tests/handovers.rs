//! Tests for reviews of pods that a HandoverPolicy protects.

use belay_cache::index::WorkloadKey;
use belay_holds::action::Action;
use belay_holds::handover::{self, HandoverRules};
use belay_holds::view::hold::{Outcome, Phase};
use jiff::{SignedDuration, Timestamp};
use proptest::prelude::*;

use super::*;

/// Returns a webhook without busy rules that has the protected Deployment in its cache.
fn protected_webhook() -> Webhook {
    let webhook = Webhook::new(&testing::config(""));
    webhook.cache_deployment();
    webhook
}

#[tokio::test]
async fn a_recorded_eviction_is_held_and_its_hold_recorded_once() {
    let mut webhook = protected_webhook();
    for _ in 0..3 {
        let response = webhook.review(EVICTION_PATH, EVICTION).await;
        assert_eq!(response["uid"], "371e4411-cf51-4018-ae12-4ddcc4b2a6c5");
        assert_eq!(
            (&response["allowed"], &response["status"]["code"]),
            (&json!(false), &json!(429))
        );
        let message = response["status"]["message"].as_str().unwrap();
        assert!(
            message.starts_with("belay: holding web-d7f965486-ppzlz: "),
            "{message}"
        );
    }
    let entry = webhook.records.try_recv().unwrap();
    let Operation::CreateHold(spec, _) = entry.operation else {
        panic!("{entry:?}")
    };
    assert_eq!(
        (
            entry.namespace.as_str(),
            spec.victim_uid.as_str(),
            spec.evictor.as_str()
        ),
        ("default", "p", "drainer")
    );
    assert!(
        webhook.records.try_recv().is_err(),
        "retries must not queue the same hold again"
    );
}

#[tokio::test]
async fn dry_run_is_allowed_with_warning_and_no_hold() {
    let mut webhook = protected_webhook();
    let named = DRY_RUN.replace("rec-6dbcd878fd-98q5c", "web-d7f965486-ppzlz");
    let response = webhook.review(EVICTION_PATH, named).await;
    assert_eq!(response["allowed"], true);
    assert!(
        response["warnings"][0]
            .as_str()
            .unwrap()
            .contains("would be held"),
        "{response}"
    );
    assert!(webhook.records.try_recv().is_err());
}

/// Returns a webhook whose cache has a hold as Belay 0.8.0 stored it for an EvictionRequest with two requesters.
fn webhook_with_eviction_request_hold(deadline: Timestamp) -> Webhook {
    let requested_at = deadline - SignedDuration::from_mins(2);
    let hold = json!({
        "apiVersion": "belay.dev/v1alpha1", "kind": "EvictionHold",
        "metadata": {"namespace": "default", "name": "web-d7f965486-ppzlz-p", "uid": "e", "creationTimestamp": requested_at},
        "spec": {
            "victim": {"name": "web-d7f965486-ppzlz", "uid": "p", "node": "node-1", "templateHash": "d7f965486"},
            "workload": {"group": "apps", "kind": "Deployment", "name": "web", "uid": "d"},
            "reason": "Handover", "trigger": "EvictionRequest", "evictor": "acme.io/repair,acme.io/upgrade",
            "requestedAt": requested_at, "deadline": deadline,
        },
        "status": {"phase": "Active"},
    });

    let webhook = protected_webhook();
    let hold = project::hold(&serde_json::from_value(hold).unwrap());
    IndexSink(webhook.handlers.index.clone()).apply(hold);
    webhook
}

/// Returns the controller's actions for the Deployment `web`.
fn controller_actions(webhook: &Webhook, now: Timestamp) -> Vec<Action> {
    let index = &webhook.handlers.index;
    let key = WorkloadKey::new("default", "web");
    let default_policy = belay_config::DefaultPolicy::default();
    let plan = index.with_workload(&key, &default_policy, |workload, protection, holds| {
        let input = handover::plan::Input {
            workload,
            protection,
            holds,
            live: None,
            outlook: None,
            preflight: Some(&handover::plan::Preflight::default()),
            trials: &[],
            refused: None,
            rules: &HandoverRules::default(),
            now,
        };
        handover::reconcile(&input)
    });
    plan.unwrap().sequences.concat()
}

#[tokio::test]
async fn stored_hold_of_an_eviction_request_ends_at_its_deadline() {
    let now = Clock::wall();

    let open = webhook_with_eviction_request_hold(now + SignedDuration::from_mins(1));
    assert_eq!(open.review(EVICTION_PATH, EVICTION).await["allowed"], false);

    let expired = webhook_with_eviction_request_hold(now - SignedDuration::from_secs(5));
    let response = expired.review(EVICTION_PATH, EVICTION).await;
    assert_eq!(response["allowed"], true, "{response}");

    let actions = controller_actions(&expired, now);
    let Some(Action::UpdateHold { status, .. }) = actions.first() else {
        panic!("{actions:?}")
    };
    assert_eq!(status.phase, Phase::Released);
    assert_eq!(status.outcome, Some(Outcome::Expired));
}

/// Returns whether an update of the hold's `status.lastRequestedAt` was queued.
fn is_update_queued(webhook: &mut Webhook) -> bool {
    match webhook.records.try_recv() {
        Ok(Entry {
            namespace,
            operation: Operation::SetLastRequestedAt { name, uid, .. },
        }) => {
            assert_eq!(
                (&*namespace, &*name, &*uid),
                ("default", "web-d7f965486-ppzlz-p", "e")
            );
            true
        }
        Ok(other) => panic!("{other:?}"),
        Err(_) => false,
    }
}

#[tokio::test]
async fn retry_updates_last_requested_at_even_after_release() {
    let dry_run = DRY_RUN.replace("rec-6dbcd878fd-98q5c", "web-d7f965486-ppzlz");
    let just_now = Clock::start().now().wall;
    let table = [
        (
            "a hold that was recorded minutes ago",
            EVICTION,
            json!({}),
            true,
        ),
        (
            "a released hold whose pod is still being evicted",
            EVICTION,
            json!({"phase": "Released"}),
            true,
        ),
        (
            "a completed hold",
            EVICTION,
            json!({"phase": "Completed"}),
            false,
        ),
        (
            "a hold that another replica just updated",
            EVICTION,
            json!({"lastRequestedAt": just_now}),
            false,
        ),
        ("a dry run", dry_run.as_str(), json!({}), false),
    ];
    for (name, review, status, expects_update) in table {
        let mut webhook = protected_webhook();
        webhook.cache_handover_hold_with(&status);
        webhook.review(EVICTION_PATH, review).await;
        assert_eq!(is_update_queued(&mut webhook), expects_update, "{name}");
        webhook.review(EVICTION_PATH, review).await;
        assert!(
            !is_update_queued(&mut webhook),
            "{name}: at most one update per minute"
        );
    }
    let mut webhook = protected_webhook();
    webhook.cache_handover_hold();
    let mut other: Value = serde_json::from_str(EVICTION).unwrap();
    other["request"]["object"]["deleteOptions"]["preconditions"] =
        json!({"uid": "of another pod of that name"});
    webhook.review(EVICTION_PATH, other.to_string()).await;
    assert!(
        !is_update_queued(&mut webhook),
        "an eviction for another pod UID must not update the hold"
    );
}

#[tokio::test]
async fn last_request_is_flushed_after_the_update_interval() {
    let mut webhook = protected_webhook();
    let now = webhook.handlers.clock.now();
    webhook.cache_handover_hold_with(
        &json!({"lastRequestedAt": now.wall - jiff::SignedDuration::from_secs(2)}),
    );
    webhook.review(EVICTION_PATH, EVICTION).await;
    for (seconds, expects_update) in [(5, false), (60, true)] {
        let uptime = std::time::Duration::from_secs(seconds);
        let later = belay_kube_rules::Moment {
            wall: now.wall + uptime,
            uptime,
        };
        webhook
            .handlers
            .recorder
            .flush_retries(&webhook.handlers.index, later);
        assert_eq!(
            is_update_queued(&mut webhook),
            expects_update,
            "after {seconds} s"
        );
    }
}

#[tokio::test]
async fn standby_entry_holds_but_only_first_entry_warns() {
    let webhook = protected_webhook();
    assert_eq!(
        webhook.review(STANDBY_PATH, EVICTION).await["allowed"],
        false
    );
    webhook.cache_handover_hold();
    let standby = webhook.review(STANDBY_PATH, EVICTION).await;
    assert!(
        standby["allowed"] == true && standby["warnings"].is_null(),
        "{standby}"
    );
    let first = webhook.review(EVICTION_PATH, EVICTION).await;
    assert!(
        first["warnings"].to_string().contains("the hold timed out"),
        "{first}"
    );
}

/// Returns the recorded pod creation, for another revision of `web` and with this affinity.
fn creation(affinity: Option<Value>) -> Value {
    let text = CREATION.replace("rec-6dbcd878fd", "web-6dbcd878fd");
    let mut review: Value = serde_json::from_str(&text).unwrap();
    if let Some(affinity) = affinity {
        review["request"]["object"]["spec"]["affinity"] = affinity;
    }
    review
}

#[tokio::test]
async fn new_pod_avoids_node_of_held_pod_during_handover() {
    let webhook = protected_webhook();
    let review = creation(None);
    let response = webhook.review(PODS_PATH, review.to_string()).await;
    assert!(
        response["patch"].is_null(),
        "without a hold there is nothing to avoid"
    );

    webhook.cache_handover_hold();
    let response = webhook.review(PODS_PATH, review.to_string()).await;
    let pod = patched(&review, &response);
    let terms =
        &pod["spec"]["affinity"]["nodeAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"];
    assert_eq!(
        terms[0]["preference"]["matchExpressions"][0]["values"],
        json!(["node-1"])
    );

    let mut empty = review.clone();
    empty["request"]["object"]
        .as_object_mut()
        .unwrap()
        .remove("spec");
    assert!(
        webhook.review(PODS_PATH, empty.to_string()).await["patch"].is_null(),
        "patched a pod without a spec"
    );
    empty["request"]["object"]["spec"] = json!([]);
    assert!(
        webhook.review(PODS_PATH, empty.to_string()).await["patch"].is_null(),
        "patched a spec that is an array"
    );
    let mut mirror = review.clone();
    mirror["request"]["object"]["metadata"]["annotations"] =
        json!({"kubernetes.io/config.mirror": "x"});
    assert!(
        webhook.review(PODS_PATH, mirror.to_string()).await["patch"].is_null(),
        "patched a mirror pod"
    );
    let mut placed = review.clone();
    placed["request"]["object"]["spec"]["nodeName"] = json!("node-1");
    assert!(
        webhook.review(PODS_PATH, placed.to_string()).await["patch"].is_null(),
        "patched a pod with a nodeName"
    );
}

/// Generates arbitrary JSON, biased toward the keys of an affinity.
fn any_affinity() -> impl Strategy<Value = Value> {
    let key = prop_oneof![
        Just("podAntiAffinity".to_owned()),
        Just("nodeAffinity".to_owned()),
        Just("requiredDuringSchedulingIgnoredDuringExecution".to_owned()),
        Just("preferredDuringSchedulingIgnoredDuringExecution".to_owned()),
        "[a-z~/]{0,4}",
    ];
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i32>().prop_map(Value::from),
        ".{0,5}".prop_map(Value::from),
    ];
    leaf.prop_recursive(5, 40, 4, move |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            proptest::collection::btree_map(key.clone(), inner, 0..4)
                .prop_map(|map| Value::Object(map.into_iter().collect())),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn affinity_patch_always_applies_and_removes_nothing(affinity in any_affinity()) {
        let webhook = protected_webhook();
        webhook.cache_handover_hold();
        let review = creation(Some(affinity.clone()));
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let response = runtime.block_on(webhook.review(PODS_PATH, review.to_string()));
        prop_assert_eq!(&response["allowed"], &json!(true));
        if !response["patch"].is_null() {
            let pod = patched(&review, &response);
            prop_assert!(contains(&pod["spec"]["affinity"], &affinity), "{} lost something of {}", pod, affinity);
        }
    }
}
