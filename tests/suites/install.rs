//! Belay installed by other tools than `helm install`, and uninstallations that do not go to their end. Each test has a
//! control plane of its own.

mod rendered;
mod stage;
mod uninstall;
