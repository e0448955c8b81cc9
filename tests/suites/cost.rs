//! Deletion cost tests: which pods real scale-downs delete, which costs pods have, and who wrote them.
//!
//! Belay ranks nodes in the order in which they should be emptied, and writes a node's rank to its pods as their
//! deletion cost. One Helm release ranks nodes across the whole cluster, so these tests run sequentially. Belay is
//! limited to a dedicated node pool (see [`stage`]).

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
