//! Decides how to read an object, from its `apiVersion` and `kind`.

use belay_kube_rules::api_versions::POLICY_V1BETA1;
use belay_objects::{Kind, Object, RelatedKind};

/// The API group and kind of a snapshot's header.
const HEADER_GROUP: &str = "belay.dev";
pub(super) const HEADER_KIND: &str = "ClusterSnapshot";

/// An object's `apiVersion` and `kind`. Missing fields are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TypeMeta {
    pub api_version: String,
    pub kind: String,
}

/// A kind that the planner reads, in one API version.
#[derive(Clone, Copy, Debug)]
pub struct ObjectType {
    pub kind: Kind,
    /// The conversion, if the API version has different semantics.
    pub upgrade: Option<fn(&mut Object)>,
}

/// How to read an object.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReadAs {
    /// A cluster object for the planner, with a conversion if its API version has different semantics.
    Object(Kind, Option<fn(&mut Object)>),
    /// A cluster object that the scheduler does not read.
    Related(RelatedKind),
    /// An object of a manifest.
    Manifest,
    /// A ConfigMap, which may contain Belay's configuration, or Cluster Autoscaler's status or priorities. Only a
    /// forecast needs the addresses in the others.
    ConfigMap { with_addresses: bool },
    /// A snapshot header.
    Header,
    /// An error response from the API server.
    Status,
    /// A list of objects.
    List,
    /// An object that is ignored.
    Other,
}

impl std::fmt::Display for TypeMeta {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "kind {:?} in apiVersion {:?}",
            self.kind, self.api_version
        )
    }
}

impl TypeMeta {
    /// Returns whether both fields are set.
    pub(super) fn is_complete(&self) -> bool {
        !self.api_version.is_empty() && !self.kind.is_empty()
    }

    /// Returns whether the `kind` is that of a list, or is not known yet.
    pub(super) fn may_be_list(&self) -> bool {
        self.kind.is_empty() || self.kind.ends_with("List")
    }

    /// Returns whether a list of this type is truncated. Every list has a `kind`, and kubectl writes it last.
    pub(super) fn is_truncated_list(&self) -> bool {
        self.kind.is_empty() && !self.api_version.is_empty()
    }

    /// Returns the API group, which is empty for the core group.
    pub fn group(&self) -> &str {
        self.api_version
            .split_once('/')
            .map_or("", |(group, _)| group)
    }

    /// Returns the kind if the planner reads it.
    pub fn object_type(&self) -> Option<ObjectType> {
        match self.read_as() {
            ReadAs::Object(kind, upgrade) => Some(ObjectType { kind, upgrade }),
            _ => None,
        }
    }

    /// Like [`TypeMeta::read_as`], but does not ignore the kinds that only a forecast reads.
    pub(super) fn read_with_related_as(&self) -> ReadAs {
        if let Some(kind) = RelatedKind::find(self.group(), &self.kind) {
            return ReadAs::Related(kind);
        }

        match self.read_as() {
            ReadAs::ConfigMap { .. } => ReadAs::ConfigMap {
                with_addresses: true,
            },
            other => other,
        }
    }

    /// Returns how to read an object of this type in a cluster dump.
    pub(super) fn read_as(&self) -> ReadAs {
        match (self.group(), self.kind.as_str()) {
            ("", "ConfigMap") => ReadAs::ConfigMap {
                with_addresses: false,
            },
            ("", "Status") => ReadAs::Status,
            (HEADER_GROUP, HEADER_KIND) => ReadAs::Header,
            // Its template decides whether an evicted pod returns, so every command reads it.
            ("apps", "StatefulSet") => ReadAs::Related(RelatedKind::StatefulSet),
            // DaemonSets were in this group before apps/v1.
            ("extensions", "DaemonSet") => ReadAs::Object(Kind::DaemonSet, None),
            _ if self.predates_structured_parameters() => ReadAs::Other,
            (group, name) => match Kind::ALL
                .iter()
                .find(|kind| kind.name() == name && kind.group() == group)
            {
                Some(kind) => ReadAs::Object(*kind, upgrade(&self.api_version, *kind)),
                None if name.ends_with("List") => ReadAs::List,
                None => ReadAs::Other,
            },
        }
    }

    /// Returns whether this is an early version of the DRA API, which uses the same kind names for different objects.
    fn predates_structured_parameters(&self) -> bool {
        matches!(
            &*self.api_version,
            "resource.k8s.io/v1alpha1" | "resource.k8s.io/v1alpha2"
        )
    }

    /// Returns the item type of a typed list such as `PodList`.
    pub(super) fn items(&self) -> Option<Self> {
        let kind = self.kind.strip_suffix("List")?;
        if kind.is_empty() {
            return None;
        }

        Some(Self {
            api_version: self.api_version.clone(),
            kind: kind.to_owned(),
        })
    }
}

/// Returns the conversion that preserves the meaning of an object from an older API version.
fn upgrade(api_version: &str, kind: Kind) -> Option<fn(&mut Object)> {
    match (api_version, kind) {
        (POLICY_V1BETA1, Kind::PodDisruptionBudget) => Some(select_nothing),
        ("karpenter.sh/v1beta1", Kind::NodePool) => Some(rename_policy),
        _ => None,
    }
}

/// Removes an empty selector, which selects no pods in v1beta1 but all pods in v1
/// (`pkg/apis/policy/v1beta1/conversion.go` in Kubernetes).
fn select_nothing(object: &mut Object) {
    if let Object::PodDisruptionBudget(budget) = object {
        budget
            .spec
            .selector
            .take_if(|selector| *selector == <_>::default());
    }
}

/// Converts the v1beta1 policy `WhenUnderutilized`, which had no `consolidateAfter`
/// (`pkg/apis/v1/nodepool_conversion.go` in Karpenter 1.0).
fn rename_policy(object: &mut Object) {
    if let Object::NodePool(pool) = object {
        let disruption = &mut pool.spec.disruption;
        if disruption.consolidation_policy == "WhenUnderutilized" {
            "WhenEmptyOrUnderutilized".clone_into(&mut disruption.consolidation_policy);
            "0s".clone_into(&mut disruption.consolidate_after);
        }
    }
}
