//! What a replica knows about the pods that may be pinned.
//!
//! A placement takes up to four consecutive reads, which a slow API server does not serve within one request. They
//! therefore run in a task of their own, and the client's retry finds the result.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use belay_cache::live::pinned::{Placement, ReadError};
use belay_cache::live::pods::LiveReader;
use belay_client::clock::Clock;
use belay_holds::view::PodView;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;

use crate::Handlers;
use crate::memory::{PinnedState, PodMemory};

/// The time limit for reading a placement. It outlasts the denials that wait for the read.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

type Read = Shared<BoxFuture<'static, Result<Placement, ReadError>>>;

/// The reads in progress, by the UID of their pod. Retries and standby entries join a read instead of repeating it.
#[derive(Clone, Default)]
pub struct PlacementReads(Arc<Mutex<HashMap<Arc<str>, Read>>>);

/// A replica's state of the pods in their current drains. Nodes can have been added or removed since an earlier drain.
#[derive(Clone)]
pub(super) struct PinnedStates {
    states: Arc<PodMemory<PinnedState>>,
    reads: PlacementReads,
    clock: Clock,
    abandon_after: Duration,
}

impl PinnedStates {
    pub(super) fn new(handlers: &Handlers, abandon_after: Duration) -> Self {
        Self {
            states: Arc::clone(&handlers.pinned_pods),
            reads: handlers.placement_reads.clone(),
            clock: handlers.clock,
            abandon_after,
        }
    }

    pub(super) fn get(&self, uid: &str) -> PinnedState {
        self.current(self.states.lock().get(uid))
    }

    pub(super) fn update<R>(&self, uid: &str, change: impl FnOnce(&mut PinnedState) -> R) -> R {
        let mut states = self.states.lock();
        let mut state = self.current(states.get(uid));
        let result = change(&mut state);

        state.last = self.clock.now().uptime;
        states.put(uid, state);
        result
    }

    fn current(&self, stored: Option<PinnedState>) -> PinnedState {
        let now = self.clock.now().uptime;
        stored
            .filter(|state| now.saturating_sub(state.last) < self.abandon_after)
            .unwrap_or_default()
    }

    /// Starts a read of the pod's placement, unless one is in progress. It stores the placement even if the returned
    /// future is dropped.
    pub(super) fn read(
        &self,
        reader: &LiveReader,
        pod: &PodView,
        known: Option<Placement>,
    ) -> Read {
        let mut reads = self.reads.0.lock();
        let read = reads.entry(Arc::clone(&pod.uid)).or_insert_with(|| {
            let reader = reader.with_timeout(READ_TIMEOUT);
            let read = self.clone().read_and_store(reader, pod.clone(), known);
            let read = read.boxed().shared();
            tokio::spawn(read.clone());
            read
        });
        read.clone()
    }

    async fn read_and_store(
        self,
        reader: LiveReader,
        pod: PodView,
        known: Option<Placement>,
    ) -> Result<Placement, ReadError> {
        let result = reader.read_placement(&pod, known).await;
        match &result {
            Ok(placement) => self.update(&pod.uid, |state| state.placement = Some(*placement)),
            Err(error) => tracing::debug!(
                namespace = %pod.namespace,
                pod = %pod.name,
                ?error,
                "failed to read the placement of a pod"
            ),
        }

        self.reads.0.lock().remove(&pod.uid);
        result
    }
}
