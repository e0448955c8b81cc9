use belay_testing::TempDir;
use http::Response;
use serde_json::{Value, json};

use super::kubeconfig::Files;
use super::testing::{Mock, PROXIED_HOST, ca, environment, load, send, write_kubeconfig};
use super::*;

fn config(cluster: &Value, user: &Value) -> ClientConfig {
    load(&write_kubeconfig(&TempDir::new(), cluster, user))
}

/// Returns the client of the CLI and the client of the servers.
fn clients(config: &ClientConfig, proxies: &ProxyEnvironment) -> [Client; 2] {
    [
        for_cli(config, proxies).unwrap(),
        for_server(config, proxies, Connections::default()).unwrap(),
    ]
}

#[tokio::test]
async fn requests_use_the_proxy_url_and_its_credentials() {
    let server = Mock::api_server().await;
    for (scheme, proxy) in [
        ("http://", Mock::connect_proxy(&server, false, 200).await),
        ("", Mock::connect_proxy(&server, false, 200).await),
        ("https://", Mock::connect_proxy(&server, true, 200).await),
        ("socks5://", Mock::socks_proxy(&server).await),
    ] {
        let mut cluster = server.cluster();
        cluster["proxy-url"] = format!("{scheme}me:p%40s^s@127.0.0.1:{}", proxy.port).into();
        for client in clients(
            &config(&cluster, &json!({"token": "abc"})),
            &environment(&[("NO_PROXY", "*,")]),
        ) {
            assert_eq!(send(&client, "GET").await.as_deref(), Ok("ok"), "{scheme}");
            assert_eq!(
                proxy.take_log(),
                [format!("127.0.0.1:{} me:p@s^s", server.port)]
            );
            assert_eq!(server.take_log(), ["GET /version Bearer abc"]);
        }
    }
}

#[tokio::test]
async fn proxy_error_has_the_proxy_and_a_remedy_but_no_password() {
    let server = Mock::api_server().await;
    for (status, scheme, port, cause) in [
        (407, "https", 443, "proxy authorization required"),
        (403, "http", 80, "unsuccessful"),
    ] {
        let proxy = Mock::connect_proxy(&server, false, status).await;
        let url = format!("http://me:secret@127.0.0.1:{}", proxy.port);
        let variables = environment(&[("HTTPS_PROXY", &url), ("HTTP_PROXY", &url)]);
        let variable = format!("{}_PROXY", scheme.to_uppercase());
        for (proxy_url, setting, bypass) in [
            ("", variable.as_str(), "add server.localhost to NO_PROXY"),
            (
                url.as_str(),
                "proxy-url in the kubeconfig",
                "remove proxy-url",
            ),
        ] {
            let mut cluster = server.cluster();
            cluster["server"] = format!("{scheme}://{PROXIED_HOST}").into();
            cluster["proxy-url"] = proxy_url.into();
            let client = for_cli(&config(&cluster, &json!({})), &variables).unwrap();
            let error = client.apiserver_version().await.unwrap_err();
            let expected = format!(
                "cannot reach server.localhost through the proxy http://127.0.0.1:{}: tunnel error: {cause}; check the \
                 address and credentials in {setting} and that the proxy allows this host, or {bypass} to connect \
                 directly",
                proxy.port
            );
            assert_eq!(describe(&error), expected);
            assert!(includes_remedy(&error) && !format!("{error:?}").contains("secret"));
            assert_eq!(
                proxy.take_log(),
                [format!("{PROXIED_HOST}:{port} me:secret")]
            );
        }
    }
}

#[tokio::test]
async fn proxy_variables_are_ignored_with_the_in_cluster_configuration() {
    let server = Mock::api_server().await;
    let mut cluster = server.cluster();
    cluster["server"] = format!("https://{PROXIED_HOST}").into();
    let kubeconfig = config(&cluster, &json!({}));
    let in_cluster = ClientConfig {
        origin: None,
        ..kubeconfig.clone()
    };
    // Building a client fails if, and only if, this variable applies.
    let proxies = environment(&[("HTTPS_PROXY", "ftp://proxy")]);
    assert!(for_server(&in_cluster, &proxies, Connections::default()).is_ok());
    assert!(matches!(
        for_server(&kubeconfig, &proxies, Connections::default()),
        Err(ClientError::Proxy(_))
    ));
    assert!(for_cli(&in_cluster, &proxies).is_ok());
}

