use super::*;

#[test]
fn reads_complete_lines_of_the_given_user() {
    let log = std::env::temp_dir().join(format!("belay-audit-{}", std::process::id()));
    let line = |user: &str, subresource: &str| {
        format!(
            r#"{{"verb":"create","user":{{"username":"{user}"}},"userAgent":"kubectl","requestReceivedTimestamp":"2026-01-01T00:00:00.5Z","requestURI":"/api/v1/x?dryRun=All","requestObject":{{"a":1}},"annotations":{{"failed-open.validating.webhook.admission.k8s.io/round_0_index_0":"eviction.hold.belay.dev"}},"objectRef":{{"resource":"pods","subresource":"{subresource}","namespace":"ns","name":"web"}},"responseStatus":{{"code":429,"message":"no"}}}}"#
        )
    };
    let text = [
        line("alice", "eviction"),
        line("bob", ""),
        r#"{"verb":"cre"#.to_owned(),
    ]
    .join("\n");
    std::fs::write(&log, text).unwrap();
    let alice_writes = writes(&log, "ali");
    let (bob_writes, end) =
        writes_since(&log, line("alice", "eviction").len() as u64 + 1, "").unwrap();
    let later = writes_since(&log, end, "").unwrap();
    std::fs::remove_file(&log).unwrap();
    assert_eq!(
        bob_writes
            .iter()
            .map(|write| write.user.as_str())
            .collect::<Vec<_>>(),
        ["bob"]
    );
    assert_eq!(
        later,
        (Vec::new(), end),
        "the incomplete line is left for the next read"
    );
    let expected = Write {
        at: "2026-01-01T00:00:00.5Z".parse().unwrap(),
        completed_at: None,
        user: "alice".into(),
        agent: "kubectl".into(),
        verb: "create".into(),
        resource: "pods/eviction".into(),
        namespace: "ns".into(),
        name: "web".into(),
        code: 429,
        message: "no".into(),
        dry_run: true,
        failed_open: 1,
        body: serde_json::json!({ "a": 1 }),
    };
    assert_eq!(alice_writes.unwrap(), [expected]);
}

#[test]
fn partial_events_are_skipped() {
    let log = std::env::temp_dir().join(format!("belay-audit-partial-{}", std::process::id()));
    let event = |user: &str| {
        format!(
            r#"{EVENT_START}v1","verb":"create","user":{{"username":"{user}"}},"requestReceivedTimestamp":"2026-01-01T00:00:00Z","requestURI":"/"}}"#
        )
    };
    let first = event("alice");
    let truncated = &event("bob")[..60];
    std::fs::write(&log, format!("{first}\n{truncated}{}\n", event("carol"))).unwrap();
    let users = |offset: usize| -> Vec<String> {
        writes_since(&log, offset as u64, "")
            .unwrap()
            .0
            .into_iter()
            .map(|write| write.user)
            .collect()
    };
    let (all, later) = (
        users(0),
        (1..=first.len() + 1).map(users).collect::<Vec<_>>(),
    );
    std::fs::remove_file(&log).unwrap();
    assert_eq!(all, ["alice", "carol"]);
    assert!(later.iter().all(|users| users == &["carol"]), "{later:?}");
}
