//! Tests of writes against a fake API server on localhost.

use belay_holds::view::hold::{HoldStatus, Phase};
use jiff::Timestamp;

use super::pods::pod_patch;
use super::*;
use belay_client::testing::{ApiServer, RecordedRequest, Reply};
use belay_holds::action::Reference;
use serde_json::json;
use std::time::Duration;

const POD: &str = "PATCH /api/v1/namespaces/ci/pods/w";
const HOLD: &str = "PATCH /apis/belay.dev/v1alpha1/namespaces/ci/evictionholds/w-busy/status";
const OWNER: &str = "DELETE /apis/ci.example/v2/namespaces/ci/runners/r";

fn object(name: &str) -> ObjectRef {
    ObjectRef {
        namespace: "ci".into(),
        name: name.into(),
        uid: format!("uid of {name}"),
        resource_version: "7".into(),
    }
}

fn changes<const N: usize>(changes: [(Key, Option<&str>); N]) -> BTreeMap<Key, Option<String>> {
    changes
        .into_iter()
        .map(|(key, value)| (key, value.map(str::to_owned)))
        .collect()
}

fn patch_pod() -> Action {
    Action::PatchPod {
        pod: object("w"),
        changes: changes([(Key::label("belay.dev/busy"), Some("true"))]),
    }
}

fn update_hold() -> Action {
    Action::UpdateHold {
        hold: object("w-busy"),
        requested_at: Timestamp::UNIX_EPOCH,
        status: HoldStatus {
            phase: Phase::Active,
            ..HoldStatus::default()
        },
    }
}

fn delete_owner(kind: &str, name: &str) -> Action {
    Action::DeleteOwner {
        kind: GroupKind::new("ci.example", kind),
        owner: object(name),
    }
}

/// Returns a reply in which the written object has this resourceVersion.
fn written_pod(version: &str) -> Reply {
    Reply::Json(
        json!({"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1",
        "metadata": {"name": "w", "uid": "uid of w", "resourceVersion": version}}),
    )
}

fn written_hold(version: &str) -> Reply {
    Reply::Json(
        json!({"kind": "EvictionHold", "apiVersion": "belay.dev/v1alpha1",
        "metadata": {"name": "w-busy", "uid": "uid of w-busy", "resourceVersion": version},
        "spec": {"victim": {"name": "w", "uid": "p"}, "reason": "Busy", "requestedAt": "2026-11-30T12:00:00Z",
            "deadline": "2026-11-30T18:00:00Z"}}),
    )
}

/// A leader's applier, connected to a fake API server with fixed replies.
struct Fixture {
    api: ApiServer,
    applier: Arc<Applier>,
    leadership: Arc<Leadership>,
    metrics: Arc<Metrics>,
}

