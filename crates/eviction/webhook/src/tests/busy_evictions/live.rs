//! Tests for the live read that confirms that a pod is idle.

use super::*;
use belay_client::watch::discovery::Resources;

#[tokio::test]
#[expect(clippy::too_many_lines, reason = "one table of cases")]
async fn idle_pod_is_rechecked_live_before_eviction() {
    let owner = |status: Value| (OWNER, Reply::Json(runner("r-1", &status)));
    let online = || owner(json!({"phase": "Online"}));
    let no_linked = || (LINKED, list(&[]));
    let mut stale_job = runner("r-1", &json!({"phase": "Online", "job": 7}));
    stale_job["metadata"]["managedFields"] = json!([{"manager": "listener", "operation": "Update", "time": ago(700),
        "fieldsType": "FieldsV1", "fieldsV1": {"f:status": {"f:job": {}}}}]);
    let mut terminating = runner("r-1", &json!({"phase": "Online"}));
    terminating["metadata"]["deletionTimestamp"] = json!(ago(0));
    let live_pod = |annotations: Value| (POD, Reply::Json(pod("p", &runner_ref(), &annotations)));
    let recreated_pod = Reply::Json(pod("p-2", &runner_ref(), &json!({"work": ""})));
    let failed = Reply::Status(500, "etcdserver: request timed out");
    let forbidden = Reply::Status(403, "pods is forbidden");
    let intermediate = || (SET, Reply::Json(set()));
    let table = [
        (
            "still idle, so its owner is retired",
            RUNNER,
            vec![online(), no_linked()],
            "Hold OwnerRetiring",
        ),
        (
            "a job was assigned",
            RUNNER,
            vec![owner(json!({"phase": "Online", "job": 7})), no_linked()],
            "Hold PodBusy",
        ),
        (
            "the job predates the pod",
            RUNNER,
            vec![(OWNER, Reply::Json(stale_job)), no_linked()],
            "Hold OwnerRetiring",
        ),
        (
            "a linked pod was created",
            RUNNER,
            vec![online(), (LINKED, list(&[job(1, "Pending")]))],
            "Hold PodBusy",
        ),
        (
            "the linked pod failed",
            RUNNER,
            vec![online(), (LINKED, list(&[job(1, "Failed")]))],
            "Hold OwnerRetiring",
        ),
        (
            "the linked pod predates the pod",
            RUNNER,
            vec![online(), (LINKED, list(&[job(700, "Running")]))],
            "Hold OwnerRetiring",
        ),
        (
            "the owner is starting",
            RUNNER,
            vec![owner(json!({"phase": "Starting"})), no_linked()],
            "Hold PodStarting",
        ),
        (
            "the owner is done",
            RUNNER,
            vec![owner(json!({"phase": "Done"})), no_linked()],
            "Allow Idle",
        ),
        (
            "the owner is terminating",
            RUNNER,
            vec![(OWNER, Reply::Json(terminating)), no_linked()],
            "Hold OwnerRetiring",
        ),
        (
            "the owner was deleted",
            RUNNER,
            vec![no_linked()],
            "Hold PodStateUnknown",
        ),
        (
            "the owner was recreated with another UID",
            RUNNER,
            vec![
                (
                    OWNER,
                    Reply::Json(runner("r-2", &json!({"phase": "Online"}))),
                ),
                no_linked(),
            ],
            "Hold PodStateUnknown",
        ),
        (
            "the owner cannot be read",
            RUNNER,
            vec![(OWNER, failed.clone()), no_linked()],
            "Hold PodStateUnknown",
        ),
        (
            "listing linked pods is forbidden",
            RUNNER,
            vec![online(), (LINKED, forbidden)],
            "Hold PodStateUnknown",
        ),
        (
            "indirect owner is idle",
            MEMBER,
            vec![intermediate(), (POOL, Reply::Json(pool(false)))],
            "Allow Idle",
        ),
        (
            "indirect owner is busy",
            MEMBER,
            vec![intermediate(), (POOL, Reply::Json(pool(true)))],
            "Hold PodBusy",
        ),
        (
            "intermediate owner is gone",
            MEMBER,
            vec![(POOL, Reply::Json(pool(false)))],
            "Hold PodStateUnknown",
        ),
        (
            "the pod is still idle",
            PLAIN,
            vec![live_pod(json!({}))],
            "Allow Idle",
        ),
        (
            "the pod became busy",
            PLAIN,
            vec![live_pod(json!({"work": ""}))],
            "Hold PodBusy",
        ),
        ("the pod was deleted", PLAIN, vec![], "Allow Idle"),
        (
            "a busy pod with another UID has the name",
            PLAIN,
            vec![(POD, recreated_pod)],
            "Allow Idle",
        ),
        (
            "the pod cannot be read",
            PLAIN,
            vec![(POD, failed.clone())],
            "Hold PodStateUnknown",
        ),
        (
            "the owner cannot be read, and onUnknown is Idle",
            EASY,
            vec![(OWNER, failed)],
            "Allow Idle",
        ),
    ];
    for (name, rule, replies, expected) in table {
        let api = api(&replies).await;
        let mut webhook = webhook_with_rules(Some(&api)).await;
        webhook.cache_idle_pod(rule);
        let (decision, response) = webhook.evict(EVICTION).await;
        assert_eq!(decision, expected, "{name}: {response}");
        let workload = match (rule, expected) {
            // If the owner is not found, the hold refers to the pod's direct controller.
            (MEMBER, "Hold PodStateUnknown") => "Set.apps s s-1",
            (MEMBER, _) => "Pool.ci.example p pool-1",
            _ => "Runner.ci.example r r-1",
        };
        let expected = match expected {
            "Hold OwnerRetiring" => vec![("Retire", workload.to_owned())],
            "Allow Idle" => vec![],
            _ => vec![("Busy", workload.to_owned())],
        };
        assert_eq!(webhook.recorded(), expected, "{name}");
    }
}

