use std::path::{Path, PathBuf};

use belay_testing::TempDir;
use http::Response;
use kube::config::Kubeconfig;
use serde_json::json;

use super::*;
use crate::client::for_cli;
use crate::client::testing::{
    Mock, PROXIED_HOST, ca_data, environment, load, send, write_kubeconfig,
};

const DISCOVERY: &str = "GET /.well-known/openid-configuration -";
const GRANT: &str = "grant_type=refresh_token&refresh_token=first%2B1";
const YEAR_2100: i64 = 4_102_444_800;

fn jwt(expiry: i64) -> String {
    format!(
        "header.{}.signature",
        BASE64_URL_SAFE_NO_PAD.encode(json!({"exp": expiry}).to_string())
    )
}

/// Starts an issuer that redeems the refresh token `first+1` for any client except `form-only` in the header.
async fn issuer() -> Mock {
    Mock::server(|request| {
        let host = request.headers()["host"].to_str().unwrap();
        let (status, body) = if request.method() == "GET" {
            (
                200,
                json!({"token_endpoint": format!("https://{host}/token")}),
            )
        } else if request.headers().get(AUTHORIZATION)
            == Some(&basic_auth("form-only", "s").unwrap())
        {
            (401, json!({"error": "invalid_client"}))
        } else if request.body().starts_with(GRANT) {
            (
                200,
                json!({"id_token": jwt(YEAR_2100), "refresh_token": "second"}),
            )
        } else {
            (400, json!({"error": "invalid_grant"}))
        };
        Response::builder()
            .status(status)
            .body(body.to_string())
            .unwrap()
    })
    .await
}

/// Writes a kubeconfig with an expired ID token.
fn kubeconfig(dir: &TempDir, server: &Mock, issuer: &Mock, overrides: &Value) -> PathBuf {
    let mut settings = json!({
        "idp-issuer-url": format!("https://127.0.0.1:{}/", issuer.port), "idp-certificate-authority-data": ca_data(),
        "client-id": "belay", "id-token": jwt(1), "refresh-token": "first+1",
    });
    settings
        .as_object_mut()
        .unwrap()
        .extend(overrides.as_object().unwrap().clone());
    write_kubeconfig(
        dir,
        &server.cluster(),
        &json!({"auth-provider": {"name": "oidc", "config": settings}}),
    )
}

async fn client(file: &Path) -> kube::Client {
    for_cli(&load(file).await, &environment(&[])).unwrap()
}

#[tokio::test]
async fn expired_token_is_refreshed_once_for_all_requests_and_processes() {
    let (server, issuer, dir) = (Mock::api_server().await, issuer().await, TempDir::new());
    let public = vec![
        DISCOVERY.to_owned(),
        format!("POST /token - {GRANT}&client_id=belay"),
    ];
    let with_header = |client| {
        format!(
            "POST /token {} {GRANT}",
            basic_auth(client, "s").unwrap().to_str().unwrap()
        )
    };
    let with_form = format!("POST /token - {GRANT}&client_id=form-only&client_secret=s");
    for (overrides, expected) in [
        (json!({}), public.clone()),
        (json!({"id-token": ""}), public),
        (
            json!({"client-secret": "s"}),
            vec![DISCOVERY.to_owned(), with_header("belay")],
        ),
        (
            json!({"client-id": "form-only", "client-secret": "s"}),
            vec![DISCOVERY.to_owned(), with_header("form-only"), with_form],
        ),
        (json!({"id-token": jwt(YEAR_2100)}), vec![]),
    ] {
        let file = kubeconfig(&dir, &server, &issuer, &overrides);
        let first = client(&file).await;
        tokio::try_join!(send(&first, "GET"), send(&first, "GET")).unwrap();
        send(&client(&file).await, "GET").await.unwrap();
        assert_eq!(issuer.take_log(), expected, "{overrides}");
        assert_eq!(
            server.take_log(),
            vec![format!("GET /version Bearer {}", jwt(YEAR_2100)); 3]
        );
    }
}