#[tokio::test]
async fn only_reads_of_the_cli_are_retried() {
    let throttled = || {
        Response::builder()
            .status(429)
            .header("retry-after", "0")
            .body("slow down".to_owned())
    };
    let server = Mock::server(move |_| throttled().unwrap()).await;
    let [cli, controller] = clients(
        &config(&server.cluster(), &json!({"token": "abc"})),
        &environment(&[]),
    );
    for (client, method, requests) in [
        (&cli, "GET", 11),
        (&cli, "GET", 11),
        (&cli, "POST", 1),
        (&controller, "GET", 1),
    ] {
        assert!(
            send(client, method)
                .await
                .unwrap_err()
                .contains("slow down")
        );
        assert_eq!(
            server.take_log(),
            vec![format!("{method} /version Bearer abc"); requests]
        );
    }
}

#[tokio::test]
async fn tls_settings_of_the_kubeconfig_are_used() {
    let server = Mock::api_server().await;
    let dir = TempDir::new();
    dir.write("ca.crt", &ca());
    dir.write(
        "other.crt",
        &rcgen::generate_simple_self_signed(["other".to_owned()])
            .unwrap()
            .cert
            .pem(),
    );
    for (mut cluster, is_trusted) in [
        (json!({"certificate-authority": "ca.crt"}), true),
        (json!({"certificate-authority": "other.crt"}), false),
        (
            json!({"certificate-authority": "other.crt", "insecure-skip-tls-verify": true}),
            true,
        ),
        (
            json!({"certificate-authority": "ca.crt", "tls-server-name": PROXIED_HOST}),
            true,
        ),
        (
            json!({"certificate-authority": "ca.crt", "tls-server-name": "other"}),
            false,
        ),
    ] {
        cluster["server"] = server.cluster()["server"].take();
        let client = for_cli(
            &load(&write_kubeconfig(&dir, &cluster, &json!({}))),
            &environment(&[]),
        )
        .unwrap();
        assert_eq!(send(&client, "GET").await.is_ok(), is_trusted, "{cluster}");
    }
}

#[cfg(unix)]
#[tokio::test]
async fn exec_plugin_gets_the_cluster_and_provides_the_token() {
    let server = Mock::api_server().await;
    let user = |script: &str| {
        json!({"exec": {
            "apiVersion": "client.authentication.k8s.io/v1", "command": "sh", "args": ["-c", script],
            "interactiveMode": "Never", "provideClusterInfo": true,
        }})
    };
    let plugin = r#"case "$KUBERNETES_EXEC_INFO" in *127.0.0.1*) echo '{"status": {"token": "from-plugin"}}';; esac"#;
    let client = for_cli(&config(&server.cluster(), &user(plugin)), &environment(&[])).unwrap();
    send(&client, "GET").await.unwrap();
    assert_eq!(server.take_log(), ["GET /version Bearer from-plugin"]);

    let failed = for_cli(
        &config(&server.cluster(), &user("exit 1")),
        &environment(&[]),
    );
    assert!(matches!(failed, Err(ClientError::Credentials(_))));
}

#[cfg(unix)]
#[tokio::test]
async fn expired_token_is_renewed_and_a_failed_renewal_shows_no_secret() {
    let (server, dir) = (Mock::api_server().await, TempDir::new());
    let credential = |token: &str| json!({"status": {"token": token, "expirationTimestamp": "2000-01-01T00:00:00Z"}});
    let file = dir.write("output", &credential("first").to_string());
    let user = json!({"exec": {"command": "cat", "args": [file]}});
    let client = for_cli(&config(&server.cluster(), &user), &environment(&[])).unwrap();
    dir.write("output", &credential("second").to_string());
    send(&client, "GET").await.unwrap();
    assert_eq!(server.take_log(), ["GET /version Bearer second"]);

    dir.write("output", "{\"status\": {\"token\": \"planted\"");
    let error = client.apiserver_version().await.unwrap_err();
    assert!(
        describe(&error).starts_with("cannot get credentials")
            && !format!("{error:?}").contains("planted")
    );
}

