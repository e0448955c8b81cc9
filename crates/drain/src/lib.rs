//! `belay drain`: drains nodes, and hands pods over with the user's own credentials.
//!
//! [`belay_decide::order`] decides when each node starts and each pod leaves, and [`belay_decide::handover::standalone`]
//! decides the steps of a handover. This crate reads the cluster, performs the writes and reports the progress.

mod attachments;
mod availability;
mod cache;
mod claim;
mod command;
mod consent;
mod denials;
mod departures;
mod dispatch;
mod emptying;
mod event;
mod eviction;
mod handovers;
mod live_view;
mod maintenance;
mod node;
mod node_return;
mod options;
mod permissions;
mod planning;
mod progress;
mod prompt;
mod proposal;
mod recheck;
mod recovery;
mod reporter;
mod run;
mod session;
mod state;
mod summary;
#[cfg(test)]
mod testing;

pub use self::consent::Consent;
pub use self::node::{has_left, leftovers};
pub use self::options::Options;
pub use self::proposal::{Mode, Proposal};
pub use self::reporter::{Format, Reporter};
pub use self::run::run;
pub use self::session::{Signals, Stop};
