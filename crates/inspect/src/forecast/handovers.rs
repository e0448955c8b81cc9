//! Runs the webhook's decision for the pods of Deployments and Rollouts: which are held, and which would be after an
//! opt-in. Each workload gets a small [`Index`] that is dropped afterwards.

use std::collections::{BTreeMap, HashMap};

use belay_cluster::cache::index::{AutoscalerSink, Index, IndexSink, Policy, Target, WorkloadKey};
use belay_cluster::project::autoscaler::Autoscaler;
use belay_cluster::watch::Sink as _;
use belay_cluster::watch::subset::{self, PodSubset, ReplicaSetSubset};
use belay_cluster::{populate, project};
use belay_core::eviction::Controller;
use belay_decide::handover::{detach, method, standalone};
use belay_decide::policy::{self, Mode, OnBlocked};
use belay_decide::view::{self, DeploymentView, PodView, ReplicaSetView, Strategy};
use belay_forecast::{BelayState, Facts, Handover, OPT_IN, PodFacts, Workload, WorkloadKind};
use belay_objects::Pod;
use belay_snapshot::{Related, RelatedKind};
use jiff::Timestamp;

use super::claims::Claims;
use super::indexes::{PodIndex, WorkloadIndex};
use super::installation::Installation;
use crate::eviction;

#[derive(PartialEq, Eq, Hash)]
struct Key {
    namespace: String,
    /// The name of a workload is [qualified](view::WorkloadKind::qualified).
    name: String,
}

impl Key {
    fn new(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }
}

/// The objects that handover decisions read.
#[derive(Default)]
pub(super) struct Handovers {
    workloads: HashMap<Key, DeploymentView>,
    sets: HashMap<Key, ReplicaSetView>,
    /// The autoscalers by their target.
    autoscalers: HashMap<Key, Vec<Autoscaler>>,
    /// The policies by their target. The name is empty for a policy with a selector.
    policies: HashMap<Key, Vec<Policy>>,
    /// The pods to decide.
    groups: BTreeMap<WorkloadIndex, Vec<PodGroup>>,
}

/// The pods of a workload that get the same decision. A decision reads all pods in the index, so one decision per pod
/// would take quadratic time.
struct PodGroup {
    state: PodState,
    /// The first pod, which stands for the others.
    sample: PodView,
    positions: Vec<PodIndex>,
}

/// The properties of a pod that a decision depends on.
#[derive(PartialEq, Eq)]
struct PodState {
    set_name: String,
    set_uid: String,
    phase: String,
    is_ready: bool,
    is_terminating: bool,
    is_scheduled: bool,
    /// Set for a single replica, which is not held if a pod on another node already replaces it.
    node: Option<String>,
}

fn key_of(workload: &Workload) -> Option<Key> {
    let kind = match workload.kind {
        WorkloadKind::Deployment => view::WorkloadKind::Deployment,
        WorkloadKind::Rollout => view::WorkloadKind::Rollout,
        _ => return None,
    };
    Some(Key::new(
        &workload.namespace,
        &kind.qualified(&workload.name),
    ))
}

impl Handovers {
    /// Reads the autoscalers and policies. The caller adds the workloads.
    pub(super) fn new(related: &Related) -> Self {
        let mut all = Self::default();
        for scaler in related.scalers(RelatedKind::HorizontalPodAutoscaler) {
            all.add_autoscaler(project::autoscaler::horizontal(&(&scaler).into()));
        }
        for scaler in related.scalers(RelatedKind::ScaledObject) {
            all.add_autoscaler(project::autoscaler::from_scaled_object(&scaler));
        }
        for policy in related.policies() {
            let policy = populate::policy(&subset::handover_policy(&policy));
            let name = if let Target::Name(name) = &policy.target {
                name.as_str()
            } else {
                ""
            };
            all.policies
                .entry(Key::new(&policy.view.namespace, name))
                .or_default()
                .push(policy);
        }
        all
    }

    pub(super) fn add_workload(&mut self, kind: RelatedKind, workload: &belay_objects::Workload) {
        let view = match kind {
            RelatedKind::Deployment => project::deployment(&workload.into()),
            RelatedKind::Rollout => project::rollout::from_workload(workload).0,
            RelatedKind::ReplicaSet => {
                let set = project::replica_set(&workload.into());
                self.sets.insert(Key::new(&set.namespace, &set.name), set);
                return;
            }
            _ => return,
        };
        self.workloads.insert(
            Key::new(&view.namespace, &view.kind.qualified(&view.name)),
            view,
        );
    }

