//! A killed or denied uninstall leaves Belay either fully working or fully stopped.

use anyhow::ensure;
use belay_e2e::tools::Tool;
use belay_e2e::world::{Belay, Expected, Namespace, test_alone};
use serde_json::json;

use crate::busy_support::{self, WORKING, wait_for_hints, worker};
use crate::install::stage::{PATIENCE, SYSTEM, belay_is_stopped, belay_works, kubectl};
use crate::support::SOON;

const DENIAL_MESSAGE: &str = "every change needs a ticket";

/// Creates a policy that denies updates of a resource, and waits until it denies `dry_run`.
async fn deny_updates(
    ns: &Namespace,
    (group, resource): (&str, &str),
    dry_run: impl Fn() -> Tool,
) -> anyhow::Result<()> {
    let rule = json!({"apiGroups": [group], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": [resource]});
    let only_kube_system =
        "request.userInfo.username.startsWith('system:serviceaccount:kube-system:')";
    let policy = json!({"matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": only_kube_system, "message": DENIAL_MESSAGE}]});
    let binding = json!({"policyName": "tickets", "validationActions": ["Deny"]});
    for (kind, spec) in [
        ("ValidatingAdmissionPolicy", policy),
        ("ValidatingAdmissionPolicyBinding", binding),
    ] {
        let version = "admissionregistration.k8s.io/v1";
        ns.apply(
            &json!({"apiVersion": version, "kind": kind, "metadata": {"name": "tickets"}, "spec": spec}).to_string(),
        )
        .await?;
    }
    ns.eventually("the policy is in force", SOON, async || {
        let exit = dry_run().output().await?;
        ensure!(exit.text().contains(DENIAL_MESSAGE), "{exit}");
        Ok(())
    })
    .await
}

async fn ensure_uninstall_fails(ns: &Namespace, expected_log: &str) -> anyhow::Result<()> {
    let exit = ns
        .cluster()
        .helm(["uninstall", "belay", SYSTEM])
        .start()
        .await?
        .exit(PATIENCE)
        .await?;
    // Read the logs directly. Helm would have to fetch the Job's log from a kubelet.
    let logs = Belay::in_cluster(ns.cluster()).logs();
    ensure!(
        !exit.success() && logs.contains(DENIAL_MESSAGE) && logs.contains(expected_log),
        "{exit}\n{logs}"
    );
    Ok(())
}

#[test]
fn failed_pod_cleanup_stops_belay_and_rollback_restores_it() {
    test_alone("uncleaned", async |ns: &Namespace| {
        for crds in busy_support::PRESET_CRDS {
            ns.cluster().install_crds(crds).await?;
        }
        let belay = ns.cluster().install_belay(busy_support::values()?).await?;
        belay.upgrade(busy_support::values()?).await?;
        ns.nodes(1).await?;
        worker(ns, "worker", "steady", "working").await?;
        ns.ready("worker", SOON).await?;
        wait_for_hints(ns, "worker", WORKING, &[]).await?;
        deny_updates(ns, ("", "pods"), || {
            ns.kubectl(["annotate", "pod/worker", "a=b", "--dry-run=server"])
        })
        .await?;
        ensure_uninstall_fails(ns, "Belay is stopped and no longer denies evictions").await?;
        belay_is_stopped(ns).await?;
        // The replicas still run, but the API server no longer calls them.
        ns.request_eviction("worker")
            .await?
            .check(Expected::Allowed)?;

        ns.kubectl(["delete", "validatingadmissionpolicybinding/tickets"])
            .ok()
            .await?;
        ns.cluster()
            .helm(["rollback", "belay", "2", SYSTEM, "--force-conflicts"])
            .ok()
            .await?;
        belay_works(ns).await
    });
}

#[test]
fn belay_keeps_working_if_controller_cannot_be_stopped() {
    test_alone("unstopped", async |ns: &Namespace| {
        ns.cluster().install_belay(json!({})).await?;
        let scale = || {
            kubectl(
                ns,
                &[
                    "scale",
                    "deployment/belay-controller",
                    "--replicas=0",
                    "--dry-run=server",
                ],
            )
        };
        deny_updates(ns, ("apps", "deployments/scale"), scale).await?;
        ensure_uninstall_fails(ns, "nothing was changed, and Belay is still running").await?;
        belay_works(ns).await
    });
}

#[test]
fn killed_uninstall_stops_belay_and_retry_allows_reinstall() {
    test_alone("killed", async |ns: &Namespace| {
        let belay = ns.cluster().install_belay(json!({})).await?;
        let helm = ns
            .cluster()
            .helm(["uninstall", "belay", SYSTEM])
            .start()
            .await?;
        ns.eventually("the cleanup Job is created", SOON, async || {
            ensure!(
                kubectl(ns, &["get", "jobs", "--output=name"])
                    .ok()
                    .await?
                    .contains("cleanup")
            );
            Ok(())
        })
        .await?;
        // Dropping the handle kills Helm.
        drop(helm);
        belay_is_stopped(ns).await?;
        belay.uninstall().await?;

        let chart = Belay::chart()?;
        let install = [
            "install",
            "rope",
            &chart,
            "--namespace=platform",
            "--create-namespace",
            "--set=image.pullPolicy=Never",
        ];
        ns.cluster()
            .helm([&install[..], &["--take-ownership", "--wait"]].concat())
            .ok()
            .await?;
        belay
            .run(["explain", "node", "system-1"])
            .await?
            .ok()
            .await
            .map(drop)
    });
}
