//! Validated and compiled ResourceClaim specs.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use belay_objects::{
    DeviceConstraint, DeviceRequest, DeviceSelector, DeviceSubRequest, DeviceTaint,
    DeviceToleration, ExactDeviceRequest, Quantity, ResourceClaimSpec,
};

use super::Features;
use super::selectors::Selectors;

/// The maximum number of devices per claim (`AllocationResultsMaxSize` in the API).
pub(super) const MAX_RESULTS: usize = 32;

/// The maximum number of constraints per claim (`DeviceConstraintsMaxSize` in the API).
const MAX_CONSTRAINTS: usize = 32;

/// The reason why a claim cannot be allocated on any node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimError {
    /// A request references a DeviceClass that does not exist.
    ClassNotFound { class: String },
    /// A selector does not compile.
    InvalidSelector {
        /// The selector's owner, such as `request gpu` or `DeviceClass gpu.example.com`.
        owner: String,
        problem: String,
    },
    /// A request requires a feature gate that is disabled.
    FeatureOff {
        request: String,
        gate: &'static str,
        features: Features,
    },
    /// Any other error, with its message.
    Other(String),
}

impl fmt::Display for ClaimError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ClassNotFound { class } => write!(f, "DeviceClass {class} not found"),
            Self::InvalidSelector { owner, problem } => {
                write!(f, "cannot compile a selector in {owner}: {problem}")
            }
            Self::FeatureOff {
                request,
                gate,
                features,
            } => {
                let requirement = features.describe_disabled(gate);
                write!(f, "request {request} requires {requirement}")
            }
            Self::Other(what) => f.write_str(what),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Claim {
    pub(super) requests: Vec<Request>,
    pub(super) constraints: Vec<Constraint>,
    /// The first error found.
    pub(super) fault: Option<ClaimError>,
    /// Whether any request has `allocationMode: All`.
    pub(super) has_all_request: bool,
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) name: String,
    /// The subrequests of `firstAvailable`, or the single `exactly` request.
    pub(super) alternatives: Vec<Alternative>,
}

/// An `exactly` request, or one subrequest of `firstAvailable`.
#[derive(Debug)]
pub(super) struct Alternative {
    /// The name used in allocation results, such as `gpu` or `main/medium`.
    pub(super) name: Arc<str>,
    pub(super) class: String,
    /// The ID of the combined selectors of the DeviceClass and the request.
    pub(super) filter: u32,
    /// `None` for `allocationMode: All`.
    pub(super) count: Option<usize>,
    pub(super) admin_access: bool,
    tolerations: Vec<DeviceToleration>,
    pub(super) capacity: BTreeMap<String, Quantity>,
    /// The indexes of the claim's constraints that apply to this alternative.
    pub(super) constraints: Vec<usize>,
}

#[derive(Debug)]
pub(super) struct Constraint {
    /// True for `distinctAttribute`, false for `matchAttribute`.
    pub(super) is_distinct: bool,
    pub(super) domain: String,
    pub(super) id: String,
}

impl Request {
    /// Returns the smallest count among the alternatives. `allocationMode: All` is treated as zero.
    fn min_count(&self) -> usize {
        self.alternatives
            .iter()
            .map(|alternative| alternative.count.unwrap_or(0))
            .min()
            .unwrap_or(0)
    }
}

impl Alternative {
    /// Returns whether this is a constrained `All` request, for which a violating device is an error, not skipped.
    pub(super) fn is_for_all_under_constraint(&self) -> bool {
        self.count.is_none() && !self.constraints.is_empty()
    }

    /// Returns whether the request tolerates a taint, as `resourceclaim.ToleratesTaint` does.
    pub(super) fn tolerates(&self, taint: &DeviceTaint) -> bool {
        self.tolerations
            .iter()
            .any(|toleration| toleration_matches(toleration, taint))
    }
}

fn toleration_matches(toleration: &DeviceToleration, taint: &DeviceTaint) -> bool {
    let value_matches = match &*toleration.operator {
        "" | "Equal" => toleration.value == taint.value,
        "Exists" => true,
        _ => false,
    };
    value_matches
        && (toleration.key.is_empty() || toleration.key == taint.key)
        && (toleration.effect.is_empty() || toleration.effect == taint.effect)
}

