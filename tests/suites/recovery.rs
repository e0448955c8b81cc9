//! Tests for drains that wait until a StatefulSet's members or a storage system's volumes have recovered.

mod database;
mod drains;
mod limits;
mod longhorn;
mod stage;
