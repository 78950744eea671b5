//! What would be if …: questions about the FAT that store nothing, and their answers. See [`crate::fat::what_if`].

use crate::fat::rows::{ClassRow, ClassRow3, Verdict};
use crate::ids::VendorId;
use serde::{Deserialize, Serialize};

/// What is supposed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WhatIf {
    /// The class in question, as it would be: made or changed, or as it is.
    pub class: ClassRow,
    /// Plaintext bytes that would be stored in it; 0 = none.
    pub bytes: u64,
    /// Vendors that would be emptied.
    pub without: Vec<VendorId>,
}

/// [`WhatIf`] at format levels 5 and 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WhatIf1 {
    /// See [`WhatIf::class`].
    pub class: ClassRow3,
    /// See [`WhatIf::bytes`].
    pub bytes: u64,
    /// See [`WhatIf::without`].
    pub without: Vec<VendorId>,
}

/// What would come of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WouldBe {
    /// What the class would say of each vendor that is not shut out, with the figure of [`crate::fat::rows::Weighed`];
    /// `None`: it may have copies.
    pub vendors: Vec<(VendorId, Option<(Verdict, u64)>)>,
    /// Where the bytes would lie.
    pub places: Vec<WouldHold>,
    /// Of the plaintext bytes, those that have no room.
    pub short_bytes: u64,
    /// What would be moved.
    pub moves: WouldMove,
}

/// What a vendor would hold of the bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WouldHold {
    /// The vendor.
    pub vendor: VendorId,
    /// On devices of this class.
    pub device_class: String,
    /// Room that its copies take, in bytes.
    pub room: u64,
    /// What that costs for a month of 30 days, in micro-units of the cluster's currency.
    pub month_micro: u128,
}

/// Copies that would have to lie elsewhere, because their vendor is emptied, or the class does not allow it any more. Numbers
/// are estimates unless all were looked at.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WouldMove {
    /// Copies that were looked at.
    pub looked_at: u64,
    /// These were all there are.
    pub all: bool,
    /// Copies that would be made elsewhere.
    pub copies: u64,
    /// Room that these take, in bytes.
    pub bytes: u64,
    /// Room that they would take at each vendor that gets some, in bytes.
    pub to: Vec<(VendorId, u64)>,
    /// Chunks that could not have the copy they need, by what is in the way.
    pub short: Vec<(String, u64)>,
    /// Chunks of which no other copy could be read if the vendors were gone at once.
    pub sole: u64,
}
