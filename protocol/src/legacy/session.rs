//! The earlier layouts of the messages of a gateway's session.

use crate::metad::{RenewSessionReply, RenewSessionRequest, ReserveRequest, VendorInfo, VendorSelection};
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec::{extends, follows, versioned};
use ullage_model::fat::legacy::{ClassRow1, ClassRow2, ClassRow3};
use ullage_model::fat::reservation::NewReservation;
use ullage_model::fat::rows::{ClassRow, InlineRow, LeaseRow};
use ullage_model::fat::site::TrustRules;
use ullage_model::ids::SessionId;
use ullage_model::levels::{BOUNDS_LEVEL, LIMITS_LEVEL, MANY_VENDORS_LEVEL, REPAIR_LEVEL};

versioned!(
    RenewSessionRequest1 as "RenewSessionRequest",
    RenewSessionReply1 as "RenewSessionReply",
    ReserveRequest1 as "ReserveRequest",
);

/// [`RenewSessionRequest`] before format level 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewSessionRequest1 {
    pub session: SessionId,
    pub acknowledged_below: u64,
    pub observed_index: u64,
}

extends!(RenewSessionRequest1 {
    session, acknowledged_below, observed_index
} by RenewSessionRequest { vendors: VendorSelection::All });
follows!(RenewSessionRequest after RenewSessionRequest1, level MANY_VENDORS_LEVEL);

/// [`RenewSessionReply`] at format levels 5 and 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewSessionReply3 {
    pub cluster_time: ClusterTime,
    pub index: u64,
    pub leases: Vec<LeaseRow>,
    pub vendors: Vec<VendorInfo>,
    pub classes: Vec<ClassRow3>,
    pub inline: InlineRow,
    pub format_level: u32,
}

impl From<RenewSessionReply3> for RenewSessionReply {
    fn from(old: RenewSessionReply3) -> Self {
        Self {
            cluster_time: old.cluster_time,
            index: old.index,
            leases: old.leases,
            vendors: old.vendors,
            classes: old.classes.into_iter().map(ClassRow::from).collect(),
            inline: old.inline,
            format_level: old.format_level,
            traffic: Vec::new(),
            trust: TrustRules::default(),
            unconverted: 0,
            is_partial: false,
            revoked: Vec::new(),
        }
    }
}

impl From<&RenewSessionReply> for RenewSessionReply3 {
    fn from(new: &RenewSessionReply) -> Self {
        Self {
            cluster_time: new.cluster_time,
            index: new.index,
            leases: new.leases.clone(),
            vendors: new.vendors.clone(),
            classes: new.classes.iter().map(ClassRow3::from).collect(),
            inline: new.inline.clone(),
            format_level: new.format_level,
        }
    }
}

/// [`RenewSessionReply`] at format level 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewSessionReply2 {
    pub cluster_time: ClusterTime,
    pub index: u64,
    pub leases: Vec<LeaseRow>,
    pub vendors: Vec<VendorInfo>,
    pub classes: Vec<ClassRow2>,
    pub inline: InlineRow,
}

impl From<RenewSessionReply2> for RenewSessionReply3 {
    fn from(old: RenewSessionReply2) -> Self {
        Self {
            cluster_time: old.cluster_time,
            index: old.index,
            leases: old.leases,
            vendors: old.vendors,
            classes: old.classes.into_iter().map(ClassRow3::from).collect(),
            inline: old.inline,
            format_level: 0,
        }
    }
}

impl From<&RenewSessionReply3> for RenewSessionReply2 {
    fn from(new: &RenewSessionReply3) -> Self {
        Self {
            cluster_time: new.cluster_time,
            index: new.index,
            leases: new.leases.clone(),
            vendors: new.vendors.clone(),
            classes: new.classes.iter().map(ClassRow2::from).collect(),
            inline: new.inline.clone(),
        }
    }
}

/// [`RenewSessionReply`] at format level 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewSessionReply1 {
    pub cluster_time: ClusterTime,
    pub index: u64,
    pub leases: Vec<LeaseRow>,
    pub vendors: Vec<VendorInfo>,
    pub classes: Vec<ClassRow1>,
    pub inline: InlineRow,
}

impl From<RenewSessionReply1> for RenewSessionReply2 {
    fn from(old: RenewSessionReply1) -> Self {
        Self {
            cluster_time: old.cluster_time,
            index: old.index,
            leases: old.leases,
            vendors: old.vendors,
            classes: old.classes.into_iter().map(require_all_copies).collect(),
            inline: old.inline,
        }
    }
}

/// A node that does not support the write quorum rejects writes with fewer than all copies.
fn require_all_copies(class: ClassRow1) -> ClassRow2 {
    ClassRow2 {
        write_quorum: class.copies,
        ..ClassRow2::from(class)
    }
}

impl From<&RenewSessionReply2> for RenewSessionReply1 {
    fn from(new: &RenewSessionReply2) -> Self {
        Self {
            cluster_time: new.cluster_time,
            index: new.index,
            leases: new.leases.clone(),
            vendors: new.vendors.clone(),
            classes: new.classes.iter().map(ClassRow1::from).collect(),
            inline: new.inline.clone(),
        }
    }
}

follows!(RenewSessionReply2 after RenewSessionReply1, level REPAIR_LEVEL);
follows!(RenewSessionReply3 after RenewSessionReply2, level BOUNDS_LEVEL);
follows!(RenewSessionReply after RenewSessionReply3, level MANY_VENDORS_LEVEL);

/// [`ReserveRequest`] before format level 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReserveRequest1 {
    session: SessionId,
    sequence: u64,
    new: NewReservation,
}

extends!(ReserveRequest1 { session, sequence, new } by ReserveRequest { by_operator: false });
follows!(ReserveRequest after ReserveRequest1, level LIMITS_LEVEL);
