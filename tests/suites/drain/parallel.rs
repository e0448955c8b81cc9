//! Several nodes in progress.

use anyhow::ensure;
use belay_e2e::availability::Availability;
use belay_e2e::world::Namespace;

use super::operator::Operator;
use super::run::Run;
use super::scene::{
    QUIET, ensure_node_unmarked, is_cordoned, renew_leases, start, start_spread_members, test, web,
};
use super::script::{Mode, OUTPUT, Script};

async fn ensure_calls_remain(
    ns: &Namespace,
    script: &Script,
    run: &Run,
    count: usize,
) -> anyhow::Result<()> {
    script.wait_for_calls(run, count).await?;
    ns.throughout("no further command starts", QUIET, async || {
        ensure!(script.calls().len() == count, "{:?}: {run}", script.calls());
        Ok(())
    })
    .await
}

#[test]
fn concurrent_upgrade_keeps_a_quorum_and_a_single_replica() {
    test("upgrade", async |ns: &Namespace| {
        let nodes = [start_spread_members(ns, 3).await?, ns.nodes(3).await?].concat();
        start(web(ns, "web")).await?;
        let _leases = renew_leases(ns, &nodes);
        let availability = [
            Availability::watch(ns, "db").await?,
            Availability::watch(ns, "web").await?,
        ];
        let script = Script::create(ns)?;
        for node in &nodes {
            script.set_for(node, Mode::Blocked, true)?;
        }
        let selector = format!("kubernetes.io/hostname in ({})", nodes.join(","));

        let run = Operator::create(ns)
            .await?
            .drain(&["-l", &selector, "--parallel=33%", "--exec", &script.command])
            .await?;
        ensure_calls_remain(ns, &script, &run, 1).await?;
        script.set_for(&script.calls()[0], Mode::Blocked, false)?;
        ensure_calls_remain(ns, &script, &run, 3).await?;
        // The window slides although its older node is still in maintenance.
        for latest in 2..5 {
            script.set_for(&script.calls()[latest], Mode::Blocked, false)?;
            script.wait_for_calls(&run, latest + 2).await?;
        }
        for last in [1, 5] {
            script.set_for(&script.calls()[last], Mode::Blocked, false)?;
        }
        run.exits_with(0).await?;
        ensure!(
            run.stderr_contains(&format!("{} | {OUTPUT}", script.calls()[1])),
            "{run}"
        );
        for node in &nodes {
            ensure!(
                !is_cordoned(ns, node).await? && script.successes().contains(node),
                "{run}"
            );
            ensure_node_unmarked(ns, node).await?;
        }
        availability[0].ensure_never_fewer_than(2)?;
        availability[1].ensure_never_fewer_than(1)
    });
}
