//! A solution that is being modified, with an undo log.
//!
//! A *bin* is an existing or a new node. The first bins are the existing nodes. A bin is *open* if it is part of the
//! final cluster. Pods only move from closed bins to open ones, so resources that fit at the end fit after every step.

use std::mem::replace;
use std::ops::Range;

use crate::amounts::{Amounts, Units};
use crate::memberships::Memberships;
use crate::problem::Problem;
use crate::zones::ZoneCounts;

/// What a step must save per hour. A plan prints prices with four decimal places.
const MIN_SAVINGS: f64 = 0.000_1;

/// The best solution is forgotten when the changes since then exceed this number.
pub(crate) const MAX_UNDO_LOG: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct Bin {
    pub(crate) site: usize,
    pub(crate) price: f64,
    pub(crate) free: Amounts,
    /// The free resources, plus the requests of all pods that can move.
    pub(crate) size: Amounts,
    /// The step that removes an existing node, or that launches a new one.
    pub(crate) step: Option<usize>,
    /// For a new node, its offer in the family.
    offer: usize,
    /// The pods that move to the bin.
    pub(crate) arrivals: Vec<usize>,
    /// The pod counts of the groups in which each node is a domain.
    counts: Vec<(usize, i32)>,
    /// The index in `State::open` or `State::removed`.
    position: usize,
}

impl Bin {
    /// Returns the number of counted pods, for a group in which each node is a domain.
    fn count(&self, group: usize) -> i32 {
        self.counts
            .iter()
            .find(|(counted, _)| *counted == group)
            .map_or(0, |(_, count)| *count)
    }

    fn add_count(&mut self, group: usize, delta: i32) {
        // Searching from the end is faster, because an undo removes the latest entries.
        let Some(index) = self
            .counts
            .iter()
            .rposition(|(counted, _)| *counted == group)
        else {
            self.counts.push((group, delta));
            return;
        };

        let (_, count) = &mut self.counts[index];
        *count += delta;
        if *count == 0 {
            self.counts.swap_remove(index);
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Pod {
    pub(crate) class: usize,
    pub(crate) origin: usize,
    pub(crate) destination: Option<usize>,
}

/// A new node's family, offer and step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Launch {
    pub(crate) family: usize,
    pub(crate) offer: usize,
    pub(crate) step: usize,
}

/// A previous value. Its indexes have 32 bits, because the log is the largest allocation of a plan.
#[derive(Clone, Copy, Debug)]
enum Undo {
    Destination(u32, Option<u32>),
    Removal(u32, Option<u32>),
    Launch(u32, Option<NarrowLaunch>),
}

/// A [`Launch`] in the undo log.
#[derive(Clone, Copy, Debug)]
struct NarrowLaunch {
    family: u32,
    offer: u32,
    step: u32,
}

impl From<Launch> for NarrowLaunch {
    fn from(launch: Launch) -> Self {
        Self {
            family: narrow(launch.family),
            offer: narrow(launch.offer),
            step: narrow(launch.step),
        }
    }
}

impl From<NarrowLaunch> for Launch {
    fn from(launch: NarrowLaunch) -> Self {
        Self {
            family: widen(launch.family),
            offer: widen(launch.offer),
            step: widen(launch.step),
        }
    }
}

fn narrow(index: usize) -> u32 {
    index as u32
}

fn widen(index: u32) -> usize {
    index as usize
}

#[derive(Clone, Copy, Debug, Default)]
struct StepTotals {
    savings: f64,
    /// The number of nodes that are removed or launched.
    nodes: i32,
}

#[derive(Debug)]
pub(crate) struct State<'a> {
    pub(crate) problem: &'a Problem,
    /// Indexed by class.
    pub(crate) requests: Vec<Amounts>,
    /// Indexed by family and offer.
    pub(crate) offer_sizes: Vec<Vec<Amounts>>,
    pub(crate) bins: Vec<Bin>,
    pub(crate) pods: Vec<Pod>,
    /// The index of each existing node's first pod, followed by the number of pods.
    first_pods: Vec<usize>,
    pub(crate) open: Vec<usize>,
    /// The existing nodes that are removed.
    pub(crate) removed: Vec<usize>,
    /// Bins that can be reused for new nodes.
    unused: Vec<usize>,
    /// The change in hourly cost, including the cost of the moves.
    pub(crate) cost: f64,
    steps: Vec<StepTotals>,
    /// What each budget still allows in each step.
    budgets: Vec<Vec<u32>>,
    quotas: Vec<i64>,
    memberships: Memberships,
    zones: Vec<ZoneCounts>,
    scratch: Vec<i32>,
    log: Vec<Undo>,
}

impl<'a> State<'a> {
    pub(crate) fn new(problem: &'a Problem) -> Self {
        let units = Units::new(problem);
        let requests: Vec<Amounts> = problem
            .classes
            .iter()
            .map(|class| units.requests(&class.requests))
            .collect();
        let offer_sizes = problem
            .families
            .iter()
            .map(|family| {
                family
                    .offers
                    .iter()
                    .map(|offer| units.free(&offer.free))
                    .collect()
            })
            .collect();

        let bins = existing_bins(problem, &units, &requests);
        let mut pods = Vec::new();
        let mut first_pods = vec![0];
        for (origin, node) in problem.nodes.iter().enumerate() {
            pods.extend(node.pods.iter().map(|&class| Pod {
                class,
                origin,
                destination: None,
            }));
            first_pods.push(pods.len());
        }

        let step_count = problem
            .budgets
            .iter()
            .map(|budget| budget.per_step.len())
            .max()
            .unwrap_or_default()
            .max(1);

        Self {
            problem,
            requests,
            offer_sizes,
            open: (0..bins.len()).collect(),
            bins,
            pods,
            first_pods,
            removed: Vec::new(),
            unused: Vec::new(),
            cost: 0.0,
            steps: vec![StepTotals::default(); step_count],
            budgets: budgets_by_step(problem, step_count),
            quotas: problem.quotas.clone(),
            memberships: Memberships::new(problem),
            zones: problem
                .groups
                .iter()
                .map(|group| ZoneCounts::new(problem, group))
                .collect(),
            scratch: Vec::new(),
            // Growing would copy the log. The spare capacity needs no physical memory until it is first written.
            log: Vec::with_capacity(MAX_UNDO_LOG + MAX_UNDO_LOG / 8),
        }
    }

