//! The CronJobs of a change. They create no pods in a forecast, but can affect budgets.

use std::collections::{BTreeMap, HashMap};

use crate::manifest_object::{Lifetime, Manifest};
use crate::workload::WorkloadKind;

#[derive(Debug)]
pub(crate) struct CronJob {
    pub(crate) manifest: Manifest,
    /// The base revision gives its pods the same labels.
    pub(crate) is_unchanged: bool,
}

impl CronJob {
    pub(crate) fn all(manifests: &[Manifest], base: &[Manifest]) -> Vec<Self> {
        let earlier: HashMap<_, _> = base
            .iter()
            .filter_map(|one| Some((&one.id, pod_labels(one)?)))
            .collect();
        let jobs = manifests.iter().filter_map(|one| {
            let labels = pod_labels(one)?;
            Some(Self {
                manifest: one.clone(),
                is_unchanged: earlier.get(&one.id) == Some(&labels),
            })
        });
        jobs.collect()
    }
}

/// Returns `None` unless the manifest is a CronJob that remains in the cluster.
fn pod_labels(manifest: &Manifest) -> Option<&BTreeMap<String, String>> {
    let is_cron_job =
        WorkloadKind::find(&manifest.id.group, &manifest.id.kind) == Some(WorkloadKind::CronJob);
    manifest
        .templates()
        .next()
        .filter(|_| is_cron_job && manifest.lifetime != Lifetime::Temporary)
        .map(|one| &one.labels)
}
