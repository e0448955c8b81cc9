//! Makes numbers of everything that was taken in.

use std::collections::{BTreeSet, HashMap};

use belay_core::annotations::SCALE_DOWN_DISABLED;
use belay_core::do_not_disrupt::{DO_NOT_DISRUPT, DoNotDisrupt};
use belay_core::labels::{CAPACITY_TYPE, HOSTNAME, INSTANCE_TYPE, ZONE};
use belay_core::taints::DISRUPTED;
use jiff::{SignedDuration, Timestamp};

use super::expression::labels;
use super::nominations::Nominations;
use super::pod::{Entry, Kind};
use super::pod_budgets::{Blocking, PodBudgets};
use super::shape::Shape;
use super::source::Source;
use super::volumes::Finder;
use super::{
    Builder, Cluster, Node, Options, Pod, PodVolumes, Pool, PoolKind, Resource, Selection, Taint, known_types, node,
    topology,
};
use crate::fresh;
use crate::names::Name;
use crate::node_set::NodeSet;
use crate::objects::{self, Condition, NodeClaim};

impl Builder {
    /// The cluster as it is at that time.
    pub fn finish(mut self, now: Timestamp, mut options: Options) -> Cluster {
        let sources = self.sources();
        let kubelets = sources.iter().filter_map(|source| source.node.status.node_info.kubelet_version.parse().ok());
        options.kubernetes_version = options.kubernetes_version.or(kubelets.max());
        let pools = self.all_pools(&sources, &options);
        let knows_prices = !self.types.is_empty();
        let daemons = self.daemons();
        let of_new_nodes = [&*daemons, &*self.daemons_by_their_pods(&sources)].concat();
        let estimated_types = self.complete_types(&sources, &pools);
        self.know_resources(&sources);
        let mut nodes = self.nodes(&sources, &pools, now, &options, knows_prices);
        let selection = Selection::new(&nodes);
        let read = self.pods.iter().filter(|pod| !pod.is_gone).count();
        let mut pods = self.all_pods(&nodes, now);
        let pods_of_unknown_nodes = read - pods.len();
        let volumes = self.all_volumes(&selection, &nodes, &mut pods);
        for (number, pod) in (0..).zip(&pods) {
            if let Some(node) = pod.node {
                nodes[node as usize].pods.push(number);
            }
        }
        let capacities: Vec<Box<[i64]>> =
            sources.iter().map(|source| self.amounts(source, |status| &status.capacity)).collect();
        let offers = fresh::Maker {
            names: &mut self.names,
            resources: &self.resources,
            daemons: &of_new_nodes,
            nodes: &nodes,
            capacities: &capacities,
        };
        let offers = offers.make(&pools, &self.types);
        let host = self.names.intern(HOSTNAME);
        let maker = topology::Maker {
            names: &self.names,
            nodes: &nodes,
            namespaces: &self.namespaces,
            host,
            selection: &selection,
            offers: &offers,
        };
        let topology = maker.make(&self.shapes, &pods, |pod| {
            pod.moves_anyway && pod.node.is_some_and(|node| nodes[node as usize].is_deleting)
        });
        let free = self.free(&sources, &nodes, &pods, &daemons);
        let width = self.resources.len();
        let overcommitted = NodeSet::of(nodes.len(), |node| free[node * width..][..width].iter().any(|left| *left < 0));
        Cluster {
            now,
            options,
            names: self.names,
            resources: self.resources,
            nodes,
            capacities,
            free,
            pods,
            shapes: self.shapes,
            selection,
            pools,
            topology,
            volumes,
            offers,
            overcommitted,
            host: Some(host),
            estimated_types,
            pods_of_unknown_nodes,
            karpenter_failures: self.metrics.failures,
            seen: self.seen,
        }
    }

    /// The nodes with their NodeClaims, in the order in which pods are tried on them.
    fn sources(&mut self) -> Vec<Source> {
        let claims = std::mem::take(&mut self.claims);
        let mut of_provider: HashMap<String, NodeClaim> = HashMap::new();
        for claim in claims.into_values() {
            // One that was not launched yet has no room for anybody.
            if !claim.status.provider_id.is_empty() {
                of_provider.insert(claim.status.provider_id.clone(), claim);
            }
        }
        let mut sources: Vec<Source> = std::mem::take(&mut self.nodes)
            .into_values()
            .map(|node| Source { claim: of_provider.remove(&node.spec.provider_id), node, is_there: true })
            .collect();
        // Karpenter counts on a node that was launched before there is a Node for it.
        sources.extend(of_provider.into_values().map(|claim| Source {
            node: objects::Node {
                metadata: claim.metadata.clone(),
                spec: objects::NodeSpec { provider_id: claim.status.provider_id.clone(), ..Default::default() },
                status: objects::NodeStatus::default(),
            },
            claim: Some(claim),
            is_there: false,
        }));
        let knows_claims = self.seen.contains(&objects::Kind::NodeClaim);
        sources.sort_by(|one, other| {
            let started = |source: &Source| source.is_initialized(knows_claims);
            (!started(one), &one.node.metadata.name).cmp(&(!started(other), &other.node.metadata.name))
        });
        sources
    }

