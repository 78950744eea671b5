//! Status, pausing and rate limits of repair, rebalancing and conversion.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use tracing::info;
use ullage_admin_api::moves::{
    ConversionState, GetConversion, GetRebalance, GetRepair, MoveState, SetConversion, SetRebalance,
    SetRepair,
};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::fat::move_controls::{ControlChange, MoveKind};

pub(super) const HANDLERS: &[Handler] = &[
    handler!(GetRepair => repair),
    handler!(SetRepair => set_repair),
    handler!(GetRebalance => rebalance),
    handler!(SetRebalance => set_rebalance),
    handler!(GetConversion => conversion),
    handler!(SetConversion => set_conversion),
];

async fn repair(call: &Call, _: GetRepair) -> Result<MoveState> {
    state(call, MoveKind::Repair).await
}

async fn set_repair(call: &Call, request: SetRepair) -> Result<MoveState> {
    apply(call, MoveKind::Repair, request.body.to_change()?).await?;
    state(call, MoveKind::Repair).await
}

async fn rebalance(call: &Call, _: GetRebalance) -> Result<MoveState> {
    state(call, MoveKind::Rebalance).await
}

async fn set_rebalance(call: &Call, request: SetRebalance) -> Result<MoveState> {
    apply(call, MoveKind::Rebalance, request.body.to_change()?).await?;
    state(call, MoveKind::Rebalance).await
}

async fn conversion(call: &Call, _: GetConversion) -> Result<ConversionState> {
    Ok(call.store.conversion().await?.into())
}

async fn set_conversion(call: &Call, request: SetConversion) -> Result<ConversionState> {
    apply(call, MoveKind::Conversion, request.body.to_change()?).await?;
    conversion(call, GetConversion {}).await
}

async fn apply(call: &Call, kind: MoveKind, change: ControlChange) -> Result<()> {
    let what = match change {
        ControlChange::Paused(true) => "paused",
        ControlChange::Paused(false) => "resumed",
        ControlChange::Limit(_) => "limit changed",
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, ?change, outcome, "{} {what}", kind.name());
    });
    let changed = async { Ok(call.store.control_moves(kind, change).await?) };
    line.during(changed, |error: &AdminError| error.code).await
}

async fn state(call: &Call, kind: MoveKind) -> Result<MoveState> {
    let control = call.store.move_controls().await?.of(kind);
    let moves = call.store.repair_status().await?.moves;
    Ok(MoveState::new(kind, control, &moves))
}
