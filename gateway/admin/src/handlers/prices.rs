//! Approval of vendors' price increases.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use tracing::info;
use ullage_admin_api::prices::{
    ApprovePrice, ApprovedPrice, GetPriceApproval, PriceApproval, SetPriceApproval,
};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::admin::AdminCommand;
use ullage_model::ids::VendorId;
use ullage_model::rejection::AdminProblem;
use ullage_model::rejection::Rejection;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ApprovePrice => approve),
    handler!(GetPriceApproval => setting),
    handler!(SetPriceApproval => configure),
];

async fn approve(call: &Call, ApprovePrice { vendor, body }: ApprovePrice) -> Result<ApprovedPrice> {
    let price = match body.price {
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
    Ok(ApprovedPrice {
        vendor: vendor.0,
        price,
    })
}

/// Returns the price that a vendor requests, provided that the operator cannot have seen a lower request.
async fn only_requested_price(call: &Call, vendor: VendorId) -> Result<u64> {
    let rejected =
        |rejection: Rejection| AdminError::from(ullage_gateway_core::error::Error::Rejected(rejection));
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

async fn setting(call: &Call, _: GetPriceApproval) -> Result<PriceApproval> {
    call.store.refresh().await?;
    let required = call.store.prices().await?.approval_required;
    Ok(PriceApproval { required })
}

async fn configure(call: &Call, request: SetPriceApproval) -> Result<PriceApproval> {
    let required = request.body.required;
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
