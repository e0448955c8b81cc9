//! A run outlasts its API server and its credentials.

use std::path::Path;

use anyhow::ensure;
use belay_e2e::api_proxy::ApiProxy;
use belay_e2e::clock;
use belay_e2e::control_plane::write_kubeconfig;
use belay_e2e::world::{Namespace, test_alone};
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::api::DeleteParams;
use serde_json::json;

use super::operator::log_in;
use super::run::RUN_WITHIN;
use super::scene::{Scene, create, test};
use super::script::{Mode, Script};

#[test]
fn run_survives_a_restart_of_the_api_server_during_a_handover_and_a_maintenance() {
    test_alone("restarted", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let control_plane = ns.cluster().control_plane();
        let (script, gate) = (Script::create(ns)?, scene.web.block_readiness());
        script.set(Mode::Blocked)?;
        let run = scene
            .operator
            .drain(&[&scene.node, "--exec", &script.command])
            .await?;
        run.event("Detached", &scene.pod.name).await?;
        scene.web.unready_pod(RUN_WITHIN).await?;

        control_plane.lose_machine().await?;
        run.event("Waiting", "cannot reach the API server").await?;
        control_plane.restore_machine().await?;
        gate.open();
        script.wait_for_calls(&run, 1).await?;
        control_plane.lose_machine().await?;
        script.clear(Mode::Blocked)?;
        control_plane.restore_machine().await?;
        run.exits_with(0).await?;
        ensure!(
            script.calls().len() == 1 && !run.stderr_contains("RBAC"),
            "{run}"
        );
        scene.ensure_moved(ns).await
    });
}

#[test]
fn denials_of_a_starting_api_server_are_retried() {
    test("denials", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let proxy = ApiProxy::start(ns.cluster(), &scene.operator.kubeconfig).await?;
        let deny = |code: u16, message: &str| {
            proxy.reject_writes(Some(
                json!({"kind": "Status", "status": "Failure", "code": code, "message": message}),
            ));
        };
        let gate = scene.web.block_readiness();
        deny(401, "Unauthorized");
        let run = scene
            .operator
            .drain_with(proxy.kubeconfig(), &[&scene.node])
            .await?;
        run.event("Waiting", "Unauthorized").await?;
        proxy.reject_writes(None);
        run.event("Detached", &scene.pod.name).await?;

        deny(
            403,
            r#"User "operator" cannot create resource "pods/eviction""#,
        );
        gate.open();
        run.event("Waiting", "cannot create resource").await?;
        deny(403, r#"User "operator" cannot patch resource "pods""#);
        run.process.interrupt();
        run.event("Waiting", "cannot patch resource").await?;
        proxy.reject_writes(None);
        run.exits_with(130).await?;
        scene.settled_pod(ns).await.map(drop)
    });
}

#[test]
fn handover_continues_after_a_silent_connection() {
    test("silent", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let proxy = ApiProxy::start(ns.cluster(), &scene.operator.kubeconfig).await?;
        let gate = scene.web.block_readiness();
        let run = scene
            .operator
            .drain_with(proxy.kubeconfig(), &[&scene.node])
            .await?;
        run.event("Detached", &scene.pod.name).await?;

        proxy.set_silent(true);
        gate.open();
        run.event("Waiting", "the API server does not respond")
            .await?;
        proxy.set_silent(false);
        run.exits_with(0).await?;
        scene.ensure_moved(ns).await
    });
}

#[test]
fn run_uses_the_token_of_a_new_login() {
    test("login", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let gate = scene.web.block_readiness();
        let run = scene.operator.drain(&[&scene.node]).await?;
        run.event("Detached", &scene.pod.name).await?;

        // A token is valid only for the UID of its ServiceAccount.
        let accounts = ns.api::<ServiceAccount>();
        accounts
            .delete("operator", &DeleteParams::default())
            .await?;
        create(accounts, "operator", json!({})).await?;
        run.event("Waiting", "Unauthorized").await?;

        log_in(ns, "operator", &scene.operator.kubeconfig).await?;
        gate.open();
        run.exits_with(0).await?;
        scene.ensure_moved(ns).await
    });
}

/// Makes the plugin print a client certificate that is valid for this long.
fn issue(ns: &Namespace, user: &str, output: &Path, seconds: i64) -> anyhow::Result<()> {
    let expires = clock::now() + SignedDuration::from_secs(seconds);
    let pair = ns
        .cluster()
        .control_plane()
        .pki()
        .expiring_client(ns.name(), user, expires)?;
    let status = json!({"clientCertificateData": std::fs::read_to_string(pair.certificate)?,
        "clientKeyData": std::fs::read_to_string(pair.key)?, "expirationTimestamp": expires});
    let temporary = output.with_extension("new");
    std::fs::write(
        &temporary,
        json!({"kind": "ExecCredential", "status": status}).to_string(),
    )?;
    Ok(std::fs::rename(temporary, output)?)
}

#[test]
fn run_survives_two_expiries_of_a_plugin_certificate() {
    test("expiring", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let control_plane = ns.cluster().control_plane();
        let file = |extension: &str| {
            control_plane
                .work_dir()
                .join(format!("{}.{extension}", ns.name()))
        };
        // The plugin consumes each certificate, so the test knows when to issue the next one.
        let plugin = r#"until [ -e "$0" ]; do sleep 0.1; done; cat "$0" && rm "$0""#;
        let exec = json!({"apiVersion": "client.authentication.k8s.io/v1", "interactiveMode": "Never",
            "command": "/bin/sh", "args": ["-c", plugin, file("json")]});
        let user = json!({"exec": exec});
        write_kubeconfig(
            &file("plugin"),
            control_plane.server(),
            &control_plane.ca_file(),
            "default",
            &user,
        )?;
        let gate = scene.web.block_readiness();

        let run = scene
            .operator
            .drain_with(&file("plugin"), &[&scene.node])
            .await?;
        for seconds in [20, 30, 3600] {
            issue(ns, &scene.operator.user, &file("json"), seconds)?;
            ns.eventually("the plugin has run", RUN_WITHIN, async || {
                ensure!(!file("json").exists() || !run.process.is_running(), "{run}");
                Ok(())
            })
            .await?;
        }
        gate.open();
        run.exits_with(0).await?;
        scene.ensure_moved(ns).await
    });
}
