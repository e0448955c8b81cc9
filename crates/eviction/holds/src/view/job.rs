//! The view of a pod whose `restartPolicy` is `Never` or `OnFailure`.

use std::collections::BTreeMap;

pub use belay_kube_rules::jobs::JobKind;
use jiff::Timestamp;

/// The job of a pod that has a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    Running(Box<RunningJob>),
    /// The pod has succeeded or failed, and no deletion caused that. Such pods are numerous, so only the time is stored,
    /// in Unix seconds.
    Ended {
        second: u32,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningJob {
    pub kind: JobKind,
    /// `status.startTime`.
    pub started_at: Timestamp,
    /// Cluster Autoscaler's annotation `safe-to-evict` is `"true"`.
    pub is_safe_to_evict: bool,
    pub labels: PackedLabels,
}

impl Job {
    pub fn running(&self) -> Option<&RunningJob> {
        match self {
            Self::Running(job) => Some(job),
            Self::Ended { .. } => None,
        }
    }

    pub fn ended_at(&self) -> Option<Timestamp> {
        match self {
            Self::Running(_) => None,
            Self::Ended { second } => Timestamp::from_second((*second).into()).ok(),
        }
    }
}

/// Labels in one allocation, as `key=value,key=value`. Neither separator is valid in a label.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PackedLabels(Box<str>);

impl PackedLabels {
    pub fn new<'a>(labels: impl IntoIterator<Item = (&'a String, &'a String)>) -> Self {
        let pairs: Vec<String> = labels
            .into_iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        Self(pairs.join(",").into())
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        self.0.split(',').filter_map(|pair| pair.split_once('='))
    }

    /// Returns the form that a selector matches. Of two values for a key, the later one applies.
    pub fn to_map(&self) -> BTreeMap<String, String> {
        self.iter()
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }
}
