use base64::prelude::{BASE64_URL_SAFE, Engine as _};
use belay_testing::TempDir;
use serde_json::json;

use super::*;
use crate::connection::for_long_run;
use crate::connection::testing::{Mock, environment, load, send, write_kubeconfig};

async fn server_that_accepts(token: &'static str) -> Mock {
    Mock::server(move |request| {
        let is_valid = request.headers()["authorization"] == format!("Bearer {token}");
        let user = request.headers().get("impersonate-user");
        Response::builder()
            .status(if is_valid { 200 } else { 401 })
            .body(format!("{user:?}"))
            .unwrap()
    })
    .await
}

#[tokio::test]
async fn new_token_is_used_after_a_rejection_with_the_same_impersonation() {
    let dir = TempDir::new();
    let server = server_that_accepts("new").await;
    let file = write_kubeconfig(&dir, &server.cluster(), &json!({"token": "old"}));
    let mut config = load(&file);
    config.kube.auth_info.impersonate = Some("operator".to_owned());
    let client = for_long_run(&config, &environment(&[])).unwrap();
    send(&client, "GET").await.unwrap_err();

    write_kubeconfig(&dir, &server.cluster(), &json!({}));
    send(&client, "GET").await.unwrap_err();
    assert_eq!(
        server.take_log(),
        ["GET /version Bearer old"; 2],
        "after a logout"
    );

    write_kubeconfig(&dir, &server.cluster(), &json!({"token": "new"}));
    assert_eq!(send(&client, "GET").await.unwrap(), r#"Some("operator")"#);
}

#[tokio::test]
async fn token_for_another_server_is_not_used() {
    let dir = TempDir::new();
    let server = server_that_accepts("new").await;
    let file = write_kubeconfig(&dir, &server.cluster(), &json!({"token": "old"}));
    let client = for_long_run(&load(&file), &environment(&[])).unwrap();
    send(&client, "GET").await.unwrap_err();

    let other = server_that_accepts("new").await;
    write_kubeconfig(&dir, &other.cluster(), &json!({"token": "new"}));
    send(&client, "GET").await.unwrap_err();
    assert_eq!(server.take_log(), ["GET /version Bearer old"; 2]);
    assert_eq!(other.take_log(), [""; 0]);
}

#[tokio::test]
async fn expired_id_token_is_an_error_that_leaves_the_kubeconfig_unchanged() {
    let server = Mock::api_server().await;
    let now = Clock::wall().as_second();
    for (expiry, is_valid) in [(now + 3600, true), (now - 1, false)] {
        let claims = BASE64_URL_SAFE.encode(json!({"exp": expiry, "sub": "a"}).to_string());
        let token = format!("header.{claims}.planted");
        let settings = json!({"id-token": token, "refresh-token": "planted"});
        let user = json!({"auth-provider": {"name": "oidc", "config": settings}});
        let dir = TempDir::new();
        let file = write_kubeconfig(&dir, &server.cluster(), &user);
        let before = std::fs::read(&file).unwrap();

        match for_long_run(&load(&file), &environment(&[])) {
            Ok(client) => {
                send(&client, "GET").await.unwrap();
                assert_eq!(server.take_log(), [format!("GET /version Bearer {token}")]);
                assert!(is_valid);
            }
            Err(error) => {
                let error = error.to_string();
                assert!(error.contains("run any kubectl command") && !error.contains("planted"));
                assert!(!is_valid, "{error}");
            }
        }
        assert_eq!(std::fs::read(&file).unwrap(), before);
    }
}

#[tokio::test]
async fn token_file_is_read_again_after_a_rejection_unless_it_is_gone() {
    let dir = TempDir::new();
    let server = server_that_accepts("new").await;
    let token_file = dir.write("token", "old\n");
    let file = write_kubeconfig(&dir, &server.cluster(), &json!({"tokenFile": "token"}));
    let client = for_long_run(&load(&file), &environment(&[])).unwrap();
    send(&client, "GET").await.unwrap_err();

    std::fs::remove_file(token_file).unwrap();
    send(&client, "GET").await.unwrap_err();
    assert_eq!(server.take_log(), ["GET /version Bearer old"; 2]);

    dir.write("token", "new\r\n");
    send(&client, "GET").await.unwrap();
}
