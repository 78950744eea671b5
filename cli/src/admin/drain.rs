//! `ullage admin vendor drain --wait`: watches a vendor until it is empty.

use super::client::{Client, Refused};
use super::print::list;
use crate::progress::{Measure, Progress};
use anyhow::ensure;
use serde_json::Value;
use std::time::Duration;

/// Between two looks.
const PAUSE: Duration = Duration::from_secs(1);

/// Waits until the vendor holds nothing and no gateway may store there. `began` is what its drain was answered; the same
/// is answered as it is then.
pub(super) async fn wait(client: &Client, began: &Value) -> anyhow::Result<Value> {
    let used = |vendor: &Value| vendor["used"].as_u64().unwrap_or_default();
    let name = began["name"].as_str().unwrap_or_default();
    let mut progress = Progress::new(&format!("Draining {name}"), Measure::Bytes(Some(used(began))));
    let mut moved = 0;
    loop {
        match look(client, &began["vendor"]).await {
            Ok(Some((vendor, is_empty))) => {
                ensure!(
                    vendor["plan"] == "drain",
                    "{name} is not being drained any more, its plan is {}: see `ullage admin vendor list --all`",
                    vendor["plan"]
                );
                if is_empty {
                    return Ok(vendor);
                }
                moved = used(began).saturating_sub(used(&vendor));
                progress.noting(moved, vendor["note"].as_str().unwrap_or_default());
            }
            Err(error)
                if !error
                    .downcast_ref::<Refused>()
                    .is_some_and(|it| it.status.is_server_error()) =>
            {
                return Err(error.context(format!(
                    "{name} goes on draining, and the same command waits again"
                )));
            }
            // As while another metadata node takes over.
            Ok(None) | Err(_) => progress.noting(moved, "the store cannot tell now"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// How the vendor does, and whether it is empty.
async fn look(client: &Client, number: &Value) -> anyhow::Result<Option<(Value, bool)>> {
    let is_it = |vendor: &&Value| vendor["vendor"] == *number;
    let vendors = client.get("/v1/vendors", &[]).await?;
    let row = vendors.as_array().into_iter().flatten().find(is_it);
    let is_empty = row.is_some_and(|row| row["room"]["used"] == 0 && row["room"]["leased"] == 0);
    let status = client.get("/v1/status", &[]).await?;
    Ok(list(&status, "vendors")
        .iter()
        .find(is_it)
        .map(|vendor| (vendor.clone(), is_empty)))
}