    fn add_autoscaler(&mut self, autoscaler: Autoscaler) {
        if let Some(target) = autoscaler.view.as_ref().map(|scaler| scaler.target.clone()) {
            self.autoscalers
                .entry(Key::new(&autoscaler.namespace, &target))
                .or_default()
                .push(autoscaler);
        }
    }

    /// Returns the `ignoreEvictors` entries of all policies, in any order.
    pub(super) fn ignored_evictors(&self) -> impl Iterator<Item = &String> {
        self.policies
            .values()
            .flatten()
            .flat_map(|policy| &policy.view.settings.ignore_evictors)
    }

    /// Returns whether the workload has `belay.dev/handover: "Off"`. The input has it only for Deployments and Rollouts.
    pub(super) fn is_opted_out(&self, workload: &Workload) -> bool {
        let deployment = key_of(workload).and_then(|key| self.workloads.get(&key));
        deployment.is_some_and(|deployment| policy::is_opted_out(deployment.handover.as_deref()))
    }

    /// Adds the pod to its group. A detached pod already has a replacement, so it is not handed over again.
    pub(super) fn add_pod(
        &mut self,
        pod: &Pod,
        position: PodIndex,
        facts: &PodFacts,
        workload: &Workload,
    ) {
        let Some(deployment) = key_of(workload).and_then(|key| self.workloads.get(&key)) else {
            return;
        };
        let Some(set) = pod
            .metadata
            .controller()
            .filter(|_| pod.metadata.pod_controller() != Controller::Detached)
        else {
            return;
        };
        let state = PodState {
            set_name: set.name.clone(),
            set_uid: set.uid.clone(),
            phase: pod.status.phase.clone(),
            is_ready: facts.is_ready,
            is_terminating: facts.is_terminating,
            is_scheduled: !pod.spec.node_name.is_empty(),
            node: (deployment.replicas == 1).then(|| pod.spec.node_name.clone()),
        };
        let groups = self
            .groups
            .entry(WorkloadIndex(facts.workload))
            .or_default();
        if let Some(group) = groups.iter_mut().find(|group| group.state == state) {
            group.positions.push(position);
        } else {
            let sample = project::pod(&PodSubset::from(pod), false);
            groups.push(PodGroup {
                state,
                sample,
                positions: vec![position],
            });
        }
    }

    /// Sets [`PodFacts::handover`] and [`Workload::opt_in`].
    pub(super) fn decide(
        &self,
        installation: &Installation,
        claims: &Claims,
        now: Timestamp,
        facts: &mut Facts,
    ) {
        if !installation.settings.hold_enabled {
            return;
        }
        for (position, groups) in &self.groups {
            let Some(workload) = facts.workloads.get_mut(position.0) else {
                continue;
            };
            let Some(key) = key_of(workload) else {
                continue;
            };
            let Some(deployment) = self.workloads.get(&key) else {
                continue;
            };
            let index = self.index(&key, deployment, groups, installation, claims);
            let mut is_held = false;
            if installation.state != BelayState::NotInstalled {
                for group in groups {
                    let held = handover(&index, installation, &group.sample, now);
                    is_held |= held.is_some();
                    for member in &group.positions {
                        facts.pods[member.0].handover = held;
                    }
                }
            }
            // Two copies of a data store split its data.
            if is_held || workload.keeps_data {
                continue;
            }

            let own = if installation.state == BelayState::NotInstalled {
                uninterrupted_handover(&index, installation, groups, now)
            } else {
                None
            };
            let opted_in = DeploymentView {
                handover: Some(OPT_IN.to_owned()),
                ..deployment.clone()
            };
            IndexSink(index.clone()).apply(opted_in);
            let automatic = uninterrupted_handover(&index, installation, groups, now);

            workload.has_opted_in = own.is_some();
            workload.opt_in = own.or(automatic);
            let detached = automatic.filter(|held| held.mode == Mode::Detach);
            workload.standalone = detached.map(|held| {
                standalone::check_spec(deployment)
                    .map(|()| held)
                    .map_err(|skip| skip.to_string())
            });
        }
    }

