//! An eviction that passes by the cache, and would not by what is: the pod is read once more where that may be.

use belay_decide::answer::{Allowed, Answer as Decided, Held};
use belay_decide::busy::OnBusy;
use belay_decide::hold;
use belay_decide::hold::unseen::{self, PodProtection};
use belay_decide::view::Strategy;
use jiff::Timestamp;

use super::Handlers;
use super::busy::governing;
use super::memory::Unseen;
use belay_cluster::cache::index::workload_named_in;
use belay_cluster::live::pods::LiveReader;
use belay_cluster::project;
use belay_cluster::settings::Settings;
use belay_cluster::watch::subset::PodSubset;

/// The hold of a pod that has got further than the cache, by which it was to be let go. `is_allowed_by_rule`: its busy rule let it
/// go, which has had a look at the API server itself where one was due.
///
/// Where it cannot be read it goes, as the cache says: an API server that does not answer a read will hardly evict it.
pub(super) async fn held(
    handlers: &Handlers,
    settings: &Settings,
    asked: &hold::Request<'_>,
    is_allowed_by_rule: bool,
    by_cache: &Decided,
    live: Option<&LiveReader>,
) -> Option<Held> {
    // Most evictions that get here are held: the cache is not asked about those again.
    if matches!(by_cache, Decided::Hold(_)) {
        return None;
    }
    let now = handlers.clock.now();
    let (namespace, name) = (asked.namespace, asked.name);
    let may_be_behind = !settings.rules.excludes(namespace) && handlers.is_synced();
    if !may_be_behind || !may_be_stale(handlers, settings, asked, by_cache, now.wall) {
        return None;
    }
    let live = match live?.read_pod(namespace, name).await {
        Ok(live) => live?,
        Err(problem) => {
            tracing::warn!(%namespace, pod = %name, %problem, "a pod that is new, or not known, could not be looked at");
            return None;
        }
    };
    let view = project::pod(&live, false);
    let mut memory = handlers.unseen.lock();
    let first = memory.get(&view.uid).map_or(now, |Unseen(first)| first);
    let mut concern = concern(handlers, settings, asked, is_allowed_by_rule, &live);
    // The cache knows that it runs, and has judged that.
    concern.unready &= *by_cache != Decided::Allow(Allowed::NotReady);
    let held = unseen::hold(asked, &settings.rules, &view, concern, first, now)?;
    if !asked.dry_run {
        memory.put(&view.uid, Unseen(first));
    }
    Some(held)
}

fn may_be_stale(
    handlers: &Handlers,
    settings: &Settings,
    asked: &hold::Request<'_>,
    by_cache: &Decided,
    now: Timestamp,
) -> bool {
    handlers.index.victim(asked.namespace, asked.name, &settings.default_policy, true, |facts| {
        // One that was held has been seen, and its deadline and its release are not to be doubted.
        let is_remembered = |uid: &str| handlers.victims.lock().get(uid).is_some();
        let was_held = || facts.hold.is_some() || facts.victim.is_some_and(|victim| is_remembered(&victim.uid));
        unseen::may_be_stale(by_cache, facts.victim, now) && !was_held()
    })
}

fn concern(
    handlers: &Handlers,
    settings: &Settings,
    asked: &hold::Request<'_>,
    is_allowed_by_rule: bool,
    live: &PodSubset,
) -> PodProtection {
    let meta = &live.metadata;
    let owners = meta.owner_references.iter().flatten();
    let mut sets = owners.filter(|owner| owner.controller == Some(true) && owner.kind == "ReplicaSet");
    let strategy = sets.next().filter(|_| settings.hold_enabled).and_then(|set| {
        let workload = workload_named_in(&set.name, |key| meta.labels.as_ref()?.get(key).map(String::as_str))?;
        handlers.index.holds_new_pod(asked.namespace, &workload, &settings.default_policy, asked.evictor)
    });
    let rule = governing(handlers, meta).and_then(|number| handlers.index.rules().get(number));
    PodProtection {
        rule: !is_allowed_by_rule && rule.is_some_and(|rule| rule.spec.on_busy == OnBusy::Hold),
        policy: strategy.is_some(),
        unready: strategy == Some(Strategy::Recreate),
    }
}
