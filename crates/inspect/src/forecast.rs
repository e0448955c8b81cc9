//! Prepares the input of `belay forecast`: the scheduling model, and the facts about workloads, pods and holds.

pub mod busy;
mod claims;
mod control_plane;
mod controllers;
mod defects;
mod evictor;
mod handovers;
mod holds;
mod indexes;
pub mod installation;
mod load_balancers;
pub(crate) mod manifests;
mod members;
mod pinned;
mod resizes;
mod services;
mod standalone;
mod terminations;
#[cfg(test)]
mod tests;
mod virtual_machines;
pub(crate) mod warnings;
mod webhooks;
mod workloads;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_core::PodPhase;
use belay_core::duration::{grace_period, saturating_seconds};
use belay_decide::policy::evictor_matches;
use belay_decide::view::MAX_PENDING;
use belay_forecast::{
    BelayState, BusyHold, EvictionClient, Facts, LoadBalancers, PodFacts, Storage, Termination,
};
use belay_objects::autoscaler_flags::karpenter_minor;
use belay_objects::{EvictionHold, Object, Pod, ServiceRef};
use belay_plan_types::Warning;
use belay_simulate::Builder;
use belay_snapshot::{BusyVerdict, Cluster, PART_OF_LABEL, Related};
use jiff::Timestamp;

use self::claims::Claims;
use self::control_plane::ControlPlanes;
use self::controllers::Controllers;
use self::defects::Defects;
use self::handovers::Handovers;
use self::indexes::PodIndex;
use self::installation::Installation;
use self::members::Members;
use self::pinned::PinnedPods;
use self::resizes::Resizes;
use self::services::Services;
use self::standalone::Standalone;
use self::terminations::Terminations;
use self::webhooks::Webhooks;
use self::workloads::Workloads;
use crate::input::{Input, add_warnings};
use crate::pre_pull_pod::is_pre_pull;

/// A pod that became ready later than this after its start has probably failed a probe since.
const MAX_STARTUP_SECONDS: u32 = 30 * 60;

/// A cluster that is ready for a forecast.
pub struct ForecastInput {
    pub input: Input,
    pub facts: Facts,
}

impl ForecastInput {
    /// Prepares a cluster that was read with its related objects. `client` is `None` for an outage, which has no holds.
    /// `at` overrides the time of the input.
    pub fn from_cluster(
        cluster: Cluster,
        installation: Installation,
        client: Option<EvictionClient>,
        at: Option<Timestamp>,
    ) -> anyhow::Result<Self> {
        let related = cluster.related.clone();
        let mut builder = FactsBuilder::new(&related, installation, client);
        let mut input = Input::with_builder(Builder::for_evictions(), cluster, &mut |object| {
            builder.add_object(object);
        })?;
        input.now = at.unwrap_or(input.now);
        for pod in std::mem::take(&mut builder.finalizing) {
            input.builder.add_object(Object::Pod(Box::new(pod)));
        }
        std::mem::take(&mut builder.resizes).apply(&mut input.builder);
        let is_time_known = at.is_some()
            || input
                .about
                .header
                .as_ref()
                .is_some_and(|header| header.taken_at.is_some());
        let mut facts = builder.finish(input.now, is_time_known);
        // Belay's own read lists all pods, so a missing one was created or deleted meanwhile.
        if !input.about.context().source.is_dump {
            facts.missing_pods.clear();
        }
        // The same snapshots lack both.
        facts.lacks_managers = input.about.lacks_security_contexts;
        facts.warnings.extend(warnings::anonymised(&input.about));
        add_warnings(&mut facts.warnings, input.about.input_warnings());
        Ok(Self { input, facts })
    }
}

