//! The multi-threaded Tokio runtime of the services.

use anyhow::Context as _;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// Without optimisation, polling a request's nested futures overflows the default stack of 2 MiB.
const UNOPTIMISED_STACK_BYTES: usize = 32 << 20;
/// How long an exiting process waits for blocking calls. One on a hung disk never returns.
pub const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

pub fn start() -> anyhow::Result<Runtime> {
    raise_file_limit();
    ullage_transport::ticks::share_origin();
    let mut builder = Builder::new_multi_thread();
    builder.thread_keep_alive(ullage_files::limits::BLOCKING_THREAD_TTL);
    if cfg!(debug_assertions) {
        builder.thread_stack_size(UNOPTIMISED_STACK_BYTES);
    }
    builder.enable_all().build().context("cannot start the runtime")
}

/// Every vendor and client holds a connection, and the usual soft limit is only 1,024 files.
fn raise_file_limit() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum.or(limit.current);
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "cannot raise the limit on open files to the hard limit");
    }
}
