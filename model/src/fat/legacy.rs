//! The earlier layouts of the FAT's rows, with their conversions. They never change, because stored data and released
//! commands use them.

use crate::cluster_time::ClusterTime;
use crate::codec::{extends, follows, versioned};
use crate::fat::rows::{
    ChunkRow, ClassRow, Health, InviteRow, MemberRow, MoveRecord, PlacementConstraints, SalvageSource,
    Selection, SpaceRow, StoredChunk, Terms, majority,
};
use crate::levels::{
    BOUNDS_LEVEL, DELETION_DELAY_LEVEL, DISKS_LEVEL, ERASURE_LEVEL, MEMBERS_LEVEL, NOTES_LEVEL,
    OFF_SITE_LEVEL, REPAIR_LEVEL, RESERVATION_LEVEL, TRUST_LEVEL,
};
use crate::signature::PublicKey;
use serde::{Deserialize, Serialize};

versioned!(
    MemberRow1 as "MemberRow",
    InviteRow1 as "InviteRow",
    SpaceRow1 as "RoomRow",
    ClassRow1 as "ClassRow",
    ChunkRow,
);

/// [`PlacementConstraints`] at format levels 5 and 6.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementConstraints1 {
    pub regions: Vec<String>,
    pub max_latency_ms: Option<u32>,
    pub min_availability: Option<u32>,
}

/// [`ClassRow`] at format levels 5 and 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassRow3 {
    pub name: String,
    pub copies: u32,
    pub write_quorum: u32,
    pub zones: u32,
    pub device_class: Option<String>,
    pub max_price: Option<u64>,
    pub chunk_bytes: u64,
    pub pieces: u32,
    pub settings_version: u64,
    pub bounds: PlacementConstraints1,
}

/// [`ClassRow`] at format level 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassRow2 {
    pub name: String,
    pub copies: u32,
    pub write_quorum: u32,
    pub zones: u32,
    pub device_class: Option<String>,
    pub max_price: Option<u64>,
    pub chunk_bytes: u64,
    pub pieces: u32,
    pub settings_version: u64,
}

/// [`ClassRow`] at format level 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassRow1 {
    pub name: String,
    pub copies: u32,
    pub zones: u32,
    pub device_class: Option<String>,
    pub max_price: Option<u64>,
    pub chunk_bytes: u64,
    pub pieces: u32,
    pub settings_version: u64,
}

extends!(ClassRow1 {
    name, copies, zones, device_class, max_price, chunk_bytes, pieces, settings_version
} by ClassRow2 { write_quorum: majority(copies) });

extends!(ClassRow2 {
    name, copies, write_quorum, zones, device_class, max_price, chunk_bytes, pieces, settings_version
} by ClassRow3 { bounds: PlacementConstraints1::default() });

extends!(PlacementConstraints1 { regions, max_latency_ms, min_availability } by PlacementConstraints { max_copies_per_owner: None });

impl From<ClassRow3> for ClassRow {
    fn from(old: ClassRow3) -> Self {
        Self {
            name: old.name,
            copies: old.copies,
            write_quorum: old.write_quorum,
            zones: old.zones,
            device_class: old.device_class,
            max_price: old.max_price,
            chunk_bytes: old.chunk_bytes,
            pieces: old.pieces,
            settings_version: old.settings_version,
            bounds: old.bounds.into(),
            data_shards: None,
        }
    }
}

impl From<&ClassRow> for ClassRow3 {
    fn from(new: &ClassRow) -> Self {
        Self {
            name: new.name.clone(),
            copies: new.copies,
            write_quorum: new.write_quorum,
            zones: new.zones,
            device_class: new.device_class.clone(),
            max_price: new.max_price,
            chunk_bytes: new.chunk_bytes,
            pieces: new.pieces,
            settings_version: new.settings_version,
            bounds: PlacementConstraints1::from(&new.bounds),
        }
    }
}

impl From<ClassRow2> for ClassRow {
    fn from(old: ClassRow2) -> Self {
        Self::from(ClassRow3::from(old))
    }
}

impl From<&ClassRow> for ClassRow2 {
    fn from(new: &ClassRow) -> Self {
        Self::from(&ClassRow3::from(new))
    }
}

impl From<ClassRow1> for ClassRow {
    fn from(old: ClassRow1) -> Self {
        Self::from(ClassRow2::from(old))
    }
}

impl From<&ClassRow> for ClassRow1 {
    fn from(new: &ClassRow) -> Self {
        Self::from(&ClassRow2::from(new))
    }
}

