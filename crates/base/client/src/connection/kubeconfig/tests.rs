use super::*;

#[test]
fn content_in_place_of_a_path_is_not_quoted() {
    for value in [
        "YXBpVmVyc2lvbjogsecret".to_owned(),
        "token: secret\nkind: Config".to_owned(),
        "secret/".repeat(50),
    ] {
        let error = Files::Listed(std::env::split_paths(&value).collect())
            .merge()
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("must be the path") && !error.contains("secret"),
            "{error}"
        );
    }
}

#[test]
fn entry_that_kubectl_accepts_is_read() {
    let table = [
        "contexts: [{name: draft, context: {namespace: billing}}]",
        "contexts: [{name: draft, context: {cluster: null}}]",
        "users: [{name: me, user: {auth-provider: {name: oidc, config: null}}}]",
        "users: [{name: me, user: {token: a, token: b}}]",
    ];
    for entry in table {
        let text = format!("current-context: prod\n{entry}\n");
        let config = parse(text.as_bytes(), Path::new("/")).expect(entry);
        assert_eq!(config.current_context.as_deref(), Some("prod"), "{entry}");
    }
}

#[test]
fn endless_file_is_rejected() {
    let error = Files::Flag("/dev/zero".into())
        .merge()
        .unwrap_err()
        .to_string();
    assert!(error.contains("limit of 64 MiB"), "{error}");
}

#[test]
fn invalid_field_is_named_without_its_value() {
    let table = [
        (
            "users: [{name: me, user: {exec: {args: planted}}}]",
            "the field users[0].user.exec.args has",
        ),
        (
            "clusters: [{cluster: {server: planted}}]",
            "clusters[0] lacks the field `name`",
        ),
        ("users: [planted", "the syntax"),
    ];
    for (text, expected) in table {
        let error = parse(text.as_bytes(), Path::new("/")).unwrap_err();
        assert!(
            error.contains(expected) && !error.contains("planted"),
            "{error}"
        );
    }
}
