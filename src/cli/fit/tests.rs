use belay_messages::WarningReason;
use belay_testing::TempDir;
use clap::Parser;

use super::*;

#[derive(Parser)]
struct Program {
    #[command(flatten)]
    args: FitArgs,
}

/// Three pending pods, a node with capacity for two of them, and a running pod in a namespace called `pod`.
const CLUSTER: &str = "
- {apiVersion: v1, kind: Node, metadata: {name: a}, status: {allocatable: {cpu: 2, pods: 9}, conditions: [{type: Ready, status: 'True'}]}}
- {apiVersion: v1, kind: Pod, metadata: {name: one, namespace: ci}, spec: {containers: [{name: c, resources: {requests: {cpu: 1}}}]}}
- {apiVersion: v1, kind: Pod, metadata: {name: two, namespace: ci}, spec: {containers: [{name: c, resources: {requests: {cpu: 1}}}]}}
- {apiVersion: v1, kind: Pod, metadata: {name: web, namespace: shop}, spec: {containers: [{name: c, resources: {requests: {cpu: 1}}}]}}
- {apiVersion: v1, kind: Pod, metadata: {name: one, namespace: pod}, spec: {nodeName: a, containers: [{name: c}]}}
";

const KUBECONFIG: &str = "current-context: here
clusters: [{name: one, cluster: {server: 'https://127.0.0.1:1'}}]
users: [{name: me, user: {}}]
contexts: [{name: here, context: {cluster: one, user: me, namespace: shop}}]
";

/// Runs `belay fit` and lists the pods, with `+` after each that fits. `{}` in `args` is a directory with two
/// manifests.
async fn run_fit(args: &str) -> Result<String, String> {
    let dir = TempDir::new();
    let (cluster, kubeconfig) = (
        dir.write("cluster", CLUSTER),
        dir.write("kubeconfig", KUBECONFIG),
    );
    for name in ["x", "y"] {
        let spec = "{containers: [{name: c, resources: {limits: {cpu: 2}}}]}";
        dir.write(
            &format!("{name}.yaml"),
            &format!("apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\nspec: {spec}"),
        );
    }
    let args = args.replace("{}", dir.path().to_str().unwrap());
    let fixed = [
        "fit",
        "--from",
        cluster.to_str().unwrap(),
        "--kubeconfig",
        kubeconfig.to_str().unwrap(),
    ];
    let report = Program::parse_from(fixed.into_iter().chain(args.split_whitespace()))
        .args
        .compute_report()
        .await;
    let report = report
        .map_err(|error| format!("{}: {error}", if error.is::<UsageError>() { 2 } else { 1 }))?;
    let pods = report
        .pods
        .iter()
        .map(|pod| format!("{}{}", pod.pod, if pod.fits { "+" } else { "-" }));
    Ok(pods.collect::<Vec<_>>().join(" "))
}

#[tokio::test]
async fn arguments_select_pods() {
    let table = [
        ("", "ci/one+ ci/two+ shop/web-"),
        ("shop/web", "shop/web+"),
        ("web", "shop/web+"),
        ("two -n ci", "ci/two+"),
        ("-n shop", "shop/web+"),
        ("-n empty", ""),
        ("-A", "ci/one+ ci/two+ shop/web-"),
        ("--all-namespaces -n shop", "ci/one+ ci/two+ shop/web-"),
        ("-A two", "ci/two+"),
        ("pod/web", "shop/web+"),
        ("pods/two -n ci", "ci/two+"),
        ("po/ci/two", "ci/two+"),
        ("pod/one", "pod/one+"),
        ("-f {}/x.yaml", "shop/x+"),
        ("-f {}/x.yaml {}/y.yaml -n ci", "ci/x+ ci/y-"),
        ("-f {}", "shop/x+ shop/y-"),
    ];
    for (args, expected) in table {
        assert_eq!(run_fit(args).await.as_deref(), Ok(expected), "{args}");
    }
}

#[tokio::test]
async fn errors_have_matching_exit_code() {
    let table = [
        ("ci/nobody", "1: ", "ci/nobody"),
        ("-f {}/z.yaml", "1: ", "z.yaml: No such file"),
        ("pod/nobody", "1: ", "shop/nobody"),
        ("pod/", "2: ", "not a valid pod name"),
        ("a/b/c", "2: ", "not a valid pod name"),
        ("{}/x.yaml", "2: ", "-f for a manifest"),
        (
            "-f - --from -",
            "2: ",
            "standard input can be read only once",
        ),
    ];
    for (args, code, expected) in table {
        let error = run_fit(args).await.unwrap_err();
        assert!(
            error.starts_with(code) && error.contains(expected),
            "{error}"
        );
    }
}

#[tokio::test]
async fn report_has_warnings_about_input_and_manifests() {
    const MANIFESTS: &str = "
apiVersion: v1
kind: Pod
metadata: {name: x}
spec: {containers: [{name: c, resources: {request: {cpu: 9}}}]}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: Kafka
metadata: {name: events}
";
    let dir = TempDir::new();
    let unreadable_pod = "- {apiVersion: v1, kind: Pod, metadata: {name: bad, namespace: ci}, spec: {containers: 3}}\n";
    let cluster = dir.write("cluster", &format!("{CLUSTER}{unreadable_pod}"));
    let manifests = dir.write("all.yaml", MANIFESTS);
    let args = [
        "fit",
        "-n",
        "shop",
        "--from",
        cluster.to_str().unwrap(),
        "-f",
        manifests.to_str().unwrap(),
    ];
    let report = Program::parse_from(args)
        .args
        .compute_report()
        .await
        .unwrap();
    let expected = [
        WarningReason::UnreadableObject,
        WarningReason::KindNotCounted,
        WarningReason::UnknownField,
    ];
    let reasons = report
        .warnings
        .iter()
        .map(|warning| warning.reason)
        .filter(|reason| expected.contains(reason));
    assert_eq!(reasons.collect::<Vec<_>>(), expected);
    assert_eq!(serde_json::json!(report)["pods"][0]["verdict"], "Unknown");
}

#[tokio::test]
async fn swapped_dump_and_manifest_are_rejected() {
    let dir = TempDir::new();
    let dump = dir.write("cluster", CLUSTER);
    let manifest = dir.write("pod", "apiVersion: v1\nkind: Pod\nmetadata: {name: x}\n");
    let args = [
        "fit",
        "-n",
        "shop",
        "-f",
        dump.to_str().unwrap(),
        "--from",
        manifest.to_str().unwrap(),
    ];
    let error = Program::parse_from(args)
        .args
        .compute_report()
        .await
        .err()
        .unwrap();
    assert!(
        error.to_string().contains("pass the dump to --from"),
        "{error}"
    );
}