async fn start_fixture<const N: usize>(replies: [(&'static str, Reply); N]) -> Fixture {
    let replies_by_request = BTreeMap::from(replies);
    let api = ApiServer::start(move |request: &RecordedRequest| {
        replies_by_request
            .get(request.method_and_path.as_str())
            .cloned()
            .unwrap_or(Reply::Status(404, "there is no such thing"))
    })
    .await;
    let (applier, leadership, metrics) = crate::testing::leading_applier(
        &api,
        api.resources(&[("ci.example", "Runner"), ("ci.example", "Pool")])
            .await,
        Some("belay-controller-0"),
    );
    Fixture {
        api,
        applier,
        leadership,
        metrics,
    }
}

impl Fixture {
    async fn perform_one(&self, action: Action) -> Result<(), ApplyError> {
        self.applier.perform(&[action]).await.1
    }

    /// Returns whether exactly one write of this kind had this result.
    fn counted(&self, kind: &str, result: &str) -> bool {
        let line = format!("belay_writes_total{{kind=\"{kind}\",result=\"{result}\"}} 1");
        self.metrics
            .encode()
            .unwrap()
            .lines()
            .any(|one| one == line)
    }
}

const NOTE_REQUEST: &str = "PATCH /apis/belay.dev/v1alpha1/namespaces/ci/evictionholds/w/status";

#[tokio::test]
async fn last_requested_at_has_no_version_precondition() {
    let fixture = start_fixture([(NOTE_REQUEST, written_hold("9"))]).await;
    let at = Timestamp::from_second(1_796_047_200).unwrap();
    holds::note_request(&fixture.api.client, "ci", "w", "uid of w", at)
        .await
        .unwrap();
    let expected = json!({"metadata": {"uid": "uid of w"}, "status": {"lastRequestedAt": "2026-11-30T14:00:00Z"}});
    assert_eq!(fixture.api.take_requests()[0].body, expected);
}

#[test]
fn pod_patch_has_preconditions_and_only_changed_maps() {
    let preconditions = json!({"uid": "uid of w", "resourceVersion": "7"});
    let expected_patch = |extra_metadata: serde_json::Value| {
        let mut meta = preconditions.clone();
        meta.as_object_mut()
            .unwrap()
            .extend(extra_metadata.as_object().unwrap().clone());
        json!({ "metadata": meta })
    };
    let table = [
        ("no changes", changes([]), expected_patch(json!({}))),
        (
            "annotations alone",
            changes([
                (Key::annotation("a.example/x"), Some("1")),
                (Key::annotation("gone"), None),
            ]),
            expected_patch(json!({"annotations": {"a.example/x": "1", "gone": null}})),
        ),
        (
            "labels alone",
            changes([(Key::label("l"), None)]),
            expected_patch(json!({"labels": {"l": null}})),
        ),
        (
            "a label and an annotation with the same key",
            changes([
                (Key::label("x"), Some("label")),
                (Key::annotation("x"), Some("annotation")),
            ]),
            expected_patch(json!({"labels": {"x": "label"}, "annotations": {"x": "annotation"}})),
        ),
    ];
    for (name, changes, expected) in table {
        assert_eq!(pod_patch(&object("w"), &changes), expected, "{name}");
    }
}

#[tokio::test]
async fn pod_patch_is_one_write_and_returns_superseded_version() {
    let fixture = start_fixture([(POD, written_pod("8"))]).await;
    let (superseded, result) = fixture.applier.perform(&[patch_pod()]).await;
    result.unwrap();
    assert_eq!(
        superseded,
        [Superseded {
            uid: "uid of w".into(),
            version: "7".into()
        }]
    );
    let expected = RecordedRequest {
        method_and_path: POD.into(),
        query: BTreeMap::from([("fieldManager".into(), "belay".into())]),
        content_type: "application/merge-patch+json".into(),
        body: json!({"metadata": {"uid": "uid of w", "resourceVersion": "7", "labels": {"belay.dev/busy": "true"}}}),
    };
    assert_eq!(fixture.api.take_requests(), [expected]);
    assert!(fixture.counted("Pod", "Ok"));

    let unchanged = self::start_fixture([(POD, written_pod("7"))]).await;
    assert_eq!(
        unchanged.applier.perform(&[patch_pod()]).await.0,
        [],
        "a write that changes nothing supersedes nothing"
    );
}

#[tokio::test]
async fn sequence_stops_at_first_failure_and_reports_earlier_writes() {
    let fixture = start_fixture([
        (POD, written_pod("8")),
        (HOLD, Reply::Status(500, "etcdserver: no leader")),
    ])
    .await;
    let (superseded, result) = fixture
        .applier
        .perform(&[patch_pod(), update_hold(), delete_owner("Runner", "r")])
        .await;
    let error = result.unwrap_err();
    assert_eq!((error.label(), error.is_benign()), ("Unreachable", false));
    assert_eq!(
        error.to_string(),
        "the API request for EvictionHold ci/w-busy failed: etcdserver: no leader"
    );
    assert_eq!(superseded.len(), 1, "only the pod was written");
    let requests: Vec<_> = fixture
        .api
        .take_requests()
        .into_iter()
        .map(|asked| asked.method_and_path)
        .collect();
    assert_eq!(requests, [POD, HOLD]);
    assert!(fixture.counted("Pod", "Ok") && fixture.counted("EvictionHoldStatus", "Unreachable"));
}

#[tokio::test]
async fn owner_deletion_has_only_uid_precondition() {
    let deleted = Reply::Json(
        json!({"kind": "Status", "apiVersion": "v1", "status": "Success", "metadata": {}}),
    );
    let fixture = start_fixture([(OWNER, deleted)]).await;
    fixture
        .perform_one(delete_owner("Runner", "r"))
        .await
        .unwrap();
    let requests = fixture.api.take_requests();
    assert_eq!(
        (requests.len(), requests[0].method_and_path.as_str()),
        (1, OWNER),
        "one request, to the served version"
    );
    assert_eq!(
        requests[0].body["preconditions"],
        json!({"uid": "uid of r"})
    );
}

#[tokio::test]
async fn deleting_missing_or_replaced_owner_succeeds() {
    let table = [
        (Reply::Status(404, "runners \"r\" not found"), "Gone"),
        (
            Reply::Status(409, "the UID in the precondition does not match"),
            "Conflict",
        ),
    ];
    for (reply, label) in table {
        let fixture = start_fixture([(OWNER, reply), (HOLD, written_hold("8"))]).await;
        let (superseded, result) = fixture
            .applier
            .perform(&[delete_owner("Runner", "r"), update_hold()])
            .await;
        result.unwrap();
        assert_eq!(superseded.len(), 1, "the sequence continues");
        assert!(
            fixture.counted("Owner", label),
            "the metric still reports {label}"
        );
    }
}

#[tokio::test]
async fn owner_deletion_error_includes_name_and_reason() {
    let fixture = start_fixture([(OWNER, Reply::Status(403, "runners \"r\" is forbidden"))]).await;
    let error = fixture
        .perform_one(delete_owner("Runner", "r"))
        .await
        .unwrap_err();
    assert_eq!(error.label(), "Forbidden");
    let text = "missing permission for Runner.ci.example ci/r: runners \"r\" is forbidden; grant it in the chart's RBAC";
    assert_eq!(error.to_string(), text);
    fixture.api.take_requests();

    for (kind, name) in [("Job", "j"), ("Pool", "p")] {
        let error = fixture
            .perform_one(delete_owner(kind, name))
            .await
            .unwrap_err();
        assert_eq!((error.label(), error.is_benign()), ("Refused", false));
        let text = format!(
            "the API server rejected the request for {kind}.ci.example ci/{name}: the API server does not serve this \
             kind as a namespaced resource"
        );
        assert_eq!(
            error.to_string(),
            text,
            "the kind is not served, or is cluster-scoped"
        );
    }
    assert_eq!(
        fixture.api.take_requests(),
        [],
        "no request is sent for these kinds"
    );
}

#[tokio::test]
async fn follower_does_not_write() {
    let fixture = start_fixture([(POD, written_pod("8"))]).await;
    for stop in [Leadership::lose, Leadership::expire] {
        fixture.leadership.win();
        stop(&fixture.leadership);
        for action in [patch_pod(), update_hold(), delete_owner("Runner", "r")] {
            let error = fixture.perform_one(action).await.unwrap_err();
            assert_eq!((error.label(), error.is_benign()), ("NotLeading", true));
        }
    }
    assert_eq!(fixture.api.take_requests(), []);
}

#[tokio::test]
async fn hold_update_and_delete_have_preconditions() {
    let delete = "DELETE /apis/belay.dev/v1alpha1/namespaces/ci/evictionholds/w-busy";
    let deleted = Reply::Json(
        json!({"kind": "Status", "apiVersion": "v1", "status": "Success", "metadata": {}}),
    );
    let fixture = start_fixture([(HOLD, written_hold("8")), (delete, deleted)]).await;
    fixture.perform_one(update_hold()).await.unwrap();
    fixture
        .perform_one(Action::DeleteHold {
            hold: object("w-busy"),
        })
        .await
        .unwrap();
    let requests = fixture.api.take_requests();
    assert_eq!(requests[0].method_and_path, HOLD);
    assert_eq!(
        requests[0].body["metadata"],
        json!({"uid": "uid of w-busy", "resourceVersion": "7"})
    );
    assert_eq!(
        (
            &requests[0].body["status"]["phase"],
            &requests[0].body["status"]["releasedAt"]
        ),
        (&json!("Active"), &json!(null))
    );
    let expected = json!({"uid": "uid of w-busy", "resourceVersion": "7"});
    assert_eq!(
        (
            requests[1].method_and_path.as_str(),
            &requests[1].body["preconditions"]
        ),
        (delete, &expected)
    );
}

#[tokio::test]
async fn event_has_field_path_and_does_not_block_writes() {
    let event = Action::Event(Event {
        namespace: "ci".into(),
        regarding: Reference::pod("w", "uid of w"),
        related: Some(Reference::pod_metadata_key(
            "w",
            "uid of w",
            &Key::label("belay.dev/busy"),
        )),
        warning: true,
        reason: "HintConflict",
        action: "Yield",
        note: "Somebody else changed it".into(),
    });
    let create_event = "POST /apis/events.k8s.io/v1/namespaces/ci/events";
    let fixture = start_fixture([
        (create_event, Reply::Status(403, "events is forbidden")),
        (POD, written_pod("8")),
    ])
    .await;
    fixture
        .applier
        .perform(&[event, patch_pod()])
        .await
        .1
        .unwrap();
    let mut requests = Vec::new();
    let wait_for_both = async {
        while requests.len() < 2 {
            requests.append(&mut fixture.api.take_requests());
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), wait_for_both)
        .await
        .expect("the Event is not written");
    let event_request = requests
        .iter()
        .find(|asked| asked.method_and_path == create_event)
        .expect("an Event");
    let body = &event_request.body;
    assert_eq!(
        (&body["type"], &body["reason"], &body["action"]),
        (&json!("Warning"), &json!("HintConflict"), &json!("Yield"))
    );
    assert_eq!(
        (&body["note"], &body["reportingInstance"]),
        (
            &json!("Somebody else changed it"),
            &json!("belay-controller-0")
        )
    );
    let reference = |field: Option<&str>| {
        let mut reference = json!({"apiVersion": "v1", "kind": "Pod", "namespace": "ci", "name": "w", "uid": "uid of w"});
        if let Some(field) = field {
            reference["fieldPath"] = json!(field);
        }
        reference
    };
    assert_eq!(body["regarding"], reference(None));
    assert_eq!(
        body["related"],
        reference(Some("metadata.labels[belay.dev/busy]"))
    );
}

#[test]
fn api_errors_are_classified() {
    let table = [
        (409, "the object has been modified", "Conflict"),
        (
            410,
            "the provided continue parameter is too old",
            "Conflict",
        ),
        (404, "pods \"w\" not found", "Gone"),
        (
            422,
            "metadata.uid: Invalid value: field is immutable",
            "Gone",
        ),
        (422, "metadata.labels: Invalid value", "Refused"),
        (400, "the body cannot be read", "Refused"),
        (401, "Unauthorized", "Forbidden"),
        (403, "pods is forbidden", "Forbidden"),
        (
            403,
            "pods \"w\" is forbidden: not yet ready to handle request",
            "Unreachable",
        ),
        (429, "too many requests", "Unreachable"),
        (500, "etcdserver: request timed out", "Unreachable"),
        (503, "the server is shutting down", "Unreachable"),
    ];
    for (code, message, expected) in table {
        let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "message": message,
            "reason": "", "metadata": {}});
        let status = serde_json::from_value(status).unwrap();
        let error = ApplyError::from_kube(kube::Error::Api(status), "Pod ci/w".into());
        assert_eq!(error.label(), expected, "{code} {message}");
        assert!(error.to_string().contains("Pod ci/w"), "{error}");
    }
}

