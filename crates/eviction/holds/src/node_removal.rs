//! Detects nodes that are about to be removed.
//!
//! A pod on such a node is not a valid replacement, because it would be evicted next. Replacements on nodes that are
//! cordoned or tainted for removal are therefore ignored. If the node has a deadline or a policy enables it, a node
//! removal signal also starts a handover before any eviction is requested.
//!
//! [`SIGNALS`] lists the known signals. Soft signals are transient and do not always lead to a removal: Cluster
//! Autoscaler sets and clears `DeletionCandidateOfClusterAutoscaler` in every loop. If they affected placement, a
//! finished handover could appear unfinished. They only start Scale handovers, and only if the configuration enables it.
//!
//! The table deliberately omits the following. Clusters that remove nodes for these reasons can configure [`Signals`].
//!
//! - Signals that a node is outdated. Cluster API sets `node.cluster.x-k8s.io/outdated-revision` on every node of a
//!   pool when an update starts.
//! - Signals that a node is unhealthy, such as node-problem-detector's conditions and Azure's `VMEventScheduled`, which
//!   is also set for a pause of a few seconds.
//!
//! # Held evictions
//!
//! - `AwaitingNodeRemoval`: Belay would stop the pod (strategy `Recreate`) or delete its owner (`DeleteOwner`), but does
//!   so only on a node with a removal signal. Cordon the node, or wait for the timeout.

use std::borrow::Cow;

use belay_kube_rules::duration::{DEFAULT_GRACE_PERIOD, grace_period};
use belay_kube_rules::notice_periods::{AWS_LIFECYCLE_HOOK, AWS_SPOT, AZURE_SPOT, GOOGLE_SPOT};
use belay_kube_rules::taints;
use belay_kube_rules::taints::{DELETION_CANDIDATE, IMPENDING_TERMINATION, OUT_OF_SERVICE};
use jiff::{SignedDuration, Timestamp};

use crate::client_order::{ClientOrder, Group, GroupGracePeriods};
use crate::evictors::{self, Evictor};
use crate::time::{earlier, later};
use crate::view::{NodeTraits, NodeView, PodView, Preemption};

/// The reason of a hold that waits for a removal signal on its pod's node.
pub const AWAITED: &str = "AwaitingNodeRemoval";

/// A termination this long before the first signal is that of an earlier node with the same name. Events last an hour.
const STALE_TERMINATION: SignedDuration = SignedDuration::from_mins(5);

/// The most of a notice period that is reserved for the pods that the client evicts later. Their grace periods are
/// limits, and most pods stop much sooner.
const MAX_RESERVED: SignedDuration = SignedDuration::from_secs(15);

/// The most of a last pod's grace period that a notice period reserves. A longer one does not fit into the notice period
/// together with a handover.
pub(crate) const LAST_POD_GRACE_SECONDS: i64 =
    DEFAULT_GRACE_PERIOD.as_secs() + MAX_RESERVED.as_secs();

/// An imminent or possible removal of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeRemoval {
    /// The source of the signal, for display: `cordoned`, or the name of the tool that removes the node.
    pub by: Cow<'static, str>,
    /// Since when this process has continuously observed the signal.
    pub since: Timestamp,
    /// The signal is transient. Pods are not kept off the node. The signal only starts a Scale handover, and only if
    /// the configuration enables that.
    pub soft: bool,
    /// The notice period: how long after `since` evictions can be held, if the node is removed without waiting for them.
    pub notice: Option<SignedDuration>,
    /// Until when evictions can be held, if the signal specifies a time. Takes precedence over `notice`.
    pub deadline: Option<Timestamp>,
    /// Until when evictions can be held because of the NodeClaim's `terminationGracePeriod`.
    pub grace_deadline: Option<Timestamp>,
    /// When the node joined the cluster.
    pub node_created_at: Timestamp,
    pub traits: NodeTraits,
    /// A cordon is the only hard signal, except for Belay's own taint.
    pub only_cordoned: bool,
    /// The known eviction client that set a hard signal.
    pub tainted_by: Option<&'static Evictor>,
    /// The time that the node's pods need if that client evicts them in groups.
    pub groups: GroupGracePeriods,
}