#[tokio::test]
async fn only_the_tokens_change_in_the_file_that_defines_the_user() {
    let (server, issuer, dir) = (Mock::api_server().await, issuer().await, TempDir::new());
    let read = |file: &Path| {
        json!(Kubeconfig::from_yaml(&std::fs::read_to_string(file).unwrap()).unwrap())
    };
    let file = kubeconfig(&dir, &server, &issuer, &json!({}));
    let mut expected = read(&file);
    let settings = &mut expected["users"][1]["user"]["auth-provider"]["config"];
    (settings[ID_TOKEN], settings[REFRESH_TOKEN]) = (jwt(YEAR_2100).into(), "second".into());
    let mut config = load(&file).await;
    let unrelated = dir.write("unrelated", "users: [{name: other}]");
    config
        .user
        .as_mut()
        .unwrap()
        .files
        .insert(0, unrelated.clone());

    send(&for_cli(&config, &environment(&[])).unwrap(), "GET")
        .await
        .unwrap();
    assert_eq!(read(&file), expected);
    // kubectl parses YAML 1.1, in which an unquoted `no` is a boolean.
    assert!(
        !std::fs::read_to_string(&file)
            .unwrap()
            .contains("namespace: no")
    );
    assert_eq!(
        std::fs::read_to_string(unrelated).unwrap(),
        "users: [{name: other}]"
    );
    assert!(!dir.path().join("config.lock").exists());
}

#[tokio::test]
async fn locked_kubeconfig_is_not_modified() {
    let (server, issuer, dir) = (Mock::api_server().await, issuer().await, TempDir::new());
    let file = kubeconfig(&dir, &server, &issuer, &json!({}));
    let (before, lock) = (std::fs::read(&file).unwrap(), dir.write("config.lock", ""));
    send(&client(&file).await, "GET").await.unwrap();
    assert!(std::fs::read(&file).unwrap() == before && lock.exists());
}

#[tokio::test]
async fn issuer_is_reached_through_the_proxy_of_the_environment() {
    let (server, issuer, dir) = (Mock::api_server().await, issuer().await, TempDir::new());
    let proxy = Mock::connect_proxy(&issuer, false, 200).await;
    let address = format!("{PROXIED_HOST}:{}", issuer.port);
    let file = kubeconfig(
        &dir,
        &server,
        &issuer,
        &json!({"idp-issuer-url": format!("https://{address}")}),
    );
    let proxies = environment(&[("HTTPS_PROXY", &format!("me:pass@127.0.0.1:{}", proxy.port))]);
    send(&for_cli(&load(&file).await, &proxies).unwrap(), "GET")
        .await
        .unwrap();
    assert_eq!(proxy.take_log(), vec![format!("{address} me:pass"); 2]);
}

#[tokio::test]
async fn failed_refresh_reports_the_cause_and_is_shared() {
    let (server, issuer, dir) = (Mock::api_server().await, issuer().await, TempDir::new());
    for (overrides, cause, requests) in [
        (
            json!({"refresh-token": "revoked"}),
            "/token responded with 400 Bad Request: \"invalid_grant\"",
            2,
        ),
        (json!({"refresh-token": ""}), "refresh-token is not set", 0),
        (
            json!({"idp-certificate-authority-data": "", "idp-certificate-authority": "missing.crt"}),
            "missing.crt",
            0,
        ),
    ] {
        let client = client(&kubeconfig(&dir, &server, &issuer, &overrides)).await;
        let (first, second) = tokio::join!(send(&client, "GET"), send(&client, "GET"));
        assert_eq!(first, second);
        let error = first.unwrap_err();
        assert!(
            error.starts_with("cannot refresh the OIDC token of the kubeconfig user \"me\": "),
            "{error}"
        );
        assert!(
            error.contains(cause) && error.contains("log in again"),
            "{error}"
        );
        assert_eq!(
            (issuer.take_log().len(), server.take_log().len()),
            (requests, 0)
        );
    }
}

#[test]
fn tokens_are_saved_in_every_supported_encoding() {
    let text = "\u{feff}users: [{name: me, user: {auth-provider: {name: oidc}}}]";
    let utf16 = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
    for bytes in [
        text.as_bytes().to_vec(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ] {
        let saved =
            save::with_tokens(&bytes, "me", vec![(ID_TOKEN.to_owned(), "new".to_owned())]).unwrap();
        assert!(saved.contains("id-token: new"), "{saved}");
    }
}
