//! Reviews the pods that controllers would create to replace the existing pods.
//!
//! An existing pod stands for its controller's template, which the input does not have in full.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use belay_messages::{Reason, ReasonDetail, Warning};
use belay_objects::{
    Affinity, Container, Fingerprint, Kind, Meta, Pod, PodSpec, SecurityLevel, SecurityViolations,
    Workload,
};
use foldhash::HashMap;

use super::quota::{Creation, Quotas};
use super::updates::{NewerPod, Updates};
use super::usage::has_cross_namespace_affinity;
use super::{Admission, apply_defaults};
use crate::builder::Builder;
use crate::model::recreation::{NotRecreated, Recreation, RejectedBy, Rejection, recreation};

/// The fields of the existing pods that admission reads. A pod that equals its owner's previous pod shares its entry.
#[derive(Clone, Debug, Default)]
pub(in crate::builder) struct Templates {
    entries: Vec<Template>,
    /// The entry of each owner's latest pod, by the owner's name.
    by_owner: HashMap<String, u32>,
    updates: Updates,
}

#[derive(Clone, Debug)]
struct Template {
    namespace: String,
    /// Only the fields that [`reduced`] retains.
    spec: PodSpec,
    is_task: bool,
    violations: SecurityViolations,
    update: Option<Box<NewerPod>>,
}

impl PartialEq for Template {
    fn eq(&self, other: &Self) -> bool {
        let Self {
            namespace,
            spec,
            is_task,
            violations,
            update,
        } = self;
        *namespace == other.namespace
            && *is_task == other.is_task
            && *violations == other.violations
            && *update == other.update
            && Fingerprint::of(spec) == Fingerprint::of(&other.spec)
    }
}

impl Templates {
    /// Records a pod, and returns the index of its entry.
    pub(in crate::builder) fn add(&mut self, pod: &Pod) -> u32 {
        let update = self.updates.add_pod(pod).map(Box::new);
        self.add_with(pod, update)
    }

    /// Like [`Self::add`], for a pod whose replacement is `update` if that is set.
    fn add_with(&mut self, pod: &Pod, update: Option<Box<NewerPod>>) -> u32 {
        let violations = match &update {
            Some(newer) => newer.violations,
            None => pod.spec.security_violations(),
        };
        let template = Template {
            namespace: pod.metadata.namespace.clone(),
            spec: reduced(&pod.spec),
            is_task: pod.is_task(),
            violations,
            update,
        };

        let owner = pod
            .metadata
            .owner_references
            .first()
            .map(|owner| &owner.name);
        let latest = owner.and_then(|owner| self.by_owner.get(owner)).copied();
        if let Some(index) = latest
            && self.entries[index as usize] == template
        {
            return index;
        }

        let index = self.entries.len() as u32;
        self.entries.push(template);
        if let Some(owner) = owner {
            self.by_owner.insert(owner.clone(), index);
        }
        index
    }
}

/// Returns the fields of a spec that are reviewed for its replacement. Pod Security violations are recorded separately.
/// Omits the priority and the preemption policy, which admission computes again.
fn reduced(spec: &PodSpec) -> PodSpec {
    let reduced_container = |container: &Container| Container {
        name: container.name.clone(),
        resources: container.resources.clone(),
        restart_policy: container.restart_policy.clone(),
        ..Container::default()
    };
    let affinity = if has_cross_namespace_affinity(spec) {
        spec.affinity.clone()
    } else {
        Affinity::default()
    };

    PodSpec {
        containers: spec.containers.iter().map(reduced_container).collect(),
        init_containers: spec.init_containers.iter().map(reduced_container).collect(),
        resources: spec.resources.clone(),
        overhead: spec.overhead.clone(),
        priority_class_name: spec.priority_class_name.clone(),
        runtime_class_name: spec.runtime_class_name.clone(),
        resource_claims: spec.resource_claims.clone(),
        active_deadline_seconds: spec.active_deadline_seconds,
        affinity,
        ..PodSpec::default()
    }
}

