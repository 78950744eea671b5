//! What a class asks of vendors beside their price and devices. From format level 5 on. And what classes were before.

use super::{ClassRow, majority};
use crate::codec::extends;
use serde::{Deserialize, Serialize};

/// Where vendors must be, and how good. Nothing is asked by default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// Regions that copies may lie in, at most `limits::REGIONS_PER_CLASS`; none = any. One that ends in `*` stands for all
    /// that begin so. A jurisdiction is such a list: vendors name their region only.
    pub regions: Vec<String>,
    /// Greatest round trip between the gateway that writes and a vendor, in ms. It bounds where new copies go; those that are
    /// there stay.
    pub max_latency_ms: Option<u32>,
    /// Of a million parts of the last days, for how many a vendor must have been there. As the latency, it bounds where new
    /// copies go.
    pub min_availability: Option<u32>,
    /// The most copies of a chunk at vendors of one owner: see [`crate::fat::trust`]. From format level 7 on.
    pub max_copies_per_owner: Option<u32>,
}

/// [`Bounds`] at format levels 5 and 6.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds1 {
    /// See [`Bounds::regions`].
    pub regions: Vec<String>,
    /// See [`Bounds::max_latency_ms`].
    pub max_latency_ms: Option<u32>,
    /// See [`Bounds::min_availability`].
    pub min_availability: Option<u32>,
}

/// [`ClassRow`] at format levels 5 and 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassRow3 {
    /// See [`ClassRow::name`].
    pub name: String,
    /// See [`ClassRow::copies`].
    pub copies: u32,
    /// See [`ClassRow::least`].
    pub least: u32,
    /// See [`ClassRow::zones`].
    pub zones: u32,
    /// See [`ClassRow::device_class`].
    pub device_class: Option<String>,
    /// See [`ClassRow::max_price`].
    pub max_price: Option<u64>,
    /// See [`ClassRow::chunk_bytes`].
    pub chunk_bytes: u64,
    /// See [`ClassRow::pieces`].
    pub pieces: u32,
    /// See [`ClassRow::settings_version`].
    pub settings_version: u64,
    /// See [`ClassRow::bounds`].
    pub bounds: Bounds1,
}

/// [`ClassRow`] at format level 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassRow2 {
    /// See [`ClassRow::name`].
    pub name: String,
    /// See [`ClassRow::copies`].
    pub copies: u32,
    /// See [`ClassRow::least`].
    pub least: u32,
    /// See [`ClassRow::zones`].
    pub zones: u32,
    /// See [`ClassRow::device_class`].
    pub device_class: Option<String>,
    /// See [`ClassRow::max_price`].
    pub max_price: Option<u64>,
    /// See [`ClassRow::chunk_bytes`].
    pub chunk_bytes: u64,
    /// See [`ClassRow::pieces`].
    pub pieces: u32,
    /// See [`ClassRow::settings_version`].
    pub settings_version: u64,
}

/// [`ClassRow`] at format level 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassRow1 {
    /// See [`ClassRow::name`].
    pub name: String,
    /// See [`ClassRow::copies`].
    pub copies: u32,
    /// See [`ClassRow::zones`].
    pub zones: u32,
    /// See [`ClassRow::device_class`].
    pub device_class: Option<String>,
    /// See [`ClassRow::max_price`].
    pub max_price: Option<u64>,
    /// See [`ClassRow::chunk_bytes`].
    pub chunk_bytes: u64,
    /// See [`ClassRow::pieces`].
    pub pieces: u32,
    /// See [`ClassRow::settings_version`].
    pub settings_version: u64,
}

extends!(ClassRow1 {
    name, copies, zones, device_class, max_price, chunk_bytes, pieces, settings_version
} by ClassRow2 { least: majority(copies) });
extends!(ClassRow2 {
    name, copies, least, zones, device_class, max_price, chunk_bytes, pieces, settings_version
} by ClassRow3 { bounds: Bounds1::default() });
extends!(Bounds1 { regions, max_latency_ms, min_availability } by Bounds { max_copies_per_owner: None });

impl From<ClassRow3> for ClassRow {
    fn from(old: ClassRow3) -> Self {
        Self {
            name: old.name,
            copies: old.copies,
            least: old.least,
            zones: old.zones,
            device_class: old.device_class,
            max_price: old.max_price,
            chunk_bytes: old.chunk_bytes,
            pieces: old.pieces,
            settings_version: old.settings_version,
            bounds: old.bounds.into(),
        }
    }
}

impl From<&ClassRow> for ClassRow3 {
    fn from(new: &ClassRow) -> Self {
        Self {
            name: new.name.clone(),
            copies: new.copies,
            least: new.least,
            zones: new.zones,
            device_class: new.device_class.clone(),
            max_price: new.max_price,
            chunk_bytes: new.chunk_bytes,
            pieces: new.pieces,
            settings_version: new.settings_version,
            bounds: Bounds1::from(&new.bounds),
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
