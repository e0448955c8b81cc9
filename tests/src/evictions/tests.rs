use serde_json::Value;

use super::*;

fn write(second: i64, user: &str, verb: &str, resource: &str, code: u16) -> Write {
    Write {
        at: Timestamp::from_second(second).unwrap(),
        completed_at: None,
        user: user.into(),
        agent: "kubectl/v1 (linux)".into(),
        verb: verb.into(),
        resource: resource.into(),
        namespace: "ns".into(),
        name: "web".into(),
        code,
        message: String::new(),
        dry_run: false,
        failed_open: 0,
        body: Value::Null,
    }
}

#[test]
fn denials_and_retry_intervals_are_grouped_by_client() {
    let eviction = |second, user, code| write(second, user, "create", "pods/eviction", code);
    let groups = collect(&[
        eviction(0, "alice", 429),
        eviction(1, "bob", 429),
        eviction(5, "alice", 429),
        eviction(7, "alice", 201),
        eviction(9, "alice", 404),
        write(11, "bob", "delete", "pods", 200),
        write(12, "carol", "delete", "pods", 200),
    ]);
    let [alice, bob] = groups.as_slice() else {
        panic!("{groups:?}")
    };
    assert_eq!(
        (alice.answers.len(), alice.denials(), alice.was_allowed()),
        (4, 2, true)
    );
    assert_eq!(alice.agent, "kubectl");
    assert_eq!(alice.waited(), SignedDuration::from_secs(7));
    assert_eq!(alice.reaction_to_denial(), "asked again after 2.0 to 5.0 s");
    assert_eq!(
        (bob.was_allowed(), bob.waited()),
        (false, SignedDuration::ZERO)
    );
    assert_eq!(
        bob.reaction_to_denial(),
        "did not ask again, deleted the pod unasked"
    );
}

#[test]
fn table_has_one_row_per_client_and_pod() {
    let groups = collect(&[write(
        0,
        "system:serviceaccount:a:b",
        "create",
        "pods/eviction",
        201,
    )]);
    let table = Table(&groups).to_string();
    let expected = "who            pod  asked  refused  waited  passed  when refused\n\
                    a:b (kubectl)  web  1      0        0.0 s   yes     was not refused\n";
    assert_eq!(table, expected);
}
