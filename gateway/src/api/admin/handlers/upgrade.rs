//! Upgrade progress: the cluster's current format level, and the highest level that all metadata nodes
//! support.

use crate::api::admin::call::{Call, Handler, handler};
use crate::api::admin::error::{AdminError, Result};
use crate::api::audit::{AUDIT, AuditLine};
use http::StatusCode;
use tracing::info;
use ullage_admin_api::upgrade::{FinalizeUpgrade, GetUpgrade, Upgrade};
use ullage_protocol::members::MembersRequest;

/// If a metadata node has been unresponsive for longer than this, the release that it runs is treated as
/// unknown.
const UNRESPONSIVE_AFTER_MS: u64 = 10_000;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(GetUpgrade => status),
    handler!(FinalizeUpgrade => finalize),
];

async fn status(call: &Call, _: GetUpgrade) -> Result<Upgrade> {
    Ok(call.store.members(MembersRequest::List).await?.into())
}

async fn finalize(call: &Call, _: FinalizeUpgrade) -> Result<Upgrade> {
    let members = call.store.members(MembersRequest::List).await?;
    let unresponsive = members.members.iter();
    let unresponsive = unresponsive.filter(|member| {
        member
            .silent_ms
            .is_none_or(|unresponsive| unresponsive > UNRESPONSIVE_AFTER_MS)
    });
    let unresponsive: Vec<String> = unresponsive.map(|member| member.address.clone()).collect();
    let before = Upgrade::from(members);
    if before.known_by_all == before.format_level {
        return Ok(before);
    }
    // An unresponsive node may be down for a rollback to the previous release, which could not run at the
    // higher format level.
    if !unresponsive.is_empty() {
        let message = format!(
            "unresponsive metadata nodes: {}. Start each one with the new release or remove it from the cluster, then finalize again",
            unresponsive.join(", ")
        );
        return Err(AdminError::new(StatusCode::CONFLICT, "NodeSilent", message));
    }
    let to = before.known_by_all;
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, format_level = to, outcome, "upgrade finalization");
    });
    let raised = async {
        call.store.raise_format(to).await?;
        status(call, GetUpgrade {}).await
    };
    line.during(raised, |error: &AdminError| error.code).await
}
