//! Tests that new pods list Belay as an eviction responder if the API server serves `lifecycle.k8s.io`.

use belay_holds::lifecycle::{self, PRIORITY, RESPONDER};
use proptest::prelude::*;

use super::*;
use belay_client::watch::discovery::ServedKind;
use belay_webhook::PODS_PATH;

/// A busy rule that selects the recorded pod.
const RULES: &str = "
- name: rec
  podSelector: {matchLabels: {app: rec}}
  states: [{state: Busy, when: 'true'}]
";

/// Returns a webhook that has the protected Deployment `web` in its cache.
fn protected_webhook(config: &str) -> Webhook {
    let webhook = hint_webhook(&testing::config(config));
    webhook.cache_deployment();
    enable_lifecycle_api(&webhook);
    webhook
}

fn webhook_with_rule() -> Webhook {
    let webhook = hint_webhook(&testing::config_with_rules(RULES));
    enable_lifecycle_api(&webhook);
    webhook
}

/// Marks the lifecycle API's Evictions as served.
fn enable_lifecycle_api(webhook: &Webhook) {
    let served = ServedKind::new(&lifecycle::eviction(), lifecycle::VERSION, "evictions");
    webhook
        .handlers
        .resources
        .set(&lifecycle::eviction(), Some(served));
}

/// Returns the number of pods that got the responder entry.
fn responders_added(webhook: &Webhook) -> String {
    webhook.counter("belay_pods_given_responder_total")
}

/// Posts the review and returns the pod as it would be created.
async fn create(webhook: &Webhook, path: &str, review: &Value) -> Value {
    let response = webhook.review(path, review.to_string()).await;
    assert_eq!(response["allowed"], true);
    if response["patch"].is_null() {
        review["request"]["object"].clone()
    } else {
        patched(review, &response)
    }
}

/// Returns the recorded pod creation for a pod of `web`, with its request modified by the closure.
fn web_pod_creation(modify: impl FnOnce(&mut Value)) -> Value {
    let mut review: Value =
        serde_json::from_str(&CREATION.replace("rec-6dbcd878fd", "web-6dbcd878fd")).unwrap();
    modify(&mut review["request"]);
    review
}

fn entry() -> Value {
    json!({"name": RESPONDER, "priority": PRIORITY})
}

#[tokio::test]
async fn protected_pod_gets_responder_entry() {
    let webhook = protected_webhook("");
    let review = web_pod_creation(|_| {});
    let mut expected = review["request"]["object"].clone();
    expected["spec"]["evictionResponders"] = json!([entry()]);
    assert_eq!(
        create(&webhook, PODS_PATH, &review).await,
        expected,
        "the patch must add only the responder entry"
    );
    assert_eq!(responders_added(&webhook), "1");

    let dry = web_pod_creation(|request| request["dryRun"] = json!(true));
    assert_eq!(
        create(&webhook, PODS_PATH, &dry).await,
        expected,
        "a dry run must get the same patch"
    );
    assert_eq!(responders_added(&webhook), "1");

    webhook.cache_handover_hold();
    let replacement = create(&webhook, PODS_PATH, &review).await;
    assert_eq!(replacement["spec"]["evictionResponders"], json!([entry()]));
    assert!(
        replacement["spec"]["affinity"]["nodeAffinity"].is_object(),
        "expected a node affinity too: {replacement}"
    );
}

#[tokio::test]
async fn pod_selected_by_rule_gets_responder_entry_once() {
    let webhook = webhook_with_rule();
    let review: Value = serde_json::from_str(CREATION).unwrap();
    let created = create(&webhook, BUSY_PATH, &review).await;
    assert_eq!(created["spec"]["evictionResponders"], json!([entry()]));
    assert!(
        created["metadata"]["annotations"]["belay.dev/managed"].is_string(),
        "{created}"
    );
    let mut again = review.clone();
    again["request"]["object"] = created.clone();
    assert_eq!(
        create(&webhook, BUSY_PATH, &again).await,
        created,
        "a reinvocation must add nothing"
    );
    assert_eq!(responders_added(&webhook), "1");
}

