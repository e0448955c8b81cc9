//! The pods that DaemonSets have on nodes, and those that they should have.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_core::node_pool::KARPENTER;

use super::Builder;
use super::expression::Expression;
use super::pod::{Entry, Kind};
use super::requests;
use super::shape::{NodeTerm, Shape};
use super::source::Source;
use crate::objects::{self, DaemonSet};

impl Builder {
    /// The next pod of each DaemonSet: like its newest, where it has one, and placed as its template says.
    pub(super) fn daemons(&mut self) -> Vec<Shape> {
        let sets = std::mem::take(&mut self.daemon_sets);
        sets.into_values().map(|set| self.daemon(&set)).collect()
    }

    /// Where no DaemonSets were read, what their pods tell of those that a new node gets. A pod's node affinity names just its
    /// node, so that all pools get one but those whose nodes have none.
    pub(super) fn daemons_by_their_pods(&mut self, sources: &[Source]) -> Vec<Shape> {
        if self.seen.contains(&objects::Kind::DaemonSet) {
            return Vec::new();
        }
        let nodes = sources.iter().filter(|source| source.is_initialized(false)).map(|source| &source.node.metadata);
        let pools: HashMap<&str, &str> = nodes.filter_map(|node| Some((&*node.name, node.label(KARPENTER)?))).collect();
        let mut sets: BTreeMap<_, Vec<&Entry>> = BTreeMap::new();
        for pod in self.pods.iter().filter(|pod| pod.kind == Kind::Daemon && !pod.is_gone) {
            sets.entry((pod.namespace, pod.owner)).or_default().push(pod);
        }
        let all: BTreeSet<&str> = pools.values().copied().collect();
        let shapes = sets.into_values().filter_map(|pods| {
            let with = pods.iter().filter_map(|pod| pools.get(self.names.text(pod.node)).copied()).collect();
            let without: Vec<String> = all.difference(&with).map(|pool| (*pool).to_owned()).collect();
            let newest = pods.iter().max_by_key(|pod| (pod.created, self.names.text(pod.name)))?;
            let expressions = [Expression::new(&mut self.names, KARPENTER, "NotIn", &without)].into();
            let required_terms = Some([NodeTerm { expressions, fields: Box::default() }].into());
            Some(Shape { required_terms, ..Shape::clone(&self.shapes[newest.shape as usize]) })
        });
        shapes.collect()
    }

    fn daemon(&mut self, set: &DaemonSet) -> Shape {
        let (meta, template) = (&set.metadata, &set.spec.template);
        let requests = self.requests(&requests::of_template(&template.spec));
        let mut shape =
            Shape::new(&mut self.names, &meta.namespace, &template.metadata.labels, &template.spec, requests);
        let (namespace, name) = (self.names.intern(&meta.namespace), self.names.intern(&meta.name));
        let is_its = |pod: &&Entry| pod.kind == Kind::Daemon && pod.namespace == namespace && pod.owner == name;
        let newest = self.pods.iter().filter(is_its).max_by_key(|pod| (pod.created, self.names.text(pod.name)));
        if let Some(newest) = newest {
            // What was changed on the way (by admission, by an updater of requests) the next one has too.
            let newest = &self.shapes[newest.shape as usize];
            shape.requests.clone_from(&newest.requests);
            shape.tolerations.clone_from(&newest.tolerations);
            shape.node_selector.clone_from(&newest.node_selector);
        }
        shape
    }
}
