//! The field that controls a workload's replica count: its own `spec.replicas`, or its autoscaler's minimum.

use jiff::Timestamp;

use crate::action::Action;
use crate::handover::Workload;
use crate::view::surge::SurgeRecord;
use crate::view::{AutoscalerView, DeploymentView, ObjectRef, ScalerKind};

/// The object that controls a workload's replica count, with its surge record.
#[derive(Clone, Debug)]
pub(super) struct ScaleTarget<'a> {
    pub(super) scaler_kind: ScalerKind,
    pub(super) object: ObjectRef,
    /// The current value of the field, or `None` if it is unset.
    pub(super) number: Option<i32>,
    /// The upper limit for a surge.
    pub(super) maximum: i32,
    pub(super) record: Option<&'a SurgeRecord>,
}

/// Returns a value of the scaled field, for messages.
pub(super) fn describe_number(number: Option<i32>) -> String {
    number.map_or_else(|| "its default".to_owned(), |number| number.to_string())
}

impl<'a> ScaleTarget<'a> {
    fn of_deployment(workload: &Workload<'a>) -> Self {
        let deployment = workload.deployment;
        // If the autoscaler was deleted during a surge, the Deployment inherits the record and must be scaled back.
        let inherited = match workload.autoscaler {
            Some(_) => None,
            None => deployment.autoscaler_surge.as_ref(),
        };

        Self {
            scaler_kind: deployment.kind.scaler_kind(),
            object: deployment.object(),
            number: Some(deployment.replicas),
            maximum: i32::MAX,
            record: inherited.or(deployment.surge.as_ref()),
        }
    }

    pub(super) fn of_autoscaler(autoscaler: &'a AutoscalerView) -> Self {
        Self {
            scaler_kind: autoscaler.scaler_kind,
            object: autoscaler.object.clone(),
            number: autoscaler.minimum,
            maximum: autoscaler.maximum,
            record: autoscaler.surge.as_ref(),
        }
    }

    /// Returns the object that controls the workload's replicas. Ignores a record that belongs to another Deployment.
    pub(super) fn for_workload(workload: &Workload<'a>) -> Self {
        let scale_target = workload
            .autoscaler
            .map_or_else(|| Self::of_deployment(workload), Self::of_autoscaler);
        let record = scale_target
            .record
            .filter(|record| record.workload == workload.deployment.uid);
        Self {
            record,
            ..scale_target
        }
    }

    /// Returns the workload and its autoscaler, each only if it has a surge record.
    pub(super) fn with_records(workload: &Workload<'a>) -> Vec<Self> {
        let all = [
            Some(Self::of_deployment(workload)),
            workload.autoscaler.map(Self::of_autoscaler),
        ];
        all.into_iter()
            .flatten()
            .filter(|scale_target| scale_target.record.is_some())
            .collect()
    }

    /// Returns the objects whose surge record no longer applies, because an autoscaler was added, deleted or retargeted
    /// during the surge.
    pub(super) fn stray_surges(workload: &Workload<'a>) -> Vec<Self> {
        let governing = Self::for_workload(workload);
        let is_current_surge = |scale_target: &Self| {
            governing.record.is_some() && scale_target.object == governing.object
        };
        Self::with_records(workload)
            .into_iter()
            .filter(|scale_target| !is_current_surge(scale_target))
            .collect()
    }

    /// Returns the replica count that a surge is added to.
    pub(super) fn base(&self, replicas: i32) -> i32 {
        replicas.max(self.number.unwrap_or(0))
    }

    /// Returns the record of a surge that starts now for the `awaited` pods. It adds `wanted` replicas, as far as the
    /// autoscaler's maximum allows.
    pub(super) fn new_record(
        &self,
        deployment: &DeploymentView,
        wanted: i32,
        awaited: Vec<String>,
        now: Timestamp,
    ) -> SurgeRecord {
        let base = self.base(deployment.replicas);
        SurgeRecord {
            workload: deployment.uid.clone(),
            original: self.number,
            base,
            floor: base,
            surge: wanted.min(self.maximum.saturating_sub(base)).max(0),
            awaited,
            released: Vec::new(),
            since: now,
            revision: deployment.revision,
            renewed: false,
        }
    }

    /// Returns whether another client changed the field after Belay raised it.
    pub(super) fn was_changed(&self) -> bool {
        self.record
            .is_some_and(|record| self.number != record.field_value())
    }

    /// Returns by how much the replica count exceeds the autoscaler's minimum, which includes the remaining surge. An
    /// autoscaler takes minutes to follow a lowered minimum.
    ///
    /// Returns 0 if the excess is greater than the number of released pods, because the load then needs those replicas.
    pub(super) fn lag(&self, deployment: &DeploymentView) -> i32 {
        let Some(record) = self.record else {
            return 0;
        };
        if !self.scaler_kind.is_autoscaler() {
            return 0;
        }

        let excess = deployment.replicas.saturating_sub(record.raised()).max(0);
        let is_from_releases =
            usize::try_from(excess).is_ok_and(|excess| excess <= record.released.len());
        if is_from_releases { excess } else { 0 }
    }

    /// Returns the action that writes the field and the record.
    pub(super) fn write(&self, number: Option<i32>, record: Option<SurgeRecord>) -> Action {
        let scaler_kind = self.scaler_kind;
        let object = self.object.clone();
        if number == self.number {
            Action::UpdateSurgeRecord {
                scaler_kind,
                object,
                record,
            }
        } else {
            Action::Surge {
                scaler_kind,
                object,
                number,
                record,
            }
        }
    }

    /// Returns the action that ends the surge. It restores the original value unless another client changed the field.
    pub(super) fn restore(&self) -> Action {
        let number = match self.record {
            Some(record) if !self.was_changed() => record.original,
            _ => self.number,
        };
        self.write(number, None)
    }

    /// Returns the name of the scaled field.
    pub(super) fn field(&self) -> &'static str {
        self.scaler_kind.field()
    }

    /// Returns the object's kind and name, for messages.
    pub(super) fn name(&self) -> String {
        format!("{} {}", self.scaler_kind.kind(), self.object.name)
    }
}

/// Returns the write that starts a surge for one pod.
pub(in crate::handover) fn first_write(
    workload: &Workload<'_>,
    uid: &str,
    now: Timestamp,
) -> Action {
    let scale_target = ScaleTarget::for_workload(workload);
    let record = scale_target.new_record(workload.deployment, 1, vec![uid.to_owned()], now);
    scale_target.write(record.field_value(), Some(record))
}

/// Returns the replica count that the workload has once its surge has ended.
pub(in crate::handover) fn replicas_without_surge(workload: &Workload<'_>) -> i32 {
    let deployment = workload.deployment;
    let lag = ScaleTarget::for_workload(workload).lag(deployment);
    deployment.replicas - surge_replicas(workload) - lag
}

/// Returns how many replicas a surge currently adds to the workload.
pub(in crate::handover) fn surge_replicas(workload: &Workload<'_>) -> i32 {
    ScaleTarget::for_workload(workload)
        .record
        .map_or(0, |record| record.surge)
}
