//! The number that a workload's replicas follow: on the Deployment, or the minimum of its autoscaler.

use crate::action::Action;
use crate::handover::Workload;
use crate::view::surge::SurgeRecord;
use crate::view::{AutoscalerView, DeploymentView, ObjectRef, ScalerKind};

/// An object whose number says how many replicas a Deployment has, with the surge that stands on it.
#[derive(Clone, Debug)]
pub(super) struct ScaleTarget<'a> {
    pub(super) scaler_kind: ScalerKind,
    pub(super) object: ObjectRef,
    /// As it stands; absent where the object leaves it out.
    pub(super) number: Option<i32>,
    /// It may not be raised beyond this.
    pub(super) maximum: i32,
    pub(super) record: Option<&'a SurgeRecord>,
}

/// The object, for a write.
pub(in crate::handover) fn object_of(deployment: &DeploymentView) -> ObjectRef {
    ObjectRef {
        namespace: deployment.namespace.clone(),
        name: deployment.name.clone(),
        uid: deployment.uid.clone(),
        resource_version: deployment.resource_version.clone(),
    }
}

impl<'a> ScaleTarget<'a> {
    fn of_deployment(workload: &Workload<'a>) -> Self {
        let deployment = workload.deployment;
        // What a deleted autoscaler has raised is the Deployment's own to put back.
        let inherited = deployment.autoscaler_surge.as_ref().filter(|_| workload.autoscaler.is_none());
        Self {
            scaler_kind: deployment.kind.scaler_kind(),
            object: object_of(deployment),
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

    /// What governs the workload's replicas. A record that speaks of another Deployment is not its surge.
    pub(super) fn of(workload: &Workload<'a>) -> Self {
        let scale_target = workload.autoscaler.map_or_else(|| Self::of_deployment(workload), Self::of_autoscaler);
        let record = scale_target.record.filter(|record| record.workload == workload.deployment.uid);
        Self { record, ..scale_target }
    }

    /// Every object of the workload with a record on it.
    pub(super) fn with_records(workload: &Workload<'a>) -> Vec<Self> {
        let all = [Some(Self::of_deployment(workload)), workload.autoscaler.map(Self::of_autoscaler)];
        all.into_iter().flatten().filter(|scale_target| scale_target.record.is_some()).collect()
    }

    /// Those of them whose record is no surge of what governs the replicas now: an autoscaler came or went in
    /// mid-surge, or was pointed to another Deployment.
    pub(super) fn stray_surges(workload: &Workload<'a>) -> Vec<Self> {
        let governing = Self::of(workload);
        let is_surge = |scale_target: &Self| governing.record.is_some() && scale_target.object == governing.object;
        Self::with_records(workload).into_iter().filter(|scale_target| !is_surge(scale_target)).collect()
    }

    /// What the replicas are raised from, without a surge.
    pub(super) fn base(&self, replicas: i32) -> i32 {
        replicas.max(self.number.unwrap_or(0))
    }

    /// Somebody else changed the number since it was raised.
    pub(super) fn was_changed(&self) -> bool {
        self.record.is_some_and(|record| self.number != record.number())
    }

    /// How many more replicas the Deployment has than the autoscaler's minimum asks for with the surge: when the minimum
    /// comes down, the autoscaler takes minutes to follow. Where they are more than the victims that are to go with them,
    /// the load asks for them, and they stay.
    pub(super) fn lag(&self, deployment: &DeploymentView) -> i32 {
        let record = self.record.filter(|_| self.scaler_kind.is_autoscaler());
        let surplus = |record: &SurgeRecord| deployment.replicas.saturating_sub(record.raised()).max(0);
        let is_ours =
            |record: &&SurgeRecord| usize::try_from(surplus(record)).is_ok_and(|all| all <= record.released.len());
        record.filter(is_ours).map_or(0, surplus)
    }

    /// The write of a number and a record, as whom says [`super::super::reconcile`].
    pub(super) fn write(&self, number: Option<i32>, record: Option<SurgeRecord>) -> Action {
        let (scaler_kind, object) = (self.scaler_kind, self.object.clone());
        if number == self.number {
            Action::NoteSurge { scaler_kind, object, record }
        } else {
            Action::Surge { scaler_kind, object, number, record, field_manager: None }
        }
    }

    /// The write that ends the surge: the number as it was, unless somebody else changed it.
    pub(super) fn put_back(&self) -> Action {
        let original = self.record.filter(|_| !self.was_changed()).map_or(self.number, |record| record.original);
        self.write(original, None)
    }

    /// What the number is called.
    pub(super) fn field(&self) -> &'static str {
        self.scaler_kind.field()
    }

    /// The object, for people.
    pub(super) fn name(&self) -> String {
        format!("{} {}", self.scaler_kind.kind(), self.object.name)
    }
}
