//! Waits for an import and shows its progress, also across restarts of the gateway.

use super::show;
use crate::admin::client::{Client, Raw, is_unavailable};
use crate::progress::{Measure, Progress};
use anyhow::ensure;
use std::time::{Duration, Instant};
use ullage_admin_api::imports::{GetImport, Import};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the store may fail to report progress before the command stops waiting.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) async fn first_pass(client: &Client, import: Raw<Import>) -> anyhow::Result<Raw<Import>> {
    let import = until(client, import, "Copying", |it| {
        it.last_copy.is_some() || !it.read_only
    })
    .await?;
    ensure!(import.typed.state != "cancelled", "the import was cancelled");
    Ok(import)
}

pub(super) async fn until(
    client: &Client,
    mut import: Raw<Import>,
    label: &str,
    is_done: impl Fn(&Import) -> bool,
) -> anyhow::Result<Raw<Import>> {
    let request = GetImport {
        name: import.typed.name.clone(),
    };
    let (mut progress, mut reported) = (Progress::new(label, Measure::Time), Instant::now());
    while !is_done(&import.typed) {
        tokio::time::sleep(POLL_INTERVAL).await;
        let note = match client.call_raw(&request).await {
            Ok(response) => {
                (import, reported) = (response, Instant::now());
                show::progress(&import.typed)
            }
            Err(error) if is_unavailable(&error) && reported.elapsed() < UNAVAILABLE_TIMEOUT => {
                "the store is not responding".to_owned()
            }
            Err(error) => {
                return Err(
                    error.context("stopped waiting for the import, which continues in the background")
                );
            }
        };
        progress.set_position_with_note(0, &note);
    }
    Ok(import)
}
