//! A node, as far as decisions care.

use std::sync::Arc;

use jiff::Timestamp;

/// A node, as far as decisions care.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeView {
    /// `metadata.name`.
    pub name: Arc<str>,
    /// `spec.unschedulable`: the node is cordoned.
    pub unschedulable: bool,
    /// Keys of the node's taints, in the order of the object.
    pub taints: Vec<Box<str>>,
    /// Types of the node's conditions that are true, in the order of the object, without `Ready`.
    pub conditions: Vec<Box<str>>,
    /// What the message of AKS' condition `PreemptionScheduled` says, where that is true.
    pub preemption: Option<Preemption>,
    /// Its kubelet does not answer: `Ready` is unknown, or it is tainted so.
    pub unreachable: bool,
}

/// What AKS' condition `PreemptionScheduled` means. Only its message tells (Azure/karpenter-provider-azure
/// `pkg/controllers/node/interruption`, `controller.go` and `preemption.go`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preemption {
    /// `SpotRebalanceRecommendation`, or whatever else is no preemption: the VM may go on for days.
    Advisory,
    /// The VM goes; not before this time, where one is named.
    Notice(Option<Timestamp>),
}

impl Preemption {
    /// Reads a message such as `Preempt Scheduled: Sat, 01 Aug 2026 05:41:02 GMT. For more information…`. A condition
    /// without one means what its name says.
    pub fn read(message: &str) -> Self {
        let message = message.trim();
        if !message.is_empty() && !message.starts_with("Preempt") {
            return Self::Advisory;
        }
        let time = message.split_once(':').and_then(|(_, rest)| rest.split_inclusive("GMT").next());
        Self::Notice(time.and_then(|time| jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(time.trim()).ok()))
    }
}