impl NodeRemoval {
    /// Sets `since` for the result of [`evaluate_signals`]. It is that of the `previous` state if the softness and notice
    /// period are unchanged, even if the signal is a different one. Otherwise it is `now`.
    pub fn observe(previous: Option<&Self>, signals: Self, now: Timestamp) -> Self {
        let continued = previous
            .filter(|previous| previous.soft == signals.soft && previous.notice == signals.notice);
        Self {
            since: continued.map_or(now, |previous| previous.since),
            ..signals
        }
    }

    /// Returns whether the only hard signal is the taint of Belay's own consolidation command.
    pub fn is_own_command(&self) -> bool {
        self.by == BELAY
    }

    /// Returns whether Karpenter or Cluster Autoscaler is removing the node.
    pub fn is_by_autoscaler(&self) -> bool {
        self.tainted_by
            .is_some_and(|client| client.scale_up_exemption.is_some())
    }

    /// Returns until when evictions from the node can be held, or `None` if the removal waits for the pods.
    pub fn until(&self) -> Option<Timestamp> {
        earlier(self.end_of_notice(), self.grace_deadline)
    }

    fn end_of_notice(&self) -> Option<Timestamp> {
        self.deadline
            .or_else(|| Some(later(self.since, self.notice?)))
    }

    /// Like [`Self::until`], but earlier for a pod that needs more than the default grace period to stop, or that
    /// must be gone before the client evicts other pods.
    pub fn until_for(&self, grace_period_seconds: Option<i64>, group: Group) -> Option<Timestamp> {
        earlier(
            self.notice_end_for(grace_period_seconds, group),
            self.grace_deadline_for(grace_period_seconds),
        )
    }

    /// Returns the limit that the notice period sets for a pod.
    pub(crate) fn notice_end_for(
        &self,
        grace_period_seconds: Option<i64>,
        group: Group,
    ) -> Option<Timestamp> {
        let reserved = self.groups.after(group).min(MAX_RESERVED);
        let end = later(self.end_of_notice()?, -reserved);
        Some(leave_grace_period(end, grace_period_seconds))
    }

    /// Returns the limit that the `terminationGracePeriod` sets for a pod. Later groups need no time, because Karpenter
    /// then deletes each group early enough (`pkg/controllers/node/termination/terminator`, `Drain`).
    pub(crate) fn grace_deadline_for(
        &self,
        grace_period_seconds: Option<i64>,
    ) -> Option<Timestamp> {
        Some(leave_grace_period(
            self.grace_deadline?,
            grace_period_seconds,
        ))
    }

    /// Reserves a part of the notice period for the node's pods that the client evicts after others.
    #[must_use]
    pub fn with_pods<'a>(self, pods: impl Iterator<Item = &'a PodView>) -> Self {
        let evicts_in_groups = self
            .tainted_by
            .is_some_and(|client| client.order == ClientOrder::ByGroup);
        if self.end_of_notice().is_none() || !evicts_in_groups {
            return self;
        }

        let groups = pods
            .filter(|pod| pod.is_active() && !pod.shutdown.is_skipped_by_karpenter)
            .map(|pod| (pod.shutdown.group, pod.shutdown.grace_seconds))
            .collect();
        Self { groups, ..self }
    }

    /// Limits the removal by the times at which an interruption terminates the node.
    #[must_use]
    pub fn with_interruptions(self, times: impl Iterator<Item = Timestamp>) -> Self {
        let Some(limit) = self.limit_before(times) else {
            return self;
        };
        Self {
            deadline: earlier(self.end_of_notice(), Some(limit)),
            ..self
        }
    }

    /// Limits the removal by the times at which a `terminationGracePeriod` of the node expires.
    #[must_use]
    pub fn with_grace_period_ends(self, times: impl Iterator<Item = Timestamp>) -> Self {
        Self {
            grace_deadline: self.limit_before(times),
            ..self
        }
    }

    /// Returns until when evictions can be held if the node terminates at the first of these times that is not stale.
    /// A soft signal has no limit.
    fn limit_before(&self, times: impl Iterator<Item = Timestamp>) -> Option<Timestamp> {
        if self.soft {
            return None;
        }

        let earliest = times
            .filter(|at| self.since.duration_since(*at) < STALE_TERMINATION)
            .min()?;
        Some(later(earliest, -DEFAULT_GRACE_PERIOD))
    }

    /// Returns whether the node is being drained, and can be uncordoned afterward.
    pub fn can_return(&self) -> bool {
        !self.soft && !self.is_by_autoscaler() && self.until().is_none()
    }
}

