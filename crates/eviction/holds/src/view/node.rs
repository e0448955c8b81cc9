//! The view of a node.

use std::sync::Arc;

use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;

/// The fields of a node that decisions read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeView {
    pub name: Arc<str>,
    /// `metadata.creationTimestamp`.
    pub created_at: Timestamp,
    /// `spec.unschedulable`: the node is cordoned.
    pub unschedulable: bool,
    /// Keys of the node's taints, in their original order.
    pub taints: Vec<Box<str>>,
    /// Keys of the taints with the effect `NoSchedule` or `NoExecute`.
    pub excluding_taints: Vec<Box<str>>,
    /// Types of the node's true conditions except `Ready`, in their original order.
    pub conditions: Vec<Box<str>>,
    /// The parsed message of the AKS condition `PreemptionScheduled`, if that condition is true.
    pub preemption: Option<Preemption>,
    /// `Ready` is `Unknown`, or the node has the unreachable taint.
    pub unreachable: bool,
    pub traits: NodeTraits,
}

/// What a node's metadata shows about its drain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeTraits {
    pub is_aws_spot: bool,
    /// The node belongs to a NodePool or a provider's node group, which an autoscaler can extend.
    pub is_in_node_group: bool,
    /// The field manager that has set `spec.unschedulable`.
    pub cordon_manager: Option<Box<str>>,
}

/// The meaning of the AKS condition `PreemptionScheduled`, which only its message shows (Azure/karpenter-provider-azure
/// `pkg/controllers/node/interruption`, `controller.go` and `preemption.go`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preemption {
    /// `SpotRebalanceRecommendation`, or anything else that is not a preemption. The VM can keep running for days.
    Advisory,
    /// The VM will be preempted, no earlier than the given time if there is one.
    Notice(Option<Timestamp>),
}

impl Preemption {
    /// Parses a message such as `Preempt Scheduled: Sat, 01 Aug 2026 05:41:02 GMT. For more information…`. An empty
    /// message is treated as a preemption.
    pub fn parse(message: &str) -> Self {
        let message = message.trim();
        if !message.is_empty() && !message.starts_with("Preempt") {
            return Self::Advisory;
        }
        Self::Notice(parse_notice_time(message))
    }
}

/// Parses the time that follows the first colon and ends with `GMT`.
fn parse_notice_time(message: &str) -> Option<Timestamp> {
    let (_, rest) = message.split_once(':')?;
    let time = rest.split_inclusive("GMT").next()?;
    DateTimeParser::new().parse_timestamp(time.trim()).ok()
}
