//! Which nodes are about to go.
//!
//! A replacement that serves from a leaving node is no replacement: it would be the next victim. So nodes that
//! are cordoned or tainted for removal do not count, and where a policy says so a handover begins by such a signal
//! before anybody asks for an eviction.
//!
//! What node removers say stands in one table, [`SIGNALS`]. Soft signals come and go and may mean nothing (Cluster
//! Autoscaler sets and clears `DeletionCandidateOfClusterAutoscaler` in every loop): counted for placement, one that
//! comes and goes would make a finished handover look unfinished, so they only begin Scale handovers, and those only
//! where the platform says so. Left out on purpose is what says that a node is old rather than going (Cluster API's
//! `node.cluster.x-k8s.io/outdated-revision` stands on every node of a pool from the start of its update) or unwell
//! (node-problem-detector's conditions, Azure's `VMEventScheduled`, which a pause of some seconds sets too): whoever
//! removes nodes for that configures it ([`Signals`]). Nor is Belay's own taint among them: its command may be withdrawn, and
//! Karpenter's taint follows where it is not.

use std::borrow::Cow;

use belay_core::taints;
use jiff::{SignedDuration, Timestamp};

use crate::view::{NodeView, Preemption};

/// A node that is about to go, or may be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRemoval {
    /// Who says so, for people: `cordoned`, or the remover's name.
    pub by: Box<str>,
    /// Since when this process has seen it said, without a break.
    pub since: Timestamp,
    /// It comes and goes, and may mean nothing: no pod is kept off such a node, and only a Scale handover begins for it,
    /// where the configuration says so.
    pub soft: bool,
    /// How long after `since` an eviction from it may be held, where the node goes at a time of its own.
    pub notice: Option<SignedDuration>,
    /// Until when it may be held, where the signal names a time; that goes before the notice.
    pub deadline: Option<Timestamp>,
    /// Nothing but a cordon says so.
    pub only_cordoned: bool,
}

impl NodeRemoval {
    /// What is known now of a node of which `before` was known. Another signal that says as much goes on where the one
    /// before it stopped; one that says more, or that the node goes at another time, is news.
    pub fn seen(before: Option<&Self>, judged: SignalSummary, now: Timestamp) -> Self {
        let goes_on = before.filter(|before| before.soft == judged.soft && before.notice == judged.notice);
        let since = goes_on.map_or(now, |before| before.since);
        let SignalSummary { by, soft, notice, deadline, only_cordoned } = judged;
        Self { by: by.into(), since, soft, notice, deadline, only_cordoned }
    }

    /// Until when an eviction from the node may be held; absent where the node waits for its pods.
    pub fn until(&self) -> Option<Timestamp> {
        self.deadline.or(self.notice.map(|notice| self.since.saturating_add(notice).unwrap_or(Timestamp::MAX)))
    }
}

/// Where a signal stands on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignalKind {
    /// A taint of that key, whatever its effect.
    Taint,
    /// A condition of that type that is true.
    Condition,
}

/// A word by which a node remover says that a node is going.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal {
    /// What it is.
    pub place: SignalKind,
    /// The taint's key or the condition's type.
    pub key: &'static str,
    /// Who sets it, for people.
    pub by: &'static str,
    /// See [`NodeRemoval::soft`].
    pub soft: bool,
    /// See [`NodeRemoval::notice`].
    pub notice: Option<SignedDuration>,
    /// Where this is known from: repository and file, or document.
    pub source: &'static str,
}

/// A Spot instance of AWS ends two minutes after its notice. What is left after these 90 s is what a pod has to stop in
/// by default (`terminationGracePeriodSeconds`).
const AWS_SPOT: SignedDuration = SignedDuration::from_secs(90);

/// A Spot VM of Google has at most 30 s, of which the kubelet gives 15 to pods that are not critical. (A VM with GPUs or
/// TPUs may have an hour under the same taint; who runs on such configures the taint with another notice.)
const GOOGLE_SPOT: SignedDuration = SignedDuration::from_secs(15);

