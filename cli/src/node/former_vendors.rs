//! Supervises a vendor of a former standalone store. It runs while its directory has files; an empty one may be an unmounted mount point.

use super::vendor::{Vendor, wrong_join_key};
use crate::data_directory::is_vendor_present;
use crate::direct_agents::DirectAgents;
use crate::service::vendor_agent;
use std::io;
use std::path::PathBuf;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use ullage_transport::direct_metad::DirectMetad;
use ullage_files::detached::{self, TICK, unless_hung};
use ullage_vendor_agent::{AgentError, Config as AgentConfig, Service};

pub(super) async fn supervise(
    config: AgentConfig,
    direct: DirectMetad,
    local: DirectAgents,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let directory = config.data.display();
    let mut retries = 0;
    let mut last_error = String::new();
    while let Some(present) = stop.run_until_cancelled(is_present(config.data.clone())).await {
        if !matches!(present, Ok(true)) {
            retries = 0;
            stop.run_until_cancelled(sleep(TICK)).await;
            continue;
        }
        let vendor = Vendor::new(&local, &stop);
        let start = Service::start(
            config.clone(),
            vendor_agent::environment(direct.clone())?,
            vendor.shutdown(),
        );
        match vendor.run(start, Box::pin(until_lost(&config, &vendor))).await {
            Ok(()) => {}
            Err(reason @ AgentError::Removed { .. }) => {
                tracing::warn!(%reason, "the node continues without the vendor whose data directory is {directory}");
                break;
            }
            Err(AgentError::WrongJoinKey(reason)) => return Err(wrong_join_key(&reason)),
            Err(error) => {
                if std::mem::replace(&mut last_error, error.to_string()) != last_error {
                    tracing::error!(%error, "the node continues without the vendor in {directory}; run `ullage admin status` for the next step");
                }
                stop.run_until_cancelled(sleep(vendor.retry_delay(retries))).await;
                retries += 1;
            }
        }
    }
    Ok(())
}

async fn until_lost(config: &AgentConfig, vendor: &Vendor) {
    let mut check = Box::pin(is_present(config.data.clone()));
    loop {
        match unless_hung(&mut check).await {
            Some(Ok(false)) => break,
            None if !vendor.can_serve() => break,
            None => continue,
            // The agent detects I/O errors itself, and closes the files of its devices.
            Some(_) => sleep(TICK).await,
        }
        check = Box::pin(is_present(config.data.clone()));
    }
    tracing::error!(
        "{} is empty, missing or hung; stopping its vendor until it returns",
        config.data.display()
    );
}

async fn is_present(directory: PathBuf) -> io::Result<bool> {
    detached::run(directory, |directory| Ok(is_vendor_present(directory.to_owned()))).await
}
