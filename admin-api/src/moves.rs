//! Pausing and rate limiting of repair, rebalancing and conversion.

use crate::error::InvalidRequest;
use crate::route::routes;
use serde::{Deserialize, Serialize};
use std::num::NonZeroU64;
use ullage_model::fat::conversion::ConversionPage;
use ullage_model::fat::move_controls::{ControlChange, MoveControl as StoredControl, MoveKind};
use ullage_model::units::parse_byte_rate;
use ullage_protocol::repair::MoveStatistics;

routes! {
    /// Returns the state of repair.
    GetRepair = GET "/v1/repair", Read -> MoveState;

    /// Pauses, resumes or limits repair.
    SetRepair = PUT "/v1/repair", Root, body(MoveChange = json) -> MoveState;

    /// Returns the state of rebalancing.
    GetRebalance = GET "/v1/rebalance", Read -> MoveState;

    /// Pauses, resumes or limits rebalancing.
    SetRebalance = PUT "/v1/rebalance", Root, body(MoveChange = json) -> MoveState;

    /// Returns the progress of converting chunks between whole copies and shards.
    GetConversion = GET "/v1/conversion", Read -> ConversionState;

    /// Pauses, resumes or limits conversion.
    SetConversion = PUT "/v1/conversion", Root, body(MoveChange = json) -> ConversionState;
}

/// The settings and progress of converting chunks to the layout of their class.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ConversionState {
    /// The pause state and the rate limit.
    #[serde(flatten)]
    pub control: MoveControl,
    /// The chunks that are not yet in the layout of their class.
    pub chunks_remaining: u64,
    /// Why the last conversion failed, or null if the last pass over the remaining chunks had no failure.
    pub last_failure: Option<String>,
}

impl From<ConversionPage> for ConversionState {
    fn from(ConversionPage { state, control, .. }: ConversionPage) -> Self {
        Self {
            control: control.into(),
            chunks_remaining: state.queued,
            last_failure: Some(state.failure).filter(|failure| state.queued > 0 && !failure.is_empty()),
        }
    }
}

/// The operator's settings for repair, rebalancing or conversion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MoveControl {
    /// Whether these moves are paused.
    pub paused: bool,
    /// The rate limit for the whole cluster, or null for no limit.
    pub limit_bytes_per_second: Option<u64>,
}

impl From<StoredControl> for MoveControl {
    fn from(control: StoredControl) -> Self {
        Self {
            paused: control.paused,
            limit_bytes_per_second: control.limit.map(NonZeroU64::get),
        }
    }
}

/// The settings of repair or rebalancing, and its moves since the current leader was elected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MoveState {
    /// The pause state and the rate limit.
    #[serde(flatten)]
    pub control: MoveControl,
    /// Moves in progress.
    pub in_flight: u64,
    /// Copies that were moved.
    pub moved_copies: u64,
    /// Bytes that were moved.
    pub moved_bytes: u64,
    /// Moves that failed.
    pub failed: u64,
}

impl MoveState {
    /// Sums the moves that `kind` covers.
    #[must_use]
    pub fn new(kind: MoveKind, control: StoredControl, moves: &[MoveStatistics]) -> Self {
        let mut state = Self {
            control: control.into(),
            ..Self::default()
        };
        for totals in moves.iter().filter(|totals| kind.covers(totals.reason)) {
            state.in_flight += totals.in_flight;
            state.moved_copies += totals.copies;
            state.moved_bytes += totals.bytes;
            state.failed += totals.failed;
        }
        state
    }
}

/// A change to repair, rebalancing or conversion. Exactly one field must be set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct MoveChange {
    /// True pauses the moves, and false resumes them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// A rate such as `50MiB/s`, or `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<String>,
}

impl MoveChange {
    /// Converts the request to the model's change.
    ///
    /// Fails unless exactly one field is set, or if the limit is malformed.
    pub fn to_change(&self) -> Result<ControlChange, InvalidRequest> {
        match (self.paused, &self.limit) {
            (Some(paused), None) => Ok(ControlChange::Paused(paused)),
            (None, Some(limit)) => parse_limit(limit).map(ControlChange::Limit),
            _ => Err(InvalidRequest(
                "specify exactly one of `paused` and `limit`".to_owned(),
            )),
        }
    }
}

/// Parses a rate, or `none`.
pub fn parse_limit(text: &str) -> Result<Option<NonZeroU64>, InvalidRequest> {
    if text == "none" {
        return Ok(None);
    }
    let bytes = parse_byte_rate(text).map_err(|cause| {
        InvalidRequest(format!(
            "the limit must be a rate such as 50MiB/s, or `none`: {cause}"
        ))
    })?;
    let zero = || {
        InvalidRequest(
            "a limit of 0 is invalid: use `none` for no limit. Repair, rebalancing and conversion can be stopped with `pause`".to_owned(),
        )
    };
    NonZeroU64::new(bytes).map(Some).ok_or_else(zero)
}
