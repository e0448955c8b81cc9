//! Decides what happens to a pod if its node is drained. `plan`, `forecast`, `explain`, deletion costs and Execute mode
//! all use this module.
//!
//! | Question | Answer |
//! |---|---|
//! | Who recreates the pod, when, and from which template? | [`Controller::replacement`] |
//! | Does the replacement pass admission? | `belay_scheduler::Recreation` |
//! | Does the pod belong to its node? | [`Controller::belongs_to_node`] |
//! | Does a client request its eviction, or does an annotation block that? | [`PodState::treatment`] |
//! | Do PodDisruptionBudgets block the eviction? | [`PodState::budget_denial`] |
//! | Which operator manages the pod or its budget? | [`crate::operators`] |
//!
//! A caller first builds a [`PodState`] from the pod's [`PodFields`]. It is small and `Copy`, and does not depend on
//! the time, so it is computed once per pod. Eviction clients differ in what they respect, so [`PodState::treatment`]
//! also takes the [`ClientRules`] of one client.
//!
//! Cluster Autoscaler's further checks depend on its flags, and are in [`crate::drainability`].

mod controller;
mod pod;
mod rules;

pub use controller::{Controller, OwnerRef, Replacement, Template, Timing};
pub use pod::{DrainLabel, PodFields, PodState, Protection, Readiness, Treatment};
pub use rules::{BudgetCheck, ClientRules, Marker};
