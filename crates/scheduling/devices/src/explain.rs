//! Formats allocation errors.

use std::cmp::Reverse;
use std::mem::discriminant;

use super::claim::{Alternative, Claim, Constraint, MAX_RESULTS, Request};
use super::query::{AllocationQuery, Cause};
use super::search::{MAX_DEVICES, MAX_STEPS, Search, WaivedConstraints};
use super::selectors::Verdict;
use super::usage::Obstacle;
use super::{AllocationError, Catalog, ClaimSpecId, DeviceId, Inventory, Usage};

/// The maximum number of characters quoted from an expression: enough to identify it on one line.
const MAX_QUOTED: usize = 120;

/// The maximum number of subrequests in a message, and of notes about the unavailable devices of one request.
const MAX_CLAUSES: usize = 2;

impl Inventory {
    /// Explains an error that [`Self::allocate`] returned for the same arguments. The caller adds the claim's name.
    pub fn explain(
        &self,
        catalog: &Catalog,
        usage: &Usage,
        node: u32,
        claims: &[ClaimSpecId],
        error: AllocationError,
    ) -> String {
        let Some(spec) = claims.get(error.claim()) else {
            return String::new();
        };
        let claim = catalog.get(*spec);
        if let Some(fault) = &claim.fault {
            return fault.to_string();
        }
        let Some(request) = claim.requests.get(error.request as usize) else {
            return String::new();
        };

        let query = AllocationQuery {
            inventory: self,
            catalog,
            usage,
            node,
            claims,
        };
        let name = &request.name;
        match error.cause {
            Cause::TooFew | Cause::InvalidClaim => query.explain_too_few(claim, request),
            Cause::NoCombination => query.explain_no_combination(error.claim(), claim, request),
            Cause::SelectorFails { filter, device } => {
                let (expression, problem) = catalog
                    .selectors
                    .failure(filter, self.get(device).kind)
                    .unwrap_or_default();
                format!(
                    "selector `{}` failed on device {}: {problem}",
                    quoted(expression),
                    query.device_name(device)
                )
            }
            Cause::AllOfUnusablePool => {
                let pool = self.nodes[node as usize]
                    .unusable
                    .map(|pool| query.describe_unusable_pool(pool))
                    .unwrap_or_default();
                format!("request {name} has allocationMode All, but {pool}")
            }
            Cause::AllBreakConstraint(device) => format!(
                "request {name} has allocationMode All, but device {} does not satisfy {}",
                query.device_name(device),
                describe_constraints(&claim.constraints)
            ),
            Cause::TooManyResults => {
                format!(
                    "allocationMode All matches too many devices; the limit is {MAX_RESULTS} per claim"
                )
            }
            Cause::TooManySteps => {
                format!(
                    "device search stopped at the limit of {MAX_STEPS} steps; a valid allocation may still exist"
                )
            }
            Cause::TooManyDevices => {
                format!("device search stopped at the limit of {MAX_DEVICES} devices per pod")
            }
        }
    }
}

