//! Simulates a lock that only one pod can have. A container that cannot acquire it crashes.

use std::sync::Arc;

use crate::testing::cluster::Pod;
use crate::view::PodView;

/// When the kubelet starts a container that keeps crashing, counted from its pod's binding (`pkg/kubelet/kubelet.go`).
const ATTEMPTS: [i64; 10] = [1, 11, 31, 71, 151, 311, 611, 911, 1211, 1511];

pub(super) struct Lock {
    holder: Option<Arc<str>>,
    /// How long after its binding the holder acquired the lock.
    awaited_for: i64,
}

impl Lock {
    pub(super) fn held_by(pod: &Pod) -> Self {
        Self {
            holder: Some(Arc::clone(&pod.view.uid)),
            awaited_for: 0,
        }
    }

    pub(super) fn is_held_by(&self, pod: &PodView) -> bool {
        self.holder.as_ref() == Some(&pod.uid)
    }

    pub(super) fn awaited_for(&self) -> i64 {
        self.awaited_for
    }

    /// Gives the lock of a pod that is gone to the next container that starts.
    pub(super) fn update(&mut self, pods: &[Pod], time: i64) {
        if pods.iter().any(|pod| self.is_held_by(&pod.view)) {
            return;
        }

        let is_starting = |pod: &&Pod| {
            pod.view.node.is_some()
                && !pod.view.terminating
                && ATTEMPTS.contains(&(time - pod.bound_at))
        };
        let next = pods.iter().find(is_starting);
        self.holder = next.map(|pod| Arc::clone(&pod.view.uid));
        self.awaited_for = next.map_or(0, |pod| time - pod.bound_at);
    }
}
