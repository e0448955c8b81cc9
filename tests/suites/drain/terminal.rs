//! The confirmation and the live view, on a pseudo-terminal.

use anyhow::ensure;
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::terminal::Terminal;
use belay_e2e::world::Namespace;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use serde_json::json;

use super::run::RUN_WITHIN;
use super::scene::{Scene, patch, start_database, test, web};
use super::script::{Mode, Script};
use crate::support::SOON;

pub(super) const QUESTION: &str = "[y/N]";
const CTRL_C: &str = "\x03";
const CTRL_D: &str = "\x04";
const ERASE_LINE: &str = "\x1b[2K";
const RESET_SCROLLING: &str = "\x1b[r";

/// Starts a drain, and waits for its question.
async fn ask(ns: &Namespace, scene: &Scene, flags: &[&str]) -> anyhow::Result<Terminal> {
    let belay = ns
        .cluster()
        .belay_binary()
        .await?
        .to_string_lossy()
        .into_owned();
    let words = [&[&belay, "drain", &scene.node], flags].concat();
    let terminal = Terminal::start(ns.cluster(), &scene.operator.kubeconfig, 200, &words).await?;
    ns.eventually("the question follows the handovers", SOON, async || {
        let output = terminal.output();
        ensure!(
            output
                .split_once(QUESTION)
                .is_some_and(|(plan, _)| plan.contains(&scene.pod.name)),
            "{output}"
        );
        Ok(())
    })
    .await?;
    Ok(terminal)
}

#[test]
fn declined_drain_does_not_write() {
    test("declined", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        for (keys, expected) in [("n\n", 1), ("\n", 1), (CTRL_D, 1), (CTRL_C, 130)] {
            let mut terminal = ask(ns, &scene, &[]).await?;
            terminal.press(keys).await?;
            let code = terminal.exit(SOON).await?;
            ensure!(
                code == Some(expected),
                "exit code {code:?} after {keys:?}: {}",
                terminal.output()
            );
        }
        scene.operator.ensure_no_writes()
    });
}

async fn shows(
    ns: &Namespace,
    terminal: &Terminal,
    text: &str,
    times: usize,
) -> anyhow::Result<()> {
    ns.eventually(text, RUN_WITHIN, async || {
        let output = terminal.output();
        ensure!(output.matches(text).count() >= times, "{output}");
        Ok(())
    })
    .await
}

#[test]
fn changed_node_needs_another_confirmation_and_the_command_leaves_a_status_line() {
    test("asked-again", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let script = Script::create(ns)?;
        script.set(Mode::Blocked)?;
        let mut terminal = ask(ns, &scene, &["--exec", &script.command]).await?;

        let cordon = json!({"spec": {"unschedulable": true}});
        patch::<Node>(Api::all(ns.client()), &scene.node, cordon).await?;
        terminal.press("y\n").await?;
        shows(ns, &terminal, QUESTION, 2).await?;
        scene.operator.ensure_no_writes()?;

        terminal.press("y\n").await?;
        shows(ns, &terminal, "--exec is running, times out at", 2).await?;
        terminal.press(CTRL_C).await?;
        ensure!(
            terminal.exit(RUN_WITHIN).await? == Some(130),
            "{}",
            terminal.output()
        );
        shows(ns, &terminal, RESET_SCROLLING, 1).await
    });
}

#[test]
fn confirmation_accepts_the_findings_and_the_live_view_shows_the_waiting_pods() {
    test("confirmed", async |ns: &Namespace| {
        let scene = Scene::on_only_node(web(ns, "web")).await?;
        // Without a shutdown time, a busy machine can deliver the whole restart in one batch of events.
        let container = json!({"name": "db", "image": IDLE_IMAGE, "lifecycle": {"preStop": {"sleep": {"seconds": 3}}}});
        let database = start_database(ns, json!({"containers": [container]})).await?;
        ns.nodes(1).await?;
        let gate = scene.web.block_readiness();
        let mut terminal = ask(ns, &scene, &[]).await?;
        ensure!(
            terminal.output().contains("NoReplicaLeft"),
            "{}",
            terminal.output()
        );
        scene.operator.ensure_no_writes()?;

        terminal.press("y\n").await?;
        ns.eventually(
            "a redrawn view shows the node and both pods",
            SOON,
            async || {
                let output = terminal.output();
                let texts = [&scene.node, &scene.pod.name, "replacement", &database.name];
                let mut frames = output.split(ERASE_LINE).skip(1);
                ensure!(
                    frames.any(|frame| texts.iter().all(|text| frame.contains(text))),
                    "{output}"
                );
                Ok(())
            },
        )
        .await?;
        gate.open();
        let (code, output) = (terminal.exit(RUN_WITHIN).await?, terminal.output());
        let summary = output.rsplit(ERASE_LINE).next().unwrap_or_default();
        ensure!(
            code == Some(0) && summary.contains(&format!("{}/db", ns.name())),
            "exit code {code:?}: {output}"
        );
        scene.ensure_moved(ns).await
    });
}
