//! Why a resource pool is unusable.

use std::fmt;

/// The reason why no device can be allocated from a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PoolError {
    /// The number of slices in the newest generation does not match `resourceSliceCount`.
    Incomplete {
        slices: usize,
        /// The `resourceSliceCount` of the slices.
        expected: Option<i64>,
    },
    /// The slices are inconsistent or unsupported. Contains the reason.
    Invalid(String),
}

impl fmt::Display for PoolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Incomplete { slices, expected } => {
                let plural = if *slices == 1 { "" } else { "s" };
                write!(f, "incomplete: it has {slices} ResourceSlice{plural}, but ")?;
                match expected {
                    Some(expected) => write!(f, "resourceSliceCount is {expected}"),
                    None => f.write_str("resourceSliceCount is not set"),
                }
            }
            Self::Invalid(why) => write!(f, "invalid: {why}"),
        }
    }
}
