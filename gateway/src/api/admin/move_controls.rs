//! `/v1/repair` and `/v1/rebalance`: the state of these moves, their pause and their rate limit.

use super::Call;
use super::error::{AdminError, Result};
use super::handlers::document;
use crate::api::audit::{AUDIT, AuditLine};
use serde::{Deserialize, Serialize};
use std::num::NonZeroU64;
use tracing::info;
use ullage_model::fat::move_controls::{ControlChange, MoveControl, MoveKind};
use ullage_model::units::parse_bytes;

/// One control, as `/v1/status` shows it too.
#[derive(Debug, Default, Serialize)]
pub(super) struct Control {
    paused: bool,
    /// The limit for the whole cluster; null without one.
    limit_bytes_per_second: Option<NonZeroU64>,
}

impl From<MoveControl> for Control {
    fn from(control: MoveControl) -> Self {
        Self {
            paused: control.paused,
            limit_bytes_per_second: control.limit,
        }
    }
}

/// A control, and the moves that it covers since the current leader was elected.
#[derive(Debug, Default, Serialize)]
pub(super) struct State {
    #[serde(flatten)]
    control: Control,
    in_flight: u64,
    moved_copies: u64,
    moved_bytes: u64,
    failed: u64,
}

/// The body of a change: exactly one of the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    paused: Option<bool>,
    /// Bytes per second such as `50MiB` or `50MiB/s`, or `none`.
    limit: Option<String>,
}

pub(super) async fn show(call: &Call, kind: MoveKind) -> Result<State> {
    let mut state = State {
        control: call.store.move_controls().await?.of(kind).into(),
        ..State::default()
    };
    let moves = call.store.upkeep().await?.moves;
    for done in moves.iter().filter(|done| kind.covers(done.why)) {
        state.in_flight += done.in_flight;
        state.moved_copies += done.copies;
        state.moved_bytes += done.bytes;
        state.failed += done.failed;
    }
    Ok(state)
}

pub(super) async fn change(call: &Call, kind: MoveKind) -> Result<State> {
    let Change { paused, limit } = document(call)?;
    let (change, what) = match (paused, limit) {
        (Some(true), None) => (ControlChange::Paused(true), "paused"),
        (Some(false), None) => (ControlChange::Paused(false), "resumed"),
        (None, Some(limit)) => (ControlChange::Limit(parse_limit(&limit)?), "limit changed"),
        _ => return Err(AdminError::invalid("give either `paused` or `limit`")),
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, ?change, outcome, "{} {what}", kind.name());
    });
    let changed = async { Ok(call.store.control_moves(kind, change).await?) };
    line.during(changed, |error: &AdminError| error.code).await?;
    show(call, kind).await
}

fn parse_limit(text: &str) -> Result<Option<NonZeroU64>> {
    if text == "none" {
        return Ok(None);
    }
    let bytes = parse_bytes(text.strip_suffix("/s").unwrap_or(text)).map_err(|cause| {
        AdminError::invalid(format!(
            "the limit must be a rate such as 50MiB/s, or `none`: {cause}"
        ))
    })?;
    let zero =
        || AdminError::invalid("a limit of 0 is invalid: use `pause` to stop moves, or `none` for no limit");
    NonZeroU64::new(bytes).map(Some).ok_or_else(zero)
}
