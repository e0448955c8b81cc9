//! `belay forecast`, compared with real drains of generated clusters and with public reports of stuck drains.

mod differential;
mod dump;
mod faults;
mod generate;
mod observe;
pub(crate) mod output;
mod reports;
