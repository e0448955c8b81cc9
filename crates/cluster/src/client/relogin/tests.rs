use belay_testing::TempDir;

use super::*;
use crate::client::for_long_run;
use crate::client::testing::{Mock, environment, load, send, write_kubeconfig};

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
    let mut config = load(&file).await;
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
    let client = for_long_run(&load(&file).await, &environment(&[])).unwrap();
    send(&client, "GET").await.unwrap_err();

    let other = server_that_accepts("new").await;
    write_kubeconfig(&dir, &other.cluster(), &json!({"token": "new"}));
    send(&client, "GET").await.unwrap_err();
    assert_eq!(server.take_log(), ["GET /version Bearer old"; 2]);
    assert_eq!(other.take_log(), [""; 0]);
}
