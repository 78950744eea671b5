//! The record, stored in a chunk's row, of how the vendors for its copies were selected. From format level 5
//! on.

use crate::ids::VendorId;
use crate::limits::EVALUATED_VENDORS_KEPT;
use crate::rejection::{ChunkReason, Rejection};
use serde::{Deserialize, Serialize};

/// The vendors that were evaluated when copies of a chunk were placed, with the verdict for each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// The target vendor, if this selection was for a move. `None` for the original write, which covers all
    /// of its copies.
    pub moved_to: Option<VendorId>,
    /// The selected vendors, followed by the other candidates; at most [`EVALUATED_VENDORS_KEPT`].
    pub weighed: Vec<EvaluatedVendor>,
    /// The number of remaining vendors for each verdict. Each verdict appears at most once.
    pub others: Vec<(Verdict, u32)>,
}

/// The result of evaluating one vendor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvaluatedVendor {
    pub vendor: VendorId,
    /// Whether the vendor was selected and, if not, why.
    pub verdict: Verdict,
    /// The gateway's score for the vendor, from 0 to 1000. It is 0 if no gateway made the selection.
    pub score: u16,
    /// The measurement behind the verdict; each [`Verdict`] gives its meaning. It is 0 if unknown.
    pub figure: u64,
}

/// The outcome for a vendor in a [`Selection`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Verdict {
    /// The vendor received a copy. The figure is as for [`Verdict::Spare`].
    Selected,
    /// The vendor was eligible, but others were picked at random or had more space. The figure is the time to
    /// store a chunk there in ms or, for a move, the vendor's free bytes.
    Spare,
    /// The vendor was chosen, but did not return a signed receipt.
    Failed,
    /// The vendor was unresponsive or had just failed.
    Offline,
    /// The vendor was too busy.
    Busy,
    /// The vendor was much slower than the others. The figure is the time to store a chunk there in ms.
    Slow,
    /// The vendor exceeded the class's latency limit. The figure is the round-trip time in ms.
    Far,
    /// Another copy is stored in the vendor's zone.
    Zone,
    /// This gateway had no space leased on the vendor, or the vendor had too little space.
    NoSpace,
    /// The vendor exceeded the class's price limit. The figure is its price.
    TooExpensive,
    /// The vendor is not in a region that the class allows.
    Region,
    /// The vendor has no devices of the required device class.
    DeviceClass,
    /// The vendor had too few working devices for the pieces of a chunk. The figure is the number of working
    /// devices.
    Devices,
    /// The vendor's recent availability was too low. The figure is its availability in parts per million.
    Unreliable,
    /// The vendor was being drained or was in maintenance.
    Leaving,
    /// The vendor's owner already had as many copies as the class allows. From format level 7 on.
    Owner,
    /// The vendor was on probation, and either another such vendor had a copy or the class has only one copy.
    /// From format level 7 on.
    Probation,
}

impl Verdict {
    pub const ALL: [Self; 17] = [
        Self::Selected,
        Self::Spare,
        Self::Failed,
        Self::Offline,
        Self::Busy,
        Self::Slow,
        Self::Far,
        Self::Zone,
        Self::NoSpace,
        Self::TooExpensive,
        Self::Region,
        Self::DeviceClass,
        Self::Devices,
        Self::Unreliable,
        Self::Leaving,
        Self::Owner,
        Self::Probation,
    ];

    /// Returns the name used in output.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Selected => "selected",
            Self::Spare => "spare",
            Self::Failed => "failed",
            Self::Offline => "away",
            Self::Busy => "busy",
            Self::Slow => "slow",
            Self::Far => "far",
            Self::Zone => "zone",
            Self::NoSpace => "no-room",
            Self::TooExpensive => "dear",
            Self::Region => "region",
            Self::DeviceClass => "device-class",
            Self::Devices => "devices",
            Self::Unreliable => "unreliable",
            Self::Leaving => "leaving",
            Self::Owner => "owner",
            Self::Probation => "probation",
        }
    }
}

/// Additional information that a gateway submits with a chunk's row, to be stored with it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkNote {
    /// How the chunk's vendors were selected.
    pub selection: Selection,
}

impl Selection {
    /// Rejects a selection that has more entries than may be stored.
    pub fn check(&self) -> Result<(), Rejection> {
        if self.weighed.len() > EVALUATED_VENDORS_KEPT || self.others.len() > Verdict::ALL.len() {
            let (weighed, others) = (self.weighed.len(), self.others.len());
            return Err(ChunkReason::SelectionTooLarge {
                evaluated: weighed,
                others,
            }
            .into());
        }
        Ok(())
    }

    /// Adds `vendors` to the count of unlisted vendors with this verdict.
    pub fn count(&mut self, verdict: Verdict, vendors: u32) {
        match self.others.iter_mut().find(|(known, _)| *known == verdict) {
            Some((_, number)) => *number = number.saturating_add(vendors),
            None if vendors > 0 => self.others.push((verdict, vendors)),
            None => {}
        }
    }

    /// Lists a vendor, or only counts it if the list is full.
    pub fn add(&mut self, evaluated: EvaluatedVendor) {
        if self.weighed.len() < EVALUATED_VENDORS_KEPT {
            self.weighed.push(evaluated);
        } else {
            self.count(evaluated.verdict, 1);
        }
    }
}
