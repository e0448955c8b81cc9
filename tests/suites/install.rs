//! Belay installed by other tools than `helm install`, and uninstallations that do not go to their end. Each test has a
//! control plane of its own.

#[allow(dead_code, reason = "the words are shared with other test binaries, and not every word is needed here")]
#[path = "busy_support.rs"]
mod busy_support;
mod rendered;
mod stage;
#[allow(dead_code, reason = "the words are shared with other test binaries, and not every word is needed here")]
#[path = "support.rs"]
mod support;
mod uninstall;
