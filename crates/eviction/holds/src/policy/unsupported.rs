//! The reasons that a workload cannot be handed over, each with its fix.

// Listed in docs/reference/reasons.md as: Unsupported workloads
/// The reason that a workload cannot currently be handed over in its mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
pub enum Unsupported {
    /// The Deployment is paused, so it cannot roll out. Run `kubectl rollout resume`, or set `handover: Auto`.
    Paused,
    /// The workload is scaled to zero, so there is nothing to hand over.
    ZeroReplicas,
    /// The Deployment has several replicas, so `handover: Restart` would also replace healthy pods. Set `handover:
    /// Auto`, or use a PodDisruptionBudget.
    MoreThanOneReplica(i32),
    /// The rollout strategy would delete the only pod before its replacement is available. Set `maxUnavailable: 0` and
    /// `maxSurge: 1`, or `handover: Auto`.
    LossyStrategy,
    /// `handover: Scale` or `Detach` would run a second copy, which the `Recreate` strategy rules out. Set `handover:
    /// Restart`.
    Recreate,
    /// The autoscaler is at its maximum, so `handover: Scale` cannot add a surge pod. Raise the maximum, or set
    /// `handover: Auto`.
    AutoscalerAtMaximum(i32),
    /// A KEDA annotation pauses the autoscaler, so raising its minimum has no effect. Remove the annotation, or set
    /// `handover: Auto`.
    AutoscalerPaused,
    /// The Helm value `evictionHold.scale.enabled` is false. Enable it, or set `handover: Auto`.
    ScaleDisabled,
    /// The Helm value `evictionHold.restart.enabled` is false. Enable it, or set `handover: Auto`.
    RestartDisabled,
    /// The Helm value `evictionHold.detach.enabled` is false. Enable it, or set `handover: Auto`.
    DetachDisabled,
    /// The Deployment's last rollout exceeded its progress deadline, so `handover: Restart` or `Scale` would wait for
    /// pods that do not start. Fix or undo the rollout, or set `handover: Auto`.
    RolloutFailed,
    /// An Argo Rollout supports only the method `Scale`. Set `handover: Auto` or `Scale`.
    ///
    /// A restart would run all of the Rollout's steps, and a detached pod would make its PodDisruptionBudget expect
    /// twice as many pods.
    RolloutNeedsScale,
    /// The Argo Rollout is between two revisions, and could add the surge pod to either one. Promote the Rollout.
    RolloutInProgress,
    /// The pods mount a ReadWriteOnce or ReadWriteOncePod volume, such as a local volume, which a replacement on
    /// another node cannot share. Use a ReadWriteMany volume, or the `Recreate` strategy.
    ReadWriteOnceVolume,
    /// The pod template specifies one node by name, so a replacement pod cannot start anywhere else. Remove the
    /// `nodeName`, node selector or node affinity.
    PinnedToNode,
    /// A required pod affinity by hostname selects the workload's own pods, so a replacement pod must join the old pod.
    /// Make the affinity preferred. If it also selects pods on other nodes, set `onBlocked: Wait`.
    SelfAffinity,
    /// The pod's image or port shows a database, broker or cache, and a second copy can split its data. If two copies
    /// can run together, opt in with the workload's annotation or a policy's `targetRef`.
    DataStore,
    /// The only pod can write to a claim, a network volume or a `hostPath` volume, and a second copy can corrupt that
    /// data. Mount the volume read-only. If two copies can run together, opt in as for `DataStore`.
    WritableVolume,
    /// The strategy is `Recreate` or has `maxSurge: 0`, so the workload never runs an additional pod. If it can, raise
    /// `maxSurge`.
    NoSurge,
    /// The workload has several replicas and a required topology spread constraint, which would count the old pod. Use a
    /// PodDisruptionBudget, or opt in as for `DataStore`.
    RequiredSpread,
    /// A PodDisruptionBudget has `maxUnavailable: 0`, which the default policy does not open. To allow handovers, use
    /// `minAvailable`, or opt in as for `DataStore`.
    ZeroBudget,
    /// Belay cannot read the PodDisruptionBudgets, which the default policy needs. Grant `list` and `watch` on them.
    BudgetsUnknown,
}

const CONSENT: &str = "accept the restart, unless the application supports two concurrent copies and can have belay.dev/handover: Auto";

impl Unsupported {
    /// Returns whether this reason also ends the existing holds of every method, because a user no longer wants the
    /// handover. Most other reasons only prevent new holds.
    pub fn ends_holds(self) -> bool {
        matches!(
            self,
            Self::ZeroReplicas
                | Self::Recreate
                | Self::RestartDisabled
                | Self::ScaleDisabled
                | Self::DetachDisabled
                | Self::ZeroBudget
        )
    }

