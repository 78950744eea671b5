//! `ullage admin vendor drain --wait`: polls a vendor until it is empty.

use super::client::{Client, Raw, is_server_error};
use super::vendors::LIST_WITHOUT_PATHS;
use crate::progress::{Measure, Progress};
use anyhow::ensure;
use std::time::Duration;
use ullage_admin_api::repair::{GetRepairOverview, VendorPlanStatus};
use ullage_admin_api::status::GetStatus;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the vendor stores nothing and has no leased space. `initial` is the response to the drain
/// request. Returns the vendor's final status in the same format.
pub(super) async fn wait(
    client: &Client,
    initial: &VendorPlanStatus,
) -> anyhow::Result<Raw<VendorPlanStatus>> {
    let name = &initial.name;
    let mut progress = Progress::new(&format!("Draining {name}"), Measure::Bytes(Some(initial.used)));
    let mut moved = 0;
    loop {
        match poll_vendor(client, initial.vendor).await {
            Ok(Some((vendor, is_empty))) => {
                ensure!(
                    vendor.typed.plan == "drain",
                    "{name} is no longer draining (its plan is {:?}); see `ullage admin vendor list --all`",
                    vendor.typed.plan
                );
                if is_empty {
                    return Ok(vendor);
                }
                moved = initial.used.saturating_sub(vendor.typed.used);
                progress.set_position_with_note(moved, &vendor.typed.note);
            }
            Err(error) if !is_server_error(&error) => {
                return Err(error.context(format!(
                    "stopped waiting, but {name} is still draining; run the same command again to keep waiting"
                )));
            }
            // This happens during a metadata leader failover, for example.
            Ok(None) | Err(_) => progress.set_position_with_note(moved, "status temporarily unavailable"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Fails if the vendors in the JSON array `names` have all current copies of the metadata's backup.
pub(super) async fn check_backup_remains(client: &Client, names: &serde_json::Value) -> anyhow::Result<()> {
    let mut holders = client
        .call(&GetRepairOverview {})
        .await?
        .vendor_backup
        .unwrap_or_default()
        .holders;
    holders.retain(|holder| holder.current);
    let is_named = |name: &str| names.as_array().into_iter().flatten().any(|it| it == name);
    ensure!(
        holders.is_empty() || !holders.iter().all(|holder| is_named(&holder.name)),
        "only these vendors have a current backup of the metadata. Run `ullage admin vendor drain NAME --wait` for each of them"
    );
    Ok(())
}

/// Returns the vendor's status, and whether it is empty.
async fn poll_vendor(client: &Client, number: u64) -> anyhow::Result<Option<(Raw<VendorPlanStatus>, bool)>> {
    let vendors = client.call(&LIST_WITHOUT_PATHS).await?;
    let row = vendors.iter().find(|row| row.vendor == number);
    let is_empty = row.is_some_and(|row| row.room.used == 0 && row.room.leased == 0);
    let Raw { typed, json } = client.call_raw(&GetStatus {}).await?;
    let backup = typed.upkeep.as_ref().and_then(|it| it.vendor_backup.as_ref());
    let holds_backup = backup.is_some_and(|it| it.holders.iter().any(|holder| holder.vendor == number));
    let vendors = typed
        .upkeep
        .into_iter()
        .flat_map(|repair_status| repair_status.vendors);
    let found = vendors.enumerate().find(|(_, vendor)| vendor.vendor == number);
    Ok(found.map(|(index, typed)| {
        let json = json["vendors"][index].clone();
        (Raw { typed, json }, is_empty && !holds_backup)
    }))
}
