//! Tests of a database in a temporary directory.

mod conformance;
mod copies;
mod database;
