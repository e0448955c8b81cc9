//! The reasons and warnings of all commands, and the wording and quoting that their messages share.
//!
//! This crate depends on no other crate of Belay.

mod manifest_account;
mod reason;
pub mod shell;
mod unread;
mod warning;
pub mod wording;

pub use manifest_account::{ManifestAccount, NotChecked};
pub use reason::{Because, Reason, ReasonDetail};
pub use unread::Unread;
pub use warning::{Warning, WarningReason};
