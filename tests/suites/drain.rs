//! Tests `belay drain`. Every run uses a ServiceAccount that has only the documented ClusterRole.
//!
//! The tests share a cluster without Belay, except for those that install Belay, run `belay cleanup` or generate the
//! README's picture.

mod crashes;
mod exec;
mod handovers;
mod installed;
mod operator;
mod order;
mod readme;
mod refusals;
mod run;
mod scene;
mod script;
mod stops;
mod terminal;
