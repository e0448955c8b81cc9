//! `belay drain`: drains nodes one at a time, and hands pods over with the user's own credentials.
//!
//! The forecast chooses the handovers, and [`belay_decide::handover::standalone`] decides each of their steps. This
//! crate reads the cluster, performs the writes and reports the progress.

mod availability;
mod cache;
mod claim;
mod command;
mod event;
mod eviction;
mod handovers;
mod last_pod;
mod live_view;
mod maintenance;
mod node;
mod options;
mod permissions;
mod planning;
mod proposal;
mod recheck;
mod recovery;
mod reporter;
mod run;
mod session;
mod summary;

pub use self::claim::CLAIM_ANNOTATION;
pub use self::options::Options;
pub use self::proposal::Proposal;
pub use self::reporter::{Format, Reporter};
pub use self::run::run;
pub use self::session::Stop;
