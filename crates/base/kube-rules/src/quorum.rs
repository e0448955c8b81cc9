//! The quorum of a replicated StatefulSet, as in etcd and ZooKeeper.

/// Returns how many of the members must be ready. A pod that is not ready is still a member. Returns `None` for fewer
/// than three, which cannot lose one anyway.
pub fn majority(members: usize) -> Option<usize> {
    (members >= 3).then_some(members / 2 + 1)
}
