//! Tests of the file operations, and of the in-memory file system on which other tests rely.

mod atomic;
mod detached;
mod memory;
