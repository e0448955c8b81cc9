//! The reason why a node cannot be removed.

use std::fmt;

use belay_messages::Reason;
use belay_objects::{Setting, SettingStyle};
use jiff::Timestamp;

/// Something that prevents or delays the removal of a node.
#[derive(Clone, Debug)]
pub(crate) struct Blocker {
    pub(crate) reason: Reason,
    /// The object that a user could change to unblock the node. Unset if changing one object would not be enough.
    pub(crate) object: Option<BlockingObject>,
    pub(crate) message: String,
    pub(crate) fix: Option<Fix>,
    /// When the blocker expires. Only set by [`super::waits`].
    pub(crate) until: Option<Timestamp>,
}

impl Blocker {
    pub(crate) fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            reason,
            object: None,
            message: message.into(),
            fix: None,
            until: None,
        }
    }

    pub(super) fn by(self, object: BlockingObject) -> Self {
        Self {
            object: Some(object),
            ..self
        }
    }

    pub(super) fn fix(self, change: impl Into<String>) -> Self {
        self.optional_fix(Some(change.into()))
    }

    pub(super) fn optional_fix(self, change: Option<String>) -> Self {
        Self {
            fix: change.map(Fix::Change),
            ..self
        }
    }

    pub(super) fn repair(self, repair: impl Into<String>) -> Self {
        Self {
            fix: Some(Fix::Repair(repair.into())),
            ..self
        }
    }

    pub(super) fn until(self, time: Timestamp) -> Self {
        Self {
            until: Some(time),
            ..self
        }
    }

    pub(crate) fn without_fix(self) -> Self {
        Self { fix: None, ..self }
    }

    /// States that the blocker only applies after `event`, such as `the last step`.
    pub(crate) fn after(self, event: &str) -> Self {
        Self {
            message: format!("after {event}, {}", self.message),
            ..self
        }
    }

    /// Returns whether the blocker is a rule about the node or its pods that only Belay has.
    pub(crate) fn is_unknown_to_karpenter(&self) -> bool {
        use Reason::{
            Dedicated, ExcludedNamespace, NotRecreated, ReplacementRejected, TemplateChanged,
        };
        matches!(
            self.reason,
            Dedicated | ExcludedNamespace | NotRecreated | ReplacementRejected | TemplateChanged
        )
    }

    /// Returns whether the blocker is a disruption budget or a minimum size.
    pub(crate) fn is_limit(&self) -> bool {
        matches!(self.reason, Reason::DisruptionBudget | Reason::MinSize)
    }
}

/// An object that blocks a removal. Pods and PodDisruptionBudgets are named as `NAMESPACE/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BlockingObject {
    /// An annotation of this node.
    NodeAnnotation(String),
    NodePool(String),
    Pod(String),
    PodDisruptionBudget(String),
    /// The disruption budgets or the minimum size of this pool.
    PoolBudget(String),
}

impl fmt::Display for BlockingObject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NodeAnnotation(node) => write!(formatter, "the annotation of {node}"),
            Self::NodePool(name) => write!(formatter, "the NodePool {name}"),
            Self::Pod(name) => write!(formatter, "the pod {name}"),
            Self::PodDisruptionBudget(name) => write!(formatter, "the PodDisruptionBudget {name}"),
            Self::PoolBudget(pool) => write!(formatter, "the budget of {pool}"),
        }
    }
}

/// What a user can do to remove a blocker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fix {
    /// A change that is only worth advising if the node can then be removed.
    Change(String),
    /// A repair of a broken node, which is always worth advising.
    Repair(String),
    /// Only Belay's minimum savings keep the node, so an autoscaler may still remove it.
    LowerMinSavings,
}

impl Fix {
    pub(crate) fn describe(&self, style: SettingStyle) -> String {
        let helm_value = SettingStyle::HelmValue.name(Setting::MinSavings);
        match (self, style) {
            (Self::Change(text) | Self::Repair(text), _) => text.clone(),
            (Self::LowerMinSavings, SettingStyle::HelmValue) => format!("Lower {helm_value}"),
            (Self::LowerMinSavings, SettingStyle::Flag) => {
                format!("Lower {} or {helm_value}", style.name(Setting::MinSavings))
            }
        }
    }
}
