use super::*;

#[test]
fn retry_after_is_sent_only_to_clients_without_backoff() {
    let hasty = |then: &[u64]| [&[400; 10], then].concat();
    for (name, user, pauses, expected) in [
        ("kured, first request", "system:serviceaccount:kube-system:kured", vec![], Some(5)),
        ("kubectl", "admin", vec![5000; 20], None),
        ("exponential backoff", "karpenter", vec![100, 200, 400, 800, 1600], None),
        ("the drain library without a delay", "operator", hasty(&[]), Some(5)),
        ("the client honors retryAfterSeconds", "operator", hasty(&[5000, 5000]), Some(5)),
        ("the same user after a long pause", "operator", hasty(&[60_000]), None),
    ] {
        let again = |pace: Pace, pause| Pace::after(Some(pace), pace.last + Duration::from_millis(pause));
        let pace = pauses.into_iter().fold(Pace::after(None, Duration::ZERO), again);
        assert_eq!(pace.retry_after_seconds(user), expected, "{name}");
    }
}
