//! Tests of the incremental cluster model, with random histories and individual cases.

mod api;
mod binds;
mod budgets;
mod histories;
mod jobs;
mod other_writers;
mod planned;
mod removable;
mod steering;
mod steps;
mod switch_on;
mod updates;
mod writes;
