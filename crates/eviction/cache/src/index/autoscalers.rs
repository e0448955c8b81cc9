//! Autoscalers by the Deployment they scale, and the workloads that have surge replicas.
//!
//! HorizontalPodAutoscalers and KEDA ScaledObjects have separate watches that both write here. If several autoscalers
//! target one Deployment, every Belay replica selects the same one, in this order:
//!
//! 1. The autoscaler that has a surge, until the surge is reverted.
//! 2. A ScaledObject before a HorizontalPodAutoscaler, because the latter follows the ScaledObject.
//! 3. The first by name.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};

use belay_holds::handover::min_ready::MIN_READY_LABEL;
use belay_holds::view::{AutoscalerView, ObjectRef, ScalerKind};

use super::changes::Affected;
use super::{Index, State, WorkloadKey};
use crate::project::autoscaler::Autoscaler;
use belay_client::watch::Sink;

/// An autoscaler's kind, namespace and name.
type AutoscalerKey = (ScalerKind, Box<str>, Box<str>);

/// The autoscalers of Deployments.
#[derive(Default)]
pub(super) struct Autoscalers {
    /// Autoscalers by scale target. A target rarely has more than one.
    by_target: HashMap<WorkloadKey, Vec<AutoscalerView>>,
    /// The name of each autoscaler's scale target.
    targets: BTreeMap<AutoscalerKey, Box<str>>,
    /// The minimums of the HorizontalPodAutoscalers that KEDA generated, by scale target.
    generated_minimums: HashMap<WorkloadKey, Option<i32>>,
}

impl Autoscalers {
    /// Returns the autoscaler that governs this Deployment.
    pub(super) fn governing(&self, key: &WorkloadKey) -> Option<&AutoscalerView> {
        self.by_target.get(key)?.iter().min_by_key(|view| {
            (
                view.surge.is_none(),
                Reverse(view.scaler_kind),
                view.object.name.as_str(),
            )
        })
    }

    /// Replaces the cached autoscaler of the same kind and name, and returns the previous view. An autoscaler without a
    /// target is not stored.
    fn put(&mut self, autoscaler: Autoscaler) -> Option<AutoscalerView> {
        let before = self.take(
            autoscaler.scaler_kind,
            &autoscaler.namespace,
            &autoscaler.name,
        );
        let Some(key) = target_of(&autoscaler) else {
            return before;
        };

        let autoscaler_key = (
            autoscaler.scaler_kind,
            autoscaler.namespace,
            autoscaler.name,
        );
        self.targets.insert(autoscaler_key, key.name.clone());
        if let Some(view) = autoscaler.view {
            self.by_target.entry(key.clone()).or_default().push(view);
        }
        if let Some(generated) = autoscaler.generated {
            self.generated_minimums
                .insert(key.clone(), generated.minimum);
        }
        self.copy_generated_minimum(&key);

        before
    }

    /// Removes the autoscaler with this name and returns its view. An autoscaler that KEDA generated has no view.
    fn take(
        &mut self,
        scaler_kind: ScalerKind,
        namespace: &str,
        name: &str,
    ) -> Option<AutoscalerView> {
        let target = self
            .targets
            .remove(&(scaler_kind, namespace.into(), name.into()))?;
        let key = WorkloadKey {
            namespace: namespace.into(),
            name: target,
        };

        let position = self.by_target.get(&key).and_then(|views| {
            views
                .iter()
                .position(|view| view.scaler_kind == scaler_kind && view.object.name == name)
        });
        let Some(position) = position else {
            // Only a generated autoscaler has a target but no view.
            self.generated_minimums.remove(&key);
            self.copy_generated_minimum(&key);
            return None;
        };

        let views = self.by_target.get_mut(&key)?;
        let view = views.swap_remove(position);
        if views.is_empty() {
            self.by_target.remove(&key);
        }
        Some(view)
    }

    /// Copies the minimum of a workload's generated autoscaler to the views of its ScaledObjects.
    fn copy_generated_minimum(&mut self, key: &WorkloadKey) {
        let Some(views) = self.by_target.get_mut(key) else {
            return;
        };
        for view in views {
            if view.scaler_kind == ScalerKind::ScaledObject {
                view.generated_minimum = self.generated_minimums.get(key).copied().flatten();
            }
        }
    }

    /// Returns the cached autoscalers of a kind that are missing from a list of that kind.
    fn missing_from(&self, listed: &[Autoscaler], scaler_kind: ScalerKind) -> Vec<AutoscalerKey> {
        let listed_names: HashSet<_> = listed
            .iter()
            .map(|autoscaler| (&autoscaler.namespace, &autoscaler.name))
            .collect();
        self.targets
            .keys()
            .filter(|(kind, ..)| *kind == scaler_kind)
            .filter(|(_, namespace, name)| !listed_names.contains(&(namespace, name)))
            .cloned()
            .collect()
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.by_target.is_empty() && self.targets.is_empty() && self.generated_minimums.is_empty()
    }
}

