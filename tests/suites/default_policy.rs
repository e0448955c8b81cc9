//! Compares drains under the default policy with the same drains without Belay.
//!
//! Each scenario runs in two namespaces of one cluster. The API server does not call Belay for one of them.

mod comparison;
mod descheduler;
mod endpoints;
mod harm;
mod history;
mod load;
mod new_pods;
mod replicas;
mod scale_down;
mod selection;
mod stalls;
pub(crate) mod unreplicated;
