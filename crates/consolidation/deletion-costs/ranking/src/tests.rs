//! Tests of the decisions for whole clusters.

mod loops;
mod properties;
mod ranks;
mod scale_down;
mod values;