impl AllocationQuery<'_> {
    fn device_name(&self, device: DeviceId) -> String {
        let device = self.inventory.device(device);
        format!("{}/{}/{}", device.driver, device.pool, device.name)
    }

    fn describe_unusable_pool(&self, pool: u32) -> String {
        let pool = &self.inventory.pools[pool as usize];
        let why = pool
            .unusable
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default();
        format!(
            "device pool {} of driver {} is {why}",
            pool.name, pool.driver
        )
    }

    /// Explains why a request has too few devices, even without the pod's other requests.
    fn explain_too_few(&self, claim: &Claim, request: &Request) -> String {
        let is_only_request = claim.alternatives().count() == 1;
        let mut clauses: Vec<String> = request
            .alternatives
            .iter()
            .take(MAX_CLAUSES)
            .map(|alternative| self.describe_shortage(alternative, is_only_request))
            .collect();

        if request.alternatives.len() > MAX_CLAUSES {
            clauses.push(format!(
                "none of the {} subrequests fits",
                request.alternatives.len()
            ));
        }
        clauses.join("; ")
    }

    /// Describes how many matching devices are free and how many the request needs, or why the search sees no match.
    /// Notes after the counts list the main reasons why devices are unavailable, other than an existing allocation.
    fn describe_shortage(&self, alternative: &Alternative, is_only_request: bool) -> String {
        let matching: Vec<_> = self
            .inventory
            .visible_devices(self.node)
            .filter(|device| self.verdict(alternative, *device) == Verdict::Matches)
            .collect();
        let exclusion = self.exclusion_reason(alternative);
        if matching.is_empty() {
            return exclusion.unwrap_or_else(|| {
                format!(
                    "no device matches request {} (DeviceClass {})",
                    alternative.name, alternative.class
                )
            });
        }

        let mut obstacles = Vec::new();
        let mut free = 0;
        for device in &matching {
            match self.obstacle(alternative, *device) {
                Some(Obstacle::Taken) => {}
                Some(obstacle) => obstacles.push((obstacle, *device)),
                None => free += 1,
            }
        }

        let prefix = if is_only_request {
            String::new()
        } else {
            format!("request {}: ", alternative.name)
        };
        let counts = describe_counts(free, matching.len(), alternative.count);

        let mut notes = self.summarize_obstacles(alternative, obstacles);
        notes.truncate(MAX_CLAUSES - usize::from(exclusion.is_some()));
        notes.extend(exclusion);
        if notes.is_empty() {
            format!("{prefix}{counts}")
        } else {
            format!("{prefix}{counts} ({})", notes.join("; "))
        }
    }

    /// Returns one note for each kind of obstacle, the most common first.
    fn summarize_obstacles(
        &self,
        alternative: &Alternative,
        mut obstacles: Vec<(Obstacle, DeviceId)>,
    ) -> Vec<String> {
        obstacles.sort_unstable();
        let mut kinds: Vec<_> = obstacles
            .chunk_by(|one, other| discriminant(&one.0) == discriminant(&other.0))
            .collect();
        kinds.sort_by_key(|same_kind| Reverse(same_kind.len()));

        kinds
            .into_iter()
            .map(|same_kind| self.summarize_obstacle_kind(alternative, same_kind))
            .collect()
    }

    /// Returns a note such as "2 have insufficient memory capacity". `same_kind` must not be empty.
    fn summarize_obstacle_kind(
        &self,
        alternative: &Alternative,
        same_kind: &[(Obstacle, DeviceId)],
    ) -> String {
        let describe = |&(obstacle, device): &(Obstacle, DeviceId)| {
            self.describe_obstacle(alternative, device, obstacle)
        };
        let first = describe(&same_kind[0]);
        let are_identical = same_kind.iter().all(|other| describe(other) == first);
        let description = if are_identical {
            first
        } else if matches!(same_kind[0].0, Obstacle::Counter(_)) {
            "insufficient shared counters left".to_owned()
        } else {
            format!("{first} or similar")
        };

        let count = same_kind.len();
        let verb = if count == 1 { "has" } else { "have" };
        format!("{count} {verb} {description}")
    }

    /// Describes an obstacle as a phrase that completes "the device has".
    fn describe_obstacle(
        &self,
        alternative: &Alternative,
        id: DeviceId,
        obstacle: Obstacle,
    ) -> String {
        let device = self.inventory.get(id);
        match obstacle {
            Obstacle::Taken => "an existing allocation".to_owned(),
            Obstacle::Taint(taint_index) => {
                let taint = &device.taints[taint_index];
                let equals = if taint.value.is_empty() { "" } else { "=" };
                format!(
                    "untolerated taint {}{equals}{}:{}",
                    taint.key, taint.value, taint.effect
                )
            }
            Obstacle::NoCapacity => {
                let missing = device.missing_capacity(alternative).unwrap_or_default();
                format!("no capacity named {missing}")
            }
            Obstacle::Policy(capacity_index) => {
                let (name, _) = &device.capacity[capacity_index];
                format!("a requestPolicy that does not allow the requested amount of {name}")
            }
            Obstacle::Capacity(capacity_index) => {
                let (name, _) = &device.capacity[capacity_index];
                format!("insufficient {name} capacity")
            }
            Obstacle::Counter(counter) => {
                let counter = &self.inventory.counters[counter as usize];
                format!(
                    "insufficient {} in shared counter set {}",
                    counter.name, counter.set
                )
            }
            Obstacle::Overdrawn => "overcommitted shared counters in the device pool".to_owned(),
            Obstacle::CountersGateDisabled => {
                "shared counters, but feature gate DRAPartitionableDevices is disabled".to_owned()
            }
        }
    }

    /// Explains why a matching device on the node is excluded from the search, if one is.
    fn exclusion_reason(&self, alternative: &Alternative) -> Option<String> {
        let inventory = self.inventory;
        let features = self.catalog.features;
        let node_devices = &inventory.nodes[self.node as usize];
        let are_gates_enabled = features.binding_conditions && features.partitionable_devices;
        if node_devices.unusable.is_none() && are_gates_enabled {
            return None;
        }

        let selectors = &self.catalog.selectors;
        for id in inventory.devices() {
            let device = inventory.get(id);
            let is_selected = inventory.is_on(id, self.node)
                && selectors.verdict(alternative.filter, device.kind) == Verdict::Matches;
            if !is_selected {
                continue;
            }

            if inventory.pools[device.pool as usize].unusable.is_some() {
                return Some(self.describe_unusable_pool(device.pool));
            }

            let is_visible = node_devices.runs.iter().any(|run| run.contains(&id.0));
            let gate = if device.is_hidden {
                "DRADeviceBindingConditions"
            } else if !is_visible {
                "DRAPartitionableDevices"
            } else {
                continue;
            };
            return Some(format!(
                "device {} requires feature gate {gate}, which is disabled",
                self.device_name(id)
            ));
        }
        None
    }

    /// Explains why the search found no valid combination of devices. Prefers a constraint as the cause, if the search
    /// succeeds without it.
    fn explain_no_combination(
        &self,
        claim_index: usize,
        claim: &Claim,
        request: &Request,
    ) -> String {
        if let Some(constraints) = self.blocking_constraints(claim_index, claim) {
            return format!(
                "enough devices are free, but too few of them satisfy {}",
                describe_constraints(constraints)
            );
        }

        let free = self.free_devices(request);
        if free.is_empty() {
            return self.explain_too_few(claim, request);
        }

        let limits = self.possible_limits(claim, &free);
        let devices_are = if free.len() == 1 {
            "device is"
        } else {
            "devices are"
        };
        format!(
            "{} {devices_are} free for request {}, but too few remain after accounting for {}",
            free.len(),
            request.name,
            limits.join(" and ")
        )
    }

    /// Returns the constraints without which the search succeeds. Tries each constraint alone, and then all of them.
    fn blocking_constraints<'c>(
        &self,
        claim_index: usize,
        claim: &'c Claim,
    ) -> Option<&'c [Constraint]> {
        let succeeds_without = |indexes| {
            let waived = WaivedConstraints {
                claim: claim_index,
                indexes,
            };
            Search::new(*self, Some(waived)).run().is_ok()
        };

        let count = claim.constraints.len();
        if let Some(index) = (0..count).find(|&index| succeeds_without(index..index + 1)) {
            return Some(&claim.constraints[index..=index]);
        }
        if count > 1 && succeeds_without(0..count) {
            return Some(&claim.constraints);
        }
        None
    }

    /// Returns the distinct candidates of those alternatives that have enough devices in isolation.
    fn free_devices(&self, request: &Request) -> Vec<DeviceId> {
        let mut free = Vec::new();
        for alternative in &request.alternatives {
            let before = free.len();
            self.candidates(alternative, |device, _| free.push(device));
            let found = free.len() - before;
            if found < self.required_count(alternative) {
                free.truncate(before);
            }
        }

        free.sort_unstable();
        free.dedup();
        free
    }

    /// Lists what can prevent a request of the claim from using enough of its `free` devices.
    fn possible_limits(&self, claim: &Claim, free: &[DeviceId]) -> Vec<&'static str> {
        let devices = || free.iter().map(|device| self.inventory.get(*device));
        let request_count: usize = self
            .claims
            .iter()
            .map(|spec| self.catalog.get(*spec).requests.len())
            .sum();
        let has_other_requests = request_count > 1;
        let max_devices = claim
            .requests
            .iter()
            .filter_map(|request| self.max_required_count(request))
            .fold(0, usize::saturating_add);

        let mut limits = Vec::new();
        if has_other_requests {
            limits.push("the pod's other requests");
        }
        if devices().any(|device| !device.counters.is_empty()) {
            limits.push("shared counters");
        }
        if has_other_requests && devices().any(|device| device.is_shared) {
            limits.push("device capacity");
        }
        if !claim.constraints.is_empty() {
            limits.push("the claim's constraints");
        }
        if max_devices > MAX_RESULTS {
            limits.push("the device limit per claim");
        }
        limits
    }

    fn max_required_count(&self, request: &Request) -> Option<usize> {
        request
            .alternatives
            .iter()
            .map(|alternative| self.required_count(alternative))
            .max()
    }
}

