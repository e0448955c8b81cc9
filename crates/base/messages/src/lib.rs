pub mod manifest_account;
pub mod unread;
pub mod warning;
pub mod reason;
pub mod shell;
pub mod wording;
