//! Storage classes: the rules by which chunks are placed.

use crate::error::InvalidRequest;
use crate::redundancy::Redundancy;
use crate::route::routes;
use serde::{Deserialize, Deserializer, Serialize};
use std::mem::discriminant;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::fat::rows::{ClassRow, PlacementConstraints};
use ullage_model::units;

routes! {
    /// Lists all storage classes.
    ListClasses = GET "/v1/classes", Read -> Vec<Class>;

    /// Creates a storage class or replaces its rule.
    SetClass = PUT "/v1/classes/{}", Root, path(name: String), body(ClassRule = json) -> Class;

    /// Changes some settings of a storage class.
    UpdateClass = POST "/v1/classes/{}", Root, path(name: String), body(ClassUpdate = json) -> Class;

    /// Deletes an unused storage class. Repeat the request until `deleted` is true.
    DeleteClass = DELETE "/v1/classes/{}", Root, path(name: String) -> DeletedClass;
}

/// A storage class.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Class {
    /// The name that S3 clients specify as the storage class.
    pub name: String,
    /// The replication factor. For an erasure-coded class, the total number of shards.
    pub copies: u32,
    /// The number of data shards. Absent for a replicated class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_shards: Option<u32>,
    /// The number of parity shards. Absent for a replicated class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parity_shards: Option<u32>,
    /// The narrower layout that large objects get because there are too few vendors or zones. Present only in the list of
    /// classes, and only for such an erasure-coded class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_as: Option<WrittenLayout>,
    /// The write quorum, in copies or shards.
    pub least: u32,
    /// The minimum number of zones that the copies span.
    pub zones: u32,
    /// The required device class, or null for any.
    pub device_class: Option<String>,
    /// The maximum vendor price, in millionths of the cluster's currency per GiB-month.
    pub max_price: Option<u64>,
    /// The minimum number of pieces into which a vendor splits a chunk.
    pub pieces: u32,
    /// The plaintext size of a chunk in bytes.
    pub chunk_bytes: u64,
    /// The allowed regions. An empty list allows all.
    pub regions: Vec<String>,
    /// The maximum round-trip time from the writing gateway to a vendor, in milliseconds.
    pub max_latency_ms: Option<u32>,
    /// The minimum recent availability of a vendor, from 0 to 1.
    pub min_availability: Option<f64>,
    /// The maximum number of copies of a chunk on vendors with the same owner. Gateways without this feature
    /// omit the field.
    #[serde(deserialize_with = "crate::parse::present")]
    #[cfg_attr(test, schemars(with = "Option<u32>"))]
    pub max_copies_per_owner: Option<Option<u32>>,
    /// Its chunks get one more copy at a friend. Absent if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub off_site: bool,
    /// A number that increases with each change of the class.
    pub settings_version: u64,
}

/// The layout in which chunks are really stored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct WrittenLayout {
    /// The number of data shards. 1 means whole copies.
    pub data_shards: u32,
    /// The number of parity shards, or of further copies.
    pub parity_shards: u32,
}

impl Class {
    /// Returns the layout that new chunks get on the present vendors.
    #[must_use]
    pub fn written_redundancy(&self) -> Redundancy {
        match self
            .written_as
            .as_ref()
            .map(|it| (it.data_shards, it.parity_shards))
        {
            None => self.redundancy(),
            Some((..2, parity)) => Redundancy::Copies(parity.saturating_add(1)),
            Some((data, parity)) => Redundancy::Shards { data, parity },
        }
    }

    /// Returns the layout of the class's chunks.
    #[must_use]
    pub fn redundancy(&self) -> Redundancy {
        match (self.data_shards, self.parity_shards) {
            (Some(data), Some(parity)) => Redundancy::Shards { data, parity },
            _ => Redundancy::Copies(self.copies),
        }
    }
}

impl From<ClassRow> for Class {
    fn from(row: ClassRow) -> Self {
        Self {
            data_shards: row.data_shards,
            parity_shards: Redundancy::of(&row).parity_shards(),
            written_as: None,
            off_site: false,
            name: row.name,
            copies: row.copies,
            least: row.write_quorum,
            zones: row.zones,
            device_class: row.device_class,
            max_price: row.max_price,
            pieces: row.pieces,
            chunk_bytes: row.chunk_bytes,
            regions: row.bounds.regions,
            max_latency_ms: row.bounds.max_latency_ms,
            min_availability: row.bounds.min_availability.map(units::as_share),
            max_copies_per_owner: Some(row.bounds.max_copies_per_owner),
            settings_version: row.settings_version,
        }
    }
}

