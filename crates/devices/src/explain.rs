//! Formats allocation errors.

use std::cmp::Reverse;
use std::mem::discriminant;

use super::claim::{Alternative, Claim, Constraint, MAX_RESULTS, Request};
use super::query::{AllocationQuery, Cause};
use super::search::{MAX_DEVICES, MAX_STEPS, Search};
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
        refusal: AllocationError,
    ) -> String {
        let query = AllocationQuery {
            inventory: self,
            catalog,
            usage,
            node,
            claims,
        };
        let Some(claim) = claims.get(refusal.claim()).map(|spec| catalog.get(*spec)) else {
            return String::new();
        };
        if let Some(fault) = &claim.fault {
            return fault.to_string();
        }
        let Some(request) = claim.requests.get(refusal.request as usize) else {
            return String::new();
        };
        let name = &request.name;
        match refusal.cause {
            Cause::TooFew | Cause::InvalidClaim => query.too_few(claim, request),
            Cause::NoCombination => query.no_combination(refusal.claim(), claim, request),
            Cause::SelectorFails { filter, device } => {
                let (expression, problem) = catalog
                    .selectors
                    .failure(filter, self.get(device).kind)
                    .unwrap_or_default();
                format!(
                    "selector `{}` failed on device {}: {problem}",
                    quoted(expression),
                    query.name(device)
                )
            }
            Cause::AllOfUnusablePool => {
                let pool = self.nodes[node as usize]
                    .unusable
                    .map(|pool| query.unusable(pool))
                    .unwrap_or_default();
                format!("request {name} has allocationMode All, but {pool}")
            }
            Cause::AllBreakConstraint(device) => format!(
                "request {name} has allocationMode All, but device {} does not satisfy {}",
                query.name(device),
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
    fn name(&self, device: DeviceId) -> String {
        let device = self.inventory.device(device);
        format!("{}/{}/{}", device.driver, device.pool, device.name)
    }

    fn unusable(&self, pool: u32) -> String {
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

    fn too_few(&self, claim: &Claim, request: &Request) -> String {
        let is_only_request = claim.alternatives().count() == 1;
        let shown = request.alternatives.iter().take(MAX_CLAUSES);
        let mut clauses: Vec<String> = shown
            .map(|alternative| self.shortage(alternative, is_only_request))
            .collect();
        if request.alternatives.len() > MAX_CLAUSES {
            clauses.push(format!(
                "none of the {} subrequests fits",
                request.alternatives.len()
            ));
        }
        clauses.join("; ")
    }

    /// Describes how many devices are free, how many the request needs, and why the others are unavailable.
    fn shortage(&self, alternative: &Alternative, is_only_request: bool) -> String {
        let visible = self.inventory.visible_devices(self.node);
        let matching: Vec<_> = visible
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
            match self
                .usage
                .obstacle(self.inventory, self.catalog, alternative, *device)
            {
                Some(Obstacle::Taken) => {}
                Some(obstacle) => obstacles.push((obstacle, *device)),
                None => free += 1,
            }
        }
        let needed = match alternative.count {
            Some(count) => format!("{count} {}", if count == 1 { "is" } else { "are" }),
            None => "all are".to_owned(),
        };
        let prefix = if is_only_request {
            String::new()
        } else {
            format!("request {}: ", alternative.name)
        };
        let devices = if matching.len() == 1 {
            "device"
        } else {
            "devices"
        };
        let are = if free == 1 || matching.len() == 1 {
            "is"
        } else {
            "are"
        };
        let counts = format!(
            "{prefix}{free} of {} {devices} {are} free, {needed} needed",
            matching.len()
        );
        let mut notes = self.summarize_obstacles(alternative, obstacles);
        notes.truncate(MAX_CLAUSES - usize::from(exclusion.is_some()));
        notes.extend(exclusion);
        if notes.is_empty() {
            counts
        } else {
            format!("{counts} ({})", notes.join("; "))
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
        let describe = |&(obstacle, device): &(Obstacle, DeviceId)| {
            self.describe_obstacle(alternative, device, obstacle)
        };
        let notes = kinds.into_iter().map(|same_kind| {
            let first = describe(&same_kind[0]);
            let what = if same_kind.iter().all(|other| describe(other) == first) {
                first
            } else if matches!(same_kind[0].0, Obstacle::Counter(_)) {
                "insufficient shared counters left".to_owned()
            } else {
                format!("{first} or similar")
            };
            format!(
                "{} {} {what}",
                same_kind.len(),
                if same_kind.len() == 1 { "has" } else { "have" }
            )
        });
        notes.collect()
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
                let missing = alternative
                    .capacity
                    .keys()
                    .find(|name| device.capacity.iter().all(|(present, _)| present != *name));
                format!("no capacity named {}", missing.map_or("", String::as_str))
            }
            Obstacle::Policy(policy_index) => {
                format!(
                    "a requestPolicy that does not allow the requested amount of {}",
                    device.capacity[policy_index].0
                )
            }
            Obstacle::Capacity(capacity_index) => {
                format!(
                    "insufficient {} capacity",
                    device.capacity[capacity_index].0
                )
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
        let unusable = inventory.nodes[self.node as usize].unusable;
        if unusable.is_none() && features.binding_conditions && features.partitionable_devices {
            return None;
        }
        let is_selected = |id: &DeviceId| {
            inventory.is_on(*id, self.node)
                && self
                    .catalog
                    .selectors
                    .verdict(alternative.filter, inventory.get(*id).kind)
                    == Verdict::Matches
        };
        let is_visible = |id: DeviceId| {
            inventory.nodes[self.node as usize]
                .runs
                .iter()
                .any(|run| run.contains(&id.0))
        };
        inventory.devices().filter(is_selected).find_map(|id| {
            let device = inventory.get(id);
            if inventory.pools[device.pool as usize].unusable.is_some() {
                return Some(self.unusable(device.pool));
            }
            let gate = match (device.is_hidden, is_visible(id)) {
                (true, _) => "DRADeviceBindingConditions",
                (_, false) => "DRAPartitionableDevices",
                _ => return None,
            };
            Some(format!(
                "device {} requires feature gate {gate}, which is disabled",
                self.name(id)
            ))
        })
    }

    /// Explains why requests that each fit alone do not fit together. Searches without each constraint to find the cause.
    fn no_combination(&self, claim_index: usize, claim: &Claim, request: &Request) -> String {
        let constraint_count = claim.constraints.len();
        let waivers = (0..constraint_count)
            .map(|one| one..one + 1)
            .chain((constraint_count > 1).then_some(0..constraint_count));
        for waived in waivers {
            if Search::new(*self, Some((claim_index, waived.clone())))
                .run()
                .is_ok()
            {
                return format!(
                    "enough devices are free, but too few of them satisfy {}",
                    describe_constraints(&claim.constraints[waived])
                );
            }
        }
        let mut free = Vec::new();
        for alternative in &request.alternatives {
            let before = free.len();
            self.candidates(alternative, |device, _| free.push(device));
            if free.len() - before
                < alternative
                    .count
                    .unwrap_or_else(|| self.all_matching(alternative).count())
            {
                free.truncate(before);
            }
        }
        if free.is_empty() {
            return self.too_few(claim, request);
        }
        free.sort_unstable();
        free.dedup();
        let devices = || free.iter().map(|device| self.inventory.get(*device));
        let requests: usize = self
            .claims
            .iter()
            .map(|spec| self.catalog.get(*spec).requests.len())
            .sum();
        let has_counters = devices().any(|device| !device.counters.is_empty());
        let count = |subrequest: &Alternative| {
            subrequest
                .count
                .unwrap_or_else(|| self.all_matching(subrequest).count())
        };
        let max_counts = claim
            .requests
            .iter()
            .filter_map(|request| request.alternatives.iter().map(count).max());
        let max_total = max_counts.fold(0, usize::saturating_add);
        let limits = [
            (requests > 1, "the pod's other requests"),
            (has_counters, "shared counters"),
            (
                requests > 1 && devices().any(|device| device.is_shared),
                "device capacity",
            ),
            (constraint_count > 0, "the claim's constraints"),
            (max_total > MAX_RESULTS, "the device limit per claim"),
        ];
        let limits: Vec<_> = limits
            .into_iter()
            .filter_map(|(applies, what)| applies.then_some(what))
            .collect();
        let are = if free.len() == 1 {
            "device is"
        } else {
            "devices are"
        };
        format!(
            "{} {are} free for request {}, but too few remain after accounting for {}",
            free.len(),
            request.name,
            limits.join(" and ")
        )
    }
}

fn describe_constraints(constraints: &[Constraint]) -> String {
    let descriptions = constraints.iter().map(
        |Constraint {
             is_distinct,
             domain,
             id,
         }| {
            format!(
                "{} {domain}/{id}",
                if *is_distinct {
                    "distinctAttribute"
                } else {
                    "matchAttribute"
                }
            )
        },
    );
    let plural = if constraints.len() == 1 { "" } else { "s" };
    format!(
        "constraint{plural} {}",
        descriptions.collect::<Vec<_>>().join(" and ")
    )
}

fn quoted(expression: &str) -> String {
    let line = expression.split_whitespace().collect::<Vec<_>>().join(" ");
    if line.chars().count() <= MAX_QUOTED {
        line
    } else {
        line.chars().take(MAX_QUOTED).chain(['…']).collect()
    }
}