    /// All pools, by name.
    fn all_pools(&mut self, sources: &[Source], options: &Options) -> Vec<Pool> {
        let mut pools: BTreeSet<(String, PoolKind)> =
            self.pools.keys().map(|name| (name.clone(), PoolKind::NodePool)).collect();
        pools.extend(sources.iter().filter_map(|source| source.pool(options)));
        let mut objects = std::mem::take(&mut self.pools);
        let pools = pools.into_iter().map(|(name, kind)| Pool {
            name: self.names.intern(&name),
            object: (kind == PoolKind::NodePool).then(|| objects.remove(&name)).flatten().map(Box::new),
            kind,
        });
        pools.collect()
    }

    /// Gives every resource that anything has or asks for a number.
    fn know_resources(&mut self, sources: &[Source]) {
        let of_types = self.types.iter().flat_map(|one| {
            one.capacity.keys().chain(one.allocatable.iter().flat_map(|allocatable| allocatable.keys()))
        });
        let of_nodes = sources.iter().flat_map(|source| source.node.status.allocatable.keys());
        let names: BTreeSet<String> = of_types.chain(of_nodes).cloned().collect();
        for name in names {
            self.resource(&name);
        }
    }

    fn amounts(&self, source: &Source, of: impl Fn(&objects::NodeStatus) -> &objects::Resources) -> Box<[i64]> {
        let status = source.status();
        let amounts = self.resources.iter().map(|name| of(&status).get(self.names.text(*name)));
        amounts.map(|amount| amount.map_or(0, |amount| amount.milli())).collect()
    }

    fn nodes(
        &mut self,
        sources: &[Source],
        pools: &[Pool],
        now: Timestamp,
        options: &Options,
        knows_prices: bool,
    ) -> Vec<Node> {
        let knows_claims = self.seen.contains(&objects::Kind::NodeClaim);
        let prices = self.prices();
        let nominations = Nominations::new(self, now);
        let mut nodes = Vec::with_capacity(sources.len());
        for source in sources {
            let (object, claim) = (&source.node, source.claim.as_ref());
            let meta = &object.metadata;
            let pool = source.pool(options);
            let pool = pool.and_then(|(name, kind)| {
                pools.iter().position(|pool| pool.kind == kind && self.names.text(pool.name) == name)
            });
            let conditions = claim.map_or(&[][..], |claim| &claim.status.conditions);
            let is_true = |type_| Condition::true_one(conditions, type_).is_some();
            let after = pool.and_then(|pool| pools[pool].consolidate_after()).filter(SignedDuration::is_positive);
            let settled = claim.and_then(node::settled_since);
            let has_settled = after.zip(settled).map(|(after, since)| now.duration_since(since) >= after);
            // Of other pools Karpenter does not look it up (`scheduler.go`, `nodeToNodePool`).
            let is_settling = has_settled == Some(false) && pool.is_some_and(|pool| pools[pool].can_grow());
            let mut label = |key: &str| meta.label(key).map(|value| self.names.intern(value));
            let place = [INSTANCE_TYPE, ZONE, CAPACITY_TYPE];
            let [instance_type, zone, capacity_type] = place.map(&mut label);
            let capacity_type = capacity_type.or_else(|| node::capacity_type(meta).map(|text| self.names.intern(text)));
            let offering = instance_type.zip(zone).zip(capacity_type);
            let price = if knows_prices {
                offering.and_then(|((one, zone), capacity_type)| *prices.get(&(one, zone, capacity_type))?)
            } else {
                let reported = offering.and_then(|((one, zone), capacity_type)| {
                    let [one, zone, capacity_type] = [one, zone, capacity_type].map(|name| self.names.text(name));
                    self.metrics.instance_types.get(one)?.offerings.get(zone)?.get(capacity_type)?.price
                });
                reported.or_else(|| known_types::price(meta))
            };
            let is_initialized = source.is_initialized(knows_claims);
            nodes.push(Node {
                name: self.names.intern(&meta.name),
                labels: labels(&mut self.names, &meta.labels),
                taints: node::taints(&mut self.names, object, claim, is_initialized),
                is_cordoned: object.spec.unschedulable,
                pool: pool.map(|pool| pool as u32),
                is_there: source.is_there,
                is_managed: source.is_managed(knows_claims),
                is_initialized,
                is_deleting: source.is_deleting(),
                is_terminated: is_true("InstanceTerminating"),
                is_ready: Condition::true_one(&object.status.conditions, "Ready").is_some(),
                is_settling,
                // The condition is of the input's moment, which may not be the plan's.
                is_consolidatable: has_settled.unwrap_or(claim.is_none() || is_true("Consolidatable")),
                kept_by: [DO_NOT_DISRUPT, SCALE_DOWN_DISABLED]
                    .into_iter()
                    .find(|key| meta.annotation(key) == Some("true")),
                nominated_for: nominations.of(source).map(|pod| self.names.intern(pod)),
                instance_type,
                zone,
                capacity_type,
                price,
                pods: Vec::new(),
            });
        }
        nodes
    }