    pub(crate) fn is_new(&self, bin: usize) -> bool {
        bin >= self.problem.nodes.len()
    }

    pub(crate) fn is_open(&self, bin: usize) -> bool {
        self.bins[bin].step.is_some() == self.is_new(bin)
    }

    pub(crate) fn step_count(&self) -> usize {
        self.steps.len()
    }

    pub(crate) fn family_site(&self, family: usize) -> usize {
        self.problem.nodes.len() + family
    }

    /// Returns the pods that run on a node now. A new node has none.
    pub(crate) fn pods_of(&self, node: usize) -> Range<usize> {
        self.first_pods
            .get(node..node + 2)
            .map_or(0..0, |ends| ends[0]..ends[1])
    }

    /// Returns the step in which a pod of a removed node moves.
    pub(crate) fn step_of(&self, pod: usize) -> usize {
        self.bins[self.pods[pod].origin].step.unwrap_or_default()
    }

    /// Returns the first step in which a pod moves to a bin.
    pub(crate) fn first_arrival_step(&self, bin: usize) -> Option<usize> {
        self.bins[bin]
            .arrivals
            .iter()
            .map(|pod| self.step_of(*pod))
            .min()
    }

    /// Returns the most that another new node can cost in a step.
    pub(crate) fn max_price(&self, step: usize) -> f64 {
        self.steps[step].savings - MIN_SAVINGS
    }

    pub(crate) fn budgets_allow(&self, node: usize, step: usize) -> bool {
        self.problem.nodes[node]
            .budgets
            .iter()
            .all(|budget| self.budgets[*budget][step] > 0)
    }

    pub(crate) fn quotas_allow(&self, changes: &[(usize, i64)]) -> bool {
        changes
            .iter()
            .all(|(quota, change)| *change >= 0 || self.quotas[*quota].saturating_add(*change) >= 0)
    }

    pub(crate) fn site_accepts(&self, site: usize, class: usize) -> bool {
        let sites = &self.problem.site_sets[self.problem.classes[class].sites];
        sites[site / 64] & (1 << (site % 64)) != 0
    }

