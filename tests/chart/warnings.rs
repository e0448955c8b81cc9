//! Tests the admission policy that warns about `belay.dev/` keys without effect, with a real API server.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::{self, Namespace};
use serde_json::{Value, json};

use crate::chart::Objects;

/// The policy's name. Other tests install the chart in the same cluster, under other names.
const POLICY: &str = "typos-warnings";

/// Returns a workload with one key in the map at `pointer`.
fn workload(kind: &str, pointer: &str, key: &str, value: &str) -> Value {
    let metadata = json!({ "name": "web", "labels": { "app": "web" }, "annotations": {} });
    let template = json!({ "metadata": metadata, "spec": { "containers": [{ "name": "web", "image": "web" }] } });
    let spec = json!({ "replicas": 0, "selector": { "matchLabels": { "app": "web" } }, "template": template });
    let mut object =
        json!({ "apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec });
    object.pointer_mut(pointer).expect("the map exists")[key] = json!(value);
    object
}

/// Runs kubectl, which must succeed, and checks that the policy's warnings contain `expected`, or that there are none.
async fn check(
    ns: &Namespace,
    arguments: &str,
    input: &Value,
    expected: Option<&str>,
) -> anyhow::Result<()> {
    let exit = ns
        .cluster()
        .kubectl(arguments.split(' '))
        .stdin(&input.to_string())
        .output()
        .await?;
    let text = exit.text();
    let mut warnings = text.lines().filter(|line| line.contains(POLICY));
    let is_expected = match expected {
        Some(expected) => warnings.any(|line| line.contains(expected)),
        None => warnings.next().is_none(),
    };
    ensure!(
        exit.success() && is_expected,
        "{arguments} {input}: expected {expected:?}: {exit}"
    );
    Ok(())
}

#[test]
fn keys_without_effect_get_one_warning_and_are_not_denied() {
    const OWN: &str = "/metadata/annotations";
    const TEMPLATE: &str = "/spec/template/metadata/annotations";
    const HANDOVER: &str = "belay.dev/handover";

    world::test("chart-warnings", async |ns: &Namespace| {
        let objects = Objects::render(&json!({ "fullnameOverride": "typos" }));
        for kind in [
            "ValidatingAdmissionPolicy",
            "ValidatingAdmissionPolicyBinding",
        ] {
            ns.apply(&objects.get(kind, POLICY).to_string()).await?;
        }
        let name = ns.name();
        let create = format!("create --namespace {name} --dry-run=server -f -");
        let as_label = workload("Deployment", "/metadata/labels", HANDOVER, "Auto");
        let is_active = async || {
            check(
                ns,
                &create,
                &as_label,
                Some("ignoring label belay.dev/handover;"),
            )
            .await
        };
        ns.eventually("the policy is active", Duration::from_mins(1), is_active)
            .await?;
        for (kind, pointer, key, value, expected) in [
            ("Deployment", OWN, HANDOVER, "auto", None),
            ("Deployment", OWN, "belay.dev/handovers", "[]", None),
            ("Deployment", TEMPLATE, "belay.dev/restart", "a", None),
            (
                "Deployment",
                "/metadata/labels",
                "belay.dev/min-ready-seconds",
                "0",
                None,
            ),
            (
                "Deployment",
                TEMPLATE,
                HANDOVER,
                "Auto",
                Some("pod template annotation belay.dev/handover;"),
            ),
            ("Deployment", TEMPLATE, HANDOVER, "Off", None),
            (
                "Deployment",
                OWN,
                "belay.dev/hand-over",
                "Auto",
                Some("annotation belay.dev/hand-over;"),
            ),
            (
                "Deployment",
                OWN,
                "belay.dev/handovers",
                "Auto",
                Some("to opt in, set belay.dev/handover"),
            ),
            (
                "Deployment",
                OWN,
                HANDOVER,
                "true",
                Some("is not Auto, Restart, Scale, Detach or Off"),
            ),
            (
                "StatefulSet",
                OWN,
                HANDOVER,
                "Auto",
                Some("only Deployments"),
            ),
        ] {
            check(ns, &create, &workload(kind, pointer, key, value), expected).await?;
        }
        let opted_in = workload("Deployment", OWN, HANDOVER, "Auto");
        let in_system = "create --namespace kube-system --dry-run=server -f -";
        check(
            ns,
            in_system,
            &opted_in,
            Some("excludes namespace kube-system"),
        )
        .await?;
        for (value, expected) in [("True", Some("in lowercase")), ("true", None)] {
            for key in ["belay.dev/ignore", "belay.dev/protect"] {
                let label = format!("label namespace {name} --dry-run=server {key}={value}");
                check(ns, &label, &Value::Null, expected).await?;
            }
        }
        check(
            ns,
            &format!("create --namespace {name} -f -"),
            &as_label,
            Some("ignoring label"),
        )
        .await?;
        check(
            ns,
            &format!("annotate --namespace {name} deployment web unrelated=change"),
            &Value::Null,
            None,
        )
        .await?;
        let kinds = "validatingadmissionpolicybinding,validatingadmissionpolicy";
        ns.cluster()
            .kubectl(["delete", kinds, POLICY])
            .ok()
            .await
            .map(drop)
    });
}
