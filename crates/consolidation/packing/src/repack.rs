//! One change to a solution: takes the pods out of a few bins, and packs them into other bins and new nodes.

use std::ops::Range;

use crate::amounts::Amounts;
use crate::random::Random;
use crate::state::{Launch, State};

// Check a change to these values with `cargo xtask bench savings`.

/// The maximum number of wasteful bins that one change takes pods out of.
const MAX_EMPTIED: usize = 4;

/// The maximum number of pods that are taken out of a wasteful bin that remains open.
const MAX_RELEASED: usize = 16;

/// The maximum number of other bins that can receive pods.
const MAX_RECEIVERS: usize = 10;

/// A wasteful bin is the worst of at most this many random bins.
const MAX_COMPARED: usize = 4;

/// The maximum number of bins or steps that are examined to find suitable ones.
const MAX_DRAWS: usize = 96;

/// The probability that a chosen bin is closed.
const CLOSE_CHANCE: f32 = 0.7;

/// The probability that a change also restores a removed node, and then another one.
const RESTORE_CHANCE: f32 = 0.35;

/// Scores of pods and offers are raised at random by up to this share, so that repeated changes differ.
const NOISE: f32 = 0.2;

/// Pods without a destination that are interchangeable and move in the same step.
#[derive(Clone, Debug)]
struct Batch {
    class: usize,
    step: usize,
    /// The remaining pods, as indices into `Repacker::released`.
    pods: Range<usize>,
    requests: Amounts,
    /// The dot product with a bin's free resources rates how well a pod suits the bin.
    direction: Amounts,
}

impl Batch {
    fn total_requests(&self) -> Amounts {
        self.requests.scaled(self.pods.len() as f32)
    }
}

/// A batch whose pods the bin that is being filled can still receive.
#[derive(Clone, Copy, Debug)]
struct Candidate {
    /// An index into `Repacker::batches`.
    batch: usize,
    score: f32,
}

#[derive(Debug)]
pub(crate) struct Repacker<'a> {
    pub(crate) state: State<'a>,
    pub(crate) random: Random,
    /// The number of elementary operations so far. It replaces a clock.
    pub(crate) work: usize,
    /// The hourly worth of one unit of each resource.
    weights: Amounts,
    /// Unit prices at which no new node is worth more than it costs.
    min_prices: Amounts,
    /// The pods that need a destination.
    released: Vec<usize>,
    batches: Vec<Batch>,
    /// The open bins that are filled, in order.
    receivers: Vec<usize>,
    /// Scratch space for [`Self::fill`].
    candidates: Vec<Candidate>,
    /// Scratch space for the step, class and index of each released pod, with 32 bits each.
    sort_keys: Vec<u128>,
}

impl<'a> Repacker<'a> {
    pub(crate) fn new(state: State<'a>, weights: Amounts, min_prices: Amounts) -> Self {
        Self {
            state,
            random: Random::new(),
            work: 0,
            weights,
            min_prices,
            released: Vec::new(),
            batches: Vec::new(),
            receivers: Vec::new(),
            candidates: Vec::new(),
            sort_keys: Vec::new(),
        }
    }

    /// Makes a random change. Returns false if [`Self::release_pods`] fails, if a pod gets no destination, or if the
    /// cost would exceed `max_cost` along the way. The caller must then undo the change.
    pub(crate) fn repack(&mut self, max_cost: f64) -> bool {
        self.released.clear();
        self.receivers.clear();
        self.work += 100;

        let Some(class) = self.release_pods() else {
            return false;
        };
        if self.state.cost > max_cost {
            return false;
        }
        self.sort_released();
        self.form_batches();

        let emptied_count = self.receivers.len();
        self.add_receivers(class);
        // The bins that lost pods come last, so that the free resources gather there.
        self.receivers.rotate_left(emptied_count);
        for index in 0..self.receivers.len() {
            if self.state.is_open(self.receivers[index]) {
                self.fill(self.receivers[index]);
            }
        }

        while !self.batches.is_empty() {
            if !self.launch(max_cost) {
                return false;
            }
        }

        for index in 0..self.receivers.len() {
            self.shrink(self.receivers[index]);
        }
        true
    }

    /// Takes pods out of a few related bins, and sometimes restores removed nodes. Returns the class of a pod in the
    /// first bin, or `None` if it finds no first bin or no node to restore.
    fn release_pods(&mut self) -> Option<usize> {
        let first = self.wasteful_bin(None)?;
        let class = self.any_class(first)?;
        let mut step = None;

        let further_bins = self.random.below(MAX_EMPTIED);
        self.release_from(first, &mut step);
        for _ in 0..further_bins {
            if let Some(bin) = self.wasteful_bin(Some(class)) {
                self.release_from(bin, &mut step);
            }
        }

        while self.random.chance(RESTORE_CHANCE) {
            let node = self.removed_node(class)?;
            self.restore(node, &mut step);
        }

        Some(class)
    }

