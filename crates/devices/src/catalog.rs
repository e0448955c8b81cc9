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
        let backing = backing.iter().map(|class| {
            (
                class.spec.extended_resource_name.clone(),
                class.metadata.name.clone(),
            )
        });
        Self {
            features,
            rules: rules
                .iter()
                .filter(|_| features.device_taint_rules)
                .map(|rule| rule.spec.clone())
                .collect(),
            classes: classes
                .iter()
                .map(|class| (class.metadata.name.clone(), class.spec.selectors.clone()))
                .collect(),
            extended_resources: backing.collect(),
            ..Self::default()
        }
    }

    pub fn features(&self) -> Features {
        self.features
    }

    /// Interns a claim spec and returns its ID. [`Self::fault`] reports whether the spec is invalid.
    pub fn intern_claim(&mut self, spec: &ResourceClaimSpec) -> ClaimSpecId {
        if let Some(known) = self.specs.get(spec) {
            return *known;
        }
        let id = ClaimSpecId(self.claims.len() as u32);
        self.claims.push(Claim::new(
            spec,
            self.features,
            &self.classes,
            &mut self.selectors,
        ));
        self.specs.insert(spec.clone(), id);
        id
    }

    /// Returns the reason why the claim cannot be allocated on any node, if there is one.
    pub fn fault(&self, spec: ClaimSpecId) -> Option<&ClaimError> {
        self.get(spec).fault.as_ref()
    }

    /// Returns the DeviceClass that backs an extended resource. Returns `None` if `DRAExtendedResource` is disabled.
    pub fn extended_resource(&self, name: &str) -> Option<&str> {
        let class = match name.strip_prefix(IMPLICIT_RESOURCE) {
            Some(class) => self.classes.get_key_value(class).map(|(name, _)| name),
            None => self.extended_resources.get(name),
        };
        class
            .filter(|_| self.features.extended_resources)
            .map(String::as_str)
    }

    /// Returns the distinct selector expressions of a claim's requests and their DeviceClasses.
    pub fn expressions(&self, spec: ClaimSpecId) -> impl Iterator<Item = &str> {
        let all = self
            .get(spec)
            .alternatives()
            .flat_map(|alternative| self.selectors.expressions(alternative.filter));
        all.collect::<BTreeSet<_>>().into_iter()
    }

    /// Returns the selector expressions of one request and its DeviceClass. Name a subrequest as `main/medium`.
    pub fn expressions_of(&self, spec: ClaimSpecId, request: &str) -> impl Iterator<Item = &str> {
        let named = self
            .get(spec)
            .alternatives()
            .find(|alternative| *alternative.name == *request);
        named
            .into_iter()
            .flat_map(|alternative| self.selectors.expressions(alternative.filter))
    }

    /// Returns the total number of selector evaluations.
    pub fn evaluations(&self) -> u64 {
        self.selectors.evaluations.load(Ordering::Relaxed)
    }

    pub(super) fn get(&self, spec: ClaimSpecId) -> &Claim {
        &self.claims[spec.0 as usize]
    }
}