/// An existing pod and its replacement, which can get other defaults.
#[derive(Debug)]
pub(crate) struct Replacement {
    pub(crate) existing: Creation,
    pub(crate) new: Creation,
    pub(crate) update: Option<Box<Update>>,
}

/// The replacement of a pod whose StatefulSet has a newer template.
#[derive(Debug)]
pub(crate) struct Update {
    /// A pending pod with the newer template and the old pod's volumes.
    pub(crate) pod: Pod,
    /// The StatefulSet has pods from that template, and none of them is ready.
    pub(crate) has_failed: bool,
}

impl Replacement {
    pub(crate) fn rejection(&self, ReasonDetail { reason, message }: ReasonDetail) -> Rejection {
        // A pod's resources can be the defaults of an earlier LimitRange, and a template lacks the changes of webhooks.
        let is_certain = reason != Reason::LimitRange && self.update.is_none();
        Rejection {
            reason: RejectedBy::Plugin(reason),
            message,
            is_certain,
        }
    }

    /// Returns why the replacement is rejected once the existing pod is gone.
    fn rejection_after_deletion(&self, current: &Quotas) -> Option<Rejection> {
        let mut quotas = Quotas::default();
        quotas.load(current, self.new.namespace());
        quotas.release(&self.existing, 1);
        quotas
            .create(&self.new)
            .err()
            .map(|detail| self.rejection(detail))
    }
}

/// The requests that would replace the existing pods, and the quotas before any of them.
#[derive(Debug, Default)]
pub(crate) struct Replacements {
    /// Indexed by [`crate::model::Pod::template`].
    pub(crate) templates: Vec<Replacement>,
    pub(crate) quotas: Quotas,
    pub(crate) warnings: Vec<Warning>,
}

impl Builder {
    /// Creates a builder that also retains what the admission of replacement pods reads.
    pub fn for_evictions() -> Self {
        let admission = Admission {
            templates: Some(Arc::default()),
            ..Admission::default()
        };
        Self {
            admission,
            ..Self::default()
        }
    }

    /// Adds a StatefulSet. In a builder from [`Self::for_evictions`], its pending update applies to the pods that are
    /// added afterwards.
    pub fn add_stateful_set(&mut self, set: &Workload) {
        if let Some(templates) = &mut self.admission.templates {
            Arc::make_mut(templates).updates.add_set(set);
        }
    }

    /// Records that the replacement of a pod has this spec instead of the pod's. Does nothing unless the builder is
    /// from [`Self::for_evictions`] and has the pod.
    pub fn set_replacement_spec(&mut self, pod: &Pod, spec: &PodSpec) {
        let Some(index) = self.pod_index(&pod.metadata.namespace, &pod.metadata.name) else {
            return;
        };
        let Some(templates) = &mut self.admission.templates else {
            return;
        };

        let newer = Box::new(NewerPod::new(pod, spec));
        let template = Arc::make_mut(templates).add_with(pod, Some(newer));
        Arc::make_mut(&mut self.pods[index]).template = Some(template);
    }

    /// Reviews the replacement of each pod, and frees the templates. Call this after adding the existing pods, and
    /// before adding new pods or removing any. Does nothing, and returns no replacements, on a second call or if the
    /// builder is not from [`Self::for_evictions`].
    pub(crate) fn review_replacements(&mut self) -> Replacements {
        let Some(templates) = self.admission.templates.take() else {
            return Replacements::default();
        };

        let namespaces: BTreeSet<&str> = templates
            .entries
            .iter()
            .map(|template| template.namespace.as_str())
            .collect();
        let (quotas, warnings) = self.current_quotas(&namespaces);
        // A quota, a LimitRange or a namespace's Pod Security level can reject a pod that does not refer to it.
        let lacks_kind = [Kind::ResourceQuota, Kind::LimitRange, Kind::Namespace]
            .into_iter()
            .any(|kind| self.source.list_error(kind).is_some());

        let mut replacements = Vec::with_capacity(templates.entries.len());
        let mut recreations = Vec::with_capacity(templates.entries.len());
        for template in &templates.entries {
            // Start with an empty set, to see what is unverified for this template alone.
            let previously_unverified = std::mem::take(&mut self.admission.unverified);
            let replacement = self.review_replacement(template, &templates.updates);
            let is_verified = self.admission.unverified.is_empty() && !lacks_kind;
            self.admission.unverified.extend(previously_unverified);

            let rejection = self
                .security_rejection(template)
                .or_else(|| replacement.rejection_after_deletion(&quotas));
            recreations.push(verdict(template, &replacement, rejection, is_verified));
            replacements.push(replacement);
        }

        self.recreations = recreations.into();
        Replacements {
            templates: replacements,
            quotas,
            warnings,
        }
    }

