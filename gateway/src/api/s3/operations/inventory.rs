//! A bucket's inventory configurations. The reports are generated in [`crate::workers::inventory`].

use super::configurations::{self, Family, by_id};
use super::delivery;
use super::operation::Operation;
use super::operation::Support::Partly;
use crate::api::s3::call::{Body, Call};
use http::StatusCode;
use ullage_model::namespace::reports::ConfigurationKind;
use ullage_s3_protocol::configurations::ConfigurationRequest;
use ullage_s3_protocol::inventory::{Inventory, ROOT};
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = by_id!(
    INVENTORY,
    "InventoryConfiguration",
    "inventory",
    GetInventoryConfiguration,
    PutInventoryConfiguration,
    put,
    Partly(
        "[daily or weekly reports](../using-s3/reports.md#inventories) in CSV or Parquet; ORC returns 501; the caller needs write access to the destination"
    )
);

const INVENTORY: Family = Family {
    kind: ConfigurationKind::Inventory,
    root: ROOT,
    list_root: "ListInventoryConfigurationsResult",
};

async fn put(call: &Call<'_>, body: Body<'_>, request: &ConfigurationRequest) -> Result<Reply> {
    let root = INVENTORY.parse_body(body, request).await?;
    let inventory = Inventory::read(&root)?;
    // A disabled inventory writes nothing, so it can be disabled even if its destination has become unusable.
    if inventory.frequency.is_some() {
        let key = inventory.data_key(&request.bucket, 0);
        let checked = delivery::check(call, &inventory.destination, &key).await;
        checked.map_err(|error| match error.code() {
            ErrorCode::NoSuchBucket => S3Error::new(
                ErrorCode::InvalidS3DestinationBucket,
                format!(
                    "The destination bucket {} does not exist. Create it first.",
                    inventory.destination.bucket
                ),
            ),
            _ => error,
        })?;
    }
    configurations::set(call, request, INVENTORY.kind, Some(&root), inventory.frequency).await?;
    call.shared.reports.inventory_due.notify_one();
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}
