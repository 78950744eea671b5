//! Status, pausing and rate limits of repair and rebalancing.

use crate::api::admin::call::{Call, Handler, handler};
use crate::api::admin::error::{AdminError, Result};
use crate::api::audit::{AUDIT, AuditLine};
use tracing::info;
use ullage_admin_api::moves::{GetRebalance, GetRepair, MoveState, SetRebalance, SetRepair};
use ullage_model::fat::move_controls::{ControlChange, MoveKind};

pub(super) const HANDLERS: &[Handler] = &[
    handler!(GetRepair => repair),
    handler!(SetRepair => set_repair),
    handler!(GetRebalance => rebalance),
    handler!(SetRebalance => set_rebalance),
];

async fn repair(call: &Call, _: GetRepair) -> Result<MoveState> {
    state(call, MoveKind::Repair).await
}

async fn set_repair(call: &Call, request: SetRepair) -> Result<MoveState> {
    apply(call, MoveKind::Repair, request.body.to_change()?).await
}

async fn rebalance(call: &Call, _: GetRebalance) -> Result<MoveState> {
    state(call, MoveKind::Rebalance).await
}

async fn set_rebalance(call: &Call, request: SetRebalance) -> Result<MoveState> {
    apply(call, MoveKind::Rebalance, request.body.to_change()?).await
}

async fn apply(call: &Call, kind: MoveKind, change: ControlChange) -> Result<MoveState> {
    let what = match change {
        ControlChange::Paused(true) => "paused",
        ControlChange::Paused(false) => "resumed",
        ControlChange::Limit(_) => "limit changed",
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, ?change, outcome, "{} {what}", kind.name());
    });
    let changed = async { Ok(call.store.control_moves(kind, change).await?) };
    line.during(changed, |error: &AdminError| error.code).await?;
    state(call, kind).await
}

async fn state(call: &Call, kind: MoveKind) -> Result<MoveState> {
    let control = call.store.move_controls().await?.of(kind);
    let moves = call.store.repair_status().await?.moves;
    Ok(MoveState::new(kind, control, &moves))
}