/// The complete rule of a storage class.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ClassRule {
    /// The replication factor. A rule has either this field, or `data_shards` and `parity_shards`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<u32>,
    /// The number of data shards of an erasure-coded class, at least 2. Requires `parity_shards`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_shards: Option<u32>,
    /// The number of parity shards of an erasure-coded class, at least 1. Requires `data_shards`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parity_shards: Option<u32>,
    /// The write quorum. The default is more than half of `copies`, or the data shards plus half of the parity shards,
    /// rounded up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub least: Option<u32>,
    /// The minimum number of zones that the copies span.
    pub zones: u32,
    /// The required device class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device_class: Option<String>,
    /// The maximum vendor price, in millionths of the cluster's currency per GiB-month.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_price: Option<u64>,
    /// The minimum number of pieces into which a vendor splits a chunk.
    pub pieces: u32,
    /// The plaintext size of a chunk in bytes.
    #[serde(deserialize_with = "units::bytes")]
    #[cfg_attr(test, schemars(with = "crate::contract_tests::Quantity"))]
    pub chunk_bytes: u64,
    /// The allowed regions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub regions: Option<Vec<String>>,
    /// The maximum round-trip time from the writing gateway to a vendor, in milliseconds.
    #[serde(
        default,
        deserialize_with = "units::milliseconds",
        skip_serializing_if = "Option::is_none"
    )]
    #[cfg_attr(test, schemars(with = "Option<crate::contract_tests::Quantity>"))]
    pub max_latency_ms: Option<u64>,
    /// The minimum recent availability of a vendor, from 0 to 1.
    #[serde(default, deserialize_with = "share", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::contract_tests::Share>"))]
    pub min_availability: Option<f64>,
    /// The maximum number of copies of a chunk on vendors with the same owner. Null removes the limit, and
    /// omitting the field keeps it.
    #[serde(
        default,
        deserialize_with = "crate::parse::present",
        skip_serializing_if = "Option::is_none"
    )]
    #[cfg_attr(test, schemars(with = "Option<u32>"))]
    pub max_copies_per_owner: Option<Option<u32>>,
}

impl ClassRule {
    /// Returns the row of a class with this rule.
    ///
    /// Fails unless the rule specifies either copies or a valid number of shards.
    pub fn into_row(self, name: String) -> Result<ClassRow, InvalidRequest> {
        let Some(redundancy) = Redundancy::from_settings(self.copies, self.data_shards, self.parity_shards)?
        else {
            return Err(InvalidRequest(
                "missing field `copies`: specify it, or `data_shards` and `parity_shards`".to_owned(),
            ));
        };
        Ok(ClassRow {
            name,
            copies: redundancy.vendors(),
            data_shards: redundancy.data_shards(),
            write_quorum: self.least.unwrap_or_else(|| redundancy.default_write_quorum()),
            zones: self.zones,
            device_class: self.device_class,
            max_price: self.max_price,
            chunk_bytes: self.chunk_bytes,
            pieces: self.pieces,
            settings_version: 0,
            bounds: PlacementConstraints {
                regions: self.regions.unwrap_or_default(),
                max_latency_ms: self.max_latency_ms.map(saturated),
                min_availability: self.min_availability.and_then(parts_per_million),
                max_copies_per_owner: self.max_copies_per_owner.flatten(),
            },
        })
    }
}

/// The settings of a storage class to change. The others keep their values.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct ClassUpdate {
    /// The replication factor. It makes an erasure-coded class replicated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<u32>,
    /// The number of data shards of an erasure-coded class, at least 2. Requires `parity_shards`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_shards: Option<u32>,
    /// The number of parity shards of an erasure-coded class, at least 1. Requires `data_shards`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parity_shards: Option<u32>,
    /// The write quorum. If it is omitted, a change to, from or between erasure-coded layouts resets it to its default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub least: Option<u32>,
    /// The minimum number of zones that the copies span.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zones: Option<u32>,
    /// The required device class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device_class: Option<String>,
    /// The maximum vendor price, in millionths of the cluster's currency per GiB-month.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_price: Option<u64>,
    /// The minimum number of pieces into which a vendor splits a chunk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pieces: Option<u32>,
    /// The plaintext size of a chunk in bytes.
    #[serde(deserialize_with = "units::bytes", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::contract_tests::Quantity>"))]
    pub chunk_bytes: Option<u64>,
    /// The allowed regions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub regions: Option<Vec<String>>,
    /// The maximum round-trip time from the writing gateway to a vendor, in milliseconds.
    #[serde(
        deserialize_with = "units::milliseconds",
        skip_serializing_if = "Option::is_none"
    )]
    #[cfg_attr(test, schemars(with = "Option<crate::contract_tests::Quantity>"))]
    pub max_latency_ms: Option<u64>,
    /// The minimum recent availability of a vendor, from 0 to 1.
    #[serde(deserialize_with = "share", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::contract_tests::Share>"))]
    pub min_availability: Option<f64>,
    /// The maximum number of copies of a chunk on vendors with the same owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_copies_per_owner: Option<u32>,
    /// Whether all old and new chunks get one more copy at a friend. `false` deletes those copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub off_site: Option<bool>,
    /// The names of fields to reset to their defaults.
    pub clear: Vec<String>,
}