/// Returns how long before its node terminates a pod must be released.
pub fn time_to_stop(grace_period_seconds: Option<i64>) -> SignedDuration {
    grace_period(grace_period_seconds).max(DEFAULT_GRACE_PERIOD)
}

/// Makes a deadline earlier by the part of a pod's grace period that exceeds the default. Every deadline assumes that a
/// pod stops within the default.
fn leave_grace_period(deadline: Timestamp, grace_period_seconds: Option<i64>) -> Timestamp {
    let excess = time_to_stop(grace_period_seconds) - DEFAULT_GRACE_PERIOD;
    later(deadline, -excess).max(Timestamp::UNIX_EPOCH)
}

/// Returns until when a pod can be held against a client whose node terminates without waiting for its pods.
///
/// `requested_at` is the start of the hold, even if this client joined the drain later. Every replica then computes the
/// same time, which is never too late. Returns `None` if the client tainted the node, because the taint shows the kind
/// of interruption, and its notice period applies instead.
pub fn client_deadline(
    username: &str,
    tainted_by: Option<&Evictor>,
    requested_at: Timestamp,
    grace_period_seconds: Option<i64>,
) -> Option<Timestamp> {
    let client = evictors::recognize(username)?;
    if tainted_by == Some(client) {
        return None;
    }

    let terminates_after = client.node_terminates_after?;
    let terminates_at = requested_at.checked_add(terminates_after).ok()?;
    let deadline = terminates_at.checked_sub(DEFAULT_GRACE_PERIOD).ok()?;
    Some(leave_grace_period(deadline, grace_period_seconds))
}

/// The way a signal appears on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignalKind {
    /// A taint with the key, and any effect.
    Taint,
    /// A condition of the type, with status `True`.
    Condition,
}

/// A taint or condition that announces the removal of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal {
    pub kind: SignalKind,
    /// The taint's key or the condition's type.
    pub key: &'static str,
    /// Display name of the component that sets the signal.
    pub by: &'static str,
    /// See [`NodeRemoval::soft`].
    pub soft: bool,
    /// See [`NodeRemoval::notice`].
    pub notice: Option<SignedDuration>,
    /// Source of this information: a repository and file, or a document.
    pub source: &'static str,
}

/// The time that pods get to stop on an Azure Spot VM, whose notice period is only as long as the default grace period.
const AZURE_STOP: SignedDuration = SignedDuration::from_secs(10);

/// The condition that AKS sets for both a Spot VM preemption and a rebalance recommendation.
pub const PREEMPTION_SCHEDULED: &str = "PreemptionScheduled";

const fn taint(key: &'static str, by: &'static str, source: &'static str) -> Signal {
    Signal {
        kind: SignalKind::Taint,
        key,
        by,
        soft: false,
        notice: None,
        source,
    }
}

/// A node lifecycle condition (KEP-5683), which any tool can set.
const fn lifecycle_condition(key: &'static str) -> Signal {
    Signal {
        kind: SignalKind::Condition,
        ..taint(key, "a maintenance tool", "kubernetes/api core/v1/types.go")
    }
}

const fn with_notice(notice: SignedDuration, signal: Signal) -> Signal {
    Signal {
        notice: Some(notice),
        ..signal
    }
}

const BELAY: &str = "Belay";
const KARPENTER: &str = evictors::KARPENTER.name;
const CLUSTER_AUTOSCALER: &str = evictors::CLUSTER_AUTOSCALER.name;
const NTH: &str = evictors::AWS_NODE_TERMINATION_HANDLER.name;
const NTH_SOURCE: &str = "aws/aws-node-termination-handler pkg/node/node.go";
const AKS_NTH: &str = evictors::AKS_NODE_TERMINATION_HANDLER.name;
const AKS_NTH_SOURCE: &str =
    "maksim-paskal/aks-node-termination-handler pkg/api/api.go (getTaintKey)";

