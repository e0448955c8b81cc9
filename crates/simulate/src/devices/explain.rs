//! A refusal in words.

use std::collections::BTreeMap;

use super::allocate::{AllocationQuery, Cause};
use super::claim::{Alternative, Claim, Constraint, MAX_RESULTS, Request};
use super::search::{MAX_DEVICES, MAX_STEPS, Search};
use super::selectors::Verdict;
use super::usage::Obstacle;
use super::{Catalog, DeviceId, Inventory, Refusal, Spec, Usage};

/// How much of an expression is quoted: enough to find it, in one line.
const MAX_QUOTED: usize = 120;

impl Inventory {
    /// Why [`Self::allocate`] refused, when it was asked the same. It speaks of the claim that the refusal names.
    pub fn explain(&self, catalog: &Catalog, usage: &Usage, node: u32, claims: &[Spec], refusal: Refusal) -> String {
        let question = AllocationQuery { inventory: self, catalog, usage, node, claims };
        let Some(claim) = claims.get(refusal.claim()).map(|spec| catalog.get(*spec)) else { return String::new() };
        if let Some(fault) = &claim.fault {
            return fault.to_string();
        }
        let Some(request) = claim.requests.get(refusal.request as usize) else { return String::new() };
        let name = &request.name;
        match refusal.cause {
            Cause::TooFew | Cause::Fault => question.too_few(claim, request),
            Cause::NoCombination => question.no_combination(refusal.claim(), claim, request),
            Cause::SelectorFails { filter, device } => {
                let (expression, how) = catalog.selectors.failure(filter, self.get(device).kind).unwrap_or_default();
                format!("the selector `{}` fails on the device {}: {how}", quoted(expression), question.name(device))
            }
            Cause::AllOfUnusablePool => {
                let pool = self.nodes[node as usize].unusable.map(|pool| question.unusable(pool)).unwrap_or_default();
                format!("the request {name} is for all devices, and {pool}")
            }
            Cause::AllBreakConstraint(device) => format!(
                "the request {name} is for all devices, and {} does not keep {}",
                question.name(device),
                listed(&claim.constraints)
            ),
            Cause::TooManyResults => {
                format!("with all devices that match it would have more than the {MAX_RESULTS} that a claim can have")
            }
            Cause::TooManySteps => {
                format!("the search for devices was given up at its limit of {MAX_STEPS} steps; they may exist")
            }
            Cause::TooManyDevices => {
                format!("the search for devices was given up at its limit of {MAX_DEVICES} devices for one pod")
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
        let why = pool.unusable.as_ref().map(ToString::to_string).unwrap_or_default();
        format!("the pool {} of {} is {why}", pool.name, pool.driver)
    }

    fn too_few(&self, claim: &Claim, request: &Request) -> String {
        let is_alone = claim.alternatives().count() == 1;
        request.alternatives.iter().map(|asked| self.shortage(asked, is_alone)).collect::<Vec<_>>().join("; ")
    }

    /// How many devices a request has, how many it needs, and what is with the others.
    fn shortage(&self, asked: &Alternative, is_alone: bool) -> String {
        let seen = self.inventory.seen_from(self.node);
        let matching: Vec<_> = seen.filter(|device| self.verdict(asked, *device) == Verdict::Matches).collect();
        let withheld = self.withheld(asked);
        if matching.is_empty() {
            return withheld
                .unwrap_or_else(|| format!("no device matches the request {} (class {})", asked.name, asked.class));
        }
        let mut hindered: BTreeMap<String, usize> = BTreeMap::new();
        let mut free = 0;
        for device in &matching {
            match self.usage.obstacle(self.inventory, self.catalog, asked, *device) {
                Some(Obstacle::Taken) => {}
                Some(obstacle) => *hindered.entry(self.describe_obstacle(asked, *device, obstacle)).or_default() += 1,
                None => free += 1,
            }
        }
        let needed = match asked.count {
            Some(count) => format!("{count} {}", if count == 1 { "is" } else { "are" }),
            None => "all are".to_owned(),
        };
        let whose = if is_alone { String::new() } else { format!("request {}: ", asked.name) };
        let devices = if matching.len() == 1 { "device" } else { "devices" };
        let are = if free == 1 || matching.len() == 1 { "is" } else { "are" };
        let counts = format!("{whose}{free} of {} {devices} {are} free, {needed} needed", matching.len());
        let hindered =
            hindered.iter().map(|(what, count)| format!("{count} {} {what}", if *count == 1 { "has" } else { "have" }));
        let notes: Vec<_> = hindered.chain(withheld).collect();
        if notes.is_empty() { counts } else { format!("{counts} ({})", notes.join("; ")) }
    }

    /// Reads on from "it has".
    fn describe_obstacle(&self, asked: &Alternative, id: DeviceId, obstacle: Obstacle) -> String {
        let device = self.inventory.get(id);
        match obstacle {
            Obstacle::Taken => "a claim".to_owned(),
            Obstacle::Taint(place) => {
                let taint = &device.taints[place];
                let equals = if taint.value.is_empty() { "" } else { "=" };
                format!("the taint {}{equals}{}:{}, which is not tolerated", taint.key, taint.value, taint.effect)
            }
            Obstacle::NoCapacity => {
                let missing = asked.capacity.keys().find(|name| device.capacity.iter().all(|(has, _)| has != *name));
                format!("no capacity {}", missing.map_or("", String::as_str))
            }
            Obstacle::Policy(place) => {
                format!("a requestPolicy that gives out no such amount of {}", device.capacity[place].0)
            }
            Obstacle::Capacity(place) => format!("too little of the capacity {} left", device.capacity[place].0),
            Obstacle::Counter(counter) => {
                let counter = &self.inventory.counters[counter as usize];
                format!("too little of the shared counter {} of {} left", counter.name, counter.set)
            }
            Obstacle::Overdrawn => "a pool of whose shared counters more is taken than there is".to_owned(),
            Obstacle::Barred => "shared counters, and the feature gate DRAPartitionableDevices is off".to_owned(),
        }
    }

    /// Why a device of the node that the request would select is not even tried.
    fn withheld(&self, asked: &Alternative) -> Option<String> {
        let inventory = self.inventory;
        let features = self.catalog.features;
        let unusable = inventory.nodes[self.node as usize].unusable;
        if unusable.is_none() && features.binding_conditions && features.partitionable_devices {
            return None;
        }
        let is_selected = |id: &DeviceId| {
            inventory.is_on(*id, self.node)
                && self.catalog.selectors.verdict(asked.filter, inventory.get(*id).kind) == Verdict::Matches
        };
        let is_seen = |id: DeviceId| inventory.nodes[self.node as usize].runs.iter().any(|run| run.contains(&id.0));
        inventory.devices().filter(is_selected).find_map(|id| {
            let device = inventory.get(id);
            if inventory.pools[device.pool as usize].unusable.is_some() {
                return Some(self.unusable(device.pool));
            }
            let gate = match (device.is_hidden, is_seen(id)) {
                (true, _) => "DRADeviceBindingConditions",
                (_, false) => "DRAPartitionableDevices",
                _ => return None,
            };
            Some(format!("the device {} needs the feature gate {gate}, which is off", self.name(id)))
        })
    }

    /// Each request has enough devices alone. What is to blame is found by searching without it.
    fn no_combination(&self, place: usize, claim: &Claim, request: &Request) -> String {
        let all = claim.constraints.len();
        let each = (0..all).map(|one| one..one + 1).chain((all > 1).then_some(0..all));
        for waived in each {
            if Search::new(*self, Some((place, waived.clone()))).run().is_ok() {
                return format!(
                    "enough devices are free, but too few of them keep {}",
                    listed(&claim.constraints[waived])
                );
            }
        }
        let mut free = Vec::new();
        for asked in &request.alternatives {
            let before = free.len();
            self.candidates(asked, |device, _| free.push(device));
            if free.len() - before < asked.count.unwrap_or_else(|| self.all(asked).count()) {
                free.truncate(before);
            }
        }
        if free.is_empty() {
            return self.too_few(claim, request);
        }
        free.sort_unstable();
        free.dedup();
        let devices = || free.iter().map(|device| self.inventory.get(*device));
        let requests: usize = self.claims.iter().map(|spec| self.catalog.get(*spec).requests.len()).sum();
        let has_counters = devices().any(|device| !device.counters.is_empty());
        let count = |asked: &Alternative| asked.count.unwrap_or_else(|| self.all(asked).count());
        let most = claim.requests.iter().filter_map(|request| request.alternatives.iter().map(count).max());
        let most = most.fold(0, usize::saturating_add);
        let limits = [
            (requests > 1, "what the pod's other requests need"),
            (has_counters, "their shared counters"),
            (requests > 1 && devices().any(|device| device.is_shared), "their capacity"),
            (all > 0, "the constraints"),
            (most > MAX_RESULTS, "the most that a claim can have"),
        ];
        let limits: Vec<_> = limits.into_iter().filter_map(|(applies, what)| applies.then_some(what)).collect();
        let are = if free.len() == 1 { "device is" } else { "devices are" };
        format!(
            "{} {are} free for the request {}, but too few remain given {}",
            free.len(),
            request.name,
            limits.join(" and ")
        )
    }
}

fn listed(constraints: &[Constraint]) -> String {
    let each = constraints.iter().map(|Constraint { is_distinct, domain, id }| {
        format!("{} {domain}/{id}", if *is_distinct { "distinctAttribute" } else { "matchAttribute" })
    });
    let plural = if constraints.len() == 1 { "" } else { "s" };
    format!("the constraint{plural} {}", each.collect::<Vec<_>>().join(" and "))
}

fn quoted(expression: &str) -> String {
    let line = expression.split_whitespace().collect::<Vec<_>>().join(" ");
    if line.chars().count() <= MAX_QUOTED { line } else { line.chars().take(MAX_QUOTED).chain(['…']).collect() }
}
