//! Tests that run complete statements against in-memory objects.

#![allow(clippy::cast_possible_truncation)]

mod engine;
mod parquet;
mod sql;
mod text;
mod wide;

const ALL: &str = "SELECT * FROM S3Object";
