//! Keeps the process running while the metadata disk is completely full.
//!
//! A replica that runs out of space is closed, and reopened with read-only databases and its log's overflow file. It then rejects
//! new data, as on a nearly full disk. When space returns, it is reopened normally. If it cannot use the overflow file either, it
//! stays closed and is retried, while a node's gateway and vendors continue with the other metadata nodes.

use super::{Environment, run_replica};
use crate::config::MetadFile;
use crate::error::Error;
use crate::space::query_file_system;
use crate::store::LogOverflow;
use crate::store::run_blocking;
use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use ullage_files::file_system::write_incompressible;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// The bounds of the free space at which the databases are opened for writing. It is at most 1/[`NEEDED_DIVISOR`] of the disk.
const NEEDED_BYTES_MIN: u64 = 32 << 20;
const NEEDED_BYTES_MAX: u64 = 256 << 20;
const NEEDED_DIVISOR: u64 = 8;
const TRIAL_FILE: &str = "trial-write";
const TRIAL_BYTES: u64 = 1 << 20;

#[derive(Default)]
pub(super) struct FullDisk {
    /// The free space that has proved to be too little, until there is twice as much.
    failed_with: Option<u64>,
}

impl FullDisk {
    /// Like [`run_replica`], but also returns `Ok` when the caller has to start the replica again.
    pub(super) async fn run_replica(
        &mut self,
        file: &MetadFile,
        mut environment: Environment,
        stop: &CancellationToken,
    ) -> Result<(), Error> {
        let data = file.data.as_path();
        // A simulated disk does not fill up.
        let is_real = environment.data.is_none() && environment.databases.blocks();
        let is_full = self.failed_with.is_some() || (is_real && data.exists() && !has_space(data, 0)?);
        environment.surroundings.log_overflow = if is_full {
            LogOverflow::InUse
        } else {
            LogOverflow::Reserved
        };
        if is_full {
            tracing::error!(directory = %data.display(), "the metadata disk is full; starting without accepting new data until space is freed there");
        }
        let close = stop.child_token();
        let mut replica = Box::pin(run_replica(file, environment, &close));
        let result = tokio::select! {
            biased;
            result = &mut replica => result,
            () = self.wait_for_space(data), if is_full => {
                close.cancel();
                replica.await
            }
        };
        let error = match result {
            Err(error) if error.is_out_of_space() && data.exists() => error,
            other => return other,
        };
        tracing::error!(%error, directory = %data.display(), "the metadata disk is full; closed the replica, and will reopen it");
        self.failed_with = Some(query_file_system(data)?.1);
        if is_full {
            stop.run_until_cancelled(timeout(RETRY_DELAY, self.wait_for_space(data)))
                .await;
        }
        Ok(())
    }

    /// Waits for two successful checks in a row, because the program that has filled the disk may take freed space at once.
    async fn wait_for_space(&mut self, data: &Path) {
        let wanted = self.failed_with.unwrap_or(0).saturating_mul(2);
        let mut successes = 0;
        while successes < 2 {
            sleep(POLL_INTERVAL).await;
            let data = data.to_owned();
            let check = move || Ok::<_, Error>(has_space(&data, wanted)? && can_write(&data)?);
            successes = match run_blocking(true, check).await.flatten() {
                Ok(true) => successes + 1,
                Ok(false) => 0,
                Err(error) => {
                    tracing::warn!(?error, "cannot check the full metadata disk; retrying");
                    0
                }
            };
        }
        self.failed_with = None;
        tracing::info!("the metadata disk has space again; reopening the replica for writing");
    }
}

fn has_space(data: &Path, wanted: u64) -> Result<bool, Error> {
    let (capacity, free) = query_file_system(data)?;
    Ok(free
        >= wanted
            .clamp(NEEDED_BYTES_MIN, NEEDED_BYTES_MAX)
            .min(capacity / NEEDED_DIVISOR))
}

/// The free space reveals neither an exhausted quota nor a lack of inodes.
fn can_write(data: &Path) -> Result<bool, Error> {
    let path = data.join(TRIAL_FILE);
    let write = || {
        let file = File::create(&path)?;
        fs::remove_file(&path)?;
        write_incompressible(&file, TRIAL_BYTES)?;
        file.sync_data()
    };
    match write().map_err(Error::io("write", &path)) {
        Err(error) if error.is_out_of_space() => Ok(false),
        written => written.map(|()| true),
    }
}