    /// What each type costs in a zone as a capacity type.
    fn prices(&mut self) -> HashMap<(Name, Name, Name), Option<f64>> {
        let mut prices = HashMap::new();
        for one in std::mem::take(&mut self.types) {
            let name = self.names.intern(&one.name);
            for offering in &one.offerings {
                let mut values = |key: &str| {
                    let of = offering.requirements.iter().find(|requirement| requirement.key == key);
                    of.map_or(Vec::new(), |of| of.values.iter().map(|value| self.names.intern(value)).collect())
                };
                for zone in values(ZONE) {
                    for capacity_type in values(CAPACITY_TYPE) {
                        prices.entry((name, zone, capacity_type)).or_insert(offering.price);
                    }
                }
            }
            self.types.push(one);
        }
        prices
    }

    /// The pods that have not ended, in the order in which Karpenter places them (`queue.go`): the largest first.
    fn all_pods(&mut self, nodes: &[Node], now: Timestamp) -> Vec<Pod> {
        let numbers: HashMap<Name, u32> = nodes.iter().map(|node| node.name).zip(0..).collect();
        let budgets = PodBudgets::new(&mut self.names, self.budgets.values());
        let mut entries = std::mem::take(&mut self.pods);
        // One whose node is gone is gone as well, or will be.
        entries.retain(|pod| !pod.is_gone && (!pod.node.is_some() || numbers.contains_key(&pod.node)));
        let amount = |pod: &Entry, resource: u16| {
            let requests = &self.shapes[pod.shape as usize].requests;
            requests.iter().find(|(other, _)| *other == Resource(resource)).map_or(0, |(_, amount)| *amount)
        };
        entries.sort_by(|one, other| {
            let size = |pod: &Entry| (amount(pod, 0), amount(pod, 1));
            let text = |name| self.names.text(name);
            (size(other).cmp(&size(one)))
                .then_with(|| one.created.cmp(&other.created))
                .then_with(|| text(one.uid).cmp(text(other.uid)))
                .then_with(|| (text(one.namespace), text(one.name)).cmp(&(text(other.namespace), text(other.name))))
        });
        let disrupted = Taint::new(&mut self.names, DISRUPTED, "", "NoSchedule");
        entries.iter().map(|pod| self.finish_pod(pod, &numbers, &budgets, disrupted, now)).collect()
    }