/// Collects facts from objects as they are passed to the scheduling model, so that no pod object is retained.
struct FactsBuilder<'a> {
    related: &'a Related,
    resizes: Resizes,
    service_clients: BTreeMap<ServiceRef, BTreeSet<usize>>,
    installation: Installation,
    workloads: Workloads,
    claims: Claims,
    control_planes: ControlPlanes,
    load_balancers: LoadBalancers,
    karpenter_minor: Option<u16>,
    terminations: Terminations,
    webhooks: Webhooks,
    handovers: Handovers,
    holds: Vec<EvictionHold>,
    pinned: PinnedPods,
    members: Members,
    /// Set if the client is `belay drain`.
    standalone: Option<Standalone>,
    busy_pods: Vec<BusyVerdict>,
    /// Whether a pod without a `preStop` hook in the input really has none.
    shows_hooks: bool,
    pods: Vec<PodFacts>,
    /// The finished pods that a finalizer holds. They have the phase `Running`, so that the model includes them.
    finalizing: Vec<Pod>,
    /// The position and start time of each pod that is `Pending`, or that is not ready and has not crashed.
    unready_since: Vec<(PodIndex, Timestamp)>,
    defects: Defects,
    warnings: Vec<Warning>,
}

impl<'a> FactsBuilder<'a> {
    fn new(
        related: &'a Related,
        mut installation: Installation,
        client: Option<EvictionClient>,
    ) -> Self {
        // Holds do not apply to an outage.
        let mut handovers = client.map(|_| Handovers::new(related));
        let controllers = Controllers::new(related, &mut |kind, workload| {
            if let Some(handovers) = &mut handovers {
                handovers.add_workload(kind, workload);
            }
        });
        let handovers = handovers.unwrap_or_default();
        let webhooks = Webhooks::new(related);
        let workloads = Workloads::new(controllers, Services::new(related));
        let mut warnings = warnings::missing_input(related, &installation);
        let mut holds = Vec::new();
        if let Some(client) = client
            && installation.state != BelayState::NotInstalled
        {
            warnings.extend(warnings::unknown_holds(related, &installation));
            holds.extend(related.holds());
            let ignored = installation
                .settings
                .rules
                .ignore_evictors
                .iter()
                .chain(handovers.ignored_evictors());
            let entries: BTreeSet<&str> = ignored.map(String::as_str).collect();
            match evictor::user_name(client, &entries) {
                Some(user) => installation.evictor = user,
                None => warnings.extend(evictor::unmatched_entries(&entries)),
            }
        }
        let shows_hooks = !related.has_old_snapshot;
        let busy_pods = related.header.busy_pods.clone().unwrap_or_default();
        let members = Members::new(&installation);
        Self {
            related,
            resizes: Resizes::default(),
            service_clients: BTreeMap::new(),
            installation,
            workloads,
            claims: Claims::default(),
            control_planes: ControlPlanes::default(),
            load_balancers: load_balancers::from_services(related),
            karpenter_minor: None,
            terminations: Terminations::default(),
            webhooks,
            handovers,
            holds,
            pinned: PinnedPods::default(),
            members,
            standalone: client
                .filter(|client| client.rollout.is_standalone)
                .map(|_| Standalone::default()),
            busy_pods,
            shows_hooks,
            pods: Vec::new(),
            finalizing: Vec::new(),
            unready_since: Vec::new(),
            defects: Defects::default(),
            warnings,
        }
    }