impl Claim {
    pub(super) fn new(
        spec: &ResourceClaimSpec,
        features: Features,
        classes: &BTreeMap<String, Vec<DeviceSelector>>,
        selectors: &mut Selectors,
    ) -> Self {
        let declared = &spec.devices.constraints;
        let constraints = &declared[..declared.len().min(MAX_CONSTRAINTS)];
        let mut compiler = ClaimCompiler {
            features,
            classes,
            selectors,
            constraints,
            fault: None,
        };

        let requests: Vec<_> = spec
            .devices
            .requests
            .iter()
            .map(|request| compiler.request(request))
            .collect();

        let min_devices = requests
            .iter()
            .map(Request::min_count)
            .fold(0, usize::saturating_add);
        if min_devices > MAX_RESULTS {
            compiler.record_error(format!(
                "requests {min_devices} devices, but the limit is {MAX_RESULTS} per claim"
            ));
        }

        if declared.len() > MAX_CONSTRAINTS {
            compiler.record_error(format!(
                "has {} constraints, but the limit is {MAX_CONSTRAINTS} per claim",
                declared.len()
            ));
        }
        let constraints = constraints
            .iter()
            .map(|constraint| compiler.constraint(constraint))
            .collect();

        let has_all_request = requests
            .iter()
            .flat_map(|request| &request.alternatives)
            .any(|alternative| alternative.count.is_none());
        Self {
            requests,
            constraints,
            fault: compiler.fault,
            has_all_request,
        }
    }

    pub(super) fn alternatives(&self) -> impl Iterator<Item = &Alternative> {
        self.requests
            .iter()
            .flat_map(|request| &request.alternatives)
    }
}

/// A compiler for claim specs. It continues after an error, so that the other requests can still be matched to devices.
struct ClaimCompiler<'a> {
    features: Features,
    classes: &'a BTreeMap<String, Vec<DeviceSelector>>,
    selectors: &'a mut Selectors,
    constraints: &'a [DeviceConstraint],
    fault: Option<ClaimError>,
}

