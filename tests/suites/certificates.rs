//! Certificates under load: no admission request fails during renewal, rotation or restarts.
//!
//! Every webhook has `failurePolicy: Fail`, so the client can count failed calls (see [`hammer`]). Rotation affects
//! the whole cluster, so each test has a dedicated cluster.

mod authorities;
mod cert_manager;
mod existing_secret;
mod hammer;
mod modes;
mod rotation;
mod stage;
