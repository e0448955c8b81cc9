//! What Belay's ServiceAccounts and other clients can and cannot do, as docs/operations/security.md states it.

mod client_auth;
mod limits;
mod remaining;
mod scope;
mod stage;
