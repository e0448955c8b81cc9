//! The error for a query that specifies an unknown pod, node or pool.

use std::fmt;

/// A name that was asked about stands for nothing; says so, and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotFound(pub String);

impl fmt::Display for NotFound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NotFound {}
