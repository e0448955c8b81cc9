//! Tests `belay drain`. Every run uses a ServiceAccount that has only the documented ClusterRole.
//!
//! The tests share a cluster without Belay, except for those that install Belay or run `belay cleanup`.

mod crashes;
mod exec;
mod handovers;
mod installed;
mod operator;
mod order;
mod refusals;
mod run;
mod scene;
mod script;
mod stops;
mod terminal;
