use super::*;

fn forbidden(message: &str) -> ApplyError {
    ApplyError::Forbidden {
        object: "Pod shop/web-1".into(),
        message: message.into(),
    }
}

fn missing_permission(pod: &str) -> ApplyError {
    forbidden(&format!(
        "pods \"{pod}\" is forbidden: User \"belay\" cannot patch resource \"pods\""
    ))
}

#[tokio::test(start_paused = true)]
async fn backoff_grows_to_a_minute_and_allows_one_attempt() {
    let denials = Denials::default();
    assert_eq!(denials.pause(), None);
    for pod in ["a", "b", "c"] {
        assert_eq!(
            denials.record_error(&missing_permission(pod)),
            Some(INITIAL_BACKOFF),
            "{pod}: concurrent writes count once"
        );
    }
    for pause in [5, 10, 20, 40, 60, 60] {
        assert_eq!(denials.pause(), Some(Duration::from_secs(pause)));
        tokio::time::advance(Duration::from_secs(pause)).await;
        assert_eq!(
            denials.pause(),
            None,
            "one attempt must be allowed after the backoff"
        );
        assert_eq!(
            denials.pause(),
            Some(ATTEMPT_TIMEOUT),
            "other writes must wait for that attempt"
        );
        denials.record_error(&missing_permission("d"));
    }
    let message = denials
        .error_message()
        .expect("the missing permission was not reported");
    assert!(
        message.contains("\"a\" is forbidden") && message.contains("cannot patch"),
        "{message}"
    );
    // An attempt without a result is followed by another.
    tokio::time::advance(MAX_BACKOFF).await;
    assert_eq!(denials.pause(), None);
    tokio::time::advance(ATTEMPT_TIMEOUT).await;
    assert_eq!(denials.pause(), None);
}

#[tokio::test(start_paused = true)]
async fn partial_permission_keeps_first_error_until_denials_stop() {
    let denials = Denials::default();
    denials.record_error(&missing_permission("a"));
    let first_message = denials.error_message();
    denials.record_success();
    assert_eq!(
        (denials.pause(), denials.error_message()),
        (None, first_message.clone())
    );
    tokio::time::advance(Duration::from_secs(30)).await;
    assert_eq!(
        denials.record_error(&missing_permission("b")),
        Some(INITIAL_BACKOFF * 2)
    );
    assert_eq!(denials.error_message(), first_message);
    denials.record_success();
    tokio::time::advance(RESET_AFTER).await;
    assert_eq!(denials.error_message(), None);
    assert_eq!(
        denials.record_error(&missing_permission("c")),
        Some(INITIAL_BACKOFF),
        "the backoff is reset"
    );
}

#[tokio::test(start_paused = true)]
async fn admission_denial_does_not_delay_other_pods() {
    let denials = Denials::default();
    let denied =
        forbidden("admission webhook \"policy.example\" denied the request: no such annotation");
    assert_eq!(denials.record_error(&denied), None);
    assert_eq!(
        denials.record_error(&ApplyError::Conflict {
            object: "Pod shop/web-1".into()
        }),
        None
    );
    assert_eq!((denials.pause(), denials.error_message()), (None, None));
    assert_eq!(
        denials.record_error(&forbidden("Unauthorized")),
        Some(INITIAL_BACKOFF)
    );
}
