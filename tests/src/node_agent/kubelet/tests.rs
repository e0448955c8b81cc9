use super::*;

#[test]
fn parses_log_requests_and_rejects_others() {
    let read = |uri: &str| LogRequest::parse(&uri.parse().unwrap());
    let plain = read("/containerLogs/ns/web-0/c").unwrap();
    assert_eq!(
        (
            plain.namespace.as_str(),
            plain.pod.as_str(),
            plain.container.as_str()
        ),
        ("ns", "web-0", "c")
    );
    assert_eq!((plain.follow, plain.tail), (false, None));
    let followed = read("/containerLogs/ns/web-0/c?follow=true&tailLines=5").unwrap();
    assert_eq!((followed.follow, followed.tail), (true, Some(5)));
    for unsupported in [
        "/exec/ns/web-0/c",
        "/containerLogs/ns/web-0",
        "/containerLogs/ns/web-0/c?previous=true",
    ] {
        assert!(read(unsupported).is_err(), "{unsupported}");
    }
}

#[test]
fn tail_returns_the_requested_number_of_lines() {
    let text = b"one\ntwo\nthree\n";
    for (lines, expected) in [
        (0, ""),
        (1, "three\n"),
        (2, "two\nthree\n"),
        (3, "one\ntwo\nthree\n"),
        (9, "one\ntwo\nthree\n"),
    ] {
        assert_eq!(
            &text[start_of_tail(text, lines)..],
            expected.as_bytes(),
            "{lines}"
        );
    }
    assert_eq!(
        &b"one\ntwo"[start_of_tail(b"one\ntwo", 1)..],
        b"two",
        "a last line without a newline must count"
    );
}
