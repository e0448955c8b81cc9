//! Lets another cache share the index's watches, so that a process watches each kind only once.

#[cfg(test)]
mod tests;

use belay_client::watch::Sink;
use belay_holds::view::PodView;

use crate::project::intern::Interner;
use crate::subset::{DeploymentSubset, NodeSubset, PodSubset, ReplicaSetSubset};

/// A cache that receives its own projection of each pod, node, ReplicaSet and Deployment.
pub trait SecondCache: Clone + Send + Sync + 'static {
    type Pod: Send;
    type Node: Send;
    type ReplicaSet: Send;
    type Deployment: Send;
    type Sink: Sink<Self::Pod> + Sink<Self::Node> + Sink<Self::ReplicaSet> + Sink<Self::Deployment>;

    fn sink(&self) -> Self::Sink;

    /// Projects a pod. `view` is its interned projection for the index, if the index needs one.
    fn pod(&self, pod: &PodSubset, view: Option<&PodView>, interner: &Interner) -> Self::Pod;

    fn node(&self, node: &NodeSubset, interner: &Interner) -> Self::Node;

    fn replica_set(&self, set: &ReplicaSetSubset, interner: &Interner) -> Self::ReplicaSet;

    fn deployment(&self, deployment: &DeploymentSubset) -> Self::Deployment;
}

/// A sink that feeds two caches from one watch. Each object can go to either cache, both or neither.
pub struct TeeSink<A, B>(pub A, pub Option<B>);

impl<VA, VB, A: Sink<VA>, B: Sink<VB>> Sink<(Option<VA>, Option<VB>)> for TeeSink<A, B> {
    fn replace(&mut self, objects: Vec<(Option<VA>, Option<VB>)>) {
        let mut first = Vec::new();
        let mut second = Vec::new();
        for (for_first, for_second) in objects {
            first.extend(for_first);
            second.extend(for_second);
        }

        self.0.replace(first);
        if let Some(sink) = &mut self.1 {
            sink.replace(second);
        }
    }

    fn apply(&mut self, (first, second): (Option<VA>, Option<VB>)) {
        if let Some(first) = first {
            self.0.apply(first);
        }
        if let Some(second) = second
            && let Some(sink) = &mut self.1
        {
            sink.apply(second);
        }
    }

    fn delete(&mut self, (first, second): (Option<VA>, Option<VB>)) {
        if let Some(first) = first {
            self.0.delete(first);
        }
        if let Some(second) = second
            && let Some(sink) = &mut self.1
        {
            sink.delete(second);
        }
    }
}
