//! Vendors' audit results, assigned owners and probation.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use std::collections::BTreeMap;
use tracing::info;
use ullage_admin_api::trust::{ListAudits, SetOwner, SetProbation, VendorAudits, VendorTrust};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::admin::AdminCommand;
use ullage_model::fat::rows::{StandingRow, VendorState};
use ullage_model::fat::trust::TrustCommand;
use ullage_model::ids::VendorId;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListAudits => audits),
    handler!(SetOwner => set_owner),
    handler!(SetProbation => set_probation),
];

async fn audits(call: &Call, _: ListAudits) -> Result<Vec<VendorAudits>> {
    let standings: BTreeMap<VendorId, StandingRow> =
        call.store.audit_standings().await?.into_iter().collect();
    let vendors = call.store.vendors().await?.into_iter();
    let now = call.store.status().await?.cluster_time;
    let admitted = vendors.filter(|(row, _)| row.state != VendorState::Revoked);
    let audits = admitted.map(|(row, _)| {
        let standing = standings.get(&row.vendor);
        VendorAudits::new(row, standing, now)
    });
    Ok(audits.collect())
}

async fn set_owner(call: &Call, SetOwner { vendor, body }: SetOwner) -> Result<VendorTrust> {
    change(call, vendor, TrustCommand::SetOwner(vendor, body.owner)).await
}

async fn set_probation(call: &Call, SetProbation { vendor, body }: SetProbation) -> Result<VendorTrust> {
    change(call, vendor, TrustCommand::SetProbation(vendor, body.audits)).await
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
    let mut rows = call.store.vendors().await?.into_iter();
    let unknown = || AdminError::not_found(format!("there is no vendor {}", vendor.0));
    let (row, _) = rows.find(|(row, _)| row.vendor == vendor).ok_or_else(unknown)?;
    Ok(VendorTrust::new(&row, &trust))
}
