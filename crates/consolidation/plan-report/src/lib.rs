//! Renders the results of commands as text for a terminal and as HTML. Forecasts also have formats for CI.

mod fit;
pub mod forecast;
pub mod html;
mod money;
mod overview;
pub mod page;
pub mod plan;
#[cfg(test)]
mod sample;
mod template;
pub mod words;
