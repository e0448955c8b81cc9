use super::*;
use crate::progress::digest;

#[test]
fn crashed_run_of_version_0_4_0_continues_at_its_claim() {
    let now = Timestamp::UNIX_EPOCH + SignedDuration::from_hours(30);
    let selected = ["c", "a", "b"].map(String::from);
    let finished = |command: String, age_hours: i64| {
        let claim = Claim {
            command,
            renewed_at: now - SignedDuration::from_hours(age_hours),
            ..Claim::default()
        };
        finished_by_old_version(
            &Claims::from([("c".to_owned(), claim)]),
            &NodeSelection::All,
            "true",
            &selected,
            now,
        )
    };
    // Version 0.4.0 wrote this for `--all --exec true`.
    let old = || "d82a27483424b8bb".to_owned();
    assert_eq!(old_digest(&NodeSelection::All, Some("true")), old());
    assert_eq!(finished(old(), 1), ["a", "b"]);
    assert_eq!(finished(old(), 24), [""; 0], "expired");
    assert_eq!(
        finished(digest(&NodeSelection::All, Some("true")), 1),
        [""; 0],
        "this version has its own records"
    );
}