    /// Returns whether the groups allow a pod at a site. `bin` is `None` for a node that is not launched yet.
    pub(crate) fn rules_allow(
        &mut self,
        class: usize,
        step: usize,
        site: usize,
        bin: Option<usize>,
    ) -> bool {
        for member in self.memberships.of(class) {
            if !member.obeys {
                continue;
            }

            let is_allowed = if member.topology.is_some() {
                let Some(domain) = member.domain(self.problem, site) else {
                    return false;
                };
                self.zones[member.group].allows(step, domain, member.is_counted, &mut self.scratch)
            } else {
                let others = bin.map_or(0, |bin| self.bins[bin].count(member.group));
                others <= member.max_others_on_node
            };
            if !is_allowed {
                return false;
            }
        }
        true
    }

    pub(crate) fn set_destination(&mut self, pod: usize, destination: Option<usize>) {
        let previous = self.pods[pod].destination.map(narrow);
        self.log.push(Undo::Destination(narrow(pod), previous));
        self.apply_destination(pod, destination);
    }

    /// Removes or keeps an existing node. Its pods must have no destination.
    pub(crate) fn set_removal(&mut self, node: usize, step: Option<usize>) {
        let previous = self.bins[node].step.map(narrow);
        self.log.push(Undo::Removal(narrow(node), previous));
        self.apply_removal(node, step);
    }

    /// Adds a new node, and returns its bin.
    pub(crate) fn launch(&mut self, launch: Launch) -> usize {
        let bin = match self.unused.last() {
            Some(bin) => *bin,
            None => {
                self.bins.push(Bin::default());
                self.bins.len() - 1
            }
        };
        self.set_launch(bin, Some(launch));
        bin
    }

    /// Returns `None` for an existing node and for an unused bin.
    pub(crate) fn launch_of(&self, bin: usize) -> Option<Launch> {
        let Bin {
            site, offer, step, ..
        } = self.bins[bin];
        Some(Launch {
            family: site.checked_sub(self.problem.nodes.len())?,
            offer,
            step: step?,
        })
    }

    /// Returns the bin and the launch of each new node.
    pub(crate) fn launches(&self) -> impl Iterator<Item = (usize, Launch)> {
        (0..self.bins.len()).filter_map(|bin| self.launch_of(bin).map(|launch| (bin, launch)))
    }

    /// Changes a new node's launch. `None` cancels the node, which must be empty.
    pub(crate) fn set_launch(&mut self, bin: usize, launch: Option<Launch>) {
        let previous = self.launch_of(bin).map(NarrowLaunch::from);
        self.log.push(Undo::Launch(narrow(bin), previous));
        self.apply_launch(bin, launch);
    }

    /// Returns a position in the undo log.
    pub(crate) fn checkpoint(&self) -> usize {
        self.log.len()
    }

    /// Discards the undo log.
    pub(crate) fn commit(&mut self) {
        self.log.clear();
    }

    pub(crate) fn undo(&mut self, checkpoint: usize) {
        while self.log.len() > checkpoint
            && let Some(undo) = self.log.pop()
        {
            match undo {
                Undo::Destination(pod, destination) => {
                    self.apply_destination(widen(pod), destination.map(widen));
                }
                Undo::Removal(node, step) => self.apply_removal(widen(node), step.map(widen)),
                Undo::Launch(bin, launch) => {
                    self.apply_launch(widen(bin), launch.map(Launch::from));
                }
            }
        }
    }

    /// Lists the bins that changed since a checkpoint.
    pub(crate) fn changed_bins(&self, checkpoint: usize, bins: &mut Vec<usize>) {
        bins.clear();
        for undo in &self.log[checkpoint..] {
            let bin = match *undo {
                Undo::Destination(pod, previous) => {
                    previous.map(widen).or(self.pods[widen(pod)].destination)
                }
                Undo::Removal(bin, _) | Undo::Launch(bin, _) => Some(widen(bin)),
            };
            if let Some(bin) = bin
                && bins.last() != Some(&bin)
            {
                bins.push(bin);
            }
        }

        bins.sort_unstable();
        bins.dedup();
    }

