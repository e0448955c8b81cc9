//! Shared setup: one cluster, and one Helm release with the presets `statefulsets` and `longhorn`.

use std::time::Duration;

use belay_e2e::longhorn;
use belay_e2e::world::{Belay, Cluster, Namespace, merge, test_on};
use parking_lot::RwLock;
use serde_json::{Value, json};

use crate::busy_support::{RULE, preset};

/// Timeout for drains that wait for several recoveries.
pub(super) const PATIENCE: Duration = Duration::from_mins(3);

/// The preset `statefulsets` applies only to the tests whose namespace has this name.
pub(super) const WITH_PRESET: &str = "preset";

/// The text of a denial by the preset `statefulsets`.
pub(super) const WAITING_FOR_MEMBER: &str = "waiting for StatefulSet member";

/// An upper bound for the number at the end of a namespace's name.
const MAX_NAMESPACES: usize = 20;

/// A copy of the preset `statefulsets` with another `maxBusy`. The label [`RULE`] selects it.
pub(super) struct Rule {
    pub(super) name: &'static str,
    pub(super) max_busy_seconds: i64,
}

/// No test reaches this `maxBusy`.
pub(super) const LONG_RULE: Rule = Rule {
    name: "long",
    max_busy_seconds: 600,
};

/// A recovery that takes a third of this `maxBusy` has another minute to spare, like any other wait of a test.
pub(super) const MEDIUM_RULE: Rule = Rule {
    name: "medium",
    max_busy_seconds: 90,
};

static CLUSTER_ACCESS: RwLock<()> = RwLock::new(());

fn values() -> anyhow::Result<Value> {
    let mut rules = Vec::new();
    for Rule {
        name,
        max_busy_seconds,
    } in [LONG_RULE, MEDIUM_RULE]
    {
        let mut rule = preset("statefulsets")?.swap_remove(0);
        let selector = json!({"matchLabels": {RULE: name}});
        merge(
            &mut rule,
            &json!({"name": name, "maxBusy": format!("{max_busy_seconds}s"), "podSelector": selector}),
        );
        rules.push(rule);
    }
    let namespaces: Vec<_> = (1..=MAX_NAMESPACES)
        .map(|number| format!("{WITH_PRESET}-{number}"))
        .collect();
    Ok(json!({"controller": {"replicas": 1}, "busyHints": {
        "enabled": true,
        "presets": ["statefulsets", "longhorn"],
        "presetOverrides": {"statefulsets": {"namespaces": namespaces}},
        "rules": rules,
    }}))
}

/// Runs a test in a new namespace of the shared cluster.
pub(super) fn test(name: &str, body: impl AsyncFnOnce(&Namespace, &Belay) -> anyhow::Result<()>) {
    // This does not queue behind an exclusive test, which would leave the other threads idle.
    let _shared = CLUSTER_ACCESS.read_recursive();
    run(name, body);
}

/// Like [`test`], but no other test runs concurrently.
pub(super) fn test_alone(
    name: &str,
    body: impl AsyncFnOnce(&Namespace, &Belay) -> anyhow::Result<()>,
) {
    let _exclusive = CLUSTER_ACCESS.write();
    run(name, body);
}

/// Like [`test_alone`], but no controller runs.
pub(super) fn test_without_controller(
    name: &str,
    body: impl AsyncFnOnce(&Namespace, &Belay) -> anyhow::Result<()>,
) {
    test_alone(name, async |ns: &Namespace, belay: &Belay| {
        belay.scale(ns, "controller", 0, PATIENCE).await?;
        let outcome = body(ns, belay).await;
        outcome.and(belay.scale(ns, "controller", 1, PATIENCE).await)
    });
}

fn run(name: &str, body: impl AsyncFnOnce(&Namespace, &Belay) -> anyhow::Result<()>) {
    test_on(
        &Cluster::shared("recovery"),
        name,
        async |ns: &Namespace| {
            ns.cluster().install_crds(longhorn::CRDS).await?;
            let belay = ns.cluster().belay_with(values()?).await?;
            Box::pin(body(ns, &belay)).await
        },
    );
}