    fn review_replacement(&mut self, template: &Template, updates: &Updates) -> Replacement {
        let meta = Meta {
            namespace: template.namespace.clone(),
            ..Meta::default()
        };
        let mut spec = template.spec.clone();
        apply_defaults(&mut spec);
        let existing = self.creation(&meta, &spec);

        let mut update = None;
        if let Some(newer) = &template.update {
            spec = reduced(&newer.pod.spec);
            update = Some(Box::new(Update {
                pod: newer.pod.clone(),
                has_failed: updates.has_failed(&newer.pod.metadata),
            }));
        }

        // Admission sets the overhead. If the RuntimeClass is not in the input, assume that it has not changed.
        let class = &spec.runtime_class_name;
        if class.is_empty() || self.admission.runtime_classes.contains_key(class) {
            spec.overhead.clear();
        }

        // The API server has already validated these fields, in the existing pod or in its controller's template.
        Replacement {
            existing,
            new: self.review_validated_pod(&meta, &mut spec, None),
            update,
        }
    }

    /// Returns why Pod Security admission rejects the replacement. The result is never certain, because the API
    /// server's configuration can exempt the pod.
    fn security_rejection(&self, template: &Template) -> Option<Rejection> {
        let namespace = &template.namespace;
        let mut policy = *self.admission.security_policies.get(namespace)?;
        let enforced = policy.level.as_str();
        // Only the restricted level rejects a pod for a missing field.
        if self.admission.lacks_security_contexts {
            policy.level = SecurityLevel::Baseline;
        }

        let cause = template.violations.rejection(policy)?;
        let message = format!(
            "namespace {namespace} enforces the Pod Security level {enforced}, and the pod {cause}"
        );
        Some(Rejection {
            reason: RejectedBy::PodSecurity,
            message,
            is_certain: false,
        })
    }
}

/// Returns whether a template's pods are recreated after an eviction. `is_verified` is false if the review recorded a
/// class or a Namespace as unverified, or if listing ResourceQuotas, LimitRanges or Namespaces failed.
fn verdict(
    template: &Template,
    replacement: &Replacement,
    rejection: Option<Rejection>,
    is_verified: bool,
) -> Recreation {
    if template.is_task {
        return Recreation::NotRecreated(NotRecreated::Task);
    }
    if let Some(rejection) = rejection {
        return Recreation::Rejected(rejection);
    }

    let has_failed = replacement
        .update
        .as_ref()
        .is_some_and(|update| update.has_failed);
    match &template.update {
        Some(newer) if newer.needs_more || has_failed || is_verified => Recreation::Updated {
            needs_more: newer.needs_more,
            has_failed,
        },
        None if is_verified => Recreation::Recreated,
        _ => Recreation::Unknown,
    }
}

/// Returns what follows the eviction of a pod. Returns `None` if the builder lacks the pod, or the pod has finished.
pub fn recreation_of(mut builder: Builder, namespace: &str, name: &str) -> Option<Recreation> {
    let index = builder.pod_index(namespace, name)?;
    builder.review_replacements();
    let pod = &builder.pods[index];
    Some(recreation(pod.eviction, pod.template, &builder.recreations).clone())
}