#[cfg(unix)]
#[tokio::test]
async fn token_can_expire_in_the_last_second_of_the_calendar() {
    let server = Mock::api_server().await;
    let status = json!({"status": {"token": "abc", "expirationTimestamp": "9999-12-31T23:59:59Z"}});
    let user = json!({"exec": {"command": "echo", "args": [status.to_string()]}});
    let client = for_cli(&config(&server.cluster(), &user), &environment(&[])).unwrap();
    send(&client, "GET").await.unwrap();
    assert_eq!(server.take_log(), ["GET /version Bearer abc"]);
}

#[tokio::test]
async fn credentials_need_tls_but_impersonation_does_not() {
    let user = json!({"token": "abc", "password": "abc", "exec": {"command": "absent"}, "as": "jane", "as-groups": ["ops"]});
    for (server, has_tls) in [
        ("https://127.0.0.1:1", true),
        ("HTTPS://127.0.0.1:1", true),
        ("http://127.0.0.1:1", false),
        ("127.0.0.1:1", false),
    ] {
        let sent = config(&json!({"server": server}), &user).kube.auth_info;
        let credentials = [
            sent.token.is_some(),
            sent.password.is_some(),
            sent.exec.is_some(),
        ];
        assert_eq!(credentials, [has_tls; 3], "{server}");
        assert_eq!(sent.impersonate.as_deref(), Some("jane"), "{server}");
        assert_eq!(sent.impersonate_groups.unwrap(), ["ops"], "{server}");
    }
}

#[tokio::test]
async fn requests_have_a_user_agent() {
    let server = Mock::server(|request| {
        Response::new(request.headers()["user-agent"].to_str().unwrap().to_owned())
    })
    .await;
    for client in clients(&config(&server.cluster(), &json!({})), &environment(&[])) {
        assert_eq!(
            send(&client, "GET").await.unwrap(),
            format!("belay/{}", env!("CARGO_PKG_VERSION"))
        );
    }
}

#[tokio::test]
async fn pod_uses_its_own_cluster_only_if_nothing_is_configured() {
    let dir = TempDir::new();
    let (empty, broken) = (dir.write("empty", ""), dir.write("broken", "clusters: ["));
    let (missing, dangling) = (
        empty.with_file_name("missing"),
        dir.write("dangling", "current-context: prod"),
    );
    let unselected = dir.write(
        "unselected",
        "clusters: [{name: prod, cluster: {server: 'https://127.0.0.1:2'}}]",
    );
    let table = [
        (Files::Home(None), None, true),
        (Files::Home(Some(missing.clone())), None, true),
        (Files::Listed(vec![empty.clone()]), None, true),
        (Files::Home(None), Some("prod"), false),
        (Files::Home(Some(broken.clone())), None, false),
        (Files::Listed(vec![broken]), None, false),
        (Files::Listed(vec![empty.clone(), missing]), None, false),
        (Files::Listed(vec![dangling]), None, false),
        (Files::Listed(vec![unselected]), None, false),
        (Files::Flag(empty), None, false),
    ];
    for (files, context, expected) in table {
        let own_cluster = || Some(kube::Config::new("https://127.0.0.1:1".parse().unwrap()));
        assert_eq!(
            ClientConfig::from_files(&files, context, own_cluster).is_ok(),
            expected,
            "{files:?}"
        );
    }
}

