//! Samples of lifecycle rules.
