use clap::Parser;

use super::*;
use belay_testing::TempDir;

#[derive(Parser)]
struct Program {
    #[command(flatten)]
    connect: ConnectArgs,
}

fn parsed(args: &[&str]) -> Result<ConnectArgs, String> {
    let args = std::iter::once(&"belay").chain(args);
    Program::try_parse_from(args)
        .map(|program| program.connect)
        .map_err(|error| error.to_string())
}

/// Returns a kubeconfig with the contexts `first` and `second` for one cluster.
fn kubeconfig(current: &str) -> String {
    format!(
        "apiVersion: v1
kind: Config
current-context: {current}
clusters: [{{name: one, cluster: {{server: 'https://127.0.0.1:1'}}}}]
users: [{{name: me, user: {{token: secret}}}}]
contexts:
- {{name: second, context: {{cluster: one, user: me, namespace: shop}}}}
- {{name: first, context: {{cluster: one, user: me}}}}
"
    )
}

async fn config(dir: &TempDir, current: &str, args: &[&str]) -> Result<kube::Config, String> {
    let file = dir.write("kubeconfig", &kubeconfig(current));
    let kubeconfig_flag = ["--kubeconfig", file.to_str().unwrap()];
    let args = parsed(&[&kubeconfig_flag, args].concat()).unwrap();
    args.config()
        .await
        .map(|config| config.kube.clone())
        .map_err(|error| format!("{error:#}"))
}

#[tokio::test]
async fn flags_select_cluster_namespace_and_user() {
    let dir = TempDir::new();
    let current_context = config(&dir, "first", &[]).await.unwrap();
    assert_eq!(current_context.default_namespace, "default");
    assert_eq!(current_context.cluster_url, "https://127.0.0.1:1");
    assert_eq!(current_context.auth_info.impersonate, None);
    assert_eq!(current_context.read_timeout, Some(Duration::from_secs(30)));
    let args = [
        "--context",
        "second",
        "--as",
        "dev",
        "--as-group",
        "a",
        "--as-group",
        "b",
        "--request-timeout",
        "2s",
    ];
    let chosen = config(&dir, "first", &args).await.unwrap();
    assert_eq!(chosen.default_namespace, "shop");
    assert_eq!(chosen.auth_info.impersonate.as_deref(), Some("dev"));
    assert_eq!(
        chosen.auth_info.impersonate_groups,
        Some(vec!["a".to_owned(), "b".to_owned()])
    );
    assert_eq!(
        (chosen.read_timeout, chosen.connect_timeout),
        (Some(Duration::from_secs(2)), Some(Duration::from_secs(2)))
    );
    let without_timeout = config(&dir, "first", &["--request-timeout", "0"])
        .await
        .unwrap();
    assert_eq!(
        (
            without_timeout.read_timeout,
            without_timeout.connect_timeout
        ),
        (None, Some(CONNECT_TIMEOUT))
    );
}

#[tokio::test]
async fn namespace_needs_only_the_context() {
    let dir = TempDir::new();
    let text = kubeconfig("second").replace("server:", "certificate-authority: missing, server:");
    let file = dir.write("kubeconfig", &text);
    for (context, expected) in [
        (&[][..], Some("shop")),
        (&["--context", "first"], Some("default")),
        (&["--context", "third"], None),
    ] {
        let args = parsed(&[&["--kubeconfig", file.to_str().unwrap()], context].concat()).unwrap();
        let namespace = args.namespace().await.ok();
        assert_eq!(namespace.as_deref(), expected, "{context:?}");
    }
}

#[tokio::test]
async fn kubeconfig_error_includes_remedy() {
    let dir = TempDir::new();
    let no_context = config(&dir, "first", &["--context", "third"])
        .await
        .unwrap_err();
    assert!(
        no_context.ends_with("has no context \"third\"; available contexts: first, second"),
        "{no_context}"
    );
    let none_current = config(&dir, "\"\"", &[]).await.unwrap_err();
    assert!(
        none_current.contains("select one with --context (available contexts: first, second)"),
        "{none_current}"
    );
    let missing = parsed(&["--kubeconfig", "/nowhere/config"]).unwrap();
    let missing = format!("{:#}", missing.config().await.err().unwrap());
    assert!(
        missing.starts_with("cannot use the kubeconfig /nowhere/config: the file does not exist"),
        "{missing}"
    );
    assert!(missing.contains("specify another"), "{missing}");
}

#[test]
fn invalid_flag_error_shows_correct_usage() {
    for (args, expected) in [
        (&["--as-group", "a"][..], "--as <USER>"),
        (&["--request-timeout", "soon"], "10m"),
        (&["--request-timeout", "5"], "10m"),
    ] {
        let error = parsed(args).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
