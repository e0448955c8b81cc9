//! CustomResourceDefinitions and audit records.

use anyhow::ensure;
use belay_e2e::world::Namespace;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use serde_json::{Value, json};

use crate::support::SOON;

/// The CRD manifest, group, version and kind of each resource that a busy rule reads.
const OWNER_KINDS: [(&str, &str, &str, &str); 4] = [
    (
        include_str!("../../fixtures/crds/actions.github.com.yaml"),
        "actions.github.com",
        "v1alpha1",
        "EphemeralRunner",
    ),
    (
        include_str!("../../fixtures/crds/agones.dev.yaml"),
        "agones.dev",
        "v1",
        "GameServer",
    ),
    (
        include_str!("../../fixtures/crds/tekton.dev.yaml"),
        "tekton.dev",
        "v1",
        "TaskRun",
    ),
    (
        include_str!("../../fixtures/crds/argoproj.io.yaml"),
        "argoproj.io",
        "v1alpha1",
        "Workflow",
    ),
];

#[test]
fn crds_preserve_fields_that_busy_rules_read() {
    super::test("shapes", async |ns: &Namespace| {
        for (manifest, group, version, kind) in OWNER_KINDS {
            // Apply the CRDs twice concurrently, as parallel tests do.
            let (one, two) = tokio::join!(
                ns.cluster().install_crds(manifest),
                ns.cluster().install_crds(manifest)
            );
            one.and(two)?;
            let api = ns.custom(&ApiResource::from_gvk(&GroupVersionKind::gvk(
                group, version, kind,
            )));
            let (spec, status, has_status_subresource) = sample_object(kind);
            let object: DynamicObject = serde_json::from_value(json!({
                "apiVersion": format!("{group}/{version}"), "kind": kind, "metadata": { "name": "one" },
                "spec": spec, "status": status,
            }))?;
            let created = api.create(&PostParams::default(), &object).await?;
            ensure!(
                created.data["status"].is_null() == has_status_subresource,
                "{kind}: {}",
                created.data
            );
            let patch = Patch::Merge(json!({ "status": status }));
            let written = if has_status_subresource {
                api.patch_status("one", &PatchParams::default(), &patch)
                    .await?
            } else {
                api.patch("one", &PatchParams::default(), &patch).await?
            };
            for (field, value) in status.as_object().into_iter().flatten() {
                ensure!(
                    written.data["status"][field] == *value,
                    "{kind}: {field} is {}",
                    written.data["status"][field]
                );
            }
        }
        Ok(())
    });
}

/// Returns a sample spec and status for a kind, and whether it has a status subresource.
fn sample_object(kind: &str) -> (Value, Value, bool) {
    match kind {
        "EphemeralRunner" => (
            json!({ "githubConfigSecret": "s", "githubConfigUrl": "u", "runnerScaleSetId": 1 }),
            json!({ "phase": "Running", "ready": true, "jobId": "a", "jobRequestId": 1, "workflowRunId": 17_000_000_000_i64 }),
            true,
        ),
        "GameServer" => (
            json!({ "template": { "spec": { "containers": [] } } }),
            json!({ "state": "Allocated", "reservedUntil": null, "nodeName": "n" }),
            false,
        ),
        "TaskRun" => (
            json!({ "taskRef": { "name": "t" } }),
            json!({ "podName": "p", "conditions": [{ "type": "Succeeded", "status": "Unknown", "reason": "Running" }] }),
            true,
        ),
        _ => (
            json!({ "entrypoint": "main" }),
            json!({ "phase": "Running" }),
            false,
        ),
    }
}

#[test]
fn audit_log_reports_pod_writes_by_namespace() {
    super::test("writes", async |ns: &Namespace| {
        ns.apply("{apiVersion: v1, kind: ServiceAccount, metadata: {name: other}}")
            .await?;
        ns.pod(json!({ "metadata": { "name": "one" } })).await?;
        // Belay is not installed, so impersonate a service account in its namespace.
        let account = "system:serviceaccount:belay-system:somebody";
        let groups = [
            "--as-group=system:masters",
            "--as-group=system:serviceaccounts",
        ];
        let label = |dry_run: &'static str| {
            ns.kubectl(
                [
                    "label",
                    "pod",
                    "one",
                    "a=b",
                    "--overwrite",
                    dry_run,
                    "--as",
                    account,
                ]
                .iter()
                .chain(&groups),
            )
        };
        label("--dry-run=server").ok().await?;
        label("--dry-run=none").ok().await?;
        // The API server logs a request after it has responded.
        let namespace_writes = ns.eventually("both writes are logged", SOON, async || {
            let writes = ns.pod_writes()?;
            ensure!(writes.len() == 2, "{writes:?}");
            Ok(writes)
        });
        let namespace_writes = namespace_writes.await?;
        let real_writes = ns.writes_by(account)?;
        ensure!(
            matches!(&real_writes[..], [write] if !write.dry_run),
            "{real_writes:?}"
        );
        ensure!(
            namespace_writes
                .iter()
                .all(|write| write.name == "one" && write.verb == "patch"),
            "{namespace_writes:?}"
        );
        ensure!(
            namespace_writes
                .iter()
                .filter(|write| write.dry_run)
                .count()
                == 1,
            "{namespace_writes:?}"
        );
        Ok(())
    });
}
