//! Tests that cover the settings of all services.

mod generated;
mod released;