    /// Returns the reason used in conditions, Events and metrics.
    pub fn reason(self) -> &'static str {
        self.into()
    }

    /// Describes the problem and, if it needs one, the fix.
    pub fn advice(self) -> String {
        match self {
            Self::Paused => "the Deployment is paused and cannot roll out a replacement pod; \
                 run `kubectl rollout resume` to restore protection, or set handover: Auto"
                .to_owned(),
            Self::ZeroReplicas => "the Deployment has zero replicas; there is no pod to protect".to_owned(),
            Self::MoreThanOneReplica(replicas) => format!(
                "the Deployment has {replicas} replicas, but handover: Restart supports only one because it replaces \
                 every pod; set handover: Auto or Scale, or use a PodDisruptionBudget"
            ),
            Self::LossyStrategy => "the Deployment's rollout strategy deletes its only pod before the replacement is \
                 available; set maxUnavailable: 0 and maxSurge: 1, or handover: Auto"
                .to_owned(),
            Self::Recreate => "Belay cannot start a second pod because the Deployment's strategy is Recreate; \
                 use RollingUpdate if two pods can run concurrently, or set handover: Restart"
                .to_owned(),
            Self::AutoscalerAtMaximum(maximum) => format!(
                "the Deployment's autoscaler is at its maximum of {maximum} replicas, so no surge pod can be added; \
                 raise its maximum by one, or set handover: Auto"
            ),
            Self::ScaleDisabled => "handover: Scale is disabled in this cluster (Helm value \
                 evictionHold.scale.enabled); set handover: Auto to use an enabled method"
                .to_owned(),
            Self::RestartDisabled => "handover: Restart is disabled in this cluster (Helm value \
                 evictionHold.restart.enabled); set handover: Auto to use an enabled method"
                .to_owned(),
            Self::DetachDisabled => "handover: Detach is disabled in this cluster (Helm value \
                 evictionHold.detach.enabled); set handover: Auto to use an enabled method"
                .to_owned(),
            Self::RolloutFailed => "the Deployment's last rollout exceeded its progress deadline, so a new pod would \
                 not start; fix or undo the rollout, or set handover: Auto"
                .to_owned(),
            Self::RolloutNeedsScale => {
                "an Argo Rollout supports no other handover method; set handover: Auto or Scale in its HandoverPolicy"
                    .to_owned()
            }
            Self::RolloutInProgress => "the Argo Rollout is between two revisions and could add the surge pod to \
                 either; promote it or return to the stable revision to restore protection"
                .to_owned(),
            Self::ReadWriteOnceVolume => "the pods mount a ReadWriteOnce volume, so a replacement pod cannot start \
                 on another node while the old pod runs; use strategy Recreate and accept the restart, or a ReadWriteMany volume if two copies can share it"
                .to_owned(),
            Self::PinnedToNode => "the pod template pins the pods to one node, so a replacement pod cannot start \
                 anywhere else; remove its nodeName, or its node selector or affinity for that node"
                .to_owned(),
            Self::SelfAffinity => "a required pod affinity keeps a replacement pod on the old pod's node; make the \
                 affinity preferred, or set onBlocked: Wait if it also selects pods on other nodes"
                .to_owned(),
            Self::DataStore => format!("the pod is a data store, and a second copy can split its data; {CONSENT}"),
            Self::WritableVolume => {
                format!("the only pod has a writable volume, whose data a second copy can corrupt; mount it read-only if the pod only reads it, or {CONSENT}")
            }
            Self::NoSurge => "its strategy, Recreate or maxSurge: 0, allows no additional pod; if two copies can run together, use RollingUpdate with maxSurge: 1".to_owned(),
            Self::RequiredSpread => "its required topology spread would count the old pod; add a PodDisruptionBudget".to_owned(),
            Self::ZeroBudget => "its PodDisruptionBudget has maxUnavailable: 0, which the default policy does not open; \
                 use minAvailable to allow handovers"
                .to_owned(),
            Self::BudgetsUnknown => "Belay cannot read the PodDisruptionBudgets; check that it has permission to list \
                 and watch them"
                .to_owned(),
            Self::AutoscalerPaused => "the Deployment's autoscaler is paused, so no surge pod can be added; \
                 remove its autoscaling.keda.sh/paused or paused-replicas annotation"
                .to_owned(),
        }
    }
}