/// A Spot VM of Azure has 30 s or a little more (`Preempt` of the Scheduled Events documentation); ten are left to stop in.
const AZURE_SPOT: SignedDuration = SignedDuration::from_secs(20);

/// What is left to stop in before the time that Azure names, as with [`AZURE_SPOT`].
const AZURE_STOP: SignedDuration = SignedDuration::from_secs(10);

/// The condition by which AKS tells of a Spot VM's end, and of a mere advice to leave it.
pub const PREEMPTION_SCHEDULED: &str = "PreemptionScheduled";

const fn taint(key: &'static str, by: &'static str, source: &'static str) -> Signal {
    Signal { place: SignalKind::Taint, key, by, soft: false, notice: None, source }
}

const fn within(notice: SignedDuration, signal: Signal) -> Signal {
    Signal { notice: Some(notice), ..signal }
}

const NTH: &str = "AWS Node Termination Handler";
const NTH_SOURCE: &str = "aws/aws-node-termination-handler pkg/node/node.go";
const AKS_NTH: &str = "aks-node-termination-handler";
const AKS_NTH_SOURCE: &str = "maksim-paskal/aks-node-termination-handler pkg/api/api.go (getTaintKey)";

/// All that is known, in a fixed order.
pub const SIGNALS: &[Signal] = &[
    taint(taints::DISRUPTED, "Karpenter", "kubernetes-sigs/karpenter pkg/apis/v1/taints.go"),
    // Before version 1.
    taint(taints::DISRUPTION, "Karpenter", "kubernetes-sigs/karpenter pkg/apis/v1beta1/taints.go"),
    taint(
        taints::TO_BE_DELETED,
        "Cluster Autoscaler",
        "kubernetes/autoscaler cluster-autoscaler/utils/taints/taints.go",
    ),
    Signal {
        soft: true,
        ..taint(
            "DeletionCandidateOfClusterAutoscaler",
            "Cluster Autoscaler",
            "kubernetes/autoscaler cluster-autoscaler/utils/taints/taints.go, core/scaledown/actuation/softtaint.go",
        )
    },
    within(AWS_SPOT, taint("aws-node-termination-handler/spot-itn", NTH, NTH_SOURCE)),
    taint("aws-node-termination-handler/scheduled-maintenance", NTH, NTH_SOURCE),
    taint("aws-node-termination-handler/asg-lifecycle-termination", NTH, NTH_SOURCE),
    taint("aws-node-termination-handler/rebalance-recommendation", NTH, NTH_SOURCE),
    within(
        GOOGLE_SPOT,
        taint(
            "cloud.google.com/impending-node-termination",
            "GKE",
            "GoogleCloudPlatform/k8s-node-termination-handler deploy/k8s.yaml; GKE documentation, handle-disruption-gpu-tpu",
        ),
    ),
    taint("remediator.kubernetes.azure.com/unschedulable", "AKS", "AKS documentation, node-auto-drain"),
    // Its older name.
    taint("remediator.aks.microsoft.com/unschedulable", "AKS", "Azure/AKS CHANGELOG.md"),
    within(
        AZURE_SPOT,
        Signal {
            place: SignalKind::Condition,
            ..taint(PREEMPTION_SCHEDULED, "AKS", "Azure/karpenter-provider-azure pkg/controllers/node/interruption")
        },
    ),
    within(AZURE_SPOT, taint("aks-node-termination-handler/preempt", AKS_NTH, AKS_NTH_SOURCE)),
    taint("aks-node-termination-handler/terminate", AKS_NTH, AKS_NTH_SOURCE),
    taint("aks-node-termination-handler/redeploy", AKS_NTH, AKS_NTH_SOURCE),
    taint("aks-node-termination-handler/reboot", AKS_NTH, AKS_NTH_SOURCE),
    taint("autoscaling.cast.ai/draining", "CAST AI", "castai/spot-handler handler.go"),
    taint("kubevirt.io/drain", "KubeVirt", "kubevirt/kubevirt pkg/virt-config (NodeDrainTaintDefaultKey)"),
    taint("medik8s.io/drain", "medik8s", "medik8s/node-maintenance-operator controllers/taint.go"),
    taint("medik8s.io/remediation", "medik8s", "medik8s/self-node-remediation controllers"),
    taint("medik8s.io/fence-agents-remediation", "medik8s", "medik8s/fence-agents-remediation api/v1alpha1"),
    taint("remediation.medik8s.io/fence-agents-remediation", "medik8s", "medik8s/fence-agents-remediation pkg/utils"),
    taint("node.kubernetes.io/out-of-service", "an operator", "kubernetes/api core/v1/well_known_taints.go"),
];

