use super::*;

fn forbidden(message: &str) -> ApplyError {
    ApplyError::Forbidden { object: "Pod shop/web-1".into(), message: message.into() }
}

fn missing(pod: &str) -> ApplyError {
    forbidden(&format!("pods \"{pod}\" is forbidden: User \"belay\" cannot patch resource \"pods\""))
}

#[tokio::test(start_paused = true)]
async fn one_write_is_tried_after_a_pause_that_grows_to_a_minute() {
    let denials = Denials::default();
    assert_eq!(denials.pause(), None);
    for pod in ["a", "b", "c"] {
        assert_eq!(denials.of(&missing(pod)), Some(FIRST), "{pod}: concurrent writes count once");
    }
    for pause in [5, 10, 20, 40, 60, 60] {
        assert_eq!(denials.pause(), Some(Duration::from_secs(pause)));
        tokio::time::advance(Duration::from_secs(pause)).await;
        assert_eq!(denials.pause(), None, "one is tried");
        assert_eq!(denials.pause(), Some(TRYING), "and no other meanwhile");
        denials.of(&missing("d"));
    }
    let trouble = denials.trouble().expect("it is missing");
    assert!(trouble.contains("\"a\" is forbidden") && trouble.contains("cannot patch"), "{trouble}");
    // An attempt without a result is followed by another.
    tokio::time::advance(LONGEST).await;
    assert_eq!(denials.pause(), None);
    tokio::time::advance(TRYING).await;
    assert_eq!(denials.pause(), None);
}

#[tokio::test(start_paused = true)]
async fn a_right_that_is_granted_in_some_namespaces_is_one_trouble_until_nothing_is_denied_any_more() {
    let denials = Denials::default();
    denials.of(&missing("a"));
    let trouble = denials.trouble();
    denials.granted();
    assert_eq!((denials.pause(), denials.trouble()), (None, trouble.clone()));
    tokio::time::advance(Duration::from_secs(30)).await;
    assert_eq!(denials.of(&missing("b")), Some(FIRST * 2));
    assert_eq!(denials.trouble(), trouble);
    denials.granted();
    tokio::time::advance(FORGOTTEN).await;
    assert_eq!(denials.trouble(), None);
    assert_eq!(denials.of(&missing("c")), Some(FIRST), "the backoff is reset");
}

#[tokio::test(start_paused = true)]
async fn what_is_denied_to_one_pod_alone_holds_up_no_other() {
    let denials = Denials::default();
    let denied = forbidden("admission webhook \"policy.example\" denied the request: no such annotation");
    assert_eq!(denials.of(&denied), None);
    assert_eq!(denials.of(&ApplyError::Conflict { object: "Pod shop/web-1".into() }), None);
    assert_eq!((denials.pause(), denials.trouble()), (None, None));
    assert_eq!(denials.of(&forbidden("Unauthorized")), Some(FIRST));
}
