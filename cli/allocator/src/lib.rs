//! The allocator of the `ullage` binary. It has its own crate because every allocation runs this code, and `make build` does not optimise
//! the command line.

/// RocksDB's C++ code uses this allocator too. It uses a tenth less CPU time per small PUT than glibc's, and
/// its background thread returns memory after a burst of uploads
/// (docs/internals/decisions/performance.md).
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