#[test]
fn missing_permission_is_recognized_for_each_verb() {
    for verb in [
        "get", "list", "watch", "create", "update", "patch", "delete",
    ] {
        let error = ApplyError::Forbidden {
            object: "Pod ci/w".into(),
            message: format!(r#"pods "w" is forbidden: User "me" cannot {verb} resource "pods""#),
        };
        assert!(error.is_missing_permission(), "{verb}");
    }
}

#[tokio::test]
async fn denial_by_own_policy_is_transient_only_after_the_start() {
    let fixture = start_fixture([]).await;
    let classify = async |denial: &str| {
        let message = format!(
            "ValidatingAdmissionPolicy 'limits' with binding 'limits' denied request: {denial}"
        );
        let error = kube::Error::Api(Box::new(kube::core::Status {
            code: 403,
            message,
            ..Default::default()
        }));
        fixture
            .applier
            .write::<()>("Pod", "Pod ci/w".to_owned(), async { Err(error) })
            .await
            .unwrap_err()
            .label()
    };
    tokio::time::pause();
    assert_eq!(classify("Belay may not change owners").await, "Unreachable");
    assert_eq!(classify("every change needs a ticket").await, "Forbidden");
    tokio::time::advance(POLICY_UPDATE_WINDOW).await;
    assert_eq!(classify("Belay may not change owners").await, "Forbidden");
}
