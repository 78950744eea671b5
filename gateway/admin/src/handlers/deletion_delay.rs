//! Shows and sets the deletion delay.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use tracing::info;
use ullage_admin_api::deletion_delay::{DeletionDelay, GetDeletionDelay, SetDeletionDelay};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::fat::retained::DELAY_MS_MAX;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(GetDeletionDelay => show),
    handler!(SetDeletionDelay => set),
];

async fn show(call: &Call, _: GetDeletionDelay) -> Result<DeletionDelay> {
    let summary = call.store.deletion_delay().await?;
    Ok(DeletionDelay::new(&summary, call.store.vendors().await?))
}

async fn set(call: &Call, request: SetDeletionDelay) -> Result<DeletionDelay> {
    let delay_ms = request.body.delay_ms;
    if delay_ms > DELAY_MS_MAX {
        return Err(AdminError::invalid(
            "the deletion delay can be at most 30 days; to keep deleted objects for longer, enable versioning",
        ));
    }
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, delay_ms, outcome, "deletion delay changed");
    });
    let changed = async { Ok(call.store.set_deletion_delay(delay_ms).await?) };
    line.during(changed, |error: &AdminError| error.code).await?;
    show(call, GetDeletionDelay {}).await
}
