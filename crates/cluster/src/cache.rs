//! What the watches have seen, kept small: for holds and hints, for deletion costs, for plans, and of certificates.

pub mod costs;
pub mod index;
pub mod objects;
pub mod trust;

/// So many objects of a list are taken in before others have their turn: a fraction of what an answer takes.
const AT_ONCE: usize = 32;
