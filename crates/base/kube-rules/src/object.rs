//! Object references and kinds.

/// A reference to the version of an object that a decision was based on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectRef {
    pub namespace: String,
    pub name: String,
    /// Ensures that a later object with the same name is not modified.
    pub uid: String,
    /// Makes the write fail with a conflict if the object has changed.
    pub resource_version: String,
}

/// An API group and kind. The version is found through discovery.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupKind {
    /// API group. Empty for the core group.
    pub group: Box<str>,
    pub kind: Box<str>,
}

impl GroupKind {
    pub fn new(group: &str, kind: &str) -> Self {
        Self {
            group: group.into(),
            kind: kind.into(),
        }
    }
}

impl std::fmt::Display for GroupKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.group.is_empty() {
            f.write_str(&self.kind)
        } else {
            write!(f, "{}.{}", self.kind, self.group)
        }
    }
}
