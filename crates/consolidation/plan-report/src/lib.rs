//! Renders the results of commands as text for a terminal and as HTML. Forecasts also have formats for CI.

pub mod html;
mod money;
mod overview;
pub mod plan;
#[cfg(test)]
mod sample;
