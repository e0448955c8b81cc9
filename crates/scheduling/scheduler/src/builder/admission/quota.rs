//! The ResourceQuota admission plugin (`k8s.io/apiserver/pkg/admission/plugin/resourcequota/controller.go`,
//! `CheckRequest`).

use std::collections::{BTreeMap, HashSet};

use belay_messages::{Reason, ReasonDetail};
use belay_objects::quantity::format_amount;
use belay_objects::{PodSpec, Quantity, ResourceQuota};

use super::rejection;
use super::usage::Usage;

/// The request to create a pod and its new claims.
#[derive(Clone, Debug)]
pub(crate) struct Creation {
    pub(super) namespace: String,
    /// Why the API server rejects the pod or one of its claims, regardless of quotas.
    pub(super) rejection: Option<ReasonDetail>,
    /// Empty if the namespace has no quota.
    pub(super) usages: Vec<Usage>,
}

impl Creation {
    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns whether the pod is rejected regardless of quotas.
    pub(in crate::builder) fn is_invalid(&self) -> bool {
        self.rejection.is_some()
    }
}

/// The ResourceQuotas of the namespaces with new pods. Their `status.used` grows as pods are created.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
    pub(super) by_namespace: BTreeMap<String, Vec<ResourceQuota>>,
    /// The namespace and subject of each shared claim that is already counted.
    counted: HashSet<(String, String)>,
}

impl Quotas {
    /// Counts a pod and its new claims against their quotas. If any of them is rejected, nothing is counted.
    pub(crate) fn create(&mut self, creation: &Creation) -> Result<(), ReasonDetail> {
        let Creation {
            namespace, usages, ..
        } = creation;
        if let Some(why) = &creation.rejection {
            return Err(why.clone());
        }

        let key = |usage: &Usage| (namespace.clone(), usage.subject.clone());
        let uncounted: Vec<&Usage> = usages
            .iter()
            .filter(|usage| !usage.is_shared || !self.counted.contains(&key(usage)))
            .collect();

        for (index, usage) in uncounted.iter().enumerate() {
            if let Some(message) = self.first_violation(namespace, usage) {
                for earlier in &uncounted[..index] {
                    self.count(namespace, earlier, -1);
                }
                return Err(rejection(Reason::ResourceQuota, message));
            }
            self.count(namespace, usage, 1);
        }

        let shared = uncounted.into_iter().filter(|usage| usage.is_shared);
        self.counted.extend(shared.map(key));
        Ok(())
    }

    fn first_violation(&self, namespace: &str, usage: &Usage) -> Option<String> {
        let quotas = self.by_namespace.get(namespace)?;
        quotas.iter().find_map(|quota| violation(quota, usage))
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = &ResourceQuota> {
        self.by_namespace.values().flatten()
    }

    /// Returns the name of a quota that would reject `pods` more pods that have a deadline and no requests.
    pub(crate) fn without_capacity(&self, namespace: &str, pods: usize) -> Option<&str> {
        let mut usage = Usage::of_pod(&PodSpec {
            active_deadline_seconds: Some(1),
            ..PodSpec::default()
        });
        for amount in usage.amounts.values_mut() {
            *amount = Quantity::from_milli(amount.milli() * pods as i64);
        }

        let quotas = self.by_namespace.get(namespace)?;
        let full = quotas
            .iter()
            .find(|quota| violation(quota, &usage).is_some())?;
        Some(&full.metadata.name)
    }

    /// Copies a namespace's quotas from `source`, unless they were copied before.
    pub(crate) fn load(&mut self, source: &Self, namespace: &str) {
        if !self.by_namespace.contains_key(namespace)
            && let Some(quotas) = source.by_namespace.get(namespace)
        {
            self.by_namespace
                .insert(namespace.to_owned(), quotas.clone());
        }
    }

    /// Frees the quota of `pods` existing pods like the one in `creation`. Shared claims remain counted.
    pub(crate) fn release(&mut self, creation: &Creation, pods: usize) {
        for usage in creation.usages.iter().filter(|usage| !usage.is_shared) {
            self.count(&creation.namespace, usage, -(pods as i64));
        }
    }

    pub(super) fn count(&mut self, namespace: &str, usage: &Usage, times: i64) {
        if let Some(quotas) = self.by_namespace.get_mut(namespace) {
            add_usage(quotas, usage, times);
        }
    }
}

/// Adds `times` the usage to each quota whose scopes it matches.
fn add_usage(quotas: &mut [ResourceQuota], usage: &Usage, times: i64) {
    for quota in quotas
        .iter_mut()
        .filter(|quota| usage.is_in_scope(&quota.spec))
    {
        for (name, used) in &mut quota.status.used {
            let change = usage
                .amounts
                .get(name)
                .map_or(0, |amount| amount.milli().saturating_mul(times));
            *used = (*used + Quantity::from_milli(change)).max(Quantity::ZERO);
        }
    }
}

/// Counts pods that do not exist yet against a namespace's quotas.
pub fn reserve_quota(quotas: &mut [ResourceQuota], pod: &PodSpec, count: u32) {
    add_usage(quotas, &Usage::of_pod(pod), count.into());
}

/// Returns why a namespace's quotas would reject another pod like this running one. Its claims are not counted.
pub fn rejects_another_pod(quotas: &[ResourceQuota], running_pod: &PodSpec) -> Option<String> {
    let mut usage = Usage::of_pod(running_pod);
    // The pod can be older than the quota, and a LimitRange can provide the resources that it omits.
    usage.unspecified.clear();
    quotas.iter().find_map(|quota| violation(quota, &usage))
}

/// Returns why a quota rejects an object. A resource that is already over its limit is only reported as exceeded if the
/// object needs more of it.
fn violation(quota: &ResourceQuota, usage: &Usage) -> Option<String> {
    if !usage.is_in_scope(&quota.spec) {
        return None;
    }

    let quota_name = &quota.metadata.name;
    let omitted: Vec<String> = usage
        .unspecified
        .iter()
        .filter(|(name, _)| quota.spec.hard.contains_key(*name))
        .map(|(name, container)| format!("{name} for container {container}"))
        .collect();
    if !omitted.is_empty() {
        return Some(format!(
            "ResourceQuota {quota_name}: the pod must specify {}",
            omitted.join(", ")
        ));
    }

    let exceeded = exceeded_resources(quota, usage);
    if exceeded.is_empty() {
        return None;
    }
    Some(format!(
        "ResourceQuota {quota_name} is exceeded: {} needs {}",
        usage.subject,
        exceeded.join(", and ")
    ))
}

/// Describes each resource of which the object needs more than the quota has left.
fn exceeded_resources(quota: &ResourceQuota, usage: &Usage) -> Vec<String> {
    let mut exceeded = Vec::new();
    for (name, limit) in &quota.spec.hard {
        let Some(&needed) = usage.amounts.get(name) else {
            continue;
        };
        let used = quota.status.used.get(name).copied().unwrap_or_default();
        if needed > Quantity::ZERO && used + needed > *limit {
            exceeded.push(format!(
                "{name}={} with {} of {} already used",
                format_amount(name, needed),
                format_amount(name, used),
                format_amount(name, *limit)
            ));
        }
    }
    exceeded
}
