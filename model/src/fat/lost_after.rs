//! A per-vendor setting that lets a vendor be offline for longer before it is declared lost.
//!
//! Such a vendor goes through the same steps as any other: after the cluster's usual timeout its copies stop
//! counting, and its chunks enter the repair queue. The setting only makes the leader postpone the repair of
//! those chunks that still have two available copies. A chunk on its last copy is therefore never repaired
//! later than it would be without the setting, whichever vendors fail in whichever order.
//!
//! A friend that holds off-site copies is different: its copies keep counting until this timeout has passed.

use crate::cluster_time::ClusterTime;
use crate::codec::versioned;
use crate::fat::rows::{VendorPlan, VendorRow, VendorState};
use crate::fat::{off_site, vendor};
use crate::ids::VendorId;
use crate::levels::LOST_AFTER_LEVEL;
use crate::rejection::{VendorReason, check_level};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The maximum setting: 30 days.
pub const LOST_AFTER_MS_MAX: u64 = 30 * 24 * 3_600_000;

/// A vendor's setting. Without this row, the cluster's timeout applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostAfterRow {
    /// How long the vendor may be offline, in ms of cluster time.
    pub offline_ms: u64,
}

versioned!(LostAfterRow);

/// When a vendor with its own setting is declared lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostAfter {
    /// The time that applies, in ms: the setting, or the cluster's timeout if that is longer.
    pub offline_ms: u64,
    /// Set while the vendor is dead and is still expected back: the time until it is declared lost, in ms.
    pub remaining_ms: Option<u64>,
}

/// The leader's timeouts for all vendors, in ms since a vendor's last heartbeat.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// After this time the vendor is dead.
    pub dead_ms: u64,
    /// After this time its copies stop counting.
    pub declare_lost_ms: u64,
}

impl Timeouts {
    /// Returns the time until a dead vendor has been offline for `offline_ms`, or `None` if it is not dead or
    /// that time has passed.
    #[must_use]
    pub fn remaining_ms(self, plan: &VendorPlan, offline_ms: u64, now: ClusterTime) -> Option<u64> {
        let elapsed = now.since(plan.silent?).saturating_add(self.dead_ms);
        offline_ms.checked_sub(elapsed).filter(|left| *left > 0)
    }
}

/// `Column::Vendors`: `L`, then the vendor's id.
fn key(vendor: VendorId) -> Bytes {
    Bytes::from([b"L".as_slice(), &vendor.0.to_be_bytes()].concat())
}

/// Returns the vendor's setting if it has one, as every friend does. A vendor that is being drained is not expected back.
pub fn get(
    rows: &dyn Read,
    (row, plan): (&VendorRow, &VendorPlan),
    timeouts: Timeouts,
    now: ClusterTime,
) -> Result<Option<LostAfter>, StoreError> {
    let setting: Option<LostAfterRow> = rows.row(Column::Vendors, &key(row.vendor))?;
    let default = row
        .characteristics
        .is_off_site()
        .then_some(off_site::LOST_AFTER_MS);
    Ok(setting
        .map(|setting| setting.offline_ms)
        .or(default)
        .map(|offline_ms| {
            let offline_ms = offline_ms.max(timeouts.declare_lost_ms);
            let is_expected = row.state == VendorState::Dead && plan.drain.is_none();
            LostAfter {
                offline_ms,
                remaining_ms: timeouts
                    .remaining_ms(plan, offline_ms, now)
                    .filter(|_| is_expected),
            }
        }))
}

pub(super) fn is_set(rows: &dyn Read, vendor: VendorId) -> Result<bool, StoreError> {
    Ok(rows.get(Column::Vendors, &key(vendor))?.is_some())
}

/// Sets the vendor's timeout. 0 reverts to the cluster's timeout. Idempotent.
pub(crate) fn set(step: &mut Step<'_>, id: VendorId, offline_ms: u64) -> Result<Reply, TransitionError> {
    check_level(step.level, LOST_AFTER_LEVEL)?;
    vendor::require_admitted(step, id)?;
    match offline_ms {
        0 => step.delete(Column::Vendors, key(id)),
        1..=LOST_AFTER_MS_MAX => step.put(Column::Vendors, key(id), &LostAfterRow { offline_ms }),
        _ => {
            return Err(VendorReason::LostAfterTooLong.into());
        }
    }
    Ok(Reply::Done)
}
