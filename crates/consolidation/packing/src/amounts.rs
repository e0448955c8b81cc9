//! Resource vectors that the compiler can process with SIMD instructions.

use std::array::from_fn;
use std::ops::{Add, Mul, Sub};

use crate::problem::Problem;

/// The maximum number of resources in a problem.
pub const MAX_RESOURCES: usize = 8;

/// An `f32` represents every integer up to this value, so sums of requests on one node are exact.
const MAX_UNITS: i64 = 1 << 24;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Amounts(pub(crate) [f32; MAX_RESOURCES]);

impl Amounts {
    #[expect(
        clippy::needless_bitwise_bool,
        reason = "without branches, all resources are compared together"
    )]
    pub(crate) fn fits_into(self, free: Self) -> bool {
        self.0
            .iter()
            .zip(free.0)
            .fold(true, |fits, (amount, free)| fits & (*amount <= free))
    }

    /// Returns the dot product. The compiler cannot reorder a sum of floats, so the order that suits SIMD is explicit.
    pub(crate) fn dot(self, other: Self) -> f32 {
        let products = (self * other).0;
        let halves: [f32; 4] = from_fn(|index| products[index] + products[index + 4]);
        (halves[0] + halves[2]) + (halves[1] + halves[3])
    }

    pub(crate) fn min(self, other: Self) -> Self {
        self.zip_with(other, |one, other| if one < other { one } else { other })
    }

    pub(crate) fn scaled(self, factor: f32) -> Self {
        Self(self.0.map(|amount| amount * factor))
    }

    fn zip_with(self, other: Self, combine: impl Fn(f32, f32) -> f32) -> Self {
        Self(from_fn(|index| combine(self.0[index], other.0[index])))
    }
}

impl Add for Amounts {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.zip_with(other, |one, other| one + other)
    }
}

impl Sub for Amounts {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.zip_with(other, |one, other| one - other)
    }
}

impl Mul for Amounts {
    type Output = Self;

    fn mul(self, other: Self) -> Self {
        self.zip_with(other, |one, other| one * other)
    }
}

/// The unit of each resource. Requests are rounded up and free amounts are rounded down, so no node is overfilled.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Units([i64; MAX_RESOURCES]);

impl Units {
    pub(crate) fn new(problem: &Problem) -> Self {
        Self(from_fn(|resource| unit_of(problem, resource)))
    }

    pub(crate) fn requests(&self, requests: &[i64]) -> Amounts {
        self.convert(requests, |amount, unit| {
            let rounded_up = amount / unit + i64::from(amount % unit > 0);
            rounded_up.min(2 * MAX_UNITS)
        })
    }

    pub(crate) fn free(&self, free: &[i64]) -> Amounts {
        self.convert(free, |amount, unit| (amount / unit).clamp(0, MAX_UNITS))
    }

    fn convert(&self, amounts: &[i64], divide: impl Fn(i64, i64) -> i64) -> Amounts {
        Amounts(from_fn(|index| {
            amounts
                .get(index)
                .map_or(0.0, |amount| divide(*amount, self.0[index]) as f32)
        }))
    }
}

/// Returns a resource's unit. It is the smallest multiple of the requests' greatest common divisor that divides the
/// largest usable free amount into fewer than [`MAX_UNITS`] units.
fn unit_of(problem: &Problem, resource: usize) -> i64 {
    let amount = |amounts: &[i64]| amounts.get(resource).copied().unwrap_or_default();

    let requests = problem.classes.iter().map(|class| amount(&class.requests));
    let largest_request = requests.clone().max().unwrap_or_default();
    let divisor = requests.fold(0, greatest_common_divisor).max(1);

    let free_on_nodes = problem.nodes.iter().map(|node| amount(&node.free));
    let free_in_offers = problem
        .families
        .iter()
        .flat_map(|family| &family.offers)
        .map(|offer| amount(&offer.free));
    let most_free = free_on_nodes
        .chain(free_in_offers)
        .max()
        .unwrap_or_default();

    // Without this cap, a huge node, such as a virtual node, would make the unit too coarse for the requests.
    let most_needed = largest_request.saturating_mul(4096);
    let most_usable = most_free.clamp(0, most_needed);

    divisor * (most_usable / divisor / MAX_UNITS + 1)
}

fn greatest_common_divisor(one: i64, other: i64) -> i64 {
    if other == 0 {
        one
    } else {
        greatest_common_divisor(other, one % other)
    }
}
