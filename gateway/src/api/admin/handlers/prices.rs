//! Approval of vendors' price increases.

use super::documents::document;
use crate::api::admin::Call;
use crate::api::admin::error::{AdminError, Result};
use crate::api::audit::{AUDIT, AuditLine};
use serde::{Deserialize, Serialize};
use tracing::info;
use ullage_model::admin::{ADMIN_LEVEL, AdminCommand, AdminProblem};
use ullage_model::ids::VendorId;
use ullage_model::rejection::{Rejection, check_level};

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Approval {
    price: Option<u64>,
}

/// The response to `POST /v1/vendors/{}/approve-price`.
#[derive(Debug, Serialize)]
pub(super) struct Approved {
    vendor: u64,
    price: u64,
}

/// The document of `/v1/price-approval`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PriceApproval {
    required: bool,
}

/// Approves a vendor's price increase.
pub(super) async fn approve(call: &Call, vendor: VendorId) -> Result<Approved> {
    let approval: Approval = match call.document.is_empty() {
        true => Approval::default(),
        false => document(call)?,
    };
    let price = match approval.price {
        Some(price) => price,
        None => only_requested_price(call, vendor).await?,
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, %vendor, price, outcome, "vendor price approval");
    });
    let approved = async {
        Ok(call
            .store
            .administer(AdminCommand::ApprovePrice(vendor, price))
            .await?)
    };
    line.during(approved, |error: &AdminError| error.code).await?;
    Ok(Approved {
        vendor: vendor.0,
        price,
    })
}

/// The price that a vendor requests, provided that the operator cannot have seen a lower request.
async fn only_requested_price(call: &Call, vendor: VendorId) -> Result<u64> {
    let rejected = |rejection: Rejection| AdminError::from(crate::error::Error::Rejected(rejection));
    call.store.refresh().await?;
    check_level(call.store.view().format_level, ADMIN_LEVEL).map_err(rejected)?;
    let increases = call.store.prices().await?.increases;
    match increases.into_iter().find(|row| row.vendor == vendor) {
        None => Err(rejected(Rejection::Admin(AdminProblem::NoPriceIncrease(vendor)))),
        Some(row) if row.raised_again => Err(AdminError::conflict(format!(
            "{vendor} has raised its price more than once, and now requests {0}. Nothing was approved. To approve this price, \
             pass `--price {0}`",
            row.requested
        ))),
        Some(row) => Ok(row.requested),
    }
}

/// Whether increases wait for approval.
pub(super) async fn setting(call: &Call) -> Result<PriceApproval> {
    call.store.refresh().await?;
    let required = call.store.prices().await?.approval_required;
    Ok(PriceApproval { required })
}

/// Configures whether increases wait for approval.
pub(super) async fn configure(call: &Call) -> Result<PriceApproval> {
    let PriceApproval { required } = document(call)?;
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, required, outcome, "price approval setting");
    });
    let changed = async {
        Ok(call
            .store
            .administer(AdminCommand::RequirePriceApproval(required))
            .await?)
    };
    line.during(changed, |error: &AdminError| error.code).await?;
    Ok(PriceApproval { required })
}
