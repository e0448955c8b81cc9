//! What people are told of deletion costs: the order, and who is yielded to.

use belay_decide::action::{Event, Reference};
use belay_decide::cost::cluster::{Cluster, Scope, StandDown, Steered};
use belay_decide::cost::{Group, OPT_OUT, SetKind, SetView, SkipReason, Verdict};
use jiff::{SignedDuration, Timestamp};

use super::Controller;

/// A new order is told at most so often: in a cluster that scales all day, every minute is often enough to read.
const TOLD_EVERY: SignedDuration = SignedDuration::from_mins(1);

impl Controller {
    /// Tells of a new order, if there is one and the last was told long enough ago.
    pub(super) fn report_order(&self, now: Timestamp) {
        let mut told = self.remembered.told.lock();
        if told.at.is_some_and(|at| now.duration_since(at) < TOLD_EVERY) {
            return;
        }
        let note = self.costs.read(|cluster| {
            let ranking = cluster.ranking();
            if ranking.order().eq(told.order.iter().map(|name| &**name)) {
                return None;
            }
            told.order = ranking.order().map(Into::into).collect();
            Some(describe(cluster))
        });
        let Some(note) = note else { return };
        told.at = Some(now);
        tracing::info!(order = %note, "nodes ranked");
        self.shared.applier.publish_distinct_event(&self.own_pod.event(false, "RankingCompleted", "Rank", note));
    }

    pub(super) fn report_steered(&self, Steered { set, pod }: &Steered) {
        let object = self.costs.read(|cluster| {
            let set = cluster.set(set).filter(|set| set.skip_reason == Some(SkipReason::Steered))?;
            Some((set.namespace.to_string(), reference(set)))
        });
        let Some((namespace, regarding)) = object else { return };
        tracing::warn!(%namespace, %pod, "a workload names its own pods for removal; leaving it alone");
        let note = format!(
            "Somebody else wrote a deletion cost below 0 on pod {pod}: Belay leaves this workload alone until Belay \
             restarts. So that the pod that is named always goes, annotate the workload with {OPT_OUT}=Off"
        );
        let (reason, action) = ("DeletionCostLeftAlone", "Yield");
        self.shared.applier.publish_distinct_event(&Event {
            namespace,
            regarding,
            related: None,
            warning: true,
            reason,
            action,
            note,
        });
    }

    pub(super) fn report_stand_down(&self, stand_down: &StandDown) {
        let object = self.costs.read(|cluster| match &stand_down.scope {
            Scope::Node(node) => Some((String::new(), Reference::node(node))),
            Scope::Set(uid) => {
                let set = cluster.set(uid)?;
                Some((set.namespace.to_string(), reference(set)))
            }
        });
        let Some((namespace, regarding)) = object else { return };
        let name = format!("{} {}", regarding.kind, regarding.name);
        let (reason, note) = match stand_down.until {
            Some(until) => {
                tracing::warn!(object = %name, %until, "another controller writes deletion costs here; standing down");
                let note = format!(
                    "Another controller rewrites deletion costs here: Belay writes none until it has been still for a \
                     while, at the earliest at {until:.0}"
                );
                ("DeletionCostStoodDown", note)
            }
            None => {
                tracing::info!(object = %name, "no other controller writes deletion costs here any more");
                ("DeletionCostResumed", "No other controller rewrites deletion costs here any more".to_owned())
            }
        };
        let warning = stand_down.until.is_some();
        let event = Event { namespace, regarding, related: None, warning, reason, action: "Yield", note };
        self.shared.applier.publish_distinct_event(&event);
    }
}

fn reference(set: &SetView) -> Reference {
    let reference = Reference::replica_set(&set.name, &set.uid);
    match set.kind {
        SetKind::ReplicaSet => reference,
        SetKind::ReplicationController => Reference { api_version: "v1", kind: set.kind.as_str(), ..reference },
    }
}

/// The groups of nodes that have a rank.
const RANKED: [Group; 4] = [Group::Draining, Group::Planned, Group::Drifted, Group::Normal];

/// How many nodes are in each group.
pub(super) fn groups(cluster: &Cluster) -> [(&'static str, i64); 6] {
    let [draining, planned, drifted, normal] = RANKED.map(|group| (group.as_str(), 0));
    let mut counts = [draining, planned, drifted, normal, ("Waiting", 0), ("Protected", 0)];
    for (_, verdict) in cluster.ranking().verdicts() {
        let at = match verdict {
            Verdict::Ranked(ranked) => ranked.group as usize,
            Verdict::Waiting { .. } => RANKED.len(),
            Verdict::Protected(_) => RANKED.len() + 1,
        };
        counts[at].1 += 1;
    }
    counts
}

/// How many nodes the note of an Event names.
const NAMED: usize = 5;

/// The order for people.
pub(super) fn describe(cluster: &Cluster) -> String {
    let ranking = cluster.ranking();
    let count = ranking.order().count();
    if count == 0 {
        return "No node is to empty: none may be ranked".to_owned();
    }
    let groups = groups(cluster).into_iter().take(RANKED.len()).filter(|(_, count)| *count > 0);
    let groups: Vec<_> = groups.map(|(group, count)| format!("{count} {}", group.to_lowercase())).collect();
    let first: Vec<_> = ranking.order().take(NAMED).collect();
    let more = if count > NAMED { ", …" } else { "" };
    format!("{count} nodes ranked ({}); first to empty: {}{more}", groups.join(", "), first.join(", "))
}