    fn add_object(&mut self, object: &Object) {
        self.defects.add_object(object);
        self.claims.add_object(object);
        match object {
            // It counts against its node and its quota, but is no workload.
            Object::Pod(pod) if is_pre_pull(&pod.metadata.name, &pod.metadata.labels) => {}
            Object::Pod(pod) if !PodPhase::parse(Some(&pod.status.phase)).is_finished() => {
                self.add_pod(pod);
            }
            // The kubelet sets a final phase once the containers have stopped, but a drain still waits for the pod.
            Object::Pod(pod) if terminations::is_finalizing(pod) => {
                let mut pod = Pod::clone(pod);
                "Running".clone_into(&mut pod.status.phase);
                self.add_pod(&pod);
                self.finalizing.push(pod);
            }
            Object::Pod(pod) => self.workloads.add_finished_pod(&pod.metadata),
            Object::Namespace(namespace) => {
                self.installation.add_namespace(&namespace.metadata);
                self.webhooks.add_namespace(&namespace.metadata);
                if let Some(standalone) = &mut self.standalone {
                    standalone.add_namespace(&namespace.metadata);
                }
            }
            Object::Node(node) => {
                self.control_planes.add_node(node);
                self.terminations.add_node(node);
                self.pinned.add_node(node);
                load_balancers::add_node(&mut self.load_balancers, node);
            }
            Object::VolumeAttachment(attachment) => self.terminations.add_attachment(attachment),
            Object::PersistentVolume(volume) => self.pinned.add_volume(volume),
            Object::DaemonSet(set) => self.workloads.add_daemon_set(&set.metadata),
            Object::PodDisruptionBudget(budget) => self.workloads.add_budget(budget),
            _ => {}
        }
    }

    fn add_pod(&mut self, pod: &Pod) {
        let (position, tracked) = self.workloads.add_pod(pod);
        let ready = pod
            .status
            .conditions
            .iter()
            .find(|one| one.type_ == "Ready" && one.status == "True");
        let startup = ready.and_then(|ready| {
            Some(
                ready
                    .last_transition_time?
                    .duration_since(pod.status.last_start_time()?),
            )
        });
        let grace = pod.spec.termination_grace_period_seconds;
        let mut empty_dirs = pod
            .spec
            .volumes
            .iter()
            .filter_map(|volume| volume.empty_dir.as_ref());
        // Belay delays its own shutdown without a hook.
        let is_belay = pod.metadata.label(PART_OF_LABEL.0) == Some(PART_OF_LABEL.1);
        let facts = PodFacts {
            name: pod.metadata.name.clone(),
            workload: position.0,
            is_ready: ready.is_some(),
            is_pending: pod.status.phase == "Pending",
            is_starting: false,
            is_warming_up: false,
            is_terminating: pod.metadata.deletion_timestamp.is_some(),
            grace_seconds: saturating_seconds(grace_period(grace).as_secs()),
            sleep_seconds: pod.spec.pre_stop_sleep_seconds(),
            startup_seconds: startup
                .and_then(|startup| u32::try_from(startup.as_secs()).ok())
                .filter(|seconds| *seconds <= MAX_STARTUP_SECONDS),
            has_local_data: empty_dirs.any(|dir| dir.medium != "Memory"),
            storage: Storage::None,
            termination: Termination::Normal,
            lacks_pre_stop: self.shows_hooks
                && tracked.workload.has_service()
                && !is_belay
                && tracked.lacks_pre_stop(pod),
            busy: None,
            member_hold: None,
            readiness_age_seconds: None,
            needs_own_node: false,
            handover: None,
            pinned: None,
            active_hold: None,
            is_left_detached: false,
            is_unselected: false,
            is_resized: self.resizes.add_pod(pod, self.related),
        };
        for service in self.related.services_used_by(&pod.metadata) {
            self.service_clients
                .entry(service.clone())
                .or_default()
                .insert(position.0);
        }
        let index = PodIndex(self.pods.len());
        let has_crashed = pod
            .status
            .container_statuses
            .iter()
            .any(|container| container.restart_count > 0);
        if (facts.is_pending || !(facts.is_ready || facts.is_terminating || has_crashed))
            && let Some(since) = pod.status.start_time.or(pod.metadata.creation_timestamp)
        {
            self.unready_since.push((index, since));
        }
        self.claims.add_pod(pod, index, position, &tracked.workload);
        self.control_planes.add_pod(pod);
        load_balancers::add_backend(&mut self.load_balancers, position, &tracked.services);
        let karpenter_minors = pod
            .spec
            .containers
            .iter()
            .filter_map(|container| karpenter_minor(&container.image));
        self.karpenter_minor = karpenter_minors.chain(self.karpenter_minor).max();
        self.terminations.add_pod(pod, index);
        self.webhooks
            .add_pod(&pod.metadata, position, &tracked.services);
        self.handovers
            .add_pod(pod, index, &facts, &tracked.workload);
        if self.installation.state != BelayState::NotInstalled || self.standalone.is_some() {
            self.pinned.add_pod(pod, index);
        }
        if self.installation.state != BelayState::NotInstalled {
            self.members.add_pod(pod, index, &tracked.workload);
        }
        if let Some(standalone) = &mut self.standalone {
            standalone.add_pod(pod, index, &facts);
        }
        self.pods.push(facts);
    }