#[tokio::test]
async fn denial_explains_why_live_read_failed() {
    let failing = (OWNER, Reply::Status(500, "etcdserver: request timed out"));
    let (failing, hanging) = (
        api(&[failing, (LINKED, list(&[]))]).await,
        api(&[(OWNER, Reply::Hang), (LINKED, list(&[]))]).await,
    );
    let kinds = [("ci.example", "Runner")];
    let short_timeout_reader =
        LiveReader::new(hanging.client.clone(), hanging.resources(&kinds).await);
    let table = [
        (
            webhook_with_rules(Some(&failing)).await,
            "etcdserver: request timed out",
        ),
        (
            webhook_with_rules(None).await,
            "no connection to an API server",
        ),
        (
            webhook_with_rules_and("", None, |handlers| {
                handlers.live = Some(short_timeout_reader);
            })
            .await,
            "the API server did not respond in time",
        ),
    ];
    for (mut webhook, expected_message) in table {
        webhook.cache_idle_pod(RUNNER);
        let (decision, response) = webhook.evict(EVICTION).await;
        assert_eq!(decision, "Hold PodStateUnknown", "{expected_message}");
        assert!(
            message(&response).contains(expected_message)
                && message(&response).contains("treated as busy"),
            "{response}"
        );
        assert_eq!(
            webhook.recorded(),
            [("Busy", "Runner.ci.example r r-1".into())],
            "{expected_message}"
        );
    }
}

#[tokio::test]
async fn only_the_inputs_of_the_rule_are_read() {
    let linked = || {
        (
            LINKED.to_owned(),
            vec![
                ("labelSelector", "job-of=web-d7f965486-ppzlz"),
                // Finished pods must not crowd running pods out of the page.
                (
                    "fieldSelector",
                    "status.phase!=Succeeded,status.phase!=Failed",
                ),
                ("limit", "50"),
            ],
        )
    };
    let plain = |request: &str| (request.to_owned(), vec![]);
    let table = [
        (RUNNER, vec![plain(OWNER), linked()]),
        (MEMBER, vec![plain(SET), plain(POOL)]),
        (PLAIN, vec![plain(POD)]),
        (EASY, vec![plain(OWNER)]),
    ];
    for (rule, expected) in table {
        let owner = (
            OWNER,
            Reply::Json(runner("r-1", &json!({"phase": "Online"}))),
        );
        let api = api(&[
            owner,
            (LINKED, list(&[])),
            (SET, Reply::Json(set())),
            (POOL, Reply::Json(pool(false))),
        ])
        .await;
        let webhook = webhook_with_rules(Some(&api)).await;
        webhook.cache_idle_pod(rule);
        webhook.evict(EVICTION).await;
        let expected: Vec<_> = expected
            .into_iter()
            .map(|(request, query)| {
                let query = query
                    .into_iter()
                    .map(|(key, value)| (key.to_owned(), value.to_owned()))
                    .collect();
                RecordedRequest {
                    method_and_path: request,
                    query,
                    ..RecordedRequest::default()
                }
            })
            .collect();
        let mut requests = api.take_requests();
        // Independent reads are concurrent, so their order varies.
        requests.sort_by_key(|one| {
            expected
                .iter()
                .position(|other| other.method_and_path == one.method_and_path)
        });
        assert_eq!(requests, expected);
    }
}

#[tokio::test]
async fn unserved_owner_kind_is_treated_as_missing_owner() {
    let api = api(&[(LINKED, list(&[]))]).await;
    let webhook = webhook_with_rules_and("", Some(&api), |handlers| {
        handlers.live = Some(LiveReader::new(api.client.clone(), Resources::default()));
    })
    .await;
    webhook.cache_idle_pod(RUNNER);
    assert_eq!(webhook.evict(EVICTION).await.0, "Hold PodStateUnknown");
    assert!(
        api.take_requests()
            .iter()
            .all(|request| request.method_and_path == LINKED)
    );
}
