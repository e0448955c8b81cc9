//! How a value is made of a tier and a rank, so that both can be read back from a pod.
//!
//! ```text
//! 0 ─── ranks ─── -2048 ─── tiers 1 to 447, with the ranks in each ─── -(2^20 - 2^17) ─── tiers of tall sets ─── -2^20, for victims
//! ```
//!
//! The rank stands in the low bits of every value but those of tall sets: ReplicaSets with more than 447 pods in one
//! domain need more tiers than there is room for, so theirs are next to each other, without ranks.

use super::BOUND;

/// Ranks lie between `-RANKS` and 0, both excluded.
pub(super) const RANKS: i32 = 2048;

/// From here down values belong to tall sets.
const TALL: i32 = BOUND - (1 << 17);

/// How many tiers a set that is not tall may have.
pub(super) const TIERS: u32 = (TALL / RANKS) as u32 - 1;

/// How the tiers of a set are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    /// With ranks.
    Ranked,
    /// Without.
    Tall,
}

impl Code {
    /// The code for tiers up to `highest`. A set that `was_tall` stays so until it has half as many, since going to and
    /// fro would rewrite all of it each time.
    pub(super) fn of(highest: u32, was_tall: bool) -> Self {
        if highest <= if was_tall { TIERS / 2 } else { TIERS } { Self::Ranked } else { Self::Tall }
    }

    /// The highest tier. No ReplicaSet has so many pods in one domain that a tall one would need more.
    pub(super) fn highest(self) -> u32 {
        match self {
            Self::Ranked => TIERS,
            // One less than there is room for: the lowest value is the victims' ([`super::VICTIM`]).
            Self::Tall => (BOUND - TALL) as u32 - 1,
        }
    }

    /// What a value has of its node's rank (0 for none).
    pub(super) fn low(self, rank: i32) -> i32 {
        match self {
            Self::Ranked => rank,
            Self::Tall => 0,
        }
    }

    /// The value of a pod in this tier, on a node of this rank (0 for none).
    pub(super) fn encode(self, tier: u32, rank: i32) -> i32 {
        let tier = tier.min(self.highest()) as i32;
        match self {
            Self::Ranked => rank - tier * RANKS,
            Self::Tall => -TALL - tier,
        }
    }

    /// The tier that a value of this code says; absent for one of another.
    pub(super) fn tier(self, value: i32) -> Option<u32> {
        let tier = match self {
            Self::Ranked if !is_tall(value) => -(value / RANKS),
            Self::Tall if is_tall(value) => -TALL - value,
            _ => 0,
        };
        u32::try_from(tier).ok().filter(|tier| (1..=self.highest()).contains(tier))
    }
}

/// The value is that of a tall set.
pub(super) fn is_tall(value: i32) -> bool {
    value < -TALL
}

/// The rank of the pod's node, as far as the value says.
pub(super) fn rank_of(value: i32) -> Option<i32> {
    let rank = value % RANKS;
    (rank < 0 && !is_tall(value)).then_some(rank)
}

#[cfg(test)]
mod tests;
