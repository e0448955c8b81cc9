//! What the watches have seen, kept small: for holds and hints, for deletion costs, for plans, and of certificates.

pub mod costs;
pub mod index;
pub mod objects;
pub mod trust;