    /// Returns whether the steps, quotas and groups that changed since a checkpoint are valid.
    pub(crate) fn is_valid_since(&mut self, checkpoint: usize) -> bool {
        self.steps_save_since(checkpoint)
            && self.are_quotas_met()
            && self.rules_hold_since(checkpoint)
    }

    fn steps_save_since(&self, checkpoint: usize) -> bool {
        let saves = |step: Option<usize>| step.is_none_or(|step| self.saves(step));
        self.log[checkpoint..].iter().all(|undo| match *undo {
            Undo::Destination(..) => true,
            Undo::Removal(bin, step) => saves(step.map(widen)) && saves(self.bins[widen(bin)].step),
            Undo::Launch(bin, _) => saves(self.bins[widen(bin)].step),
        })
    }

    fn are_quotas_met(&self) -> bool {
        // A pool that already exceeds its limit can still lose nodes.
        self.quotas
            .iter()
            .zip(&self.problem.quotas)
            .all(|(left, initial)| *left >= 0.min(*initial))
    }

    /// Returns whether a step is unused or lowers the cost.
    pub(crate) fn saves(&self, step: usize) -> bool {
        self.steps[step].nodes == 0 || self.max_price(step) > -1e-9
    }

    /// Returns whether the groups with a topology that changed since a checkpoint are valid in every step.
    pub(crate) fn rules_hold_since(&mut self, checkpoint: usize) -> bool {
        self.changed_topology_groups(checkpoint)
            .into_iter()
            .all(|group| self.zones[group].is_valid(&mut self.scratch))
    }

    /// Returns the groups with a topology that changed since a checkpoint.
    fn changed_topology_groups(&self, checkpoint: usize) -> Vec<usize> {
        let problem = self.problem;
        let mut groups = Vec::<usize>::new();
        for undo in &self.log[checkpoint..] {
            match *undo {
                Undo::Destination(pod, _) => {
                    let class = &problem.classes[self.pods[widen(pod)].class];
                    groups.extend(class.counted_in.iter().chain(&class.obeys));
                }
                Undo::Removal(node, _) => {
                    for &class in &problem.nodes[widen(node)].pods {
                        groups.extend(&problem.classes[class].counted_in);
                    }
                }
                Undo::Launch(..) => {}
            }
        }

        groups.retain(|group| problem.groups[*group].topology.is_some());
        groups.sort_unstable();
        groups.dedup();
        groups
    }

    fn apply_destination(&mut self, pod: usize, destination: Option<usize>) {
        let requests = self.requests[self.pods[pod].class];
        let previous = replace(&mut self.pods[pod].destination, destination);

        if let Some(previous) = previous {
            let bin = &mut self.bins[previous];
            bin.free = bin.free + requests;
            if let Some(index) = bin.arrivals.iter().rposition(|other| *other == pod) {
                bin.arrivals.swap_remove(index);
            }
            self.count_arrival(pod, previous, -1);
        }

        if let Some(destination) = destination {
            let bin = &mut self.bins[destination];
            bin.free = bin.free - requests;
            bin.arrivals.push(pod);
            self.count_arrival(pod, destination, 1);
        }
    }

    /// Adds a pod to its groups' counts at a bin, or with a `delta` of -1 subtracts it.
    fn count_arrival(&mut self, pod: usize, bin: usize, delta: i32) {
        for member in self.memberships.of(self.pods[pod].class) {
            if let Some(domain) = member.domain(self.problem, self.bins[bin].site) {
                let step = self.step_of(pod);
                self.zones[member.group].add_arrival(step, domain, member, delta);
            } else if member.topology.is_none() && member.is_counted {
                self.bins[bin].add_count(member.group, delta);
            }
        }
    }

    fn apply_removal(&mut self, node: usize, step: Option<usize>) {
        let previous = replace(&mut self.bins[node].step, step);
        if let Some(previous) = previous {
            self.count_removal(node, previous, -1);
        }
        if let Some(step) = step {
            self.count_removal(node, step, 1);
        }

        match (previous, step) {
            (None, Some(_)) => transfer(&mut self.bins, node, &mut self.open, &mut self.removed),
            (Some(_), None) => transfer(&mut self.bins, node, &mut self.removed, &mut self.open),
            _ => {}
        }
    }

