//! Certificates under load: whatever is renewed, rotated or restarted, no call of the API server fails.
//!
//! Every webhook has `failurePolicy: Fail` here, so that a call that does not get through is an error to the client and
//! can be counted (see [`hammer`]). Each test has a cluster of its own: what is rotated is the whole cluster's.

mod authorities;
mod cert_manager;
mod existing_secret;
mod hammer;
mod modes;
mod rotation;
mod stage;
