//! What `fit` needs to know about its pods in addition to the cluster model.

use std::collections::HashMap;

use belay_messages::{Warning, WarningReason};
use belay_objects::{Kind, Meta, PodCondition, QueriedWorkload};

use super::workloads::WorkloadRequests;
use crate::builder::admission::{Creation, Quotas};

/// The pods that `fit` reports.
#[derive(Debug, Default)]
pub(crate) struct Targets {
    /// Indexed by `Pod::target`. The pods of a DaemonSet share one entry.
    pub(crate) details: Vec<Target>,
    /// In the order of the input. Their pods are not counted yet.
    pub(crate) workloads: Vec<WorkloadRequests>,
    pub(crate) quotas: Quotas,
    pub(crate) warnings: Vec<Warning>,
}

/// A pod that `fit` reports.
#[derive(Debug, Default)]
pub(crate) struct Target {
    /// The name that the pod has or will have, if it is known.
    pub(crate) name: Option<String>,
    /// An index into [`Targets::workloads`].
    pub(crate) workload: Option<usize>,
    /// `None` if the pod exists.
    pub(crate) creation: Option<Creation>,
    /// Why the pod's manifest may have been misread.
    pub(crate) unknown_because: Option<String>,
    /// The `PodScheduled` condition of an existing pod, if it is false.
    pub(crate) unscheduled: Option<PodCondition>,
}

impl Targets {
    /// Adds a target and returns its index.
    pub(super) fn push(&mut self, target: Target) -> u32 {
        self.details.push(target);
        self.details.len() as u32 - 1
    }
}

/// An index of the workloads that new pods and DaemonSets come from.
pub(super) struct Origins<'a> {
    workloads: &'a [QueriedWorkload],
    /// The index of each pod's workload and the pod's real name, by namespace and name.
    by_pod: HashMap<(&'a str, &'a str), (usize, Option<&'a str>)>,
}

impl<'a> Origins<'a> {
    pub(super) fn new(workloads: &'a [QueriedWorkload]) -> Self {
        let mut by_pod = HashMap::new();
        for (index, workload) in workloads.iter().enumerate() {
            for (name, real_name) in &workload.pods {
                by_pod.insert(
                    (workload.namespace.as_str(), name.as_str()),
                    (index, real_name.as_deref()),
                );
            }
        }
        Self { workloads, by_pod }
    }

    pub(super) fn of_pod(&self, meta: &Meta) -> Target {
        let key = (meta.namespace.as_str(), meta.name.as_str());
        let Some(&(workload, real_name)) = self.by_pod.get(&key) else {
            return Target::default();
        };
        Target {
            name: real_name.map(str::to_owned),
            ..self.of_workload(Some(workload))
        }
    }

    pub(super) fn of_daemon_set(&self, meta: &Meta) -> Target {
        let workload = self.workloads.iter().position(|workload| {
            workload.kind == Kind::DaemonSet.name()
                && workload.namespace == meta.namespace
                && workload.name == meta.name
        });
        self.of_workload(workload)
    }

    fn of_workload(&self, workload: Option<usize>) -> Target {
        let unknown_because =
            workload.and_then(|index| self.workloads[index].unknown_because.clone());
        Target {
            workload,
            unknown_because,
            ..Target::default()
        }
    }
}

/// Returns the warning for an object that admission requires, and whose kind was not read.
pub(super) fn unverified_warning(kind: Kind, name: &str) -> Warning {
    let (condition, resource) = match kind {
        Kind::Namespace => (
            "lacks the label that allows admin access to devices",
            "namespaces",
        ),
        Kind::RuntimeClass => (
            "does not exist, and its overhead and node selector are unknown",
            "runtimeclasses",
        ),
        _ => (
            "does not exist, and its priority is unknown",
            "priorityclasses",
        ),
    };

    let object = format!("{} {name}", kind.name());
    let message = format!(
        "{object} is not in the input. The API server rejects the pods that use it if it {condition}. Add the \
         cluster's {resource} to the input."
    );
    Warning::new(WarningReason::PartialInput, message).with_objects([object])
}
