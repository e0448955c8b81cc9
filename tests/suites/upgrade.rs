//! A release of the commit that compatibility is promised with upgrades with its values, and rolls back. That commit's chart
//! and program come from the repository's history.

#[allow(dead_code, reason = "the words are shared with other test binaries, and not every word is needed here")]
#[path = "busy_support.rs"]
mod busy_support;
#[allow(dead_code, reason = "the words are shared with other test binaries, and not every word is needed here")]
#[path = "support.rs"]
mod support;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;
use belay_e2e::programs::promised::{self, COMMIT as PROMISED};
use belay_e2e::world::{Belay, Namespace, PodInfo, test_alone};

use busy_support::{WORKING, held_as, told, worker};
use support::{SOON, evict, hold_in_phase, protected_web};

/// The folder of that commit, with its program as `belay` in it.
fn promised() -> anyhow::Result<PathBuf> {
    let folder = promised::source()?;
    if folder.join("belay").is_file() {
        return Ok(folder);
    }
    // In this tree's target folder, which has the dependencies. Its own program is put back by the next build.
    // Without line tables, or Cargo would take this tree's packages of the same names for those of that commit.
    let script = r#"cd "$1" &&
        cargo build --quiet --locked --bin belay --target-dir "$2" --config profile.dev.debug=false &&
        cp "$2/debug/belay" belay.new && mv belay.new belay"#;
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("..");
    let mut command = Command::new("sh");
    command.args(["-c", script, PROMISED]).arg(&folder).arg(target);
    ensure!(command.status()?.success(), "commit {PROMISED} cannot be built");
    Ok(folder)
}

async fn helm(ns: &Namespace, args: &[&str]) -> anyhow::Result<()> {
    let values = busy_support::values()?.to_string();
    ns.cluster().helm([args, &["--namespace=belay-system", "--wait"]].concat()).stdin(&values).ok().await?;
    Belay::of(ns.cluster()).whole(SOON).await
}

/// Begins a surge that has no room.
async fn held(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<()> {
    ns.cordon(&victim.node).await?;
    ns.eventually("its stand-in waits for a node", SOON, async || {
        let refusal = evict(ns, &victim.name).await?;
        ensure!(refusal.as_ref().is_some_and(|refusal| refusal.contains("no node fits")), "{refusal:?}");
        Ok(())
    })
    .await
}

/// What was begun before goes on: the busy pod is held, and so is the victim until there is room.
async fn goes_on(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<()> {
    held_as(ns, "worker", "PodBusy").await?;
    told(ns, "worker", WORKING, &[]).await?;
    ensure!(evict(ns, &victim.name).await?.is_some(), "it passed");
    ns.nodes(1).await?;
    let hold = hold_in_phase(ns, victim, "Completed").await?;
    ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
    ns.eventually("the surge is put back", SOON, async || {
        let web = ns.get("deployment", "web").await?;
        ensure!(web["spec"]["replicas"] == 1 && web["metadata"]["annotations"]["belay.dev/surge"].is_null(), "{web}");
        Ok(())
    })
    .await
}

#[test]
fn holds_and_surges_go_on_through_an_upgrade_and_through_a_rollback() {
    let old = promised().unwrap();
    test_alone("upgraded", async |ns: &Namespace| {
        for definitions in busy_support::SYSTEMS {
            ns.cluster().crds(definitions).await?;
        }
        Belay::prepare(ns.cluster()).await?;
        Belay::play(ns.cluster(), "old", old.join("belay"));
        let chart = old.join("charts/belay").display().to_string();
        helm(ns, &["install", "belay", &chart, "--create-namespace", "--set=image.repository=old", "--values=-"])
            .await?;
        ns.nodes(1).await?;
        worker(ns, "worker", "steady", "working").await?;
        ns.ready("worker", SOON).await?;
        let (web, victim) = protected_web(ns.web("web"), "handover: Scale").await?;
        held(ns, &victim).await?;

        let chart = Belay::chart()?;
        let new = "--set=image.repository=belay,consolidation.mode=Execute,consolidation.executeNodePools={general}";
        helm(ns, &["upgrade", "belay", &chart, "--reset-then-reuse-values", new]).await?;
        ns.eventually("a plan is published, and says that there is no such pool", SOON, async || {
            let status = &ns.get("consolidationplan", "cluster").await?["status"];
            ensure!(status["plannedFor"].is_string() && status["refused"][0]["nodePool"] == "general", "{status}");
            Ok(())
        })
        .await?;
        goes_on(ns, &victim).await?;
        let victim = web.only_pod().await?;
        held(ns, &victim).await?;

        helm(ns, &["rollback", "belay", "1"]).await?;
        goes_on(ns, &victim).await?;
        ns.eventually("no plan is left", SOON, async || {
            let plans = ns.list("consolidationplans").await?;
            ensure!(plans.is_empty(), "{plans:?}");
            Ok(())
        })
        .await?;
        Belay::of(ns.cluster()).uninstall().await
    });
}
