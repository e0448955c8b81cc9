//! A cluster that is watched: over random histories, and case by case.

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
