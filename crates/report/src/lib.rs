//! Renders the results of commands as text for a terminal and as HTML.

mod fit;
pub mod html;
pub mod page;
pub mod plan;
mod template;
pub mod words;
