use super::*;

const BUSY: Expected<'_> = Expected::HeldAs {
    reason: "PodBusy",
    text: "the pod is busy",
};

fn denied(reason: &str, message: &str) -> Response {
    Response::Denied(Denial {
        reason: reason.to_owned(),
        message: message.to_owned(),
    })
}

fn review(warning: &str) -> String {
    format!(r#"HTTP/1.1 200 OK {{"response":{{"allowed":true,"warnings":["{warning}"]}}}}"#)
}

fn would_hold(awaited: &str) -> String {
    review(&format!(
        "belay: dry run: the eviction of web would be held: {awaited}"
    ))
}

fn dry_run_matches(review: &str, expected: Expected<'_>) -> bool {
    expected.check_dry_run(review).is_ok()
}

#[test]
fn dry_run_must_have_the_expected_result_and_text() {
    let busy = would_hold("the pod is busy (busy rule arc, states[1])");
    assert!(dry_run_matches(&busy, Expected::Held));
    assert!(dry_run_matches(&busy, BUSY));
    assert!(!dry_run_matches(&busy, Expected::HeldWith("is starting")));
    assert!(!dry_run_matches(&busy, Expected::Allowed));

    let released = review("belay: dry run: eviction would not be held (Released)");
    assert!(dry_run_matches(&released, Expected::Allowed));
    assert!(dry_run_matches(
        &released,
        Expected::AllowedWith("(Released)")
    ));
    assert!(!dry_run_matches(
        &released,
        Expected::AllowedWith("(Paused)")
    ));
    assert!(!dry_run_matches(&released, Expected::Held));
}

#[test]
fn inconclusive_or_failed_dry_run_matches_nothing() {
    let reviews = [
        would_hold(SLOW_READ),
        would_hold("waiting for the webhook's cache to sync"),
        "HTTP/1.1 503 Service Unavailable".to_owned(),
    ];
    for review in reviews {
        assert!(!dry_run_matches(&review, Expected::Held), "{review}");
        assert!(!dry_run_matches(&review, Expected::Allowed), "{review}");
    }
}

#[test]
fn denial_must_have_the_expected_reason_and_text() {
    assert!(denied("PodBusy", "the pod is busy").check(BUSY).is_ok());
    assert!(
        denied("PodStarting", "the pod is busy")
            .check(BUSY)
            .is_err()
    );
    assert!(denied("PodBusy", "waiting for db-0").check(BUSY).is_err());
    assert!(denied("PodBusy", "").check(Expected::Allowed).is_err());
    assert!(Response::Allowed.check(Expected::Held).is_err());
}

#[test]
fn missing_pod_is_not_an_allowed_eviction() {
    assert!(Response::NotFound.check(Expected::Allowed).is_err());
    assert!(Response::NotFound.check(Expected::Held).is_err());
    assert!(
        Response::NotFound
            .check(Expected::AllowedOrNotFound)
            .is_ok()
    );
}
