//! The same command continues an unfinished run.

use anyhow::{Context as _, ensure};
use belay_e2e::clock;
use belay_e2e::world::Namespace;
use serde_json::json;

use super::operator::Operator;
use super::run::Run;
use super::scene::{Scene, add_node, ensure_node_unmarked, is_cordoned, renew_leases, test};
use super::script::{Mode, Script};
use crate::support::SOON;

async fn interrupt(run: &Run) -> anyhow::Result<()> {
    run.process.interrupt();
    run.exits_with(130).await.map(drop)
}

#[test]
fn interruption_at_each_step_of_three_nodes_repeats_no_maintenance() {
    test("steps", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let nodes = [vec![scene.node.clone()], ns.nodes(2).await?].concat();
        let script = Script::create(ns)?;
        let args = [&*nodes[0], &nodes[1], &nodes[2], "--exec", &script.command];
        for node in &nodes {
            script.set_for(node, Mode::Blocked, true)?;
        }

        let gate = scene.web.block_readiness();
        let handing_over = scene.operator.drain(&args).await?;
        handing_over.event("Detached", &scene.pod.name).await?;
        interrupt(&handing_over).await?;
        gate.open();
        for node in &nodes {
            let draining = scene.operator.drain(&args).await?;
            draining.event("Cordoned", node).await?;
            interrupt(&draining).await?;

            let calls = script.calls().len();
            let executing = scene.operator.drain(&args).await?;
            script.wait_for_calls(&executing, calls + 1).await?;
            interrupt(&executing).await?;

            let _paused = ns.cluster().node_agent().pause_lease(node).await?;
            script.set_for(node, Mode::Blocked, false)?;
            let returning = scene.operator.drain(&args).await?;
            returning.event("ExecFinished", node).await?;
            interrupt(&returning).await?;
        }
        let run = scene
            .operator
            .drain_adding(&args, &["--accept=restarts".to_owned()])
            .await?;
        run.exits_with(0).await?;
        run.event("Resumed", &format!("skips {}, {};", nodes[0], nodes[1]))
            .await?;
        ensure!(
            script.successes() == nodes,
            "{:?}: {run}",
            script.successes()
        );
        for node in &nodes {
            ensure!(!is_cordoned(ns, node).await?, "{run}");
            ensure_node_unmarked(ns, node).await?;
        }
        scene.settled_pod(ns).await.map(drop)
    });
}

#[test]
fn restart_forgets_the_progress_and_a_complete_run_leaves_none() {
    test("restart", async |ns: &Namespace| {
        let nodes = [add_node(ns).await?, add_node(ns).await?];
        let _leases = renew_leases(ns, &nodes);
        let (operator, script) = (Operator::create(ns).await?, Script::create(ns)?);
        let args = [&*nodes[0], &nodes[1], "--exec", &script.command];
        script.set_for(&nodes[1], Mode::Failing, true)?;
        operator.drain(&args).await?.exits_with(5).await?;
        script.set_for(&nodes[1], Mode::Failing, false)?;

        for flags in [vec!["--restart".to_owned()], Vec::new()] {
            let run = operator.drain_adding(&args, &flags).await?;
            run.exits_with(0).await?;
            ensure!(
                run.events("Resumed").is_empty()
                    && run.summary().await?["finished"] == json!(nodes),
                "{run}"
            );
        }
        Ok(())
    });
}

#[test]
fn nodes_that_replace_deleted_ones_are_not_replaced_again() {
    test("replaced", async |ns: &Namespace| {
        let old = ns.nodes(2).await?;
        let (operator, until) = (Operator::create(ns).await?, Script::create(ns)?);
        until.set_for(&old[1], Mode::Blocked, true)?;
        let (kubectl, admin) = (
            ns.cluster().programs().kubectl.display(),
            ns.cluster().kubeconfig(),
        );
        let delete = format!(
            r#"'{kubectl}' --kubeconfig '{}' delete node "$BELAY_NODE""#,
            admin.display()
        );
        let selector = format!(
            "kubernetes.io/hostname in ({0}-node-1,{0}-node-2,{0}-node-3)",
            ns.name()
        );
        let args = [
            "-l",
            &selector,
            "--exec",
            &delete,
            "--until",
            &until.command,
        ];

        let interrupted = operator.drain(&args).await?;
        until.wait_for_calls(&interrupted, 2).await?;
        // Creation timestamps have whole seconds, and the newest Node can be another test's.
        let started = clock::now().as_second();
        ns.eventually("the next second", SOON, async || {
            (clock::now().as_second() > started)
                .then_some(())
                .context("not yet")
        })
        .await?;
        let new = add_node(ns).await?;
        interrupt(&interrupted).await?;

        until.set_for(&old[1], Mode::Blocked, false)?;
        let run = operator.drain(&args).await?;
        run.exits_with(0).await?;
        run.event("Resumed", &new).await?;
        ensure!(run.summary().await?["finished"] == json!([old[1]]), "{run}");
        Ok(())
    });
}
