//! Reviews the pods that controllers would create to replace the existing pods.
//!
//! The signatures put the steps in order:
//!
//! 1. The StatefulSets come first, because they determine the templates of their pods. A builder accepts them only
//!    [when it is created](Builder::for_evictions_with), or [together with their pods](Builder::add_stateful_sets).
//! 2. The builder records the template of each pod that is added.
//! 3. [`Builder::review_replacements`] consumes the builder and returns a [`ReviewedBuilder`]. So the review runs once,
//!    and no template can be added or changed afterwards.

#[cfg(test)]
mod tests;

use std::mem;
use std::sync::Arc;

use belay_messages::{Reason, ReasonDetail, Warning};
use belay_objects::{Kind, Meta, Object, Pod, PodSpec, SecurityLevel, Workload};

use super::quota::{Creation, Quotas};
use super::templates::{Template, Templates, reduced};
use super::updates::{NewerPod, Updates};
use super::{Admission, Reviewer, apply_defaults};
use crate::builder::Builder;
use crate::model::recreation::{NotRecreated, Recreation, RejectedBy, Rejection, recreation};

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

/// A builder whose replacements are reviewed. The pods that are added to it no longer affect the review.
#[derive(Clone, Debug)]
pub(crate) struct ReviewedBuilder {
    /// Has no templates.
    pub(in crate::builder) builder: Builder,
    /// The result of the review for each template.
    pub(in crate::builder) recreations: Arc<[Recreation]>,
}

impl Builder {
    /// Creates a builder that also retains what the admission of replacement pods reads. It has no StatefulSets.
    pub fn for_evictions() -> Self {
        Self::for_evictions_with([])
    }

    /// Like [`Self::for_evictions`]. The pending updates of these StatefulSets apply to their pods.
    pub fn for_evictions_with(stateful_sets: impl IntoIterator<Item = Workload>) -> Self {
        let mut builder = Self::default();
        let templates = builder.admission.templates_mut();
        for set in stateful_sets {
            templates.updates.add_set(&set);
        }
        builder
    }

    /// Adds StatefulSets that were read later than their pods, and adds those `pods` again, so that the pending updates
    /// apply to them.
    pub fn add_stateful_sets(&mut self, sets: &[Workload], pods: Vec<Object>) {
        for set in sets {
            self.admission.templates_mut().updates.add_set(set);
        }
        for pod in pods {
            self.add_object(pod);
        }
    }

    /// Records that the replacement of a pod has this spec instead of the pod's. Ignores an unknown or finished pod.
    pub fn set_replacement_spec(&mut self, pod: &Pod, spec: &PodSpec) {
        let Some(index) = self.find_pod(&pod.metadata.namespace, &pod.metadata.name) else {
            return;
        };

        let newer = Box::new(NewerPod::new(pod, spec));
        let template = self.admission.templates_mut().add_with(pod, Some(newer));
        self.pods.make_mut(index).template = Some(template);
    }

    /// Reviews the replacement of each pod that has a template, and frees the templates.
    pub(crate) fn review_replacements(mut self) -> (ReviewedBuilder, Replacements) {
        let Some(templates) = self.admission.templates.take() else {
            let reviewed = ReviewedBuilder {
                builder: self,
                recreations: Arc::default(),
            };
            return (reviewed, Replacements::default());
        };

        let (quotas, warnings) = self.current_quotas(&templates.namespaces());
        let (templates, recreations) = self.reviewer().review_templates(&templates, &quotas);

        let reviewed = ReviewedBuilder {
            builder: self,
            recreations: recreations.into(),
        };
        let replacements = Replacements {
            templates,
            quotas,
            warnings,
        };
        (reviewed, replacements)
    }
}

impl ReviewedBuilder {
    /// Adds the pending pod of each [`Update`].
    pub(crate) fn add_updated_pods(&mut self, replacements: &Replacements) {
        for replacement in &replacements.templates {
            if let Some(update) = &replacement.update {
                self.builder.add_pod(&update.pod);
            }
        }
    }
}

impl Reviewer<'_> {
    /// Returns the replacement and the [`verdict`] for each template. `quotas` have the usage of the existing pods.
    fn review_templates(
        &mut self,
        templates: &Templates,
        quotas: &Quotas,
    ) -> (Vec<Replacement>, Vec<Recreation>) {
        // A quota, a LimitRange or a namespace's Pod Security level can reject a pod that does not refer to it.
        let lacks_kind = [Kind::ResourceQuota, Kind::LimitRange, Kind::Namespace]
            .into_iter()
            .any(|kind| self.coverage.has_failed_to_list(kind));

        let mut replacements = Vec::with_capacity(templates.entries.len());
        let mut recreations = Vec::with_capacity(templates.entries.len());
        for template in &templates.entries {
            // Start with an empty set, to see what is unverified for this template alone.
            let previously_unverified = mem::take(&mut self.admission.unverified);
            let replacement = self.review_replacement(template, &templates.updates);
            let is_verified = self.admission.unverified.is_empty() && !lacks_kind;
            self.admission.unverified.extend(previously_unverified);

            let rejection = self
                .admission
                .security_rejection(template)
                .or_else(|| replacement.rejection_after_deletion(quotas));
            recreations.push(verdict(template, &replacement, rejection, is_verified));
            replacements.push(replacement);
        }
        (replacements, recreations)
    }

    fn review_replacement(&mut self, template: &Template, updates: &Updates) -> Replacement {
        let meta = Meta {
            namespace: template.namespace.clone(),
            ..Meta::default()
        };
        let mut spec = template.spec.clone();
        apply_defaults(&mut spec);
        let existing = self.admission.creation(self.claims, &meta, &spec);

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
}

impl Admission {
    /// Returns the templates for modification. Starts recording templates, unless the builder already does.
    fn templates_mut(&mut self) -> &mut Templates {
        Arc::make_mut(self.templates.get_or_insert_default())
    }

    /// Returns why Pod Security admission rejects the replacement. The result is never certain, because the API
    /// server's configuration can exempt the pod.
    fn security_rejection(&self, template: &Template) -> Option<Rejection> {
        let namespace = &template.namespace;
        let mut policy = *self.security_policies.get(namespace)?;
        let enforced = policy.level.as_str();
        // Only the restricted level rejects a pod for a missing field.
        if self.lacks_security_contexts {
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
pub fn recreation_of(builder: Builder, namespace: &str, name: &str) -> Option<Recreation> {
    let index = builder.find_pod(namespace, name)?;
    let (reviewed, _) = builder.review_replacements();
    let pod = &reviewed.builder.pods[index];
    Some(recreation(pod.eviction, pod.template, &reviewed.recreations).clone())
}
