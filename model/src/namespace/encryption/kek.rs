//! Rotation of the cluster's key-encryption key (KEK).
//!
//! Two rules keep data readable regardless of timing or failures. First, the KEK changes only while every
//! gateway with a live session holds the new one, and gateways without it are rejected afterwards. Second,
//! each earlier KEK is kept, wrapped by its successor. The current KEK can therefore unwrap every key that
//! was ever wrapped, however far [`super::rewrap`] has progressed.

use super::rewrap::{self, RewrapProgress};
use crate::codec::versioned;
use crate::fat::{self, rows::SessionState};
use crate::ids::{KekId, SessionId};
use crate::limits::MOVER_INSTANCE;
use crate::namespace::bounds;
use crate::namespace::rows::WrappedKey;
use crate::rejection::{EncryptionProblem, FeatureReason};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The maximum number of rotations in a cluster's lifetime: one a month for over 80 years.
const ROTATIONS_MAX: usize = 1000;
/// Each new announcement checks this many stored ones, oldest first, and deletes those of ended sessions.
const ANNOUNCEMENT_CLEANUP_LIMIT: usize = 1024;

/// The key of the [`KekHistory`] in `Column::System`.
const HISTORY: &[u8] = b"Eh";
/// A key prefix in `Column::System`, followed by the session ID. The value is a [`KekAnnouncement`].
const ANNOUNCEMENTS: &[u8] = b"Es";

/// The KEKs of a cluster that has rotated its KEK at least once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KekHistory {
    /// The KEK that gateways must hold and wrap with.
    pub current: KekId,
    /// The earlier KEKs, oldest first, each with its wrapping key wrapped by its successor.
    pub earlier: Vec<(KekId, WrappedKey)>,
}

/// Records that a gateway has loaded a KEK that it does not yet wrap with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KekAnnouncement {
    pub session: SessionId,
    pub kek: KekId,
}

versioned!(KekHistory, KekAnnouncement);

/// Switches the cluster to a new KEK.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchKek {
    /// The outgoing KEK.
    pub from: KekId,
    /// The outgoing KEK's wrapping key, wrapped by the new KEK.
    pub wrapped: WrappedKey,
    /// The new KEK's check value.
    pub check_value: Bytes,
}

/// The state of a KEK rotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KekStatus {
    /// The names of the gateways with live sessions, and the KEK that each has announced.
    pub gateways: Vec<(String, Option<KekId>)>,
    /// The progress of the last rotation, if there was one.
    pub progress: Option<RewrapProgress>,
}

pub(super) fn announce(
    step: &mut Step<'_>,
    session: SessionId,
    next: Option<KekId>,
) -> Result<(), TransitionError> {
    let range = KeyRange::prefix(ANNOUNCEMENTS);
    for (key, row) in step.rows::<KekAnnouncement>(Column::System, &range, ANNOUNCEMENT_CLEANUP_LIMIT)? {
        if !fat::session::is_live(step, row.session)? {
            step.delete(Column::System, key);
        }
    }
    let row = next.map(|kek| KekAnnouncement { session, kek });
    step.put_or_delete(Column::System, announcement(session), row.as_ref());
    Ok(())
}

pub(super) fn switch(step: &mut Step<'_>, switch: &SwitchKek) -> Result<(), TransitionError> {
    bounds::check_wrapped_key(&switch.wrapped)?;
    let current = switch.wrapped.kek;
    if fat::query::keks(step)? != [switch.from] {
        return Err(EncryptionProblem::Overtaken.into());
    }
    let mut earlier = history(step)?.map(|it| it.earlier).unwrap_or_default();
    earlier.push((switch.from, switch.wrapped.clone()));
    if earlier.iter().any(|(kek, _)| *kek == current) {
        return Err(FeatureReason::KekReused { kek: current }.into());
    }
    if earlier.len() > ROTATIONS_MAX {
        return Err(FeatureReason::TooManyRotations { max: ROTATIONS_MAX }.into());
    }
    if let Some((gateway, _)) = gateways(step)?
        .into_iter()
        .find(|(_, announced_kek)| *announced_kek != Some(current))
    {
        return Err(EncryptionProblem::GatewayLacksKek(gateway).into());
    }
    step.delete(Column::System, fat::keys::kek_check(switch.from));
    fat::cluster::check_kek(step, current, &switch.check_value)?;
    step.put(
        Column::System,
        Bytes::from_static(HISTORY),
        &KekHistory { current, earlier },
    );
    rewrap::begin(step, current);
    Ok(())
}

pub(super) fn history(rows: &dyn Read) -> Result<Option<KekHistory>, StoreError> {
    rows.row(Column::System, HISTORY)
}

pub fn status(rows: &dyn Read) -> Result<KekStatus, StoreError> {
    Ok(KekStatus {
        gateways: gateways(rows)?,
        progress: rewrap::progress(rows)?,
    })
}

fn gateways(rows: &dyn Read) -> Result<Vec<(String, Option<KekId>)>, StoreError> {
    let mut found = Vec::new();
    for row in fat::query::sessions(rows)? {
        if row.state == SessionState::Live && row.instance != MOVER_INSTANCE {
            let announced = rows.row::<KekAnnouncement>(Column::System, &announcement(row.session))?;
            found.push((row.gateway, announced.map(|it| it.kek)));
        }
    }
    Ok(found)
}

fn announcement(session: SessionId) -> Bytes {
    [ANNOUNCEMENTS, &session.0.to_be_bytes()].concat().into()
}
