//! Measures how long a workload, or one of its roles, has too few ready pods.

use belay_forecast::RoleService;
use jiff::{SignedDuration, Timestamp};

use crate::pod::Pod;

#[derive(Clone, Copy, Default)]
pub(super) struct Outages {
    pub(super) without_pod: Outage,
    pub(super) below_majority: Outage,
    /// 0 if the workload has no quorum.
    pub(super) majority: usize,
    /// One of its pods has left its node, or is terminating.
    pub(super) has_moved: bool,
    /// An earlier attempt has started the first outage.
    pub(super) began_earlier: bool,
}

impl Outages {
    pub(super) fn measure(&mut self, ready_pods: usize, now: Timestamp) {
        self.without_pod.update(ready_pods == 0, now);
        self.below_majority.update(ready_pods < self.majority, now);
    }

    pub(super) fn is_ongoing(self) -> bool {
        self.without_pod.since.is_some() || self.below_majority.since.is_some()
    }
}

/// The time without a ready pod behind a Service that selects one role.
pub(super) struct RoleOutage {
    pub(super) role: RoleService,
    pub(super) outage: Outage,
}

impl RoleOutage {
    /// `pods` are those of the role's workload.
    pub(super) fn measure<'a>(&mut self, mut pods: impl Iterator<Item = &'a Pod>, now: Timestamp) {
        let is_selected = |pod: &Pod| {
            let mut selector = self.role.selector.iter();
            selector.all(|(key, value)| pod.labels.get(key) == Some(value))
        };
        let has_ready_pod = pods.any(|pod| pod.is_ready() && is_selected(pod));
        self.outage.update(!has_ready_pod, now);
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Outage {
    /// The sum of the outages that have ended.
    ended: SignedDuration,
    /// The start of the current outage.
    pub(super) since: Option<Timestamp>,
}

impl Outage {
    fn total(self, now: Timestamp) -> SignedDuration {
        match self.since {
            Some(since) => self.ended + now.duration_since(since),
            None => self.ended,
        }
    }

    pub(super) fn seconds(self, now: Timestamp) -> u64 {
        self.total(now).as_secs_f64().ceil() as u64
    }

    fn update(&mut self, is_down: bool, now: Timestamp) {
        if is_down {
            self.since.get_or_insert(now);
        } else {
            *self = Self {
                ended: self.total(now),
                since: None,
            };
        }
    }
}
