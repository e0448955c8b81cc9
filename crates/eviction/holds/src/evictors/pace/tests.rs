use super::*;

#[test]
fn retry_after_is_sent_only_to_clients_without_backoff() {
    let rapid_then = |then: &[u64]| [&[400; 10], then].concat();
    for (name, user, intervals, expected) in [
        (
            "kured, first request",
            "system:serviceaccount:kube-system:kured",
            vec![],
            Some(5),
        ),
        ("kubectl", "admin", vec![5000; 20], None),
        (
            "exponential backoff",
            "karpenter",
            vec![100, 200, 400, 800, 1600],
            None,
        ),
        (
            "the drain library without a delay",
            "operator",
            rapid_then(&[]),
            Some(5),
        ),
        (
            "the client honors retryAfterSeconds",
            "operator",
            rapid_then(&[5000, 5000]),
            Some(5),
        ),
        (
            "the same user after a long pause",
            "operator",
            rapid_then(&[60_000]),
            None,
        ),
    ] {
        let retry =
            |pace: Pace, pause| Pace::after(Some(pace), pace.last + Duration::from_millis(pause));
        let pace = intervals
            .into_iter()
            .fold(Pace::after(None, Duration::ZERO), retry);
        assert_eq!(pace.retry_after_seconds(user), expected, "{name}");
    }
}