/// Returns a phrase such as "1 of 8 devices is free, 2 are needed". `needed` is `None` for `allocationMode: All`.
fn describe_counts(free: usize, matching: usize, needed: Option<usize>) -> String {
    let devices = if matching == 1 { "device" } else { "devices" };
    let are = if free == 1 || matching == 1 {
        "is"
    } else {
        "are"
    };
    let needed = match needed {
        Some(1) => "1 is".to_owned(),
        Some(count) => format!("{count} are"),
        None => "all are".to_owned(),
    };
    format!("{free} of {matching} {devices} {are} free, {needed} needed")
}

fn describe_constraints(constraints: &[Constraint]) -> String {
    let descriptions: Vec<_> = constraints.iter().map(describe_constraint).collect();
    let plural = if constraints.len() == 1 { "" } else { "s" };
    format!("constraint{plural} {}", descriptions.join(" and "))
}

fn describe_constraint(constraint: &Constraint) -> String {
    let field = if constraint.is_distinct {
        "distinctAttribute"
    } else {
        "matchAttribute"
    };
    format!("{field} {}/{}", constraint.domain, constraint.id)
}

/// Returns an expression on one line, shortened to [`MAX_QUOTED`] characters.
fn quoted(expression: &str) -> String {
    let line = expression.split_whitespace().collect::<Vec<_>>().join(" ");
    if line.chars().count() <= MAX_QUOTED {
        line
    } else {
        line.chars().take(MAX_QUOTED).chain(['…']).collect()
    }
}
