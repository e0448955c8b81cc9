//! The busy hints switched on, off and on again: what was there before, and what is left after.
//!
//! A release is one for the whole cluster, so these have a cluster of their own and run one after another
//! (see [`stage`]).

mod leaving;
mod mistakes;
mod restart;
mod stage;
mod switching_on;
