pub mod words;
pub mod page;