/// All known node removal signals, in a fixed order.
pub const SIGNALS: &[Signal] = &[
    taint(
        taints::DISRUPTED,
        KARPENTER,
        "kubernetes-sigs/karpenter pkg/apis/v1/taints.go",
    ),
    taint(
        "karpenter.sh/rebooting",
        KARPENTER,
        "kubernetes-sigs/karpenter pkg/apis/v1/taints.go",
    ),
    // Karpenter before v1.
    taint(
        taints::DISRUPTION,
        KARPENTER,
        "kubernetes-sigs/karpenter pkg/apis/v1beta1/taints.go",
    ),
    taint(
        taints::TO_BE_DELETED,
        CLUSTER_AUTOSCALER,
        "kubernetes/autoscaler cluster-autoscaler/utils/taints/taints.go",
    ),
    Signal {
        soft: true,
        ..taint(
            DELETION_CANDIDATE,
            CLUSTER_AUTOSCALER,
            "kubernetes/autoscaler cluster-autoscaler/utils/taints/taints.go, core/scaledown/actuation/softtaint.go",
        )
    },
    with_notice(
        AWS_SPOT.saturating_sub(DEFAULT_GRACE_PERIOD),
        taint("aws-node-termination-handler/spot-itn", NTH, NTH_SOURCE),
    ),
    taint(
        "aws-node-termination-handler/scheduled-maintenance",
        NTH,
        NTH_SOURCE,
    ),
    with_notice(
        AWS_LIFECYCLE_HOOK.saturating_sub(DEFAULT_GRACE_PERIOD),
        taint(
            "aws-node-termination-handler/asg-lifecycle-termination",
            NTH,
            NTH_SOURCE,
        ),
    ),
    taint(
        "aws-node-termination-handler/rebalance-recommendation",
        NTH,
        NTH_SOURCE,
    ),
    with_notice(
        GOOGLE_SPOT,
        taint(
            IMPENDING_TERMINATION,
            "GKE",
            "GoogleCloudPlatform/k8s-node-termination-handler deploy/k8s.yaml; GKE documentation, handle-disruption-gpu-tpu",
        ),
    ),
    taint(
        "autoscaling.gke.io/defrag-candidate",
        "GKE",
        "GoogleCloudPlatform/cluster-autoscaler, HardTaint of its defragmentation",
    ),
    taint(
        "remediator.kubernetes.azure.com/unschedulable",
        "AKS",
        "AKS documentation, node-auto-drain",
    ),
    // The older name of the previous taint.
    taint(
        "remediator.aks.microsoft.com/unschedulable",
        "AKS",
        "Azure/AKS CHANGELOG.md",
    ),
    with_notice(
        AZURE_SPOT.saturating_sub(AZURE_STOP),
        Signal {
            kind: SignalKind::Condition,
            ..taint(
                PREEMPTION_SCHEDULED,
                "AKS",
                "Azure/karpenter-provider-azure pkg/controllers/node/interruption",
            )
        },
    ),
    with_notice(
        AZURE_SPOT.saturating_sub(AZURE_STOP),
        taint(
            "aks-node-termination-handler/preempt",
            AKS_NTH,
            AKS_NTH_SOURCE,
        ),
    ),
    taint(
        "aks-node-termination-handler/terminate",
        AKS_NTH,
        AKS_NTH_SOURCE,
    ),
    taint(
        "aks-node-termination-handler/redeploy",
        AKS_NTH,
        AKS_NTH_SOURCE,
    ),
    taint(
        "aks-node-termination-handler/reboot",
        AKS_NTH,
        AKS_NTH_SOURCE,
    ),
    taint(
        "autoscaling.cast.ai/draining",
        "CAST AI",
        "castai/spot-handler handler.go",
    ),
    taint(
        "kubevirt.io/drain",
        "KubeVirt",
        "kubevirt/kubevirt pkg/virt-config (NodeDrainTaintDefaultKey)",
    ),
    taint(
        "medik8s.io/drain",
        "medik8s",
        "medik8s/node-maintenance-operator controllers/taint.go",
    ),
    taint(
        "medik8s.io/remediation",
        "medik8s",
        "medik8s/self-node-remediation controllers",
    ),
    taint(
        "medik8s.io/fence-agents-remediation",
        "medik8s",
        "medik8s/fence-agents-remediation api/v1alpha1",
    ),
    taint(
        "remediation.medik8s.io/fence-agents-remediation",
        "medik8s",
        "medik8s/fence-agents-remediation pkg/utils",
    ),
    taint(
        OUT_OF_SERVICE,
        "an operator",
        "kubernetes/api core/v1/well_known_taints.go",
    ),
    lifecycle_condition("DrainInProgress"),
    // The maintenance can be days away, and need not include a drain.
    Signal {
        soft: true,
        ..lifecycle_condition("MaintenancePlanned")
    },
    // Must be last, so that every other hard signal takes precedence. See `NodeRemoval::is_own_command`.
    taint(taints::CONSOLIDATING, BELAY, "docs/guides/execute.md"),
];

