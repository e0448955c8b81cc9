pub mod controller;
pub mod handler;
