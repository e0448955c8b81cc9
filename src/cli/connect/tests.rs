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
    Program::try_parse_from(args).map(|program| program.connect).map_err(|error| error.to_string())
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

async fn config(folder: &TempDir, current: &str, args: &[&str]) -> Result<Config, String> {
    let file = folder.write("kubeconfig", &kubeconfig(current));
    let named = ["--kubeconfig", file.to_str().unwrap()];
    let args = parsed(&[&named, args].concat()).unwrap();
    args.config().await.map_err(|error| format!("{error:#}"))
}

#[tokio::test]
async fn flags_select_cluster_namespace_and_user() {
    let folder = TempDir::new();
    let of_current = config(&folder, "first", &[]).await.unwrap();
    assert_eq!(of_current.default_namespace, "default");
    assert_eq!(of_current.cluster_url, "https://127.0.0.1:1");
    assert_eq!(of_current.auth_info.impersonate, None);
    assert_eq!(of_current.read_timeout, Some(Duration::from_secs(30)));
    let args = ["--context", "second", "--as", "dev", "--as-group", "a", "--as-group", "b", "--request-timeout", "2s"];
    let chosen = config(&folder, "first", &args).await.unwrap();
    assert_eq!(chosen.default_namespace, "shop");
    assert_eq!(chosen.auth_info.impersonate.as_deref(), Some("dev"));
    assert_eq!(chosen.auth_info.impersonate_groups, Some(vec!["a".to_owned(), "b".to_owned()]));
    assert_eq!(
        (chosen.read_timeout, chosen.connect_timeout),
        (Some(Duration::from_secs(2)), Some(Duration::from_secs(2)))
    );
    let patient = config(&folder, "first", &["--request-timeout", "0"]).await.unwrap();
    assert_eq!((patient.read_timeout, patient.connect_timeout), (None, Some(client::CONNECT_TIMEOUT)));
}

#[tokio::test]
async fn kubeconfig_error_includes_remedy() {
    let folder = TempDir::new();
    let no_context = config(&folder, "first", &["--context", "third"]).await.unwrap_err();
    assert!(no_context.ends_with("has no context \"third\"; available contexts: first, second"), "{no_context}");
    let none_current = config(&folder, "\"\"", &[]).await.unwrap_err();
    assert!(none_current.contains("select one with --context (available contexts: first, second)"), "{none_current}");
    let missing = parsed(&["--kubeconfig", "/nowhere/config"]).unwrap();
    let missing = format!("{:#}", missing.config().await.unwrap_err());
    assert!(missing.starts_with("cannot use the kubeconfig /nowhere/config; specify another"), "{missing}");
}

#[test]
fn invalid_flag_error_shows_correct_usage() {
    for (args, words) in [
        (&["--as-group", "a"][..], "--as <USER>"),
        (&["--request-timeout", "soon"], "10m"),
        (&["--request-timeout", "5"], "10m"),
    ] {
        let error = parsed(args).unwrap_err();
        assert!(error.contains(words), "{error}");
    }
}
