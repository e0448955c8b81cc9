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
            Self::InvalidSelector {
                owner: source,
                problem,
            } => {
                write!(f, "cannot compile a selector in {source}: {problem}")
            }
            Self::FeatureOff {
                request,
                gate,
                features,
            } => {
                write!(
                    f,
                    "request {request} requires {}",
                    features.describe_disabled(gate)
                )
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
    pub(super) asks_for_all: bool,
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) name: String,
    /// The subrequests of `firstAvailable`, or the single `exactly` request.
    pub(super) alternatives: Vec<Alternative>,
}

#[derive(Debug)]
pub(super) struct Alternative {
    /// The name used in allocation results, such as `gpu` or `main/medium`.
    pub(super) name: Arc<str>,
    pub(super) class: String,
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

impl Alternative {
    /// Returns whether this is a constrained `All` request, for which a violating device is an error, not skipped.
    pub(super) fn is_for_all_under_constraint(&self) -> bool {
        self.count.is_none() && !self.constraints.is_empty()
    }

    /// Returns whether the request tolerates a taint, as `resourceclaim.ToleratesTaint` does.
    pub(super) fn tolerates(&self, taint: &DeviceTaint) -> bool {
        let field_matches =
            |tolerated: &str, actual: &str| tolerated.is_empty() || tolerated == actual;
        self.tolerations.iter().any(|toleration| {
            let value_matches = match &*toleration.operator {
                "" | "Equal" => toleration.value == taint.value,
                operator => operator == "Exists",
            };
            value_matches
                && field_matches(&toleration.key, &taint.key)
                && field_matches(&toleration.effect, &taint.effect)
        })
    }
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
        let least = |request: &Request| {
            request
                .alternatives
                .iter()
                .map(|one| one.count.unwrap_or(0))
                .min()
        };
        let least = requests
            .iter()
            .filter_map(least)
            .fold(0, usize::saturating_add);
        if least > MAX_RESULTS {
            compiler.record_error(format!(
                "requests {least} devices, but the limit is {MAX_RESULTS} per claim"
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
        let asks_for_all = requests
            .iter()
            .flat_map(|request| &request.alternatives)
            .any(|one| one.count.is_none());
        Self {
            requests,
            constraints,
            fault: compiler.fault,
            asks_for_all,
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
                let compile_subrequest = |subrequest: &DeviceSubRequest| {
                    self.alternative(
                        name,
                        &format!("{name}/{}", subrequest.name),
                        &exactly(subrequest),
                    )
                };
                subrequests.iter().filter_map(compile_subrequest).collect()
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
        let count = match (&*request.allocation_mode, usize::try_from(request.count)) {
            ("All", _) => None,
            ("" | "ExactCount", Ok(count)) => Some(count.max(1)),
            _ => {
                self.record_error(format!(
                    "request {name} must use allocationMode All, or ExactCount with a positive count"
                ));
                Some(1)
            }
        };
        let class = &request.device_class_name;
        let Some(class_selectors) = self.classes.get(class) else {
            self.fault.get_or_insert(ClaimError::ClassNotFound {
                class: class.clone(),
            });
            return None;
        };
        let mut selectors = self.compile(class_selectors, "DeviceClass", class)?;
        selectors.append(&mut self.compile(&request.selectors, "request", name)?);
        let applies = |index: &usize| {
            let named = &self.constraints[*index].requests;
            named.is_empty()
                || named
                    .iter()
                    .any(|named| named == request_name || named == name)
        };
        Some(Alternative {
            name: name.into(),
            class: class.clone(),
            constraints: (0..self.constraints.len()).filter(applies).collect(),
            filter: self.selectors.filter(selectors),
            count,
            admin_access: request.admin_access == Some(true),
            tolerations: request.tolerations.clone(),
            capacity: request.capacity.clone().unwrap_or_default().requests,
        })
    }

    fn compile(
        &mut self,
        selectors: &[DeviceSelector],
        owner_kind: &str,
        name: &str,
    ) -> Option<Vec<u32>> {
        let ids = selectors.iter().map(|selector| {
            let compiled = selector
                .cel
                .as_ref()
                .map(|cel| self.selectors.intern(&cel.expression));
            let problem = match compiled {
                Some((id, None)) => return Some(id),
                Some((_, Some(problem))) => problem.to_owned(),
                None => "the cel field is missing".to_owned(),
            };
            self.fault.get_or_insert(ClaimError::InvalidSelector {
                owner: format!("{owner_kind} {name}"),
                problem,
            });
            None
        });
        ids.collect()
    }

    fn constraint(&mut self, constraint: &DeviceConstraint) -> Constraint {
        let name = constraint
            .match_attribute
            .as_ref()
            .or(constraint.distinct_attribute.as_ref());
        let (domain, id) = name.and_then(|name| name.split_once('/')).unwrap_or_else(|| {
            self.record_error(
                "a constraint must specify an attribute with a domain, such as gpu.example.com/model".to_owned(),
            );
            ("", "")
        });
        Constraint {
            is_distinct: constraint.match_attribute.is_none(),
            domain: domain.to_owned(),
            id: id.to_owned(),
        }
    }
}

/// Converts a subrequest to an exact request. Subrequests cannot have admin access.
fn exactly(alternative: &DeviceSubRequest) -> ExactDeviceRequest {
    let alternative = alternative.clone();
    ExactDeviceRequest {
        device_class_name: alternative.device_class_name,
        selectors: alternative.selectors,
        allocation_mode: alternative.allocation_mode,
        count: alternative.count,
        admin_access: None,
        tolerations: alternative.tolerations,
        capacity: alternative.capacity,
        derived_attributes: alternative.derived_attributes,
    }
}