    fn finish_pod(
        &self,
        pod: &Entry,
        numbers: &HashMap<Name, u32>,
        budgets: &PodBudgets,
        disrupted: Taint,
        now: Timestamp,
    ) -> Pod {
        let shape = &self.shapes[pod.shape as usize];
        let value = self.names.text(pod.do_not_disrupt);
        let is_kept = !pod.is_terminating && DoNotDisrupt::read(value, pod.started, now).is_active();
        // These nobody evicts, and no budget is asked about them (`pkg/utils/pod/scheduling.go`, `IsEvictable`).
        let is_evicted =
            !pod.is_terminating && pod.kind != Kind::Static && !disrupted.is_tolerated(&self.names, &shape.tolerations);
        let blocking =
            if is_evicted { budgets.blocking(&self.names, shape, !pod.is_unready) } else { Blocking::default() };
        let is_movable =
            (!pod.is_terminating || pod.kind == Kind::Stateful) && !matches!(pod.kind, Kind::Daemon | Kind::Static);
        Pod {
            namespace: pod.namespace,
            name: pod.name,
            shape: pod.shape,
            node: numbers.get(&pod.node).copied(),
            kind: pod.kind,
            is_terminating: pod.is_terminating,
            is_pending: pod.is_pending,
            is_movable,
            moves_anyway: is_movable && !is_kept && !blocking.is_for_good,
            is_waiting: pod.is_waiting,
            do_not_disrupt: is_kept.then_some(pod.do_not_disrupt),
            blocked_by: blocking.now,
            not_safe_to_evict: pod.not_safe_to_evict.filter(|_| is_movable),
            cost: pod.cost,
            has_device_claims: pod.has_device_claims,
            claims: pod.claims.clone(),
            volumes: None,
        }
    }

    fn all_volumes(&mut self, selection: &Selection, nodes: &[Node], pods: &mut [Pod]) -> super::Volumes {
        let finder = Finder { storage: &self.storage, seen: &self.seen, selection, nodes };
        let mut users: HashMap<(Name, Name), u32> = HashMap::new();
        for pod in pods.iter() {
            pod.claims.iter().for_each(|claim| *users.entry((pod.namespace, *claim)).or_default() += 1);
        }
        let mut known: HashMap<(Name, Box<[Name]>), u32> = HashMap::new();
        let mut all: Vec<PodVolumes> = Vec::new();
        for pod in pods.iter_mut().filter(|pod| !pod.claims.is_empty()) {
            if pod.moves_anyway && pod.node.is_some_and(|node| nodes[node as usize].is_deleting) {
                // No plan saves a volume that is gone, or goes with the node. Karpenter keeps room for such a pod all the same.
                let namespace = self.names.text(pod.namespace).to_owned();
                let lasts = |claim: &Name| {
                    let volume = finder.find(&mut self.names, &namespace, &[*claim], |_| false);
                    volume.problem.is_none() && !volume.terms.iter().any(Vec::is_empty)
                };
                pod.claims = pod.claims.iter().copied().filter(lasts).collect();
            }
            let key = (pod.namespace, std::mem::take(&mut pod.claims));
            pod.volumes = Some(*known.entry(key).or_insert_with_key(|(namespace, claims)| {
                let is_shared = |claim| users.get(&(*namespace, claim)).is_some_and(|users| *users > 1);
                let of = self.names.text(*namespace).to_owned();
                all.push(finder.find(&mut self.names, &of, claims, is_shared));
                all.len() as u32 - 1
            }));
        }
        finder.on_nodes(&mut self.names, all, pods)
    }

    /// What pods and DaemonSets that have yet to come leave of each node.
    fn free(&self, sources: &[Source], nodes: &[Node], pods: &[Pod], daemons: &[Shape]) -> Vec<i64> {
        let selection = Selection::new(nodes);
        let expected: Vec<(NodeSet, &Shape)> =
            daemons.iter().map(|shape| (self.daemon_nodes(&selection, shape), shape)).collect();
        let mut free = Vec::with_capacity(nodes.len() * self.resources.len());
        for (number, (source, node)) in (0..).zip(sources.iter().zip(nodes)) {
            let mut left = self.amounts(source, |status| &status.allocatable).into_vec();
            let mut missing = vec![0; left.len()];
            for (_, shape) in expected.iter().filter(|(nodes, _)| nodes.contains(number)) {
                shape.requests.iter().for_each(|(resource, amount)| missing[resource.0 as usize] += amount);
            }
            for pod in node.pods.iter().map(|pod| &pods[*pod as usize]) {
                for (resource, amount) in &self.shapes[pod.shape as usize].requests {
                    left[resource.0 as usize] -= amount;
                    if pod.kind == Kind::Daemon {
                        missing[resource.0 as usize] -= amount;
                    }
                }
            }
            left.iter_mut().zip(missing).for_each(|(left, missing)| *left -= missing.max(0));
            free.append(&mut left);
        }
        free
    }

    /// The nodes on which a DaemonSet has a pod, or will have (`scheduler.go`, `isDaemonPodCompatibleWithNode`).
    fn daemon_nodes(&self, selection: &Selection, shape: &Shape) -> NodeSet {
        let mut nodes = selection.by_affinity(&self.names, shape);
        nodes.keep(&selection.by_taints(&self.names, &shape.tolerations, true));
        nodes
    }
}
