//! Tests of the repository as a whole.

mod docs;
mod layers;
mod sources;