    /// Adds a node's removal to the totals, budgets and groups, or with a `sign` of -1 subtracts it.
    fn count_removal(&mut self, index: usize, step: usize, sign: i32) {
        let node = &self.problem.nodes[index];
        self.charge(step, -node.price, &node.quota_changes, sign);
        self.cost += f64::from(sign) * self.problem.move_cost * node.pods.len() as f64;

        for budget in &node.budgets {
            let allowed = &mut self.budgets[*budget][step];
            *allowed = allowed.saturating_add_signed(-sign);
        }

        for &class in &node.pods {
            for member in self.memberships.of(class) {
                if member.is_counted
                    && let Some(domain) = member.domain(self.problem, index)
                {
                    self.zones[member.group].add_count(step, domain, -sign);
                }
            }
        }
    }

    fn apply_launch(&mut self, bin: usize, launch: Option<Launch>) {
        let previous = self.launch_of(bin);
        if let Some(previous) = previous {
            self.count_launch(bin, previous, -1);
        }
        if let Some(launch) = launch {
            self.count_launch(bin, launch, 1);
        }
        self.bins[bin].step = launch.map(|launch| launch.step);

        match (previous, launch) {
            (None, Some(_)) => transfer(&mut self.bins, bin, &mut self.unused, &mut self.open),
            (Some(_), None) => transfer(&mut self.bins, bin, &mut self.open, &mut self.unused),
            _ => {}
        }
    }

    /// Adds a launch to the totals and to its bin's free resources, or with a `sign` of -1 subtracts it.
    fn count_launch(&mut self, index: usize, launch: Launch, sign: i32) {
        let offer = &self.problem.families[launch.family].offers[launch.offer];
        self.charge(launch.step, offer.price, &offer.quota_changes, sign);

        let family_site = self.family_site(launch.family);
        let size = self.offer_sizes[launch.family][launch.offer];
        let bin = &mut self.bins[index];
        bin.free = bin.free + size.scaled(sign as f32);
        bin.site = family_site;
        bin.offer = launch.offer;
        bin.size = size;
        bin.price = offer.price;
    }

    /// Adds a removal or a launch to the totals, or with a `sign` of -1 subtracts it.
    fn charge(&mut self, step: usize, cost: f64, quota_changes: &[(usize, i64)], sign: i32) {
        self.cost += f64::from(sign) * cost;
        self.steps[step].savings -= f64::from(sign) * cost;
        self.steps[step].nodes += sign;
        for (quota, change) in quota_changes {
            self.quotas[*quota] = self.quotas[*quota].saturating_add(i64::from(sign) * change);
        }
    }
}

/// Returns a bin for each existing node. `requests` is indexed by class.
fn existing_bins(problem: &Problem, units: &Units, requests: &[Amounts]) -> Vec<Bin> {
    let mut bins = Vec::new();
    for (site, node) in problem.nodes.iter().enumerate() {
        let free = units.free(&node.free);
        let size = node
            .pods
            .iter()
            .fold(free, |size, class| size + requests[*class]);
        bins.push(Bin {
            site,
            price: node.price,
            free,
            size,
            position: site,
            ..Bin::default()
        });
    }

    for (index, group) in problem.groups.iter().enumerate() {
        if group.topology.is_none() {
            for (node, count) in &group.counts {
                bins[*node].counts.push((index, *count));
            }
        }
    }

    bins
}

/// Returns what each budget allows in each step.
fn budgets_by_step(problem: &Problem, step_count: usize) -> Vec<Vec<u32>> {
    let mut budgets = Vec::new();
    for budget in &problem.budgets {
        let last_limit = budget.per_step.last().copied().unwrap_or_default();
        let mut per_step = budget.per_step.clone();
        per_step.resize(step_count, last_limit);
        budgets.push(per_step);
    }
    budgets
}

/// Moves a bin between two lists. A bin that was just created is in no list yet.
fn transfer(bins: &mut [Bin], bin: usize, from: &mut Vec<usize>, to: &mut Vec<usize>) {
    let position = bins[bin].position;
    if from.get(position) == Some(&bin) {
        from.swap_remove(position);
        if let Some(moved) = from.get(position) {
            bins[*moved].position = position;
        }
    }

    bins[bin].position = to.len();
    to.push(bin);
}
