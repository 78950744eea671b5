//! The progress of the check that follows a restore or recovery.
//!
//! First every vendor reports the copies that it lacks. Only then is it known which chunks have none, so the vendors
//! with quarantined copies search those once more. Last, a gateway recovers the chunks that were found in another
//! layout. A new leader starts again at the first stage, which takes one heartbeat if the vendors have passed it.

use super::leadership::Leadership;
pub(crate) use ullage_metad_health::facts::RestoreStage;
use ullage_model::fat::query::{self, VendorWithSpace};
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::store::{Read, StoreError};

impl Leadership {
    /// Returns the vendors that have not reported their losses yet, or have not completed `search`.
    pub(crate) fn unchecked_vendors<'a>(
        &self,
        rows: &dyn Read,
        vendors: &'a [VendorWithSpace],
        search: Option<u64>,
    ) -> Result<Vec<&'a VendorRow>, StoreError> {
        let epoch = query::incarnation(rows)?.epoch;
        let mut unchecked = Vec::new();
        for (row, spaces) in vendors {
            let plan = query::vendor_plan(rows, row.vendor)?;
            let is_checked = if plan.declared_lost || row.state == VendorState::Revoked {
                // Its copies count until the scan has reached them.
                plan.scan.is_none()
            } else if search.is_none() && spaces.iter().all(|(_, space)| space.used == 0) {
                true
            } else {
                self.soft.last_heartbeat(row.vendor).is_some_and(|report| {
                    let must_search = search.is_some() && report.quarantined.copies > 0;
                    report.compared == epoch && (!must_search || report.searched == search)
                })
            };
            if !is_checked {
                unchecked.push(row);
            }
        }
        Ok(unchecked)
    }
}
