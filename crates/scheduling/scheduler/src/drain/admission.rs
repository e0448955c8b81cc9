//! Admits replacement pods, and tracks the ResourceQuotas that they and the pods that they replace use.

use belay_messages::Reason;
use foldhash::{HashMap, HashSet};

use super::index::PodIndex;
use super::model::DrainModel;
use crate::builder::{Quotas, Replacement};
use crate::model::recreation::{RejectedBy, Rejection};

/// The API server's admission during a drain or an outage. It is independent of where pods run.
#[derive(Debug)]
pub struct Admission<'a> {
    model: &'a DrainModel,
    /// Only the namespaces in which a pod was created or deleted.
    quotas: Quotas,
    /// The pods of the input that are gone.
    deleted: HashSet<PodIndex>,
    /// For each namespace, the template of its new pods, or `None` if there are several.
    creators: HashMap<&'a str, Option<usize>>,
}

impl<'a> Admission<'a> {
    /// Creates the state that the input shows.
    pub fn new(model: &'a DrainModel) -> Self {
        Self {
            model,
            quotas: Quotas::default(),
            deleted: HashSet::default(),
            creators: HashMap::default(),
        }
    }

    /// Creates a replacement. The old pod counts against the quotas until [`Self::delete`], even while it terminates.
    pub fn create(&mut self, pod: PodIndex) -> Result<(), Rejection> {
        let Some((index, template)) = self.count(pod)? else {
            return Ok(());
        };

        let creator = self
            .creators
            .entry(template.new.namespace())
            .or_insert(Some(index));
        if *creator != Some(index) {
            *creator = None;
        }
        Ok(())
    }

    /// Returns why [`Self::create`] would fail.
    pub fn dry_run(&mut self, pod: PodIndex) -> Option<Rejection> {
        if let Err(rejection) = self.count(pod) {
            return Some(rejection);
        }
        self.cancel(pod);
        None
    }

    /// Returns the name of a ResourceQuota that counts pre-pull pods and has no capacity for this many of them, in
    /// addition to the pods of the input.
    pub fn quota_without_capacity(&self, namespace: &str, pods: usize) -> Option<&'a str> {
        self.model
            .replacements
            .quotas
            .without_capacity(namespace, pods)
    }

    /// Deletes the newest replacement.
    pub fn cancel(&mut self, pod: PodIndex) {
        if let Some((_, template)) = self.template(pod) {
            self.quotas.release(&template.new, 1);
        }
    }

    /// Deletes the pod of the input, or its oldest replacement if that pod is gone.
    pub fn delete(&mut self, pod: PodIndex) {
        let Some((_, template)) = self.template(pod) else {
            return;
        };

        let is_pod_of_input = self.deleted.insert(pod);
        let deleted = if is_pod_of_input {
            &template.existing
        } else {
            &template.new
        };
        self.quotas.release(deleted, 1);
    }

    /// Counts a replacement against the quotas. Returns its template, or `None` if admission was not reviewed.
    fn count(&mut self, pod: PodIndex) -> Result<Option<(usize, &'a Replacement)>, Rejection> {
        let Some((index, template)) = self.template(pod) else {
            return Ok(None);
        };
        let Err(detail) = self.quotas.create(&template.new) else {
            return Ok(Some((index, template)));
        };

        let mut rejection = template.rejection(detail);
        // The pods of several templates race for a quota.
        let is_by_quota = rejection.reason == RejectedBy::Plugin(Reason::ResourceQuota);
        if is_by_quota && self.has_other_creator(template.new.namespace(), index) {
            rejection.is_certain = false;
        }
        Err(rejection)
    }

    /// Returns whether a pod of another template was created in a namespace.
    fn has_other_creator(&self, namespace: &str, template: usize) -> bool {
        self.creators
            .get(namespace)
            .is_some_and(|creator| *creator != Some(template))
    }

    /// Returns a pod's template, and loads the quotas of its namespace.
    fn template(&mut self, pod: PodIndex) -> Option<(usize, &'a Replacement)> {
        let replacements = &self.model.replacements;
        let index = self.model.template_of(pod)?;
        let template = &replacements.templates[index];
        self.quotas
            .load(&replacements.quotas, template.new.namespace());
        Some((index, template))
    }
}