/// Signals of the platform's own, beside the table. They are hard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Signals {
    /// Taints by key, each with its notice. One that the table has too replaces what the table says of it.
    pub taints: Vec<(String, Option<SignedDuration>)>,
    /// Types of conditions.
    pub conditions: Vec<String>,
}

/// What a node's signals come to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignalSummary {
    /// See [`NodeRemoval::by`].
    pub by: Cow<'static, str>,
    /// See [`NodeRemoval::soft`].
    pub soft: bool,
    /// See [`NodeRemoval::notice`].
    pub notice: Option<SignedDuration>,
    /// See [`NodeRemoval::deadline`].
    pub deadline: Option<Timestamp>,
    /// See [`NodeRemoval::only_cordoned`].
    pub only_cordoned: bool,
}

impl Signal {
    /// What it says on this node.
    fn on(&self, node: &NodeView) -> SignalSummary {
        let judged =
            SignalSummary { by: self.by.into(), soft: self.soft, notice: self.notice, ..SignalSummary::default() };
        match node.preemption.filter(|_| self.key == PREEMPTION_SCHEDULED) {
            Some(Preemption::Advisory) => SignalSummary { soft: true, notice: None, ..judged },
            Some(Preemption::Notice(Some(at))) => SignalSummary { deadline: at.checked_sub(AZURE_STOP).ok(), ..judged },
            _ => judged,
        }
    }
}

/// Whether the node is about to go, or may be; absent for a node that stays.
///
/// Of several signals a hard one tells, and among those the one with the shortest notice; then a cordon, then what the
/// platform configured, then the order of the table.
pub fn evaluate_signals(node: &NodeView, signals: &Signals) -> Option<SignalSummary> {
    let has_taint = |key: &str| node.taints.iter().any(|taint| **taint == *key);
    let has_condition = |kind: &str| node.conditions.iter().any(|condition| **condition == *kind);
    let taints = signals.taints.iter().filter(|(key, _)| has_taint(key));
    let taints = taints.map(|(key, notice)| SignalSummary {
        by: format!("taint {key}").into(),
        notice: *notice,
        ..SignalSummary::default()
    });
    let conditions = signals.conditions.iter().filter(|kind| has_condition(kind));
    let conditions =
        conditions.map(|kind| SignalSummary { by: format!("condition {kind}").into(), ..SignalSummary::default() });
    let replaced = |signal: &Signal| match signal.place {
        SignalKind::Taint => signals.taints.iter().any(|(key, _)| key == signal.key),
        SignalKind::Condition => signals.conditions.iter().any(|kind| kind == signal.key),
    };
    let known = SIGNALS
        .iter()
        .filter(|signal| match signal.place {
            SignalKind::Taint => has_taint(signal.key),
            SignalKind::Condition => has_condition(signal.key),
        })
        .filter(|signal| !replaced(signal))
        .map(|signal| signal.on(node));
    let others = taints.chain(conditions).chain(known);
    let only_cordoned = others.clone().all(|judged| judged.soft);
    let cordon =
        node.unschedulable.then(|| SignalSummary { by: "cordoned".into(), only_cordoned, ..SignalSummary::default() });
    let all = cordon.into_iter().chain(others);
    // Of equals the first.
    all.min_by_key(|judged| (judged.soft, judged.notice.unwrap_or(SignedDuration::MAX)))
}

/// Why a node is being removed, by the table alone and without soft signals; absent for a node that stays.
pub fn reason(node: &NodeView) -> Option<Cow<'static, str>> {
    evaluate_signals(node, &Signals::default()).filter(|judged| !judged.soft).map(|judged| judged.by)
}

#[cfg(test)]
mod tests;
