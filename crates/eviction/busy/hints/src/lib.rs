pub mod handler;
pub mod controller;
