//! Events about the node order and about other controllers that write deletion costs.
//!
//! # Events
//!
//! - `RankingCompleted` (Normal, Rank, leader's pod): The order in which nodes are emptied has changed. The message
//!   shows the number of nodes in each group, and the first five nodes. Published at most once per minute. No action is
//!   needed.
//! - `DeletionCostLeftAlone` (Warning, Yield, ReplicaSet or ReplicationController): Another client set a negative
//!   deletion cost on a pod, so Belay stops managing the workload's deletion costs until Belay restarts. To make that
//!   permanent, opt the workload out with the annotation in the message.
//! - `DeletionCostStoodDown` (Warning, Yield, Node or ReplicaSet): Another controller overwrites the deletion costs of
//!   these pods, so Belay pauses its updates, at least until the time in the message. Disable deletion costs in one of
//!   the two controllers.
//! - `DeletionCostResumed` (Normal, Yield, Node or ReplicaSet): The other controller stopped overwriting deletion
//!   costs, so Belay resumed its updates. No action is needed.

use belay_cost_ranking::cluster::{Cluster, MarkedPod, PauseChange, Scope};
use belay_cost_ranking::{Group, OPT_OUT, SetKind, SetView, SkipReason, Verdict};
use belay_holds::action::{Event, Reference};
use jiff::{SignedDuration, Timestamp};

use super::Controller;

/// Minimum interval between Events about the order, which changes constantly in a cluster that keeps scaling.
const ORDER_EVENT_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

impl Controller {
    /// Publishes an Event if the node order changed, at most once per [`ORDER_EVENT_INTERVAL`].
    pub(super) fn report_order(&self, now: Timestamp) {
        let mut last_reported = self.state.last_reported.lock();
        let is_too_soon = last_reported
            .order_reported_at
            .is_some_and(|at| now.duration_since(at) < ORDER_EVENT_INTERVAL);
        if is_too_soon {
            return;
        }

        let note = self.costs.read(|cluster| {
            let ranking = cluster.ranking();
            let reported_order = last_reported.order.iter().map(|name| &**name);
            if ranking.order().eq(reported_order) {
                return None;
            }
            last_reported.order = ranking.order().map(Into::into).collect();
            Some(describe_order(cluster))
        });
        let Some(note) = note else { return };

        last_reported.order_reported_at = Some(now);
        tracing::info!(order = %note, "ranked nodes for scale-down");
        let event = self.own_pod.event(false, "RankingCompleted", "Rank", note);
        self.shared.applier.publish_distinct_event(&event);
    }

    pub(super) fn report_negative_cost(&self, MarkedPod { set, pod }: &MarkedPod) {
        let object = self.costs.read(|cluster| {
            let set = cluster
                .set(set)
                .filter(|set| set.skip_reason == Some(SkipReason::Steered))?;
            Some((set.namespace.to_string(), reference(set)))
        });
        let Some((namespace, regarding)) = object else {
            return;
        };

        tracing::warn!(
            %namespace, %pod,
            "stopped managing a workload's deletion costs because another client set a negative cost"
        );
        let note = format!(
            "Another client set a negative deletion cost on pod {pod}, so Belay does not manage this workload's \
             deletion costs until Belay restarts. To ensure that such pods are always deleted first, annotate the \
             workload with {OPT_OUT}=Off"
        );
        self.shared.applier.publish_distinct_event(&Event {
            namespace,
            regarding,
            related: None,
            warning: true,
            reason: "DeletionCostLeftAlone",
            action: "Yield",
            note,
        });
    }

    pub(super) fn report_pause(&self, pause_change: &PauseChange) {
        let object = self.costs.read(|cluster| match &pause_change.scope {
            Scope::Node(node) => Some((String::new(), Reference::node(node))),
            Scope::Set(uid) => {
                let set = cluster.set(uid)?;
                Some((set.namespace.to_string(), reference(set)))
            }
        });
        let Some((namespace, regarding)) = object else {
            return;
        };

        let name = format!("{} {}", regarding.kind, regarding.name);
        let (reason, note) = match pause_change.until {
            Some(until) => {
                tracing::warn!(
                    object = %name, until = %format!("{until:.0}"),
                    "paused deletion cost updates because another controller overwrites them; disable deletion costs \
                     in Belay or in that controller"
                );
                let note = format!(
                    "Another controller is overwriting pod deletion costs for {name}. Belay has paused its updates \
                     until that controller stops, and at least until {until:.0}"
                );
                ("DeletionCostStoodDown", note)
            }
            None => {
                tracing::info!(object = %name, "resumed deletion cost updates because the other controller stopped");
                let note = format!(
                    "Resumed pod deletion cost updates for {name}: no other controller overwrites them"
                );
                ("DeletionCostResumed", note)
            }
        };

        let event = Event {
            namespace,
            regarding,
            related: None,
            warning: pause_change.until.is_some(),
            reason,
            action: "Yield",
            note,
        };
        self.shared.applier.publish_distinct_event(&event);
    }
}

fn reference(set: &SetView) -> Reference {
    let reference = Reference::replica_set(&set.name, &set.uid);
    match set.kind {
        SetKind::ReplicaSet => reference,
        SetKind::ReplicationController => Reference {
            api_version: "v1",
            kind: set.kind.as_str(),
            ..reference
        },
    }
}

/// The groups of nodes that have a rank.
const RANKED: [Group; 4] = [
    Group::Draining,
    Group::Planned,
    Group::Drifted,
    Group::Normal,
];

/// Counts the nodes in each group.
pub(super) fn count_nodes_by_group(cluster: &Cluster) -> [(&'static str, i64); 6] {
    let [draining, planned, drifted, normal] = RANKED.map(|group| (group.as_str(), 0));
    let mut counts = [
        draining,
        planned,
        drifted,
        normal,
        ("Waiting", 0),
        ("Protected", 0),
    ];

    for (_, verdict) in cluster.ranking().verdicts() {
        let index = match verdict {
            Verdict::Ranked(ranked) => ranked.group as usize,
            Verdict::Waiting { .. } => RANKED.len(),
            Verdict::Protected(_) => RANKED.len() + 1,
        };
        counts[index].1 += 1;
    }
    counts
}

/// Maximum number of nodes listed in an Event.
const MAX_LISTED_NODES: usize = 5;

/// Summarizes the node order for the Event and the log.
pub(super) fn describe_order(cluster: &Cluster) -> String {
    let ranking = cluster.ranking();
    let count = ranking.order().count();
    if count == 0 {
        return "No nodes ranked for scale-down: no node is currently eligible".to_owned();
    }

    let groups: Vec<_> = count_nodes_by_group(cluster)
        .into_iter()
        .take(RANKED.len())
        .filter(|(_, count)| *count > 0)
        .map(|(group, count)| format!("{count} {}", group.to_lowercase()))
        .collect();
    let first: Vec<_> = ranking.order().take(MAX_LISTED_NODES).collect();
    let more = if count > MAX_LISTED_NODES {
        ", …"
    } else {
        ""
    };

    format!(
        "Ranked {count} node(s) ({}); scale-downs delete pods from these nodes first: {}{more}",
        groups.join(", "),
        first.join(", ")
    )
}
