use super::*;
use crate::connection::testing::environment;

/// Returns the selected proxy, `direct`, or the error.
fn selected(variables: &[(&str, &str)], server: &str, proxy_url: Option<&str>) -> String {
    match environment(variables).select(&server.parse().unwrap(), proxy_url) {
        Ok(proxy) => proxy.map_or("direct".to_owned(), |proxy| proxy.to_string()),
        Err(error) => error.to_string(),
    }
}

#[test]
fn variable_is_selected_by_scheme_and_case() {
    for (variables, server, expected) in [
        (&[][..], "https://api.example", "direct"),
        (
            &[("HTTPS_PROXY", "a:1")],
            "https://api.example",
            "http://a:1",
        ),
        (
            &[("https_proxy", "a:1")],
            "https://api.example",
            "http://a:1",
        ),
        (
            &[("HTTPS_PROXY", "a:1"), ("https_proxy", "b:1")],
            "https://api.example",
            "http://a:1",
        ),
        (
            &[("HTTPS_PROXY", ""), ("https_proxy", "b:1")],
            "https://api.example",
            "http://b:1",
        ),
        (
            &[("HTTP_PROXY", "a:1"), ("ALL_PROXY", "b:1")],
            "https://api.example",
            "direct",
        ),
        (&[("HTTPS_PROXY", "a:1")], "http://api.example", "direct"),
        (
            &[("HTTPS_PROXY", "a:1"), ("http_proxy", "b:1")],
            "http://api.example",
            "http://b:1",
        ),
        (
            &[("HTTPS_PROXY", "a:1"), ("no_proxy", "*")],
            "https://api.example",
            "direct",
        ),
        (
            &[
                ("HTTPS_PROXY", "a:1"),
                ("NO_PROXY", "other"),
                ("no_proxy", "*"),
            ],
            "https://api.example",
            "http://a:1",
        ),
        (
            &[("HTTPS_PROXY", "ftp://unused"), ("NO_PROXY", "*")],
            "https://api.example",
            "direct",
        ),
    ] {
        assert_eq!(
            selected(variables, server, None),
            expected,
            "{variables:?} {server}"
        );
    }
}

#[test]
fn proxy_url_overrides_every_variable() {
    let variables = [("HTTPS_PROXY", "a:1"), ("NO_PROXY", "*")];
    for server in [
        "https://api.example",
        "https://127.0.0.1:6443",
        "http://localhost",
    ] {
        assert_eq!(
            selected(&variables, server, Some("socks5://b:2")),
            "socks5://b:2"
        );
    }
}

#[test]
fn no_proxy_follows_the_rules_of_go() {
    for (no_proxy, host, is_direct) in [
        ("", "api.corp.example", false),
        ("", "localhost:6443", true),
        ("", "127.8.0.1", true),
        ("", "[::1]:6443", true),
        ("other,*", "192.0.2.1", true),
        ("corp.example", "corp.example", true),
        ("corp.example", "a.b.corp.example:6443", true),
        ("corp.example", "notcorp.example", false),
        (".corp.example", "api.corp.example", true),
        (".corp.example", "corp.example", false),
        ("*.corp.example", "api.corp.example", true),
        ("*.corp.example", "corp.example", false),
        ("*corp.example", "api.corp.example", false),
        (" other ,, CORP.example ,", "API.Corp.example", true),
        ("other,,:443,", "api.corp.example", false),
        ("proxy.example", "api.corp.example", false),
        ("corp.example:443", "api.corp.example", true),
        ("corp.example:6443", "api.corp.example:6443", true),
        ("corp.example:6443", "api.corp.example", false),
        ("https://api.corp.example", "api.corp.example", false),
        ("192.0.2.1", "192.0.2.1:6443", true),
        ("192.0.2.1", "192.0.2.11", false),
        ("192.0.2.1:443", "192.0.2.1", true),
        ("192.0.2.1:443", "192.0.2.1:6443", false),
        (".2.1", "192.0.2.1", false),
        ("192.0.2.7/25", "192.0.2.127", true),
        ("192.0.2.0/25", "192.0.2.128", false),
        ("0.0.0.0/0", "api.corp.example", false),
        ("2001:db8::1", "[2001:db8:0::1]:6443", true),
        ("[2001:db8::1]:6443", "[2001:db8::1]:6443", true),
        ("[2001:db8::1]:6443", "[2001:db8::1]", false),
        ("2001:db8::/32", "[2001:db8::1]", true),
    ] {
        let variables = [
            ("HTTPS_PROXY", "proxy.example:3128"),
            ("NO_PROXY", no_proxy),
        ];
        let expected = if is_direct {
            "direct"
        } else {
            "http://proxy.example:3128"
        };
        assert_eq!(
            selected(&variables, &format!("https://{host}"), None),
            expected,
            "{no_proxy:?} {host}"
        );
    }
}

#[test]
fn proxy_url_is_split_into_address_and_credentials() {
    for (url, address, credentials) in [
        ("proxy", "http://proxy:80", None),
        ("HTTP://proxy:3128/", "http://proxy:3128", None),
        ("https://proxy", "https://proxy:443", None),
        (
            "socks5://[2001:db8::1]",
            "socks5://[2001:db8::1]:1080",
            None,
        ),
        (
            "socks5h://me:secret@proxy",
            "socks5h://proxy:1080",
            Some(("me", "secret")),
        ),
        (
            "me:secret@proxy:3128",
            "http://proxy:3128",
            Some(("me", "secret")),
        ),
        (
            "http://token@proxy:3128",
            "http://proxy:3128",
            Some(("token", "")),
        ),
        (
            "http://CORP%5Cme:a%40b@c:d/e@proxy:3128",
            "http://proxy:3128",
            Some(("CORP\\me", "a@b@c:d/e")),
        ),
    ] {
        let proxy = Proxy::parse(url, Setting::Kubeconfig).unwrap();
        assert_eq!(proxy.to_string(), address);
        assert_eq!(
            proxy
                .credentials
                .as_ref()
                .map(|(user, password)| (&**user, &**password)),
            credentials
        );
    }
}

#[test]
fn invalid_proxy_error_has_the_variable_and_no_password() {
    for url in [
        "socks4://me:secret@proxy",
        "http://me:secret@",
        "http://me:secret",
        "me:secret@proxy:99999",
        "a b",
    ] {
        let error = selected(&[("https_proxy", url)], "https://api.example", None);
        assert!(
            error.starts_with("https_proxy is not a valid proxy URL: ")
                && !error.contains("secret"),
            "{error}"
        );
    }
}
