//! The error for a query that specifies an unknown pod, node or pool.

use std::fmt;

/// An error for an unknown name in a query. The message includes how to correct it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotFound(pub String);

impl fmt::Display for NotFound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NotFound {}
