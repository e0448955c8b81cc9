//! Simulates the defaulting, validation and admission plugins that the API server applies to a new pod.

mod claims;
mod classes;
mod existing_usage;
mod limit_ranges;
mod quota;
mod replacements;
mod updates;
mod usage;
mod validation;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use belay_objects::{
    Container, Kind, LimitRange, Meta, Object, PodSpec, PriorityClass, ResourceQuota, Resources,
    RuntimeClass, SecurityPolicy,
};
use belay_plan_types::Reason;

use super::Builder;
use belay_plan_types::ReasonDetail;
use replacements::Templates;
use usage::Usage;

pub use quota::rejects_another_pod;
pub(crate) use quota::{Creation, Quotas};
pub use replacements::recreation_of;
pub(crate) use replacements::{Replacement, Replacements};

/// The objects that admission plugins read.
#[derive(Clone, Debug, Default)]
pub(super) struct Admission {
    /// By namespace, then by name.
    pub(super) limit_ranges: BTreeMap<String, BTreeMap<String, LimitRange>>,
    /// By namespace, then by name.
    pub(super) quotas: BTreeMap<String, BTreeMap<String, ResourceQuota>>,
    pub(super) runtime_classes: BTreeMap<String, RuntimeClass>,
    pub(super) priority_classes: BTreeMap<String, PriorityClass>,
    /// Kinds that could affect at least one admitted pod.
    pub(super) needed: BTreeSet<Kind>,
    /// Objects that a new pod requires and that may exist, because their kind was not read.
    pub(super) unverified: BTreeSet<(Kind, String)>,
    /// Whether a new pod uses each claim that does not exist yet, by kind, namespace and name.
    new_claims: BTreeMap<(Kind, String, String), bool>,
    /// The Pod Security Standard of each namespace that enforces one.
    pub(super) security_policies: BTreeMap<String, SecurityPolicy>,
    /// A pod without a security context in the input can still have one.
    pub(super) lacks_security_contexts: bool,
    /// The templates of the existing pods, until they are reviewed. Shared, because a plan copies the builder.
    pub(super) templates: Option<Arc<Templates>>,
}

impl Admission {
    /// Applies defaults and mutating admission plugins to a pod that is created in `namespace`.
    pub(super) fn admit(&mut self, namespace: &str, spec: &mut PodSpec) {
        apply_defaults(spec);
        self.apply_limit_ranges(namespace, spec);
        self.add_runtime_class(spec);
        self.add_priority(spec);
    }
}

impl Builder {
    /// Returns an object from a manifest as the API server would store it. Call this before adding the object.
    pub(super) fn admit_object(&mut self, mut object: Object) -> Object {
        let key = (
            object.metadata().namespace.clone(),
            object.metadata().name.clone(),
        );
        let is_new_claim = match &mut object {
            Object::PersistentVolumeClaim(_) => !self
                .storage
                .claims
                .contains_key(&format!("{}/{}", key.0, key.1)),
            Object::ResourceClaim(_) => !self.devices.claims.contains_key(&key),
            Object::ResourceQuota(quota) => {
                let existing = self
                    .admission
                    .quotas
                    .get(&key.0)
                    .and_then(|quotas| quotas.get(&key.1));
                let scopes = (&quota.spec.scopes, &quota.spec.scope_selector);
                let existing =
                    existing.filter(|old| (&old.spec.scopes, &old.spec.scope_selector) == scopes);
                quota.status = existing.map(|old| old.status.clone()).unwrap_or_default();
                false
            }
            _ => false,
        };
        if is_new_claim {
            self.admission
                .new_claims
                .insert((object.kind(), key.0, key.1), false);
        }
        object
    }

    /// Admits a new pod, and runs the checks that do not depend on other new pods. [`Quotas::create`] runs the rest.
    pub(super) fn review_pod(&mut self, meta: &Meta, spec: &mut PodSpec) -> Creation {
        let invalid =
            validation::problem(spec).map(|message| rejection(Reason::InvalidResources, message));
        self.review_validated_pod(meta, spec, invalid)
    }

    /// Runs the admission plugins. `invalid` is the result of the validation.
    fn review_validated_pod(
        &mut self,
        meta: &Meta,
        spec: &mut PodSpec,
        invalid: Option<ReasonDetail>,
    ) -> Creation {
        let namespace = &meta.namespace;
        self.admission
            .needed
            .extend([Kind::LimitRange, Kind::ResourceQuota]);
        let as_written = invalid.or_else(|| self.admission.class_rejection(&self.read_kinds, spec));
        self.admission.admit(namespace, spec);
        let rejection = as_written
            .or_else(|| self.admission.limit_range_rejection(namespace, spec))
            .or_else(|| self.claim_rejection(meta, spec));
        Creation {
            rejection,
            ..self.creation(meta, spec)
        }
    }

    /// Returns the request that created an existing pod from this template.
    pub(super) fn existing_pod_creation(&mut self, meta: &Meta, spec: &mut PodSpec) -> Creation {
        self.admission.admit(&meta.namespace, spec);
        self.creation(meta, spec)
    }

    pub(super) fn creation(&self, meta: &Meta, spec: &PodSpec) -> Creation {
        let mut usages = Vec::new();
        if self.admission.quotas.contains_key(&meta.namespace) {
            usages.push(Usage::of_pod(spec));
            usages.extend(self.claim_usages(meta, spec));
        }
        Creation {
            namespace: meta.namespace.clone(),
            rejection: None,
            usages,
        }
    }
}

fn rejection(reason: Reason, message: String) -> ReasonDetail {
    ReasonDetail { reason, message }
}

/// Applies API defaults for requests and host ports (`pkg/apis/core/v1/defaults.go`, `SetDefaults_Pod`).
fn apply_defaults(spec: &mut PodSpec) {
    let uses_host_network = spec.host_network;
    for container in containers_mut(spec) {
        insert_missing(
            &mut container.resources.requests,
            &container.resources.limits,
        );
        for port in container
            .ports
            .iter_mut()
            .filter(|port| uses_host_network && port.host_port == 0)
        {
            port.host_port = port.container_port;
        }
    }
    let mut limits = spec.resources.limits.clone();
    limits.retain(|name, _| {
        containers(spec).all(|container| !container.resources.requests.contains_key(name))
    });
    insert_missing(&mut spec.resources.requests, &limits);
}

fn containers(spec: &PodSpec) -> impl Iterator<Item = &Container> {
    spec.containers.iter().chain(&spec.init_containers)
}

fn containers_mut(spec: &mut PodSpec) -> impl Iterator<Item = &mut Container> {
    spec.containers.iter_mut().chain(&mut spec.init_containers)
}

fn insert_missing(amounts: &mut Resources, defaults: &Resources) {
    for (name, amount) in defaults {
        amounts.entry(name.clone()).or_insert(*amount);
    }
}
