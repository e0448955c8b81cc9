//! The controllers of kube-controller-manager.

use std::cmp::Reverse;
use std::rc::Rc;

use super::app::App;
use super::node::Readiness;
use super::{Model, ModelNode, ModelPod};
use crate::tests::scenario::Seconds;
use crate::tests::workload::{Kind, Workload};

/// The default of `--node-monitor-grace-period`.
const NODE_GRACE_PERIOD: Seconds = 50;

const TAINT_INTERVAL: Seconds = 4;
const POD_GC_INTERVAL: Seconds = 20;

/// How long a new node is not Ready.
const NODE_STARTUP: Seconds = 15;

impl Model {
    /// Creates a workload. Each pod is immediately ready on its first node, unless that is unschedulable.
    pub(crate) fn create(&mut self, workload: Workload) {
        let now = self.now;
        let workload = Rc::new(workload);
        self.apps.push(App::new(workload.clone(), now));
        if workload.is_agent() {
            return;
        }

        for (ordinal, name) in workload.nodes.iter().enumerate() {
            let node = self
                .node(name)
                .filter(|node| workload.is_bound || self.fits(&workload, node));
            let boot = node.map(|node| node.kubelet.boot);
            let pod = self.add_pod(&workload, &ordinal.to_string());
            if let Some(boot) = boot {
                pod.bind(name, now);
                pod.start(now, boot);
                pod.set_ready(true, now);
            }
        }
    }

    fn add_pod(&mut self, workload: &Rc<Workload>, suffix: &str) -> &mut ModelPod {
        self.created_pods += 1;
        let name = format!("{}-{suffix}", workload.name);
        let uid = format!("uid-{}", self.created_pods);
        self.pods
            .push(ModelPod::new(workload.clone(), name, uid, self.now));
        self.pods.last_mut().unwrap()
    }

    pub(super) fn run_node_controller(&mut self) {
        let now = self.now;
        for (name, _) in self.joining.extract_if(.., |_, time| *time <= now) {
            let mut node = ModelNode::new(&name, now);
            node.kubelet.fails_until = now + NODE_STARTUP;
            node.readiness = Readiness::False;
            node.taints = node.due_taints();
            self.nodes.push(node);
        }

        for node in &mut self.nodes {
            if now - node.renewed_at > NODE_GRACE_PERIOD {
                node.set_readiness(Readiness::Unknown, now);
                for pod in self.pods.iter_mut().filter(|pod| pod.is_on(&node.name)) {
                    pod.set_ready(false, now);
                }
            }
            if now % TAINT_INTERVAL == 0 && node.taints != node.due_taints() {
                node.taints = node.due_taints();
                node.rendered = None;
            }
        }

        if now % POD_GC_INTERVAL == 0 {
            let names: Vec<String> = self.nodes.iter().map(|node| node.name.clone()).collect();
            self.remove_pods(|pod| !pod.node.is_empty() && !names.contains(&pod.node));
        }
    }

    pub(super) fn run_workload_controllers(&mut self) {
        let workloads: Vec<Rc<Workload>> =
            self.apps.iter().map(|app| app.workload.clone()).collect();
        for workload in &workloads {
            match workload.kind {
                Kind::Deployment | Kind::Job => self.sync_replicas(workload),
                Kind::StatefulSet => self.sync_members(workload),
                Kind::DaemonSet | Kind::StaticPod => self.sync_agents(workload),
                Kind::BarePod => {}
            }
        }
        self.remove_pods(|pod| pod.deleted_at.is_some() && pod.node.is_empty());
    }

    /// A Job's completed pod counts as its replica.
    fn sync_replicas(&mut self, workload: &Rc<Workload>) {
        let pods = self
            .pods
            .iter_mut()
            .filter(|pod| pod.workload.name == workload.name);
        let mut owned: Vec<&mut ModelPod> = pods
            .filter(|pod| !pod.is_detached && pod.deleted_at.is_none())
            .collect();

        if owned.len() > workload.replicas() {
            owned.sort_by_key(|pod| (pod.stage, pod.is_ready, Reverse(pod.created_at)));
            owned[0].terminate(self.now);
        } else if owned.len() < workload.replicas() {
            self.add_pod(workload, &format!("new{}", self.created_pods));
        }
    }

    /// Applies the policy `OrderedReady`.
    fn sync_members(&mut self, workload: &Rc<Workload>) {
        if self.pods_of(workload.name).count() == workload.replicas() {
            return;
        }
        for ordinal in 0..workload.replicas() {
            let suffix = ordinal.to_string();
            let member = self
                .pods_of(workload.name)
                .find(|pod| pod.name.ends_with(&suffix));
            match member.map(ModelPod::is_serving) {
                Some(true) => {}
                Some(false) => return,
                None => {
                    self.add_pod(workload, &suffix);
                    return;
                }
            }
        }
    }

    fn sync_agents(&mut self, workload: &Rc<Workload>) {
        let mut lacking = Vec::new();
        for node in &self.nodes {
            // A successor's name starts with that of the node that it replaces.
            let belongs = workload.kind == Kind::DaemonSet
                || workload
                    .nodes
                    .iter()
                    .any(|name| node.name.starts_with(name));
            if belongs && !self.pods_of(workload.name).any(|pod| pod.is_on(&node.name)) {
                lacking.push(node.name.clone());
            }
        }

        let now = self.now;
        for node in lacking {
            self.add_pod(workload, &node).bind(&node, now);
        }
    }
}
