//! A lower bound on the cost of a cluster, from the dual of a linear program.
//!
//! Give each resource a price at which no offer is worth more than it costs. A cluster then costs at least the worth of
//! its pods' requests, minus what its existing nodes are worth above their own price. Any such prices give a valid
//! bound, so the search for the best ones does not have to be exact.

use std::cmp::Ordering;

use crate::random::Random;

const ITERATIONS: usize = 1500;

/// Resources at an hourly price.
#[derive(Clone, Debug, Default, PartialEq, PartialOrd)]
pub struct Supply {
    pub price: f64,
    pub amounts: Vec<f64>,
}

impl Supply {
    fn times(&self, count: f64) -> Self {
        Self {
            price: self.price * count,
            amounts: self.amounts.iter().map(|amount| amount * count).collect(),
        }
    }
}

/// A problem in which pods and nodes can be divided, and any pod can run on any node.
#[derive(Clone, Debug, Default)]
pub struct Relaxation {
    /// The total requests of the pods.
    pub demand: Vec<f64>,
    /// Nodes that cannot be removed.
    pub required: Vec<Supply>,
    /// Nodes that can be kept or removed.
    pub optional: Vec<Supply>,
    /// Nodes that can be launched any number of times.
    pub offers: Vec<Supply>,
}

impl Relaxation {
    /// Returns an hourly cost that no solution is below.
    pub fn lower_bound(self) -> f64 {
        self.solve().0
    }

    /// Returns the bound, and the price of one unit of each resource.
    pub(crate) fn solve(self) -> (f64, Vec<f64>) {
        let merged = Self {
            demand: self.demand,
            required: merge_equal(self.required),
            optional: merge_equal(self.optional),
            offers: merge_equal(self.offers),
        };
        merged.search_prices()
    }

    /// Changes the prices randomly, and keeps each change that raises the bound.
    fn search_prices(&self) -> (f64, Vec<f64>) {
        let cost: f64 = self
            .required
            .iter()
            .chain(&self.optional)
            .map(|supply| supply.price)
            .sum();

        let mut prices = vec![0.0; self.demand.len()];
        let mut bound = self.bound_at(&prices);
        let mut random = Random::new();
        for _ in 0..ITERATIONS {
            // The best prices lie on narrow ridges, so both the length and the direction of a step are random.
            let longest = bound.clamp(cost / 20.0, cost.max(0.0));
            let length = longest / f64::from(1 << random.below(11));

            let mut trial = prices.clone();
            self.perturb(&mut trial, length, &mut random);
            self.make_valid(&mut trial);

            let trial_bound = self.bound_at(&trial);
            if trial_bound > bound {
                bound = trial_bound;
                prices = trial;
            }
        }

        (bound, prices)
    }

    /// Changes some prices at random. The worth of a resource's demand changes by at most half of `length`.
    fn perturb(&self, prices: &mut [f64], length: f64, random: &mut Random) {
        for (price, demand) in prices.iter_mut().zip(&self.demand) {
            if *demand > 0.0 && random.chance(0.6) {
                let change = length * (f64::from(random.fraction()) - 0.5) / demand;
                *price = (*price + change).max(0.0);
            }
        }
    }

    /// Scales the prices down until no offer is worth more than it costs.
    fn make_valid(&self, prices: &mut [f64]) {
        let worth_per_cost =
            |offer: &Supply| dot(prices, &offer.amounts) / offer.price.max(f64::MIN_POSITIVE);
        let excess = self.offers.iter().map(worth_per_cost).fold(1.0, f64::max);
        for price in prices {
            *price /= excess;
        }
    }

    /// Returns the bound that valid prices prove.
    fn bound_at(&self, prices: &[f64]) -> f64 {
        let waste = |supply: &Supply| supply.price - dot(prices, &supply.amounts);
        let required_waste: f64 = self.required.iter().map(waste).sum();
        let optional_waste: f64 = self
            .optional
            .iter()
            .map(|supply| waste(supply).min(0.0))
            .sum();

        dot(prices, &self.demand) + required_waste + optional_waste
    }
}

fn dot(one: &[f64], other: &[f64]) -> f64 {
    one.iter().zip(other).map(|(one, other)| one * other).sum()
}

/// Replaces equal supplies with their sum. Most clusters have few different nodes.
fn merge_equal(mut supplies: Vec<Supply>) -> Vec<Supply> {
    supplies.sort_by(|one, other| one.partial_cmp(other).unwrap_or(Ordering::Equal));
    supplies
        .chunk_by(|one, other| one == other)
        .map(|equal| equal[0].times(equal.len() as f64))
        .collect()
}