    /// Unless `is_time_known`, the input can be older than `now`.
    fn finish(self, now: Timestamp, is_time_known: bool) -> Facts {
        let Self {
            installation,
            service_clients,
            mut workloads,
            claims,
            control_planes,
            load_balancers,
            karpenter_minor,
            terminations,
            webhooks,
            handovers,
            holds,
            pinned,
            members,
            standalone,
            busy_pods,
            mut pods,
            unready_since,
            defects,
            mut warnings,
            ..
        } = self;
        for (position, _) in unready_since
            .into_iter()
            .filter(|(_, since)| now.duration_since(*since) <= MAX_PENDING)
        {
            let pod = &mut pods[position.0];
            pod.is_starting = pod.is_pending;
            pod.is_warming_up = !pod.is_pending;
        }
        warnings.extend(defects.into_warnings());
        warnings.extend(warnings::missing_pods(workloads.without_pods()));
        warnings.extend(workloads.parse_accepted());
        let missing_pods = workloads.missing_pods();
        let workloads = workloads.finish();
        warnings.extend(warnings::inferred_replicas(&workloads));
        let control_plane = control_planes.finish();
        let mut facts = Facts {
            belay: installation.state,
            workloads,
            pods,
            warnings,
            control_plane,
            load_balancers,
            karpenter_minor,
            service_clients,
            has_config_maps: self.related.header.has_config_maps,
            missing_pods,
            ..Facts::default()
        };
        claims.apply(&mut facts);
        virtual_machines::apply(self.related, &mut facts);
        terminations.apply(now, is_time_known, &mut facts);
        webhooks.apply(&mut facts);
        handovers.decide(&installation, &claims, now, &mut facts);
        // The verdicts are those for an unknown client.
        let is_ignored = evictor_matches(
            &installation.settings.rules.ignore_evictors,
            &installation.evictor,
        );
        if installation.state != BelayState::NotInstalled && !is_ignored {
            add_busy_holds(&busy_pods, &installation, &mut facts);
            members.apply(&installation, now, &mut facts);
        }
        holds::apply(&holds, now, is_time_known, &mut facts);
        pinned.apply(&installation, &claims, &handovers, now, &mut facts);
        if let Some(standalone) = standalone {
            standalone.apply(&handovers, &installation, &claims, &mut facts);
        }
        facts
    }
}

fn add_busy_holds(verdicts: &[BusyVerdict], installation: &Installation, facts: &mut Facts) {
    let held = verdicts
        .iter()
        .filter(|verdict| !installation.settings.rules.excludes(&verdict.namespace));
    let mut by_namespace: HashMap<&str, HashMap<&str, &BusyVerdict>> = HashMap::new();
    for verdict in held {
        by_namespace
            .entry(verdict.namespace.as_str())
            .or_default()
            .insert(verdict.name.as_str(), verdict);
    }
    for pod in &mut facts.pods {
        let workload = facts.workloads.get(pod.workload);
        let verdict = workload.and_then(|workload| {
            by_namespace
                .get(workload.namespace.as_str())?
                .get(pod.name.as_str())
        });
        pod.busy = verdict.map(|verdict| BusyHold {
            rule: verdict.rule.clone(),
            limit_seconds: verdict.limit_seconds,
        });
    }
}
