//! The order in which an eviction client requests the evictions of a node.

use jiff::SignedDuration;

/// The kinds of pod that clients distinguish, in Karpenter's order (`pkg/controllers/node/termination/terminator`,
/// `groupPodsByPriority`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Group {
    #[default]
    Regular,
    Daemon,
    Critical,
    CriticalDaemon,
}

impl Group {
    /// Only `system-cluster-critical` and `system-node-critical` can have this priority (`pkg/apis/scheduling`).
    const CRITICAL_PRIORITY: i32 = 2_000_000_000;

    pub fn new(is_daemon: bool, priority: i32) -> Self {
        match (priority >= Self::CRITICAL_PRIORITY, is_daemon) {
            (false, false) => Self::Regular,
            (false, true) => Self::Daemon,
            (true, false) => Self::Critical,
            (true, true) => Self::CriticalDaemon,
        }
    }

    pub fn is_daemon(self) -> bool {
        matches!(self, Self::Daemon | Self::CriticalDaemon)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientOrder {
    /// All pods concurrently, except DaemonSet pods. An unknown client is assumed to do this.
    #[default]
    WithoutDaemons,
    /// All pods concurrently.
    WithDaemons,
    /// Each [`Group`] when the pods of the earlier groups are gone.
    ByGroup,
}

impl ClientOrder {
    /// Returns whether the client requests the eviction of `other` while a pod of the group `own` is on the node.
    pub fn evicts_alongside(self, own: Group, other: Group) -> bool {
        match self {
            Self::WithoutDaemons => !other.is_daemon(),
            Self::WithDaemons => true,
            Self::ByGroup => other <= own,
        }
    }
}

/// The longest grace period of each group on a node, in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupGracePeriods([u32; 4]);

impl GroupGracePeriods {
    /// Returns the time that the groups after this one need to stop, one after another.
    pub fn after(self, group: Group) -> SignedDuration {
        let later_groups = self.0.into_iter().skip(group as usize + 1);
        SignedDuration::from_secs(later_groups.map(i64::from).sum())
    }
}

impl FromIterator<(Group, u32)> for GroupGracePeriods {
    fn from_iter<I: IntoIterator<Item = (Group, u32)>>(pods: I) -> Self {
        let mut longest = [0; 4];
        for (group, seconds) in pods {
            longest[group as usize] = seconds.max(longest[group as usize]);
        }
        Self(longest)
    }
}