impl ClassUpdate {
    /// Returns the requested layout, or `None` if the request keeps the present one.
    pub fn redundancy(&self) -> Result<Option<Redundancy>, InvalidRequest> {
        Redundancy::from_settings(self.copies, self.data_shards, self.parity_shards)
    }

    /// Converts the request, except `off_site`, to the model's changes.
    ///
    /// Fails if the request changes nothing, or clears a field that it also sets or that has no default.
    pub fn changes(self) -> Result<Vec<ClassChange>, InvalidRequest> {
        let latency = self.max_latency_ms.map(saturated);
        let availability = self.min_availability.and_then(parts_per_million);
        let layout = self.redundancy()?.map(|redundancy| match redundancy {
            Redundancy::Copies(copies) => ClassChange::Copies(copies),
            Redundancy::Shards { data, parity } => ClassChange::Shards { data, parity },
        });
        let specified = [
            layout,
            self.least.map(Some).map(ClassChange::WriteQuorum),
            self.zones.map(ClassChange::Zones),
            self.device_class.map(Some).map(ClassChange::DeviceClass),
            self.max_price.map(Some).map(ClassChange::MaxPrice),
            self.pieces.map(ClassChange::Pieces),
            self.chunk_bytes.map(ClassChange::ChunkBytes),
            self.regions.map(ClassChange::Regions),
            latency.map(Some).map(ClassChange::MaxLatencyMs),
            availability.map(Some).map(ClassChange::MinAvailability),
            self.max_copies_per_owner
                .map(Some)
                .map(ClassChange::MaxCopiesPerOwner),
        ];
        let mut changes: Vec<ClassChange> = specified.into_iter().flatten().collect();
        for field in &self.clear {
            let change = match field.as_str() {
                "least" => ClassChange::WriteQuorum(None),
                "zones" => ClassChange::Zones(0),
                "device_class" => ClassChange::DeviceClass(None),
                "max_price" => ClassChange::MaxPrice(None),
                "regions" => ClassChange::Regions(Vec::new()),
                "max_latency_ms" => ClassChange::MaxLatencyMs(None),
                "min_availability" => ClassChange::MinAvailability(None),
                "max_copies_per_owner" => ClassChange::MaxCopiesPerOwner(None),
                _ => {
                    return Err(InvalidRequest(format!(
                        "{field:?} is not a constraint that can be cleared"
                    )));
                }
            };
            if changes.iter().any(|it| discriminant(it) == discriminant(&change)) {
                return Err(InvalidRequest(format!(
                    "{field} is specified twice: either set it or clear it"
                )));
            }
            changes.push(change);
        }
        if changes.is_empty() && self.off_site.is_none() {
            return Err(InvalidRequest(
                "nothing to update: specify at least one setting of the class".to_owned(),
            ));
        }
        Ok(changes)
    }
}

/// The progress of a class's deletion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeletedClass {
    /// The class's name.
    pub name: String,
    /// False while the scan for uses of the class continues.
    pub deleted: bool,
}

/// For `deserialize_with`: a number from 0 to 1, or a percentage.
fn share<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    Ok(units::share(deserializer)?.map(units::as_share))
}

/// The inverse of [`units::as_share`]. It parses the decimal digits, because multiplying the float could be off by one.
pub(crate) fn parts_per_million(share: f64) -> Option<u32> {
    units::parse_share(&share.to_string()).ok()
}

pub(crate) fn saturated(milliseconds: u64) -> u32 {
    milliseconds.try_into().unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::{ClassRule, parts_per_million};
    use crate::parse::json;
    use ullage_model::units::{PARTS, as_share};

    #[test]
    fn parses_json_in_utf8_and_utf16_with_byte_order_mark() {
        let text = "\u{feff}{\"copies\": 2, \"zones\": 0, \"pieces\": 1, \"chunk_bytes\": \"4 MiB\"}\r\n";
        let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [
            text.as_bytes().to_vec(),
            utf16,
            text.replace("\"4 MiB\"", "4194304").into(),
        ] {
            let rule = json::<ClassRule>(&saved).and_then(|rule| rule.into_row("COLD".to_owned()));
            assert_eq!(
                rule.ok().map(|row| row.chunk_bytes),
                Some(4 << 20),
                "{saved:02x?}"
            );
        }
        let error = json::<ClassRule>(b"{\"copies\": \"\xfc\"}").unwrap_err();
        assert!(error.0.contains("not UTF-8"), "{error:?}");
    }

    #[test]
    fn availability_round_trips_through_float() {
        for parts in (0..PARTS).step_by(997).chain([1, PARTS - 1, PARTS]) {
            assert_eq!(parts_per_million(as_share(parts)), Some(parts));
        }
    }
}
