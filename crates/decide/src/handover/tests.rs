//! The controller's step and what it reads, as tables: a case's name is the rule it stands for.

mod ending;
mod leaving;
mod restart;
mod situation;