    /// Closes a bin, or releases some of the pods that move to it. `step` is as for [`Self::close`].
    fn release_from(&mut self, bin: usize, step: &mut Option<usize>) {
        if self.random.chance(CLOSE_CHANCE) && self.close(bin, step) {
            return;
        }

        for _ in 0..MAX_RELEASED {
            let Some(pod) = self.random.choose(&self.state.bins[bin].arrivals) else {
                break;
            };
            self.release(pod);
        }
        self.receivers.push(bin);
    }

    /// Keeps a removed node with its pods, or removes it in a newly chosen step. `step` is as for [`Self::close`].
    fn restore(&mut self, node: usize, step: &mut Option<usize>) {
        for pod in self.state.pods_of(node) {
            self.receivers.extend(self.state.pods[pod].destination);
            self.release(pod);
        }
        self.released
            .retain(|pod| self.state.pods[*pod].origin != node);
        self.state.set_removal(node, None);

        let moves_to_other_step = self.state.step_count() > 1 && self.random.chance(0.5);
        let is_removed_again = moves_to_other_step && self.close(node, step);
        if !is_removed_again {
            self.receivers.push(node);
        }
    }

    fn release(&mut self, pod: usize) {
        if self.state.pods[pod].destination.is_some() {
            self.state.set_destination(pod, None);
            self.released.push(pod);
        }
    }

    fn release_arrivals(&mut self, bin: usize) {
        while let Some(pod) = self.state.bins[bin].arrivals.last() {
            self.release(*pod);
        }
    }

    /// Removes a node or cancels a new one. Returns false if the node cannot be removed.
    ///
    /// `step` is that of the previous bin in this change, and is updated. A node is often removed in that step, so that
    /// the savings add up.
    fn close(&mut self, bin: usize, step: &mut Option<usize>) -> bool {
        if self.state.is_new(bin) {
            *step = self.state.bins[bin].step;
            self.release_arrivals(bin);
            self.state.set_launch(bin, None);
            return true;
        }

        *step = self.removal_step(bin, *step);
        let node = &self.state.problem.nodes[bin];
        if step.is_none() || !node.is_removable || !self.state.quotas_allow(&node.quota_changes) {
            return false;
        }

        self.release_arrivals(bin);
        self.state.set_removal(bin, *step);
        self.released.extend(self.state.pods_of(bin));
        true
    }

    /// Returns a step in which the budgets allow a node's removal.
    fn removal_step(&mut self, node: usize, preferred: Option<usize>) -> Option<usize> {
        let count = self.state.step_count();
        let first = match preferred {
            Some(step) if self.random.chance(0.5) => step,
            _ => self.random.below(count),
        };

        (first..count)
            .chain(0..first)
            .take(MAX_DRAWS)
            .find(|step| self.state.budgets_allow(node, *step))
    }

    /// Returns the class of a pod in the bin.
    fn any_class(&mut self, bin: usize) -> Option<usize> {
        if let Some(pod) = self.random.choose(&self.state.bins[bin].arrivals) {
            return Some(self.state.pods[pod].class);
        }
        let node = self.state.problem.nodes.get(bin)?;
        self.random.choose(&node.pods)
    }

    /// Returns the bin that costs the most for its pods, among a few random bins that accept a class.
    fn wasteful_bin(&mut self, class: Option<usize>) -> Option<usize> {
        let state = &self.state;
        let accepts_class =
            |bin: usize| class.is_none_or(|class| state.site_accepts(state.bins[bin].site, class));
        let has_pods =
            |bin: usize| !state.bins[bin].arrivals.is_empty() || !state.pods_of(bin).is_empty();
        let efficiency = |bin: usize| {
            let bin = &state.bins[bin];
            f64::from((bin.size - bin.free).dot(self.weights)) / bin.price
        };

        let compared = 1 + self.random.below(MAX_COMPARED);
        (0..MAX_DRAWS)
            .filter_map(|_| self.random.choose(&state.open))
            .filter(|bin| accepts_class(*bin) && has_pods(*bin))
            .take(compared)
            .min_by(|one, other| efficiency(*one).total_cmp(&efficiency(*other)))
    }

    /// Returns a random removed node that accepts the class, or sometimes the origin of a released pod.
    fn removed_node(&mut self, class: usize) -> Option<usize> {
        if let Some(pod) = self.random.choose(&self.released)
            && self.random.chance(0.3)
        {
            return Some(self.state.pods[pod].origin);
        }

        (0..MAX_DRAWS)
            .map_while(|_| self.random.choose(&self.state.removed))
            .find(|node| self.state.site_accepts(*node, class))
    }