#[tokio::test]
async fn other_pods_get_no_responder_entry() {
    let mirror = |request: &mut Value| {
        request["object"]["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "x"});
    };
    let grouped = |request: &mut Value| {
        request["object"]["spec"]["schedulingGroup"] = json!({"podGroupName": "g"});
    };
    let ten_responders: Value = (0..10)
        .map(|number| json!({"name": format!("a.io/{number}"), "priority": 2000}))
        .collect();
    let full = move |request: &mut Value| {
        request["object"]["spec"]["evictionResponders"] = ten_responders.clone();
    };
    let elsewhere = |request: &mut Value| request["namespace"] = json!("other");
    let excluded = "evictionHold: {excludedNamespaces: [default]}\n";
    let table: [(&str, &str, Value); 8] = [
        ("a mirror pod", "", web_pod_creation(mirror)),
        ("a pod of a PodGroup", "", web_pod_creation(grouped)),
        (
            "a pod that already has ten responders",
            "",
            web_pod_creation(full),
        ),
        (
            "a pod of a Deployment of another namespace",
            "",
            web_pod_creation(elsewhere),
        ),
        (
            "a pod of another Deployment",
            "",
            serde_json::from_str(CREATION).unwrap(),
        ),
        (
            "a pod of no Deployment",
            "",
            web_pod_creation(|request| {
                request["object"]["metadata"]["ownerReferences"] = json!([]);
            }),
        ),
        (
            "a pod in an excluded namespace",
            excluded,
            web_pod_creation(|_| {}),
        ),
        (
            "eviction holds are disabled",
            "evictionHold: {enabled: false}\n",
            web_pod_creation(|_| {}),
        ),
    ];
    for (name, config, review) in table {
        let created = create(&protected_webhook(config), PODS_PATH, &review).await;
        assert_eq!(created, review["request"]["object"], "{name}");
    }
    let unserved = protected_webhook("");
    unserved
        .handlers
        .resources
        .set(&lifecycle::eviction(), None);
    let review = web_pod_creation(|_| {});
    assert_eq!(
        create(&unserved, PODS_PATH, &review).await,
        review["request"]["object"],
        "the API is not served"
    );
    let table = [
        (
            "a mirror pod",
            serde_json::from_str::<Value>(CREATION).map(|mut review| {
                mirror(&mut review["request"]);
                review
            }),
        ),
        (
            "a pod in an excluded namespace",
            serde_json::from_str::<Value>(CREATION).map(|mut review| {
                review["request"]["namespace"] = json!("kube-system");
                review
            }),
        ),
    ];
    for (name, review) in table {
        let created = create(&webhook_with_rule(), BUSY_PATH, &review.unwrap()).await;
        assert!(created["spec"]["evictionResponders"].is_null(), "{name}");
    }
}

/// Generates valid and invalid values of `evictionResponders`.
fn any_responders() -> impl Strategy<Value = Value> {
    let responder = prop_oneof![
        3 => "[a-z]{1,2}".prop_map(|name| json!({"name": format!("{name}.io/x"), "priority": 2000})),
        1 => Just(json!({"name": RESPONDER, "priority": 7})),
        1 => Just(json!("x")),
        1 => Just(Value::Null),
    ];
    prop_oneof![
        4 => proptest::collection::vec(responder, 0..13).prop_map(Value::from),
        1 => Just(Value::Null),
        1 => Just(json!({})),
        1 => Just(json!("x")),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_patch_always_applies_and_only_adds_one_entry(responders in any_responders(), by_rule in any::<bool>()) {
        let (webhook, path, mut review) = if by_rule {
            (webhook_with_rule(), BUSY_PATH, serde_json::from_str(CREATION).unwrap())
        } else {
            (protected_webhook(""), PODS_PATH, web_pod_creation(|_| {}))
        };
        review["request"]["object"]["spec"]["evictionResponders"] = responders.clone();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let created = runtime.block_on(create(&webhook, path, &review));
        let (before, after) = (responders.as_array().cloned(), &created["spec"]["evictionResponders"]);
        match (before, after.as_array()) {
            (Some(before), Some(after)) => {
                prop_assert!(after.starts_with(&before) && after.len() <= before.len() + 1, "{:?}", after);
                prop_assert!(after.len() == before.len() || (after.len() <= 10 && after.last() == Some(&entry())));
            }
            (None, Some(after)) => prop_assert!(responders.is_null() && after == &[entry()], "{:?}", after),
            (_, None) => prop_assert_eq!(after, &responders),
        }
    }
}