/// [`StoredChunk`] at format level 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredChunk4 {
    pub row: ChunkRow,
    pub class: String,
    pub health: Health,
    pub moves: Vec<MoveRecord>,
    pub selections: Vec<Selection>,
    pub event: Option<u64>,
    pub unconverted: bool,
    pub salvage: Vec<SalvageSource>,
}

extends!(StoredChunk4 { row, class, health, moves, selections, event, unconverted, salvage } by StoredChunk { margin: None, retained: None });

/// [`StoredChunk`] at format levels 5 and 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredChunk3 {
    pub row: ChunkRow,
    pub class: String,
    pub health: Health,
    pub moves: Vec<MoveRecord>,
    pub selections: Vec<Selection>,
    pub event: Option<u64>,
}

extends!(StoredChunk3 { row, class, health, moves, selections, event } by StoredChunk4 { unconverted: false, salvage: Vec::new() });

/// [`StoredChunk`] at format level 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredChunk2 {
    pub row: ChunkRow,
    pub class: String,
    pub health: Health,
    pub moves: Vec<MoveRecord>,
}

extends!(StoredChunk2 { row, class, health, moves } by StoredChunk3 { selections: Vec::new(), event: None });

impl From<ChunkRow> for StoredChunk2 {
    fn from(row: ChunkRow) -> Self {
        Self {
            row,
            class: String::new(),
            health: Health::Unknown,
            moves: Vec::new(),
        }
    }
}

impl From<&StoredChunk2> for ChunkRow {
    fn from(stored: &StoredChunk2) -> Self {
        stored.row.clone()
    }
}

impl From<ChunkRow> for StoredChunk {
    fn from(row: ChunkRow) -> Self {
        Self::from(StoredChunk4::from(StoredChunk3::from(StoredChunk2::from(row))))
    }
}

/// [`MemberRow`] at format level 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRow1 {
    pub node: u64,
    pub address: String,
    pub issuer: PublicKey,
    pub format_level: u32,
    pub left: Option<ClusterTime>,
}

extends!(MemberRow1 { node, address, issuer, format_level, left } by MemberRow { release: String::new() });
follows!(MemberRow after MemberRow1, level MEMBERS_LEVEL);

/// [`InviteRow`] at format levels 1 to 6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteRow1 {
    pub expires: ClusterTime,
}

/// [`InviteRow`] at format levels 7 and 8.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteRow2 {
    pub expires: ClusterTime,
    pub terms: Terms,
}

extends!(InviteRow1 { expires } by InviteRow2 { terms: Terms::default() });
extends!(InviteRow2 { expires, terms } by InviteRow { is_off_site: false });
follows!(InviteRow2 after InviteRow1, level TRUST_LEVEL);
follows!(InviteRow after InviteRow2, level OFF_SITE_LEVEL);

/// [`SpaceRow`] at format level 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceRow1 {
    pub capacity: u64,
    pub leased: u64,
    pub used: u64,
    pub deleting: u64,
}

extends!(SpaceRow1 { capacity, leased, used, deleting } by SpaceRow2 {
    reserved: 0,
    byte_ms: 0,
    counted_to: ClusterTime(0),
});

/// [`SpaceRow`] at format levels 5 to 7.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceRow2 {
    pub capacity: u64,
    pub leased: u64,
    pub used: u64,
    pub deleting: u64,
    pub reserved: u64,
    pub byte_ms: u128,
    pub counted_to: ClusterTime,
}

extends!(SpaceRow2 { capacity, leased, used, deleting, reserved, byte_ms, counted_to } by SpaceRow { retained: 0 });

impl From<SpaceRow1> for SpaceRow {
    fn from(old: SpaceRow1) -> Self {
        Self::from(SpaceRow2::from(old))
    }
}

follows!(SpaceRow2 after SpaceRow1, level RESERVATION_LEVEL);
follows!(SpaceRow after SpaceRow2, level DELETION_DELAY_LEVEL);
follows!(ClassRow2 after ClassRow1, level REPAIR_LEVEL);
follows!(ClassRow3 after ClassRow2, level BOUNDS_LEVEL);
follows!(ClassRow after ClassRow3, level ERASURE_LEVEL);
follows!(StoredChunk2 after ChunkRow, level REPAIR_LEVEL);
follows!(StoredChunk3 after StoredChunk2, level NOTES_LEVEL);
follows!(StoredChunk4 after StoredChunk3, level ERASURE_LEVEL);
follows!(StoredChunk after StoredChunk4, level DISKS_LEVEL);
