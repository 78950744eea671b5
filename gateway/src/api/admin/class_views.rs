//! The admin API's JSON of storage classes.

use super::error::{AdminError, Result};
use serde::{Deserialize, Serialize};
use std::mem::discriminant;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::fat::rows::{Bounds, ClassRow, majority};
use ullage_model::units;

/// A class: `/v1/classes`.
#[derive(Debug, Serialize)]
pub(super) struct Class {
    name: String,
    copies: u32,
    least: u32,
    zones: u32,
    device_class: Option<String>,
    max_price: Option<u64>,
    pieces: u32,
    chunk_bytes: u64,
    /// Regions that copies may lie in; none: any.
    regions: Vec<String>,
    max_latency_ms: Option<u32>,
    /// 0 to 1.
    min_availability: Option<f64>,
    max_copies_per_owner: Option<u32>,
    settings_version: u64,
}

impl From<ClassRow> for Class {
    fn from(row: ClassRow) -> Self {
        Self {
            name: row.name,
            copies: row.copies,
            least: row.least,
            zones: row.zones,
            device_class: row.device_class,
            max_price: row.max_price,
            pieces: row.pieces,
            chunk_bytes: row.chunk_bytes,
            regions: row.bounds.regions,
            max_latency_ms: row.bounds.max_latency_ms,
            min_availability: row.bounds.min_availability.map(units::as_share),
            max_copies_per_owner: row.bounds.max_copies_per_owner,
            settings_version: row.settings_version,
        }
    }
}

/// The rule of a class, as an operator sends it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClassRule {
    copies: u32,
    #[serde(default)]
    least: Option<u32>,
    zones: u32,
    device_class: Option<String>,
    max_price: Option<u64>,
    pieces: u32,
    #[serde(deserialize_with = "units::bytes")]
    chunk_bytes: u64,
    #[serde(default)]
    regions: Option<Vec<String>>,
    #[serde(default, deserialize_with = "units::milliseconds")]
    max_latency_ms: Option<u64>,
    #[serde(default, deserialize_with = "units::share")]
    min_availability: Option<u32>,
    /// `null` removes the limit. Without the field the stored limit stays, because older clients do not know it.
    #[serde(default)]
    max_copies_per_owner: OwnerLimit,
}

/// The field `max_copies_per_owner` of a [`ClassRule`].
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(from = "Option<u32>")]
enum OwnerLimit {
    #[default]
    Absent,
    Given(Option<u32>),
}

impl From<Option<u32>> for OwnerLimit {
    fn from(most: Option<u32>) -> Self {
        Self::Given(most)
    }
}

impl ClassRule {
    pub(super) fn has_owner_limit(&self) -> bool {
        matches!(self.max_copies_per_owner, OwnerLimit::Given(_))
    }

    pub(super) fn says_least(&self) -> bool {
        self.least.is_some()
    }

    pub(super) fn named(self, name: String) -> ClassRow {
        ClassRow {
            name,
            copies: self.copies,
            least: self.least.unwrap_or_else(|| majority(self.copies)),
            zones: self.zones,
            device_class: self.device_class,
            max_price: self.max_price,
            chunk_bytes: self.chunk_bytes,
            pieces: self.pieces,
            settings_version: 0,
            bounds: Bounds {
                regions: self.regions.unwrap_or_default(),
                max_latency_ms: self.max_latency_ms.map(|ms| ms.try_into().unwrap_or(u32::MAX)),
                min_availability: self.min_availability,
                max_copies_per_owner: match self.max_copies_per_owner {
                    OwnerLimit::Given(most) => most,
                    OwnerLimit::Absent => None,
                },
            },
        }
    }
}

/// The response to `DELETE /v1/classes/{}`.
#[derive(Debug, Serialize)]
pub(super) struct ClassDeleted {
    pub(super) name: String,
    /// `false` while the search for uses of the class continues: repeat the request.
    pub(super) deleted: bool,
}

/// The document of `POST /v1/classes/{}`: the fields of a [`ClassRule`] that change.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ClassUpdate {
    copies: Option<u32>,
    least: Option<u32>,
    zones: Option<u32>,
    device_class: Option<String>,
    max_price: Option<u64>,
    pieces: Option<u32>,
    #[serde(deserialize_with = "units::bytes")]
    chunk_bytes: Option<u64>,
    regions: Option<Vec<String>>,
    #[serde(deserialize_with = "units::milliseconds")]
    max_latency_ms: Option<u64>,
    #[serde(deserialize_with = "units::share")]
    min_availability: Option<u32>,
    max_copies_per_owner: Option<u32>,
    /// The names of fields that return to their defaults.
    clear: Vec<String>,
}

impl ClassUpdate {
    pub(super) fn changes(self) -> Result<Vec<ClassChange>> {
        let latency = self.max_latency_ms.map(|ms| ms.try_into().unwrap_or(u32::MAX));
        let named = [
            self.copies.map(ClassChange::Copies),
            self.least.map(Some).map(ClassChange::Least),
            self.zones.map(ClassChange::Zones),
            self.device_class.map(Some).map(ClassChange::DeviceClass),
            self.max_price.map(Some).map(ClassChange::MaxPrice),
            self.pieces.map(ClassChange::Pieces),
            self.chunk_bytes.map(ClassChange::ChunkBytes),
            self.regions.map(ClassChange::Regions),
            latency.map(Some).map(ClassChange::MaxLatencyMs),
            self.min_availability.map(Some).map(ClassChange::MinAvailability),
            self.max_copies_per_owner
                .map(Some)
                .map(ClassChange::MaxCopiesPerOwner),
        ];
        let mut changes: Vec<ClassChange> = named.into_iter().flatten().collect();
        for field in &self.clear {
            let change = match field.as_str() {
                "least" => ClassChange::Least(None),
                "zones" => ClassChange::Zones(0),
                "device_class" => ClassChange::DeviceClass(None),
                "max_price" => ClassChange::MaxPrice(None),
                "regions" => ClassChange::Regions(Vec::new()),
                "max_latency_ms" => ClassChange::MaxLatencyMs(None),
                "min_availability" => ClassChange::MinAvailability(None),
                "max_copies_per_owner" => ClassChange::MaxCopiesPerOwner(None),
                _ => {
                    return Err(AdminError::invalid(format!(
                        "{field:?} is not a constraint that can be cleared"
                    )));
                }
            };
            if changes.iter().any(|it| discriminant(it) == discriminant(&change)) {
                return Err(AdminError::invalid(format!(
                    "{field} is named twice: either set it or clear it"
                )));
            }
            changes.push(change);
        }
        if changes.is_empty() {
            return Err(AdminError::invalid(
                "nothing to update: name at least one setting of the class",
            ));
        }
        Ok(changes)
    }
}
