//! Two webhook replicas and the leader, each with its own cache.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::time::Duration;

use belay_busy_rules::eviction::{ReadSource, decide};
use belay_busy_rules::reconcile::{ControllerMemory, Input, reconcile};
use belay_client::watch::Sink as _;
use belay_config::Config;
use belay_holds::action::Action;
use belay_holds::answer::Held;
use belay_holds::eviction::busy::{ReplicaMemory, Step};
use belay_holds::hold::Request;
use belay_holds::view::hold::{HoldSpec, HoldStatus, HoldView, hold_name};
use belay_kube_rules::Moment;
use belay_testing::after;
use jiff::Timestamp;

use super::cluster::{Change, Cluster, NAMESPACE};
use crate::index::{Dirty, Index, IndexSink, ObservedNode, PodKey};
use crate::live::busy_rule::cached_facts;
use crate::settings::Settings;

struct Cache {
    index: Index,
    lag: i64,
    /// How many of the cluster's changes it has received.
    received: usize,
}

impl Cache {
    fn new(index: Index, lag: i64) -> Self {
        IndexSink(index.clone()).replace(Vec::<ObservedNode>::new());
        Self {
            index,
            lag,
            received: 0,
        }
    }

    fn catch_up(&mut self, cluster: &Cluster<'_>) {
        let mut sink = IndexSink(self.index.clone());
        let due = cluster.changes[self.received..]
            .iter()
            .take_while(|(at, _)| at + self.lag <= cluster.now);
        for (at, change) in due {
            self.received += 1;
            match change.clone() {
                Change::Node(view) => sink.apply(ObservedNode {
                    view,
                    at: after(at + self.lag),
                }),
                Change::Set(set) => sink.apply(*set),
                Change::Pod(pod) => sink.apply(*pod),
                Change::PodDeleted(pod) => sink.delete(*pod),
                Change::Hold(hold) => sink.apply(*hold),
                Change::HoldDeleted(hold) => sink.delete(*hold),
            }
        }
    }
}

pub(super) struct Belay {
    settings: Settings,
    replicas: [(Cache, HashMap<Box<str>, ReplicaMemory>); 2],
    leader: Cache,
    dirty: Dirty,
    wake_at: BTreeMap<PodKey, Timestamp>,
    memories: HashMap<PodKey, ControllerMemory>,
}

impl Belay {
    pub(super) fn new([first, second, leader]: [i64; 3]) -> Self {
        let values = "evictionHold: {defaultPolicy: {enabled: true}}";
        let config = Config::parse_values(Path::new("values"), values).unwrap();

        let (index, dirty) = Index::with_dirty_tracking(Vec::new());
        Self {
            settings: Settings::from_config(&config, "belay-system"),
            replicas: [first, second]
                .map(|lag| (Cache::new(Index::default(), lag), HashMap::new())),
            leader: Cache::new(index, leader),
            dirty,
            wake_at: BTreeMap::new(),
            memories: HashMap::new(),
        }
    }

    /// Updates the caches, and reconciles the pods that have changed or are due.
    pub(super) fn tick(&mut self, cluster: &mut Cluster<'_>) {
        self.leader.catch_up(cluster);
        let now = after(cluster.now);
        let due = self.wake_at.iter().filter(|(_, at)| **at <= now);
        let keys: BTreeSet<PodKey> = due
            .map(|(key, _)| key.clone())
            .chain(self.dirty.take_pods())
            .collect();
        for key in keys {
            self.reconcile(cluster, key);
        }

        for (cache, _) in &mut self.replicas {
            cache.catch_up(cluster);
        }
    }

