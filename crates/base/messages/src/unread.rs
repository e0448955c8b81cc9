//! Kinds that are missing from the input.

use schemars::JsonSchema;
use serde::Serialize;

/// A kind of object that is missing from the input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Unread {
    /// Name of the missing kind, such as `StorageClass`.
    pub kind: String,
    /// Effect of the missing kind on the result.
    pub message: String,
}
