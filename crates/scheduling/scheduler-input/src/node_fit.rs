//! Asks the scheduler model what the maintenance of `belay drain` has changed for pods.

use std::collections::BTreeMap;

use belay_input::Cluster;
use belay_objects::{Node, Object, Pod, PodStatus, Resources, Taint};
use belay_scheduler::Builder;
use belay_scheduler::drain::{DrainModel, DrainState, PodIndex, Targets};
use serde::{Deserialize, Serialize};

use crate::Input;

/// No pod's name has an underscore.
const REPLACEMENT_SUFFIX: &str = "_replacement";

/// What a node offers to pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeProfile {
    pub labels: BTreeMap<String, String>,
    pub taints: Vec<Taint>,
    pub allocatable: Resources,
}

/// The question which pods no longer fit a node.
#[derive(Clone, Debug)]
pub struct MisfitQuery {
    pub node: String,
    pub before: NodeProfile,
    /// The pods that must fit together, as `NAMESPACE/NAME`. A repeated name stands for another replica.
    pub pods: Vec<String>,
}

/// The question where a pod's replacement can start.
#[derive(Clone, Debug)]
pub struct TargetQuery {
    /// `NAMESPACE/NAME`.
    pub pod: String,
    /// The nodes whose cordons can be removed.
    pub reopened: Vec<String>,
}

/// Returns why each pod does not fit the empty node, if it did with the earlier profile. Ignores a pod that does not exist.
pub fn misfits(cluster: Cluster, query: &MisfitQuery) -> anyhow::Result<BTreeMap<String, String>> {
    let mut current: Option<Node> = None;
    let input = read(cluster, &mut |object| {
        if let Object::Node(node) = object
            && node.metadata.name == query.node
        {
            current = Some(Node::clone(node));
        }
    })?;
    let Some(mut node) = current else {
        return Ok(BTreeMap::new());
    };

    node.metadata.labels.clone_from(&query.before.labels);
    node.spec.taints.clone_from(&query.before.taints);
    node.status
        .allocatable
        .clone_from(&query.before.allocatable);
    let mut earlier = input.builder.clone();
    earlier.add_object(Object::Node(Box::new(node)));

    let causes_in = |builder: Builder| -> anyhow::Result<Vec<(&String, Option<String>)>> {
        let target = Targets::Named(std::slice::from_ref(&query.node));
        let model = DrainModel::new(builder, input.now, input.options.clone(), target, false)?;
        let (names, pods): (Vec<&String>, Vec<PodIndex>) = query
            .pods
            .iter()
            .filter_map(|name| Some((name, find_pod(&model, name)?)))
            .unzip();
        let state = DrainState::new(&model, false);
        let causes = model
            .targets()
            .iter()
            .flat_map(|node| state.misfits(*node, &pods));
        Ok(names.into_iter().zip(causes).collect())
    };

    let before = causes_in(earlier)?;
    let after = causes_in(input.builder)?;
    let mut misfits = BTreeMap::new();
    for ((name, old_cause), (_, cause)) in before.into_iter().zip(after) {
        if let (None, Some(cause)) = (old_cause, cause) {
            misfits.insert(name.clone(), cause);
        }
    }
    Ok(misfits)
}

/// Returns the schedulable nodes that have capacity for the pod's replacement.
pub fn targets(cluster: Cluster, query: &TargetQuery) -> anyhow::Result<Vec<String>> {
    let mut original: Option<Pod> = None;
    let mut input = read(cluster, &mut |object| {
        if let Object::Pod(pod) = object
            && query.pod.split_once('/') == Some((&pod.metadata.namespace, &pod.metadata.name))
        {
            original = Some(Pod::clone(pod));
        }
    })?;
    let Some(mut replacement) = original else {
        return Ok(Vec::new());
    };

    // The model omits a pod that its kubelet has rejected, so it gets a pending copy.
    replacement.metadata.name.push_str(REPLACEMENT_SUFFIX);
    replacement.spec.node_name.clear();
    replacement.status = PodStatus {
        phase: "Pending".to_owned(),
        ..PodStatus::default()
    };
    input.builder.add_object(Object::from(replacement));
    let model = DrainModel::new(input.builder, input.now, input.options, Targets::All, false)?;
    let Some(pod) = find_pod(&model, &format!("{}{REPLACEMENT_SUFFIX}", query.pod)) else {
        return Ok(Vec::new());
    };

    let mut state = DrainState::new(&model, false);
    if let Some(old) = find_pod(&model, &query.pod)
        && let Some(node) = model.initial_node(old)
    {
        state.remove(old, node);
    }
    for &node in model.targets() {
        if query.reopened.contains(&state.node_name(node)) {
            state.uncordon(node);
        }
    }

    let nodes = state.pre_pull_targets(&[], &[pod], &[]).concat();
    Ok(nodes
        .into_iter()
        .map(|node| state.node_name(node))
        .collect())
}

fn read(mut cluster: Cluster, on_object: &mut dyn FnMut(&Object)) -> anyhow::Result<Input> {
    let related = std::mem::take(&mut cluster.related);
    Input::with_related(cluster, &related, on_object)
}

fn find_pod(model: &DrainModel, name: &str) -> Option<PodIndex> {
    let (namespace, name) = name.split_once('/')?;
    model.find_pod(namespace, name)
}