    /// Sorts the released pods by step, class and index.
    fn sort_released(&mut self) {
        // Sorting integers is faster than looking up two keys for each comparison.
        self.sort_keys.clear();
        self.sort_keys.extend(self.released.iter().map(|pod| {
            let (step, class) = batch_key(&self.state, *pod);
            ((step as u128) << 64) | ((class as u128) << 32) | *pod as u128
        }));
        self.sort_keys.sort_unstable();

        self.released.clear();
        self.released
            .extend(self.sort_keys.iter().map(|key| *key as u32 as usize));
    }

    /// Divides the released pods, which must be sorted, into batches.
    fn form_batches(&mut self) {
        let state = &self.state;
        let damps_size = self.random.chance(0.5);

        self.batches.clear();
        let mut start = 0;
        for pods in self
            .released
            .chunk_by(|one, other| batch_key(state, *one) == batch_key(state, *other))
        {
            let (step, class) = batch_key(state, pods[0]);
            let requests = state.requests[class];

            let worth = requests * self.weights;
            let mut factor = noise(&mut self.random);
            if damps_size {
                let length = worth.dot(worth).sqrt().max(f32::MIN_POSITIVE);
                factor /= (length * length.sqrt()).sqrt();
            }

            self.batches.push(Batch {
                class,
                step,
                pods: start..start + pods.len(),
                requests,
                direction: (worth * self.weights).scaled(factor),
            });
            start += pods.len();
        }

        self.work += 20 * self.released.len();
    }

    /// Adds random bins that have the resources for one of the pods. `class` is used if no pod was released.
    fn add_receivers(&mut self, class: usize) {
        let state = &self.state;
        let wanted = self.receivers.len() + 1 + self.random.below(MAX_RECEIVERS);
        let count = state.open.len();
        let start = self.random.below(count);

        for draw in 0..count.min(MAX_DRAWS) {
            let position = if count <= MAX_DRAWS {
                (start + draw) % count
            } else {
                self.random.below(count)
            };
            let bin = state.open[position];
            let site = state.bins[bin].site;
            let free = state.bins[bin].free;

            let random_batch = self.batches.get(self.random.below(self.batches.len()));
            let (class, requests) = match random_batch {
                Some(batch) => (batch.class, batch.requests),
                None => (class, state.requests[class]),
            };

            self.work += 3;
            if requests.fits_into(free)
                && state.site_accepts(site, class)
                && !self.receivers.contains(&bin)
            {
                self.receivers.push(bin);
                if self.receivers.len() == wanted {
                    break;
                }
            }
        }
    }

    /// Moves released pods to a bin until it can take no more. The pod that best matches the free resources, with
    /// random noise, goes next.
    fn fill(&mut self, bin: usize) {
        self.find_candidates(bin);
        let site = self.state.bins[bin].site;

        let mut has_bin_changed = true;
        loop {
            self.work += 10 + self.candidates.len();
            // Spread constraints can reject many candidates, and a rejection leaves the other scores valid.
            if has_bin_changed {
                self.score_candidates(bin);
            }
            let Some(best) = best_position(&self.candidates) else {
                break;
            };

            let batch = &mut self.batches[self.candidates[best].batch];
            let is_allowed = self
                .state
                .rules_allow(batch.class, batch.step, site, Some(bin));
            if is_allowed && let Some(index) = batch.pods.next() {
                self.state.set_destination(self.released[index], Some(bin));
            }
            if !is_allowed || batch.pods.is_empty() {
                self.candidates.swap_remove(best);
            }
            has_bin_changed = is_allowed;
        }

        self.batches.retain(|batch| !batch.pods.is_empty());
    }

    /// Lists the batches that a bin accepts, and that do not move before it is launched.
    fn find_candidates(&mut self, bin: usize) {
        let site = self.state.bins[bin].site;
        let first_step = self.state.bins[bin].step.unwrap_or_default();

        self.candidates.clear();
        for (index, batch) in self.batches.iter().enumerate() {
            if batch.step >= first_step && self.state.site_accepts(site, batch.class) {
                self.candidates.push(Candidate {
                    batch: index,
                    score: 0.0,
                });
            }
        }
        self.work += self.batches.len();
    }

    /// Removes the candidates that do not fit into a bin's free resources, and scores the others.
    fn score_candidates(&mut self, bin: usize) {
        let free = self.state.bins[bin].free;
        let batches = self.batches.as_slice();

        self.candidates
            .retain(|candidate| batches[candidate.batch].requests.fits_into(free));
        for candidate in &mut self.candidates {
            candidate.score = batches[candidate.batch].direction.dot(free);
        }
    }

    /// Launches and fills a node. Returns false if no pod got a destination.
    fn launch(&mut self, max_cost: f64) -> bool {
        let Some(launch) = self.choose_launch(max_cost) else {
            return false;
        };

        let bin = self.state.launch(launch);
        self.fill(bin);
        let is_used = !self.state.bins[bin].arrivals.is_empty();
        self.shrink(bin);
        is_used
    }

