//! The Binding in the review of `pods/binding`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Deserialize;

use crate::limits;

/// Maximum number of concurrent pod reads. A scheduler binds a few hundred pods per second, and a read takes milliseconds.
pub const MAX_CONCURRENT_READS: usize = 64;

/// The fields of a Binding that the handlers read.
#[derive(Deserialize)]
pub struct Binding<'a> {
    #[serde(borrow)]
    pub metadata: BindingMeta<'a>,
    #[serde(borrow)]
    target: Target<'a>,
}

impl Binding<'_> {
    /// Returns the name of the node, or `None` if the target is of another kind or has an impossible name.
    pub fn node(&self) -> Option<&str> {
        let is_node = matches!(self.target.kind.as_deref(), None | Some("" | "Node"));
        let name = &*self.target.name;
        (is_node && limits::is_name(name)).then_some(name)
    }
}

/// The metadata of a Binding, which the API server copies to the pod or treats as preconditions.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BindingMeta<'a> {
    #[serde(borrow, default)]
    uid: Option<Cow<'a, str>>,
    #[serde(borrow, default)]
    resource_version: Option<Cow<'a, str>>,
    #[serde(borrow, default)]
    pub annotations: Option<BTreeMap<Cow<'a, str>, Cow<'a, str>>>,
}

impl BindingMeta<'_> {
    /// Returns whether the Binding has a precondition that the pod does not meet.
    pub fn conflicts_with(&self, uid: &str, resource_version: &str) -> bool {
        let conflicts = |precondition: Option<&str>, actual: &str| {
            precondition.is_some_and(|expected| !expected.is_empty() && expected != actual)
        };
        conflicts(self.uid.as_deref(), uid)
            || conflicts(self.resource_version.as_deref(), resource_version)
    }

    pub fn has_annotation(&self, key: &str) -> bool {
        self.annotations
            .as_ref()
            .is_some_and(|annotations| annotations.contains_key(key))
    }
}

#[derive(Deserialize)]
struct Target<'a> {
    #[serde(borrow, default)]
    kind: Option<Cow<'a, str>>,
    #[serde(borrow)]
    name: Cow<'a, str>,
}
