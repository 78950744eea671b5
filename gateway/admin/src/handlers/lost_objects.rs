//! Deletes the object versions whose data is lost, one page of the listing for each request. The listing counts no version as lost
//! while one of its holders is merely offline, so even a forced request keeps those.

use super::fat::after_object;
use super::objects::object_position;
use crate::call::Call;
use crate::error::{AdminError, Result};
use futures::{StreamExt as _, TryStreamExt as _};
use ullage_admin_api::fat::{DeleteLostObjects, ListedObject, ObjectPage};
use ullage_gateway::api::limits::ADMIN_PAGE_OBJECTS;
use ullage_gateway_core::error::Error;
use ullage_model::admin::lost_objects::LostVersion;
use ullage_model::health::Code;
use ullage_model::namespace::objects::UnreadableObject;
use ullage_model::rejection::Rejection;

const DELETIONS_IN_FLIGHT: usize = 32;
/// With one of these findings, the FAT does not show which chunks are lost.
const UNDECIDED: [Code; 3] = [
    Code::RestoreChecking,
    Code::MetadataRolledBack,
    Code::PlacementScanRunning,
];
/// With one of these findings, a lost chunk may return with its vendor or device.
const MAY_RETURN: [Code; 8] = [
    Code::VendorOffline,
    Code::VendorLost,
    Code::VendorUnreachable,
    Code::VendorInMaintenance,
    Code::MachineOffline,
    Code::DiskFailed,
    Code::DiskStarting,
    Code::DeviceFailed,
];

pub(super) async fn delete(call: &Call, request: DeleteLostObjects) -> Result<ObjectPage> {
    let after = after_object(request.after)?;
    let is_first_page = after.is_none();
    let (objects, next) = call.store.unreadable_objects(after, ADMIN_PAGE_OBJECTS).await?;
    if is_first_page || objects.iter().any(|object| object.is_lost) {
        check_losses_are_final(call, request.forced).await?;
    }
    let deletions = futures::stream::iter(objects).map(|object| delete_one(call, object));
    Ok(ObjectPage {
        objects: deletions.buffered(DELETIONS_IN_FLIGHT).try_collect().await?,
        next: next.map(object_position),
    })
}

async fn check_losses_are_final(call: &Call, is_forced: bool) -> Result<()> {
    let findings = call
        .store
        .repair_status()
        .await?
        .health
        .unwrap_or_default()
        .findings;
    let find = |codes: &[Code]| findings.iter().find(|it| codes.iter().any(|code| it.is(*code)));
    if let Some(finding) = find(&UNDECIDED) {
        return Err(AdminError::conflict(format!(
            "it is not known yet which objects are lost: {}. See `ullage admin status`",
            finding.cause
        )));
    }
    match find(&MAY_RETURN) {
        Some(finding) if !is_forced => Err(AdminError::conflict(format!(
            "lost objects may become readable again: {}. Bring it back if you can. With `--force`, the command deletes the objects \
             that have no offline holder, and names the holders of the others",
            finding.cause
        ))),
        _ => Ok(()),
    }
}

async fn delete_one(call: &Call, object: UnreadableObject) -> Result<ListedObject> {
    if !object.is_lost {
        return Ok(object.into());
    }
    let version = LostVersion {
        bucket: object.bucket.clone(),
        key: object.key.clone(),
        version: object.version.version,
        now: call.store.wall(),
    };
    let state = match call.store.delete_lost(version).await {
        Ok(true) => "deleted",
        Ok(false) => "skipped",
        Err(Error::Rejected(Rejection::Lock(_))) => "locked",
        Err(Error::Rejected(Rejection::Import(_))) => "importing",
        Err(error) => return Err(error.into()),
    };
    Ok(ListedObject {
        state: Some(state.to_owned()),
        ..ListedObject::from(object)
    })
}
