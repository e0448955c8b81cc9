//! What does not hang on a node: classes, taint rules, claims and selectors.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::Ordering;

use super::Features;
use super::claim::{Claim, Fault};
use super::selectors::Selectors;
use crate::objects::{DeviceClass, DeviceSelector, DeviceTaintRule, DeviceTaintRuleSpec, ResourceClaimSpec};

/// With a class's name, the extended resource that each class backs (`ResourceDeviceClassPrefix` of the API).
const IMPLICIT_RESOURCE: &str = "deviceclass.resource.kubernetes.io/";

/// The spec of a claim, as a number of its catalog. Equal specs have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Spec(u32);

/// What all inventories of a cluster share.
#[derive(Debug, Default)]
pub struct Catalog {
    pub(super) features: Features,
    pub(super) rules: Vec<DeviceTaintRuleSpec>,
    pub(super) selectors: Selectors,
    classes: BTreeMap<String, Vec<DeviceSelector>>,
    /// The class of each extended resource that one names.
    extended_resources: BTreeMap<String, String>,
    claims: Vec<Claim>,
    specs: HashMap<ResourceClaimSpec, Spec>,
}

impl Catalog {
    /// One without claims.
    pub fn new(features: Features, classes: &[DeviceClass], rules: &[DeviceTaintRule]) -> Self {
        let mut backing: Vec<_> =
            classes.iter().filter(|class| !class.spec.extended_resource_name.is_empty()).collect();
        // The last one stays: the newest, then the first by name (`deviceclass/extendedresourcecache`).
        backing.sort_by_key(|class| (class.metadata.creation_timestamp, Reverse(&class.metadata.name)));
        let backing =
            backing.iter().map(|class| (class.spec.extended_resource_name.clone(), class.metadata.name.clone()));
        Self {
            features,
            rules: rules.iter().filter(|_| features.device_taint_rules).map(|rule| rule.spec.clone()).collect(),
            classes: classes.iter().map(|class| (class.metadata.name.clone(), class.spec.selectors.clone())).collect(),
            extended_resources: backing.collect(),
            ..Self::default()
        }
    }

    /// Which gates are on.
    pub fn features(&self) -> Features {
        self.features
    }

    /// The number of a spec. What is wrong with it is told by [`Self::fault`].
    pub fn claim(&mut self, spec: &ResourceClaimSpec) -> Spec {
        if let Some(known) = self.specs.get(spec) {
            return *known;
        }
        let number = Spec(self.claims.len() as u32);
        self.claims.push(Claim::new(spec, self.features, &self.classes, &mut self.selectors));
        self.specs.insert(spec.clone(), number);
        number
    }

    /// Why no node can give it devices, whatever it has.
    pub fn fault(&self, spec: Spec) -> Option<&Fault> {
        self.get(spec).fault.as_ref()
    }

    /// The class that backs an extended resource; none while the gate is off.
    pub fn extended_resource(&self, name: &str) -> Option<&str> {
        let class = match name.strip_prefix(IMPLICIT_RESOURCE) {
            Some(class) => self.classes.get_key_value(class).map(|(name, _)| name),
            None => self.extended_resources.get(name),
        };
        class.filter(|_| self.features.extended_resources).map(String::as_str)
    }

    /// The selectors of its requests and of their classes, each once.
    pub fn expressions(&self, spec: Spec) -> impl Iterator<Item = &str> {
        let all = self.get(spec).alternatives().flat_map(|alternative| self.selectors.expressions(alternative.filter));
        all.collect::<BTreeSet<_>>().into_iter()
    }

    /// The selectors of one request and of its class; `main/medium` names an alternative, as in an allocation.
    pub fn expressions_of(&self, spec: Spec, request: &str) -> impl Iterator<Item = &str> {
        let named = self.get(spec).alternatives().find(|alternative| *alternative.name == *request);
        named.into_iter().flat_map(|alternative| self.selectors.expressions(alternative.filter))
    }

    /// How often a selector has been evaluated so far.
    pub fn evaluations(&self) -> u64 {
        self.selectors.evaluations.load(Ordering::Relaxed)
    }

    pub(super) fn get(&self, spec: Spec) -> &Claim {
        &self.claims[spec.0 as usize]
    }
}
