//! Code that only tests and simulations of the model use.

pub mod invariants;
