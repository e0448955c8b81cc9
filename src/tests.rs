//! Tests of the repository as a whole.

mod agreement;
mod docs;
mod keys;
mod layers;
mod sources;
