//! Deletion cost tests: which pods real scale-downs delete, which costs pods have, and who wrote them.
//!
//! A Helm release ranks nodes across the whole cluster, so these tests run sequentially. Belay is limited to a
//! dedicated node pool (see [`stage`]).

mod bind;
mod explained;
mod named;
mod order;
mod outage;
mod owners;
mod rest;
mod stage;
mod stand_down;
mod values;
mod zones;
