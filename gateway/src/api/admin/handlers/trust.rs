//! Assigning a vendor's owner, and starting or ending its probation.

use super::documents::document;
use crate::api::admin::Call;
use crate::api::admin::error::{AdminError, Result};
use crate::api::audit::{AUDIT, AuditLine};
use serde::{Deserialize, Serialize};
use tracing::info;
use ullage_model::admin::AdminCommand;
use ullage_model::fat::trust::{Probation, TrustCommand};
use ullage_model::ids::VendorId;

/// The document of `POST /v1/vendors/{}/owner`. The field is required; `null` withdraws the assignment.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NewOwner {
    #[serde(deserialize_with = "Option::deserialize")]
    owner: Option<String>,
}

/// The document of `POST /v1/vendors/{}/probation`. The field is required; `null` ends the probation.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NewProbation {
    #[serde(deserialize_with = "Option::deserialize")]
    audits: Option<u32>,
}

/// The response to both.
#[derive(Debug, Serialize)]
pub(super) struct VendorTrust {
    vendor: u64,
    name: String,
    owner: String,
    owner_assigned: bool,
    probation: Option<Probation>,
}

/// Assigns a vendor's owner.
pub(super) async fn set_owner(call: &Call, vendor: VendorId) -> Result<VendorTrust> {
    let NewOwner { owner } = document(call)?;
    change(call, vendor, TrustCommand::SetOwner(vendor, owner)).await
}

/// Starts or ends a vendor's probation.
pub(super) async fn set_probation(call: &Call, vendor: VendorId) -> Result<VendorTrust> {
    let NewProbation { audits } = document(call)?;
    change(call, vendor, TrustCommand::SetProbation(vendor, audits)).await
}

async fn change(call: &Call, vendor: VendorId, change: TrustCommand) -> Result<VendorTrust> {
    let command = AdminCommand::Trust(change.clone());
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, %vendor, ?change, outcome, "vendor trust change");
    });
    let changed = async { Ok(call.store.administer(command).await?) };
    line.during(changed, |error: &AdminError| error.code).await?;
    let all = call.store.vendors_trust().await?;
    let trust = all.iter().find(|(known, _)| *known == vendor);
    let trust = trust.map(|(_, trust)| *trust).unwrap_or_default();
    let view = call.store.view();
    let unknown = || AdminError::not_found(format!("there is no vendor {}", vendor.0));
    let row = &view.vendors.get(&vendor).ok_or_else(unknown)?.row;
    Ok(VendorTrust {
        vendor: vendor.0,
        name: row.name.clone(),
        owner: row.characteristics.owner.clone(),
        owner_assigned: trust.owner_assigned,
        probation: trust.probation,
    })
}
