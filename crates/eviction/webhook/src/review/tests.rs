use super::*;

#[test]
fn eviction_bodies_of_all_clients_are_parsed() {
    let table = [
        (
            "kubectl drain --dry-run=server sets it only in the body",
            r#"{"deleteOptions":{"dryRun":["All"]}}"#,
            true,
            None,
        ),
        (
            "policy/v1beta1 without a namespace",
            r#"{"apiVersion":"policy/v1beta1","metadata":{"name":"x"}}"#,
            false,
            None,
        ),
        (
            "Karpenter sends the UID",
            r#"{"deleteOptions":{"preconditions":{"uid":"u-1"}}}"#,
            false,
            Some("u-1"),
        ),
        (
            "an empty dryRun list is not a dry run",
            r#"{"deleteOptions":{"dryRun":[]}}"#,
            false,
            None,
        ),
        (
            "metadata and deleteOptions are null",
            r#"{"metadata":null,"deleteOptions":null}"#,
            false,
            None,
        ),
    ];
    for (name, body, dry_run, uid) in table {
        let eviction: Eviction<'_> = serde_json::from_str(body).expect(name);
        assert_eq!(
            (eviction.is_dry_run(), eviction.uid()),
            (dry_run, uid),
            "{name}"
        );
    }
}

#[test]
fn request_requires_only_uid() {
    let review = Review::parse(br#"{"request":{"uid":"u","escaped":"\u0041"}}"#).unwrap();
    let request = review.request.unwrap();
    assert_eq!(
        (&*request.uid, request.user(), request.dry_run),
        ("u", "", None)
    );
    let escaped =
        Review::parse(br#"{"request":{"uid":"\u0041b","userInfo":{"username":"\u0043"}}}"#)
            .unwrap();
    let request = escaped.request.unwrap();
    assert_eq!((&*request.uid, request.user()), ("Ab", "C"));
}

#[test]
fn every_field_of_a_recorded_review_is_read() {
    let text = include_str!(
        "../../../../../tests/fixtures/admission-reviews/pod-eviction-by-kubectl-drain.json"
    );
    let review = Review::parse(text.as_bytes()).unwrap();
    assert!(!format!("{review:?}").contains("None"), "{review:?}");
}

#[test]
fn echoed_version_and_uid_are_escaped() {
    let wire: serde_json::Value =
        serde_json::from_slice(&AdmissionResponse::default().encode(Some("v\"2"), "\\")).unwrap();
    let response = serde_json::json!({"uid": "\\", "allowed": true});
    assert_eq!(
        wire,
        serde_json::json!({"apiVersion": "v\"2", "kind": "AdmissionReview", "response": response})
    );
}

#[test]
fn denial_has_the_shape_of_a_pdb_denial() {
    let answer = AdmissionResponse {
        denial: Some(Denial {
            message: "belay: holding web".into(),
            cause: "ReplacementStarting",
            awaited: "replacement web-2 is starting".into(),
            retry_after_seconds: None,
        }),
        ..AdmissionResponse::default()
    };
    let wire: serde_json::Value = serde_json::from_slice(&answer.encode(None, "u")).unwrap();
    let expected = serde_json::json!({
        "kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1",
        "response": {"uid": "u", "allowed": false, "status": {
            "status": "Failure", "code": 429, "reason": "TooManyRequests", "message": "belay: holding web",
            "details": {"causes": [{"reason": "ReplacementStarting", "message": "replacement web-2 is starting"}]},
        }},
    });
    assert_eq!(wire, expected);
}

#[test]
fn allowed_response_includes_warnings_and_patch() {
    let answer = AdmissionResponse {
        patch: vec![belay_holds::operation::add(&["a"], 1.into())],
        ..AdmissionResponse::allow_with_warning("belay: look".into())
    };
    let wire: serde_json::Value =
        serde_json::from_slice(&answer.encode(Some("admission.k8s.io/v1"), "u")).unwrap();
    let patch = BASE64_STANDARD.encode(r#"[{"op":"add","path":"/a","value":1}]"#);
    assert_eq!(
        wire["response"],
        serde_json::json!({"uid": "u", "allowed": true, "warnings": ["belay: look"], "patchType": "JSONPatch", "patch": patch})
    );
}
