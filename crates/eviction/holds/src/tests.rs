//! Tests that span several modules.

mod model;