impl ClaimCompiler<'_> {
    fn record_error(&mut self, message: String) {
        self.fault.get_or_insert(ClaimError::Other(message));
    }

    fn require_gate(&mut self, request: &str, gate: &'static str, is_on: bool) {
        if !is_on {
            self.fault.get_or_insert(ClaimError::FeatureOff {
                request: request.to_owned(),
                gate,
                features: self.features,
            });
        }
    }

    fn request(&mut self, request: &DeviceRequest) -> Request {
        let name = &request.name;
        let alternatives = match (&request.exactly, &*request.first_available) {
            (Some(exactly), []) => self.alternative(name, name, exactly).into_iter().collect(),
            (None, []) => {
                self.record_error(format!(
                    "request {name} must set either exactly or firstAvailable"
                ));
                Vec::new()
            }
            (_, subrequests) => {
                self.require_gate(name, "DRAPrioritizedList", self.features.prioritized_list);
                subrequests
                    .iter()
                    .filter_map(|subrequest| {
                        let full_name = format!("{name}/{}", subrequest.name);
                        self.alternative(name, &full_name, &to_exact_request(subrequest))
                    })
                    .collect()
            }
        };

        Request {
            name: name.clone(),
            alternatives,
        }
    }

    /// Compiles one alternative. Returns `None` if its DeviceClass is missing or a selector is invalid.
    fn alternative(
        &mut self,
        request_name: &str,
        name: &str,
        request: &ExactDeviceRequest,
    ) -> Option<Alternative> {
        self.check_features(name, request);
        let count = self.count(name, request);

        let class = &request.device_class_name;
        let Some(class_selectors) = self.classes.get(class) else {
            self.fault.get_or_insert(ClaimError::ClassNotFound {
                class: class.clone(),
            });
            return None;
        };
        let mut selectors = self.compile_selectors(class_selectors, "DeviceClass", class)?;
        let request_selectors = self.compile_selectors(&request.selectors, "request", name)?;
        selectors.extend(request_selectors);

        Some(Alternative {
            name: name.into(),
            class: class.clone(),
            constraints: self.applicable_constraints(request_name, name),
            filter: self.selectors.filter(selectors),
            count,
            admin_access: request.admin_access == Some(true),
            tolerations: request.tolerations.clone(),
            capacity: request.capacity.clone().unwrap_or_default().requests,
        })
    }

    /// Records an error if a request needs a disabled feature gate, or a feature that Belay does not simulate.
    fn check_features(&mut self, name: &str, request: &ExactDeviceRequest) {
        // Without the feature gate, even `adminAccess: false` is rejected.
        if request.admin_access.is_some() {
            self.require_gate(name, "DRAAdminAccess", self.features.admin_access);
        }
        if request.capacity.is_some() {
            self.require_gate(
                name,
                "DRAConsumableCapacity",
                self.features.consumable_capacity,
            );
        }
        if !request.derived_attributes.is_empty() {
            self.record_error(format!(
                "request {name} uses derivedAttributes, which Belay does not simulate"
            ));
        }
    }

    /// Returns the number of requested devices, or `None` for `allocationMode: All`.
    fn count(&mut self, name: &str, request: &ExactDeviceRequest) -> Option<usize> {
        match (&*request.allocation_mode, usize::try_from(request.count)) {
            ("All", _) => None,
            ("" | "ExactCount", Ok(count)) => Some(count.max(1)),
            _ => {
                self.record_error(format!(
                    "request {name} must use allocationMode All, or ExactCount with a positive count"
                ));
                Some(1)
            }
        }
    }

    /// Returns the indexes of the constraints that list the request, the alternative, or no request at all.
    fn applicable_constraints(&self, request_name: &str, name: &str) -> Vec<usize> {
        let mut indexes = Vec::new();
        for (index, constraint) in self.constraints.iter().enumerate() {
            let is_listed = constraint
                .requests
                .iter()
                .any(|listed| listed == request_name || listed == name);
            if is_listed || constraint.requests.is_empty() {
                indexes.push(index);
            }
        }
        indexes
    }

    /// Returns the IDs of the selectors. At the first invalid selector, records the error and returns `None`.
    fn compile_selectors(
        &mut self,
        selectors: &[DeviceSelector],
        owner_kind: &str,
        name: &str,
    ) -> Option<Vec<u32>> {
        let compiled = selectors
            .iter()
            .map(|selector| self.compile_selector(selector))
            .collect();

        match compiled {
            Ok(ids) => Some(ids),
            Err(problem) => {
                self.fault.get_or_insert(ClaimError::InvalidSelector {
                    owner: format!("{owner_kind} {name}"),
                    problem,
                });
                None
            }
        }
    }

    fn compile_selector(&mut self, selector: &DeviceSelector) -> Result<u32, String> {
        let Some(cel) = &selector.cel else {
            return Err("the cel field is missing".to_owned());
        };
        self.selectors
            .intern(&cel.expression)
            .map_err(str::to_owned)
    }

    fn constraint(&mut self, constraint: &DeviceConstraint) -> Constraint {
        let name = constraint
            .match_attribute
            .as_ref()
            .or(constraint.distinct_attribute.as_ref());
        let (domain, id) = match name.and_then(|name| name.split_once('/')) {
            Some(qualified) => qualified,
            None => {
                let message = "a constraint must specify an attribute with a domain, such as gpu.example.com/model";
                self.record_error(message.to_owned());
                ("", "")
            }
        };

        Constraint {
            is_distinct: constraint.match_attribute.is_none(),
            domain: domain.to_owned(),
            id: id.to_owned(),
        }
    }
}

/// Converts a subrequest to an exact request. Subrequests cannot have admin access.
fn to_exact_request(subrequest: &DeviceSubRequest) -> ExactDeviceRequest {
    let subrequest = subrequest.clone();
    ExactDeviceRequest {
        device_class_name: subrequest.device_class_name,
        selectors: subrequest.selectors,
        allocation_mode: subrequest.allocation_mode,
        count: subrequest.count,
        admin_access: None,
        tolerations: subrequest.tolerations,
        capacity: subrequest.capacity,
        derived_attributes: subrequest.derived_attributes,
    }
}