    /// Chooses a new node for a random batch in the first step that still has pods without a destination.
    fn choose_launch(&mut self, max_cost: f64) -> Option<Launch> {
        let step = self.batches.first()?.step;

        let min_cost: f32 = self
            .batches
            .iter()
            .map(|batch| batch.total_requests().dot(self.min_prices))
            .sum();
        if self.state.cost + f64::from(min_cost) > max_cost {
            return None;
        }

        let in_step = self.batches.partition_point(|batch| batch.step == step);
        let class = self.batches[self.random.below(in_step)].class;
        let family = self.choose_family(class, step)?;

        let max_price = self.state.max_price(step).min(max_cost - self.state.cost);
        let offer = self.choose_offer(family, class, max_price)?;

        Some(Launch {
            family,
            offer,
            step,
        })
    }

    /// Returns a random family that can run a pod of the class in this step.
    fn choose_family(&mut self, class: usize, step: usize) -> Option<usize> {
        let state = &mut self.state;
        let count = state.problem.families.len();
        let requests = state.requests[class];

        let start = self.random.below(count);
        // Random draws come first, because a scan alone would favor a family that follows many unsuitable ones.
        let families = (0..8)
            .map(|_| self.random.below(count))
            .chain(start..count)
            .chain(0..start)
            // Without families, a random draw is still 0.
            .filter(|family| *family < count);

        for family in families {
            let site = state.family_site(family);
            let mut sizes = state.offer_sizes[family].iter().rev();
            if state.site_accepts(site, class)
                && sizes.any(|size| requests.fits_into(*size))
                && state.rules_allow(class, step, site, None)
            {
                return Some(family);
            }
        }
        None
    }

    /// Returns an offer within `max_price` and the quotas that fits a pod of the class. Of these, it is the one that
    /// fits the most worth for its price, with random noise, or sometimes the cheapest one that fits all remaining pods
    /// that the family accepts.
    fn choose_offer(&mut self, family: usize, class: usize, max_price: f64) -> Option<usize> {
        let state = &self.state;
        let site = state.family_site(family);
        let requests = state.requests[class];
        let demand = self
            .batches
            .iter()
            .filter(|batch| state.site_accepts(site, batch.class))
            .fold(Amounts::default(), |sum, batch| {
                sum + batch.total_requests()
            });
        let prefers_one_node = self.random.chance(0.4);

        let affordable = state.problem.families[family]
            .offers
            .iter()
            .zip(&state.offer_sizes[family])
            .take_while(|(offer, _)| offer.price <= max_price);
        let mut best = None;
        for (index, (offer, size)) in affordable.enumerate() {
            self.work += 3;
            if !requests.fits_into(*size) || !state.quotas_allow(&offer.quota_changes) {
                continue;
            }

            let efficiency = size.min(demand).dot(self.weights) / offer.price as f32;
            let score = efficiency * noise(&mut self.random);
            if prefers_one_node && demand.fits_into(*size) {
                return Some(index);
            }
            if best.is_none_or(|(best_score, _)| score > best_score) {
                best = Some((score, index));
            }
        }

        best.map(|(_, index)| index)
    }

    /// Gives a new node the cheapest offer that its pods fit on, and launches it in the step of its first pod. A new
    /// node without pods is canceled.
    fn shrink(&mut self, bin: usize) {
        let state = &mut self.state;
        let Some(launch) = state.launch_of(bin) else {
            return;
        };

        let used = state.bins[bin].size - state.bins[bin].free;
        let cheapest_offer = state.offer_sizes[launch.family]
            .iter()
            .position(|size| used.fits_into(*size));
        let (Some(step), Some(offer)) = (state.first_arrival_step(bin), cheapest_offer) else {
            state.set_launch(bin, None);
            return;
        };

        if step != launch.step || offer != launch.offer {
            state.set_launch(
                bin,
                Some(Launch {
                    offer,
                    step,
                    ..launch
                }),
            );
        }
    }
}

/// Returns the step and the class, which the pods of a batch have in common.
fn batch_key(state: &State<'_>, pod: usize) -> (usize, usize) {
    (state.step_of(pod), state.pods[pod].class)
}

/// Returns a random factor for a score.
fn noise(random: &mut Random) -> f32 {
    1.0 + NOISE * random.fraction()
}

/// Returns the position of the first candidate with the highest score.
fn best_position(candidates: &[Candidate]) -> Option<usize> {
    if candidates.is_empty() {
        return None;
    }

    let mut best = 0;
    let mut best_score = f32::MIN;
    for (position, candidate) in candidates.iter().enumerate() {
        if candidate.score > best_score {
            best = position;
            best_score = candidate.score;
        }
    }
    Some(best)
}