    /// Returns the value of [`Workload::standalone`].
    pub(super) fn standalone(
        &self,
        position: WorkloadIndex,
        workload: &Workload,
        installation: &Installation,
        claims: &Claims,
    ) -> Result<Handover, String> {
        const UNKNOWN: &str = "the Deployment or its pods were not read";
        let key = key_of(workload).ok_or(UNKNOWN)?;
        let (deployment, groups) = self
            .workloads
            .get(&key)
            .zip(self.groups.get(&position))
            .ok_or(UNKNOWN)?;
        let pod = &groups.first().ok_or(UNKNOWN)?.sample;
        // The index provides only protected workloads.
        let opted_in = DeploymentView {
            handover: Some(OPT_IN.to_owned()),
            ..deployment.clone()
        };
        let index = self.index(&key, &opted_in, groups, installation, claims);
        index.with_eviction_facts(
            &pod.namespace,
            &pod.name,
            &installation.settings.default_policy,
            true,
            |facts| {
                let mut workload = facts.workload.ok_or(UNKNOWN)?.clone();
                workload.deployment = deployment;
                standalone::check(&workload).map_err(|skip| skip.to_string())
            },
        )?;
        Ok(Handover {
            mode: Mode::Detach,
            surge_replicas: u32::try_from(detach::concurrency(deployment, &standalone::settings()))
                .unwrap_or(1),
            ends_if_blocked: false,
            can_mark_pod: false,
            // Only the node's timeout applies.
            limit_seconds: u32::MAX,
            stops_first: false,
        })
    }

    /// Returns an index with one workload and the objects that its decisions read.
    fn index(
        &self,
        key: &Key,
        deployment: &DeploymentView,
        groups: &[PodGroup],
        belay: &Installation,
        claims: &Claims,
    ) -> Index {
        let controller = WorkloadKey::for_controller(&belay.config, &belay.namespace);
        let own_workload = self
            .workloads
            .get(&Key::new(&controller.namespace, &controller.name));
        let index = Index::new(Vec::new()).with_controller(controller);
        let mut sink = IndexSink(index.clone());
        // The decision only checks whether the controller is scaled to zero.
        if let Some(stopped) = own_workload.filter(|own| own.replicas == 0) {
            sink.apply(stopped.clone());
        }
        sink.apply(deployment.clone());
        for claim in deployment
            .claims
            .iter()
            .filter_map(|name| claims.get(&key.namespace, name))
        {
            sink.apply(claim.clone());
        }
        let in_namespace = |name: &str| Key::new(&key.namespace, name);
        for PodGroup {
            state:
                PodState {
                    set_name: name,
                    set_uid: uid,
                    ..
                },
            sample,
            ..
        } in groups
        {
            // A ReplicaSet that is not in the input only links the pods to their workload.
            let missing =
                || project::replica_set(&ReplicaSetSubset::placeholder(&key.namespace, name, uid));
            let set = self
                .sets
                .get(&in_namespace(name))
                .cloned()
                .unwrap_or_else(missing);
            sink.apply(ReplicaSetView {
                deployment: Some(deployment.uid.as_str().into()),
                ..set
            });
            sink.apply(sample.clone());
        }
        for policy in self
            .policies
            .get(key)
            .into_iter()
            .chain(self.policies.get(&in_namespace("")))
            .flatten()
        {
            sink.apply(policy.clone());
        }
        for autoscaler in self.autoscalers.get(key).into_iter().flatten() {
            AutoscalerSink {
                index: index.clone(),
                scaler_kind: autoscaler.scaler_kind,
            }
            .apply(autoscaler.clone());
        }
        index
    }
}

/// Returns the handover of a workload, unless it stops the old pod first, as with `Recreate`.
fn uninterrupted_handover(
    index: &Index,
    installation: &Installation,
    groups: &[PodGroup],
    now: Timestamp,
) -> Option<Handover> {
    groups
        .iter()
        .find_map(|group| handover(index, installation, &group.sample, now))
        .filter(|held| !held.stops_first)
}

/// Returns the handover that an eviction of the pod starts, or `None` if the webhook allows the eviction.
fn handover(
    index: &Index,
    installation: &Installation,
    pod: &PodView,
    now: Timestamp,
) -> Option<Handover> {
    let settings = &installation.settings;
    let outcome = eviction::predict(
        &pod.namespace,
        &pod.name,
        &installation.evictor,
        settings,
        None,
        Some(index),
        now,
    );
    outcome.answer.held()?;
    index.with_eviction_facts(
        &pod.namespace,
        &pod.name,
        &settings.default_policy,
        true,
        |facts| {
            let workload = facts.workload?;
            let protection = method::current(workload, facts.protection?, std::iter::empty());
            let policy = &protection.settings;
            let concurrent = match policy.mode {
                Mode::Detach => detach::concurrency(workload.deployment, policy),
                Mode::Restart | Mode::Scale => usize::try_from(policy.surge_replicas).unwrap_or(1),
            };
            Some(Handover {
                mode: policy.mode,
                surge_replicas: u32::try_from(concurrent).unwrap_or(1),
                ends_if_blocked: policy.on_blocked == OnBlocked::Release,
                can_mark_pod: policy.can_mark_pods(),
                limit_seconds: policy.readiness_deadline_seconds,
                stops_first: workload.deployment.strategy == Strategy::Recreate,
            })
        },
    )
}