/// Signals from the configuration, in addition to [`SIGNALS`]. They are never soft.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Signals {
    /// Taint keys with their notice periods. An entry overrides a built-in signal with the same key.
    pub taints: Vec<(String, Option<SignedDuration>)>,
    /// Condition types.
    pub conditions: Vec<String>,
}

impl Signals {
    /// Returns the configured signals that the node has, with taints before conditions.
    fn evaluate(&self, node: &NodeView) -> impl Iterator<Item = NodeRemoval> + Clone {
        let taints = self
            .taints
            .iter()
            .filter(|(key, _)| has_signal(node, SignalKind::Taint, key))
            .map(|(key, notice)| NodeRemoval {
                by: format!("taint {key}").into(),
                notice: *notice,
                ..NodeRemoval::default()
            });
        let conditions = self
            .conditions
            .iter()
            .filter(|kind| has_signal(node, SignalKind::Condition, kind))
            .map(|kind| NodeRemoval {
                by: format!("condition {kind}").into(),
                ..NodeRemoval::default()
            });
        taints.chain(conditions)
    }

    fn overrides(&self, signal: &Signal) -> bool {
        match signal.kind {
            SignalKind::Taint => self.taints.iter().any(|(key, _)| key == signal.key),
            SignalKind::Condition => self.conditions.iter().any(|kind| kind == signal.key),
        }
    }
}

fn has_signal(node: &NodeView, kind: SignalKind, key: &str) -> bool {
    match kind {
        SignalKind::Taint => node.taints.iter().any(|taint| **taint == *key),
        SignalKind::Condition => node.conditions.iter().any(|condition| **condition == *key),
    }
}

impl Signal {
    /// Evaluates this signal for a node that has it.
    fn evaluate(&self, node: &NodeView) -> NodeRemoval {
        let summary = NodeRemoval {
            by: self.by.into(),
            soft: self.soft,
            notice: self.notice,
            ..NodeRemoval::default()
        };
        if self.key != PREEMPTION_SCHEDULED {
            return summary;
        }

        match node.preemption {
            Some(Preemption::Advisory) => NodeRemoval {
                soft: true,
                notice: None,
                ..summary
            },
            Some(Preemption::Notice(Some(preemption_time))) => NodeRemoval {
                deadline: preemption_time.checked_sub(AZURE_STOP).ok(),
                ..summary
            },
            _ => summary,
        }
    }
}

/// Evaluates a node's removal signals, for [`NodeRemoval::observe`]. Returns `None` if the node has none.
///
/// A hard signal takes precedence over a soft one, then the shortest notice period wins. Remaining ties are resolved in
/// this order: a cordon, configured signals, the order of [`SIGNALS`].
pub fn evaluate_signals(node: &NodeView, signals: &Signals) -> Option<NodeRemoval> {
    let present = SIGNALS
        .iter()
        .filter(|signal| has_signal(node, signal.kind, signal.key));
    let tainted_by = present
        .clone()
        .filter(|signal| !signal.soft)
        .find_map(|signal| evictors::named(signal.by));

    let built_in = present
        .filter(|signal| !signals.overrides(signal))
        .map(|signal| signal.evaluate(node));
    let others = signals.evaluate(node).chain(built_in);
    let only_cordoned = others
        .clone()
        .all(|summary| summary.soft || summary.by == BELAY);
    let cordon = node.unschedulable.then(|| NodeRemoval {
        by: "cordoned".into(),
        only_cordoned,
        ..NodeRemoval::default()
    });

    // `min_by_key` returns the first of several equal elements.
    let strongest = cordon
        .into_iter()
        .chain(others)
        .min_by_key(|summary| (summary.soft, summary.notice.unwrap_or(SignedDuration::MAX)))?;
    Some(NodeRemoval {
        tainted_by,
        node_created_at: node.created_at,
        traits: node.traits.clone(),
        ..strongest
    })
}

/// Returns why a node is being removed, or `None` if it is not. Ignores configured signals and soft signals.
pub fn reason(node: &NodeView) -> Option<Cow<'static, str>> {
    evaluate_signals(node, &Signals::default())
        .filter(|summary| !summary.soft)
        .map(|summary| summary.by)
}

#[cfg(test)]
mod tests;