    fn reconcile(&mut self, cluster: &mut Cluster<'_>, key: PodKey) {
        let now = after(cluster.now);
        let scope = self.settings.default_scope(NAMESPACE, false, now);
        let plan = self.leader.index.busy(&key, scope, |facts| {
            let input = Input {
                governed: facts.governed.map(|it| (it.rule, it.inputs)),
                existing_uid: facts.active_uid,
                siblings: 0,
                holds: facts.holds,
                node: facts.node,
                history_ttl: self.settings.handovers.history_ttl,
                now,
            };
            reconcile(&input, self.memories.get(&key))
        });

        for action in plan.sequences.into_iter().flatten() {
            write(cluster, action);
        }
        match plan.memory {
            Some(memory) => self.memories.insert(key.clone(), memory),
            None => self.memories.remove(&key),
        };
        match plan.wake_at {
            Some(at) => self.wake_at.insert(key, at),
            None => self.wake_at.remove(&key),
        };
    }

    /// Returns the denial of an eviction from a cordoned node, if there is one. No cache changes within a second, so the
    /// requests of one second are concurrent.
    pub(super) fn review(
        &mut self,
        cluster: &mut Cluster<'_>,
        replica: usize,
        name: &str,
        evictor: &str,
    ) -> Option<Held> {
        let (cache, memories) = &mut self.replicas[replica];
        let key = PodKey::new(NAMESPACE, name);
        let now = Moment {
            wall: after(cluster.now),
            uptime: Duration::from_secs(cluster.now.unsigned_abs()),
        };

        // The webhook's live read finds the cordon that its cache lacks.
        let policy = &self.settings.default_policy;
        if cache
            .index
            .governed_pod_without_signal(&key, policy, now.wall)
            .is_some()
        {
            return Some(Held::new(
                name,
                "NotSeenYet",
                String::new(),
                now.wall,
                now.wall,
            ));
        }

        let request = Request {
            namespace: NAMESPACE,
            name,
            uid: None,
            dry_run: false,
            evictor,
            grace_period_seconds: None,
        };
        let scope = self.settings.default_scope(NAMESPACE, false, now.wall);
        let (uid, step) = cache.index.busy(&key, scope, |cached| {
            let facts = cached_facts(cached, ReadSource::Cached)?;
            let uid = facts.state_inputs.pod.uid.clone();
            let step = decide(
                &request,
                &self.settings.rules,
                &facts,
                memories.get(&uid),
                now,
            );
            Some((uid, step))
        })?;
        let Step::Decided(decision) = step else {
            return None;
        };

        memories.extend(decision.memory.map(|memory| (uid, memory)));
        if let Some(spec) = decision.record {
            create_hold(cluster, spec);
        }
        decision.answer.held().cloned()
    }
}

fn create_hold(cluster: &mut Cluster<'_>, spec: HoldSpec) {
    let name = hold_name(spec.reason, &spec.victim_name, &spec.victim_uid);
    if cluster.holds.contains_key(&name) {
        return;
    }
    let hold = HoldView {
        namespace: NAMESPACE.to_owned(),
        name,
        uid: cluster.changes.len().to_string(),
        resource_version: String::new(),
        created_at: after(cluster.now),
        spec,
        status: HoldStatus::default(),
    };
    store_hold(cluster, hold);
}

fn store_hold(cluster: &mut Cluster<'_>, mut hold: HoldView) {
    hold.resource_version = cluster.changes.len().to_string();
    cluster.publish(Change::Hold(Box::new(hold.clone())));
    cluster.holds.insert(hold.name.clone(), hold);
}

/// Performs a write, unless the hold has changed since the leader read it.
fn write(cluster: &mut Cluster<'_>, action: Action) {
    let (target, status) = match action {
        Action::UpdateHold { hold, status, .. } => (hold, Some(status)),
        Action::DeleteHold { hold } | Action::ArchiveHold { hold, .. } => (hold, None),
        Action::Event(_) => return,
        other => panic!("these rules change nothing of the user's: {other:?}"),
    };
    let stored = cluster
        .holds
        .get(&target.name)
        .filter(|it| it.object() == target);
    let Some(stored) = stored.cloned() else {
        return;
    };

    if let Some(status) = status {
        store_hold(cluster, HoldView { status, ..stored });
    } else {
        cluster.holds.remove(&stored.name);
        cluster.publish(Change::HoldDeleted(Box::new(stored)));
    }
}
