//! Signal handling for services: the first SIGTERM or SIGINT starts a graceful shutdown, and a second one
//! exits immediately.

use anyhow::Context;
use std::future::Future;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// The exit code after a second signal. Shells report the same code for a process that SIGINT killed.
const INTERRUPTED_EXIT_CODE: i32 = 130;

/// Runs `service` to completion on its own runtime. The first SIGTERM or SIGINT cancels its token.
pub fn serve<F>(service: impl FnOnce(CancellationToken) -> F) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>>,
{
    serve_on(crate::runtime::start()?, service)
}

/// Like [`serve`], on a runtime that exists already.
pub(crate) fn serve_on<F>(
    runtime: Runtime,
    service: impl FnOnce(CancellationToken) -> F,
) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>>,
{
    let result = runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
        let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
        let stop = CancellationToken::new();
        let token = stop.clone();
        tokio::spawn(async move {
            for round in 0.. {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                if round > 0 {
                    tracing::warn!("received a second signal; exiting immediately");
                    std::process::exit(INTERRUPTED_EXIT_CODE);
                }
                token.cancel();
            }
        });
        service(stop).await
    });
    runtime.shutdown_timeout(crate::runtime::EXIT_TIMEOUT);
    result
}

/// Logs `message` on each SIGHUP, which would otherwise kill the process.
pub fn log_hangups(message: &'static str) -> anyhow::Result<()> {
    let mut hangup = signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?;
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            tracing::warn!("received SIGHUP; {message}");
        }
    });
    Ok(())
}