#[tokio::test]
async fn cli_accepts_gzip_unless_the_kubeconfig_disables_it() {
    use std::io::Read as _;
    let server = Mock::server(|request| {
        if request.headers().get(ACCEPT_ENCODING).is_none() && request.method() == "GET" {
            return Response::new(b"plain".to_vec());
        }
        let mut body = Vec::new();
        flate2::read::GzEncoder::new(&b"compressed"[..], flate2::Compression::fast())
            .read_to_end(&mut body)
            .unwrap();
        if request.method() == "PUT" {
            body.pop();
        }
        Response::builder()
            .header("content-encoding", "gzip")
            .body(body)
            .unwrap()
    })
    .await;
    let (mut cluster, proxies) = (server.cluster(), environment(&[]));
    let [cli, controller] = clients(&config(&cluster, &json!({})), &proxies);
    assert_eq!(send(&cli, "GET").await.unwrap(), "compressed");
    assert_eq!(send(&controller, "GET").await.unwrap(), "plain");
    assert!(
        send(&cli, "PUT")
            .await
            .unwrap_err()
            .starts_with("cannot decompress a response")
    );

    cluster["disable-compression"] = true.into();
    let config = config(&cluster, &json!({}));
    assert_eq!(
        send(&for_cli(&config, &proxies).unwrap(), "GET")
            .await
            .unwrap(),
        "plain"
    );
    for (limit, is_accepted) in [(10, true), (9, false)] {
        let transport = api_transport(&config, &proxies, Connections::default()).unwrap();
        let response = transport
            .oneshot(http::Request::post("/").body(Vec::new().into()).unwrap())
            .await
            .unwrap();
        assert_eq!(
            gzip::decompress(response, limit).await.is_ok(),
            is_accepted,
            "{limit}"
        );
    }
}

#[cfg(unix)]
#[tokio::test]
async fn only_a_401_response_renews_a_token_that_has_not_expired() {
    for (code, expected) in [(401, "second"), (403, "first")] {
        let server =
            Mock::server(move |_| Response::builder().status(code).body("").unwrap()).await;
        let dir = TempDir::new();
        let issue =
            |token: &str| dir.write("output", &json!({"status": {"token": token}}).to_string());
        let user = json!({"exec": {"command": "cat", "args": [issue("first")]}});
        let client = for_cli(&config(&server.cluster(), &user), &environment(&[])).unwrap();
        issue("second");
        for token in ["first", expected] {
            send(&client, "GET").await.unwrap_err();
            assert_eq!(server.take_log(), [format!("GET /version Bearer {token}")]);
        }
    }
}

#[tokio::test]
async fn secret_in_the_wrong_field_is_not_shown() {
    let server = Mock::api_server().await;
    for (user, expected) in [
        (json!({"client-key": "planted"}), "client-key-data"),
        (
            json!({"client-certificate": "planted"}),
            "client-certificate-data",
        ),
        (json!({"tokenFile": "planted"}), "tokenFile"),
        (
            json!({"exec": {"command": "./absent --token planted"}}),
            "absent… (arguments belong in args)",
        ),
        (
            json!({"exec": {"command": "TOKEN=planted ./absent"}}),
            "cannot start",
        ),
    ] {
        let error = for_cli(&config(&server.cluster(), &user), &environment(&[]))
            .err()
            .unwrap();
        assert!(
            error.to_string().contains(expected) && !format!("{error:?}").contains("planted"),
            "{error}"
        );
    }
    for (url, expected) in [
        (
            "https://me:planted@127.0.0.1:1/a@b",
            "https://127.0.0.1:1/a@b",
        ),
        ("me:pl@nted@127.0.0.1:1", "http://127.0.0.1:1/"),
    ] {
        assert_eq!(
            config(&json!({"server": url}), &json!({}))
                .kube
                .cluster_url
                .to_string(),
            expected
        );
    }
}

#[tokio::test]
async fn error_page_is_omitted_and_retry_after_is_kept() {
    let omitted = "the API server or a proxy responded with 502 Bad Gateway";
    for (body, expected) in [
        ("<html>planted</html>", omitted),
        ("Authorization: Bearer planted", omitted),
        ("unknown token abcdef.0123", omitted),
        (r#"{"message": "planted"}"#, omitted),
        ("", omitted),
        ("Please try again later.\n", "Please try again later."),
        (
            r#"{"kind": "Status", "code": 502, "message": "a/b", "details": {"retryAfterSeconds": 7}}"#,
            "a/b",
        ),
    ] {
        let server = Mock::server(move |_| {
            Response::builder()
                .status(502)
                .header("retry-after", "7")
                .body(body)
                .unwrap()
        })
        .await;
        for client in clients(&config(&server.cluster(), &json!({})), &environment(&[])) {
            let result = client
                .request_text(http::Request::post("/").body(Vec::new()).unwrap())
                .await;
            let Err(kube::Error::Api(status)) = result else {
                panic!("{result:?}")
            };
            assert_eq!((status.code, &*status.message), (502, expected));
            assert_eq!(status.details.unwrap().retry_after_seconds, 7);
        }
    }
}
