//! The `ullage` binary. The code is in the library, which Cargo can start compiling before the service crates
//! have finished.

use std::process::ExitCode;

/// RocksDB's C++ code uses this allocator too. It uses a tenth less CPU time per small PUT than glibc's, and
/// its background thread returns memory after a burst of uploads
/// (docs/internals/decisions/performance.md).
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    ullage_cli::run()
}