impl Index {
    /// Returns the autoscaler of a deleted Deployment, if it still has a surge.
    pub fn orphaned_autoscaler(&self, key: &WorkloadKey) -> Option<AutoscalerView> {
        let state = self.state.read();
        if state.deployment(key).is_some() {
            return None;
        }
        state
            .autoscalers
            .governing(key)
            .filter(|autoscaler| autoscaler.surge.is_some())
            .cloned()
    }
}

impl State {
    /// Records whether the workload has a surge or a raised `minReadySeconds`. Call it after the Deployment or one of
    /// its autoscalers changes.
    pub(super) fn update_surged(&mut self, key: &WorkloadKey) {
        if self.has_surge(key) {
            self.surged.insert(key.clone());
        } else {
            self.surged.remove(key);
        }
    }

    fn has_surge(&self, key: &WorkloadKey) -> bool {
        let is_on_deployment = self.deployment(key).is_some_and(|deployment| {
            deployment.surge.is_some()
                || deployment.autoscaler_surge.is_some()
                || deployment.labels.contains_key(MIN_READY_LABEL)
        });
        is_on_deployment
            || self
                .autoscalers
                .governing(key)
                .is_some_and(|autoscaler| autoscaler.surge.is_some())
    }

    fn put_autoscaler(&mut self, autoscaler: Autoscaler, affected: &mut Affected) {
        // A generated autoscaler has no view, so `autoscaler_changed` does not enqueue its workload.
        if autoscaler.generated.is_some()
            && let Some(key) = target_of(&autoscaler)
            && self.surged.contains(&key)
        {
            affected.workloads.push(key);
        }

        let after = autoscaler.view.clone();
        let before = self.autoscalers.put(autoscaler);

        // An autoscaler updates its status constantly. The new resourceVersion only matters to a reconcile that is
        // about to write to the autoscaler.
        let has_changed = before.as_ref().map(unversioned) != after.as_ref().map(unversioned);
        self.autoscaler_changed(before.iter().chain(&after), has_changed, affected);
    }

    fn take_autoscaler(
        &mut self,
        scaler_kind: ScalerKind,
        namespace: &str,
        name: &str,
        affected: &mut Affected,
    ) {
        let before = self.autoscalers.take(scaler_kind, namespace, name);
        self.autoscaler_changed(before.iter(), true, affected);
    }

    /// Updates `surged` for the workloads that the old and the new view of an autoscaler target. Enqueues such a
    /// workload if the autoscaler changed or a handover is in progress.
    fn autoscaler_changed<'a>(
        &mut self,
        views: impl Iterator<Item = &'a AutoscalerView>,
        has_changed: bool,
        affected: &mut Affected,
    ) {
        for view in views {
            let key = WorkloadKey::new(&view.object.namespace, &view.target);
            self.update_surged(&key);

            if has_changed {
                affected.policies.push(key.namespace.clone());
            }
            if has_changed || self.is_in_handover(&key) {
                affected.workloads.push(key);
            }
        }
    }
}

/// Returns the workload that an autoscaler scales, whether or not KEDA generated the autoscaler.
fn target_of(autoscaler: &Autoscaler) -> Option<WorkloadKey> {
    let target = match &autoscaler.view {
        Some(view) => &view.target,
        None => &autoscaler.generated.as_ref()?.target,
    };
    Some(WorkloadKey::new(&autoscaler.namespace, target))
}

/// Returns the view without its resourceVersion, and without the minimum that is copied from a generated autoscaler.
fn unversioned(view: &AutoscalerView) -> AutoscalerView {
    let object = ObjectRef {
        resource_version: String::new(),
        ..view.object.clone()
    };
    AutoscalerView {
        object,
        generated_minimum: None,
        ..view.clone()
    }
}

/// A sink for autoscalers of one kind.
#[derive(Clone)]
pub struct AutoscalerSink {
    pub index: Index,
    pub scaler_kind: ScalerKind,
}

impl Sink<Autoscaler> for AutoscalerSink {
    fn replace(&mut self, objects: Vec<Autoscaler>) {
        self.index.change(|state, affected| {
            let deleted = state.autoscalers.missing_from(&objects, self.scaler_kind);
            for (scaler_kind, namespace, name) in deleted {
                state.take_autoscaler(scaler_kind, &namespace, &name, affected);
            }

            for object in objects {
                state.put_autoscaler(object, affected);
            }
        });
    }

    fn apply(&mut self, object: Autoscaler) {
        self.index
            .change(|state, affected| state.put_autoscaler(object, affected));
    }

    fn delete(&mut self, object: Autoscaler) {
        self.index.change(|state, affected| {
            state.take_autoscaler(
                object.scaler_kind,
                &object.namespace,
                &object.name,
                affected,
            );
        });
    }
}

#[cfg(test)]
mod tests;
