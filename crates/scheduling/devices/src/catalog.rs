//! DRA data that is independent of nodes: DeviceClasses, DeviceTaintRules, claims and selectors.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::Ordering;

use belay_objects::{
    DeviceClass, DeviceSelector, DeviceTaintRule, DeviceTaintRuleSpec, ResourceClaimSpec,
};

use super::Features;
use super::claim::{Claim, ClaimError};
use super::selectors::Selectors;

/// The prefix of each DeviceClass's implicit extended resource name (`ResourceDeviceClassPrefix` in the API).
const IMPLICIT_RESOURCE: &str = "deviceclass.resource.kubernetes.io/";

/// The ID of a ResourceClaim spec in a [`Catalog`]. Equal specs have the same ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ClaimSpecId(u32);

/// The data shared by all inventories of a cluster.
#[derive(Debug, Default)]
pub struct Catalog {
    pub(super) features: Features,
    pub(super) rules: Vec<DeviceTaintRuleSpec>,
    pub(super) selectors: Selectors,
    classes: BTreeMap<String, Vec<DeviceSelector>>,
    /// DeviceClass names by `extendedResourceName`.
    extended_resources: BTreeMap<String, String>,
    claims: Vec<Claim>,
    specs: HashMap<ResourceClaimSpec, ClaimSpecId>,
}

impl Catalog {
    /// Creates a catalog without claims.
    pub fn new(features: Features, classes: &[DeviceClass], rules: &[DeviceTaintRule]) -> Self {
        let rules = if features.device_taint_rules {
            rules.iter().map(|rule| rule.spec.clone()).collect()
        } else {
            Vec::new()
        };

        Self {
            features,
            rules,
            classes: classes
                .iter()
                .map(|class| (class.metadata.name.clone(), class.spec.selectors.clone()))
                .collect(),
            extended_resources: classes_by_extended_resource(classes),
            ..Self::default()
        }
    }

    /// Interns a claim spec and returns its ID. [`Self::fault`] reports whether the spec is invalid.
    pub fn intern_claim(&mut self, spec: &ResourceClaimSpec) -> ClaimSpecId {
        if let Some(known) = self.specs.get(spec) {
            return *known;
        }

        let id = ClaimSpecId(self.claims.len() as u32);
        let claim = Claim::new(spec, self.features, &self.classes, &mut self.selectors);
        self.claims.push(claim);
        self.specs.insert(spec.clone(), id);
        id
    }

    /// Returns the reason why the claim cannot be allocated on any node, if there is one.
    pub fn fault(&self, spec: ClaimSpecId) -> Option<&ClaimError> {
        self.get(spec).fault.as_ref()
    }

    /// Returns the DeviceClass that backs an extended resource. Returns `None` if `DRAExtendedResource` is disabled.
    pub fn extended_resource(&self, name: &str) -> Option<&str> {
        if !self.features.extended_resources {
            return None;
        }

        let class = match name.strip_prefix(IMPLICIT_RESOURCE) {
            Some(class) => self.classes.get_key_value(class).map(|(name, _)| name),
            None => self.extended_resources.get(name),
        };
        class.map(String::as_str)
    }

    /// Returns the distinct selector expressions of a claim's requests and their DeviceClasses.
    pub fn expressions(&self, spec: ClaimSpecId) -> impl Iterator<Item = &str> {
        let distinct: BTreeSet<_> = self
            .get(spec)
            .alternatives()
            .flat_map(|alternative| self.selectors.expressions(alternative.filter))
            .collect();
        distinct.into_iter()
    }

    /// Returns the total number of selector evaluations.
    pub fn evaluations(&self) -> u64 {
        self.selectors.evaluations.load(Ordering::Relaxed)
    }

    pub(super) fn get(&self, spec: ClaimSpecId) -> &Claim {
        &self.claims[spec.0 as usize]
    }
}

/// Returns the name of the DeviceClass that backs each `extendedResourceName`.
fn classes_by_extended_resource(classes: &[DeviceClass]) -> BTreeMap<String, String> {
    let mut backing: Vec<_> = classes
        .iter()
        .filter(|class| !class.spec.extended_resource_name.is_empty())
        .collect();

    // The last entry wins: the newest class, then the first by name (`deviceclass/extendedresourcecache`).
    backing.sort_by_key(|class| {
        (
            class.metadata.creation_timestamp,
            Reverse(&class.metadata.name),
        )
    });
    backing
        .iter()
        .map(|class| {
            (
                class.spec.extended_resource_name.clone(),
                class.metadata.name.clone(),
            )
        })
        .collect()
}
