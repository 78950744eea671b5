//! Estimates the effect of storing more data, changing a class or removing vendors. Nothing is changed.

mod layout;

pub use layout::{EstimatedConversion, EstimatedLayout};

use crate::classes::{parts_per_million, saturated};
use crate::error::InvalidRequest;
use crate::parse;
use crate::route::routes;
use crate::verdicts::{describe_exclusion, describe_rule};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::fat::capacity::full_chunk_rule;
use ullage_model::fat::rows::{ClassRow, PlacementConstraints, VendorRow, default_write_quorum};
use ullage_model::fat::what_if::{LayoutEffects, PredictedMoves, WhatIf, WhatIfResult};
use ullage_model::ids::VendorId;
use ullage_model::limits::CHUNK_BYTES_DEFAULT;
use ullage_model::units::{format_bytes, money, parse_byte_rate, parse_bytes};

const NO_MOVES: &str = "No copy would have to be moved.";

routes! {
    /// Estimates the placement, cost and moves that a change would cause. Nothing is changed.
    GetWhatIf = GET "/v1/fat/what-if", Read, query(
        /// The storage class, `STANDARD` by default. A class that does not exist needs `copies` or shards.
        class: Option<String> = not_empty,
        /// The size of the data to store, such as `10TiB`.
        bytes: Option<String> = not_empty,
        /// The names or IDs of vendors to remove, separated by commas.
        without: Option<String> = not_empty,
        /// The bytes per second at which copies move, such as `50MB`. The default is the measured rate.
        rate: Option<String> = not_empty,
        /// Overrides the class's number of copies.
        copies: Option<u32> = number,
        /// Assumes erasure coding with this many data shards. Requires `parity_shards`, and excludes `copies`.
        data_shards: Option<u32> = number,
        /// Assumes erasure coding with this many parity shards. Requires `data_shards`.
        parity_shards: Option<u32> = number,
        /// Overrides the class's minimum number of zones.
        zones: Option<u32> = number,
        /// Overrides the class's maximum price.
        max_price: Option<u64> = number,
        /// Overrides the class's device class.
        device_class: Option<String> = not_empty,
        /// Overrides the class's regions, separated by commas.
        regions: Option<String> = not_empty,
        /// Overrides the class's maximum round-trip time, in milliseconds.
        max_latency_ms: Option<u64> = milliseconds,
        /// Overrides the class's minimum availability, from 0 to 1.
        min_availability: Option<f64> = share,
        /// Overrides the class's limit on copies per owner.
        max_copies_per_owner: Option<u32> = number,
    ) -> Estimate;
}

impl GetWhatIf {
    /// Returns `bytes` and `rate` as numbers. Fails if either is malformed.
    pub fn sizes(&self) -> Result<(u64, Option<u64>), InvalidRequest> {
        let bytes = parse::with("bytes", self.bytes.as_deref(), parse_bytes)?;
        let rate = parse::with("rate", self.rate.as_deref(), parse_byte_rate)?;
        Ok((bytes.unwrap_or(0), rate))
    }

    /// Fails if the request specifies only one kind of shards, or both shards and copies.
    pub fn check_layout(&self) -> Result<(), InvalidRequest> {
        match (self.copies, self.data_shards, self.parity_shards) {
            (_, None, None) | (None, Some(_), Some(_)) => Ok(()),
            _ => Err(InvalidRequest(
                "specify either copies, or both data_shards and parity_shards".to_owned(),
            )),
        }
    }

    /// Returns the requested `copies` and `data_shards` of the class's row, if the request overrides them.
    fn layout(&self) -> Option<(u32, Option<u32>)> {
        let shards = self.data_shards.zip(self.parity_shards);
        let coded = shards.map(|(data, parity)| (data.saturating_add(parity), Some(data)));
        coded.or(self.copies.map(|copies| (copies, None)))
    }

    /// Returns the class to assume if none has this name, or `None` if the request specifies neither copies nor
    /// shards.
    #[must_use]
    pub fn new_class(&self, name: &str) -> Option<ClassRow> {
        self.layout().map(|(copies, data_shards)| ClassRow {
            name: name.to_owned(),
            copies,
            data_shards,
            write_quorum: default_write_quorum(copies, data_shards),
            zones: 0,
            device_class: None,
            max_price: None,
            chunk_bytes: CHUNK_BYTES_DEFAULT,
            pieces: 1,
            settings_version: 0,
            bounds: PlacementConstraints::default(),
        })
    }

    /// Returns `class` with the request's overrides.
    #[must_use]
    pub fn apply_to(&self, mut class: ClassRow) -> ClassRow {
        let current = (class.copies, class.data_shards);
        if let Some((copies, data_shards)) = self.layout().filter(|layout| *layout != current) {
            (class.copies, class.data_shards) = (copies, data_shards);
            class.write_quorum = default_write_quorum(copies, data_shards);
            class.zones = class.zones.min(copies);
        }
        class.zones = self.zones.unwrap_or(class.zones);
        class.max_price = self.max_price.or(class.max_price);
        class.device_class = self.device_class.clone().or(class.device_class);
        let bounds = &mut class.bounds;
        if let Some(regions) = &self.regions {
            bounds.regions = regions
                .split(',')
                .map(|region| region.trim().to_owned())
                .collect();
        }
        bounds.max_latency_ms = self.max_latency_ms.map(saturated).or(bounds.max_latency_ms);
        bounds.min_availability = self
            .min_availability
            .and_then(parts_per_million)
            .or(bounds.min_availability);
        bounds.max_copies_per_owner = self.max_copies_per_owner.or(bounds.max_copies_per_owner);
        class
    }
}

/// The estimated effect of a change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Estimate {
    /// The estimate as human-readable sentences.
    pub summary: Vec<String>,
    /// The storage class.
    pub class: String,
    /// The size of the data to store, in bytes.
    pub bytes: u64,
    /// The part of `bytes` for which there is no space.
    pub short_bytes: u64,
    /// The disk space that all copies would occupy, in bytes.
    pub room: u64,
    /// Their cost for 30 days, in millionths of the cluster's currency.
    pub month_micro: u64,
    /// All vendors, with what they would store or why they are not eligible.
    pub vendors: Vec<EstimatedVendor>,
    /// The moves of existing copies that the change would cause.
    pub moves: EstimatedMoves,
    /// Usable space, fault tolerance, repair traffic and conversion.
    pub layout: Option<EstimatedLayout>,
}

/// The estimated effect of a change on one vendor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EstimatedVendor {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// Its region.
    pub region: String,
    /// Its zone.
    pub zone: String,
    /// Its price, in millionths of the cluster's currency per GiB-month.
    pub price: u64,
    /// The disk space that copies of the new data would occupy on this vendor, in bytes.
    pub room: u64,
    /// Their cost for 30 days, in millionths of the cluster's currency.
    pub month_micro: u64,
    /// The bytes of existing copies that would move to this vendor.
    pub moved: u64,
    /// Why the vendor is not eligible, or null if it is.
    pub refused: Option<String>,
}

/// The moves of existing copies that a change would cause.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EstimatedMoves {
    /// The number of copies to move.
    pub copies: u64,
    /// The bytes to move.
    pub bytes: u64,
    /// How long the moves would take, or null if no rate is known.
    pub seconds: Option<u64>,
    /// The rate that `seconds` assumes.
    pub bytes_per_second: Option<u64>,
    /// The number of chunks for which a required copy could not be placed, by reason.
    pub short: BTreeMap<String, u64>,
    /// Chunks that would be lost if the vendors disappeared without a drain.
    pub sole: u64,
    /// The number of copies that were examined.
    pub looked_at: u64,
    /// Whether all copies were examined. Otherwise the figures are extrapolated.
    pub all: bool,
}

impl Estimate {
    /// Converts the leader's response to `query`. `rate` is in bytes per second, and must not be 0.
    #[must_use]
    pub fn new(
        query: &WhatIf,
        simulation: WhatIfResult,
        effects: &LayoutEffects,
        rows: &[VendorRow],
        rate: Option<u64>,
    ) -> Self {
        let (class, bytes, without) = (&query.class, query.bytes, &query.without);
        let saturate = |number: u128| u64::try_from(number).unwrap_or(u64::MAX);
        let vendor = |(vendor, exclusion): &(VendorId, Option<_>)| {
            let row = rows.iter().find(|row| row.vendor == *vendor)?;
            let placements = || {
                simulation
                    .places
                    .iter()
                    .filter(|placement| placement.vendor == *vendor)
            };
            let moved = simulation.moves.to.iter().find(|(to, _)| to == vendor);
            let refused = match exclusion {
                _ if without.contains(vendor) => Some("assumed to be removed".to_owned()),
                Some((verdict, figure)) => Some(describe_exclusion(*verdict, *figure, class)),
                None => None,
            };
            let placement = &row.characteristics;
            Some(EstimatedVendor {
                vendor: vendor.0,
                name: row.name.clone(),
                region: placement.region.clone(),
                zone: placement.zone.clone(),
                price: placement.price,
                room: placements().map(|placement| placement.space).sum(),
                month_micro: saturate(placements().map(|placement| placement.month_micro).sum()),
                moved: moved.map_or(0, |(_, bytes)| *bytes),
                refused,
            })
        };
        let vendors: Vec<EstimatedVendor> = simulation.vendors.iter().filter_map(vendor).collect();
        let (space, month) = vendors.iter().fold((0u64, 0u64), |(space, month), it| {
            (
                space.saturating_add(it.room),
                month.saturating_add(it.month_micro),
            )
        });
        let seconds = rate.map(|rate| simulation.moves.bytes / rate);
        let mut summary = Vec::new();
        let rule_text = describe_rule(class);
        let eligible = vendors.iter().filter(|it| it.refused.is_none()).count() as u64;
        let shortage = describe_vendor_shortage(class, eligible);
        if bytes > 0 {
            let subject = format!("{} in class {} ({rule_text})", format_bytes(bytes), class.name);
            let vendor_count = vendors.iter().filter(|it| it.room > 0).count();
            let usage = format!(
                "would use {} on {vendor_count} vendors and cost {} per month",
                format_bytes(space),
                format_cost(month)
            );
            match bytes.saturating_sub(simulation.short_bytes) {
                fit if fit == bytes => summary.push(format!("{subject} {usage}.")),
                0 if shortage.is_some() => summary.push(format!("{subject} would not fit in this layout.")),
                0 => summary.push(format!("{subject} would not fit: no space is available.")),
                fit => {
                    let all = u128::from(month) * u128::from(bytes) / u128::from(fit);
                    summary.push(format!(
                    "{subject}: there is space for only {}, which {usage}. At these prices, the full amount would cost {} per month.",
                    format_bytes(fit),
                    format_cost(saturate(all))
                ));
                }
            }
        } else {
            summary.push(format!("Class {}: {rule_text}.", class.name));
        }
        summary.extend(shortage);
        let layout = EstimatedLayout::new(class, effects);
        let converts = layout.conversion.chunks > 0;
        // "No copy would have to be moved" would be misleading next to a conversion.
        let mut sentences = describe_moves(&simulation.moves, !without.is_empty(), rate.zip(seconds));
        sentences.retain(|sentence| !(converts && sentence == NO_MOVES));
        summary.extend(sentences);
        let largest_share = vendors.iter().map(|it| it.room).max().unwrap_or(0);
        summary.extend(layout.describe(largest_share));
        let moves = simulation.moves;
        Self {
            summary,
            class: class.name.clone(),
            bytes,
            short_bytes: simulation.short_bytes,
            room: space,
            month_micro: month,
            vendors,
            layout: Some(layout),
            moves: EstimatedMoves {
                copies: moves.copies,
                bytes: moves.bytes,
                seconds,
                bytes_per_second: rate,
                short: moves.short.into_iter().collect(),
                sole: moves.sole,
                looked_at: moves.looked_at,
                all: moves.all,
            },
        }
    }
}

/// Explains that `eligible` vendors are too few for a full chunk of `class`, if they are.
fn describe_vendor_shortage(class: &ClassRow, eligible: u64) -> Option<String> {
    let needed = u64::from(full_chunk_rule(class).copies);
    let consequence = match class.data_shards {
        Some(_) => {
            " Until there are enough, writes would use fewer data shards or fail, and conversion would wait."
        }
        None => "",
    };
    (eligible < needed).then(|| {
        format!(
            "The layout needs {}, but {} eligible.{consequence}",
            count(needed, "vendor", "vendors"),
            count(eligible, "is", "are")
        )
    })
}

/// Describes the copies that would be moved, how long that would take, and the copies that could not be
/// placed.
fn describe_moves(moves: &PredictedMoves, removes_vendors: bool, speed: Option<(u64, u64)>) -> Vec<String> {
    let about = if moves.all { "" } else { "about " };
    let mut sentences = Vec::new();
    if moves.copies > 0 {
        let time = speed.map_or_else(String::new, |(rate, seconds)| {
            let time = format_duration(Duration::from_secs(seconds));
            format!(", taking {time} at {}/s", format_bytes(rate))
        });
        sentences.push(format!(
            "{about}{} ({}) would be created on {}{time}.",
            count(moves.copies, "copy", "copies"),
            format_bytes(moves.bytes),
            count(moves.to.len() as u64, "other vendor", "other vendors")
        ));
    } else if moves.looked_at > 0 && moves.short.is_empty() {
        sentences.push(NO_MOVES.to_owned());
    }
    for (reason, chunks) in &moves.short {
        sentences.push(format!(
            "{about}{} could not get a required copy: {reason}.",
            count(*chunks, "chunk", "chunks")
        ));
    }
    if removes_vendors && moves.sole > 0 {
        sentences.push(format!(
            "{about}{} no other readable copy, or too few other shards: drain first to avoid data loss.",
            count(moves.sole, "chunk has", "chunks have")
        ));
    }
    if !moves.all {
        sentences.push(format!(
            "These figures are extrapolated from {} copies.",
            moves.looked_at
        ));
    }
    for sentences in &mut sentences {
        if let Some(first) = sentences.get(..1).map(str::to_ascii_uppercase) {
            sentences.replace_range(..1, &first);
        }
    }
    sentences
}

fn count(number: u64, singular: &str, plural: &str) -> String {
    format!("{number} {}", if number == 1 { singular } else { plural })
}

/// Formats a duration in at most two units.
fn format_duration(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..60 => format!("{} s", seconds.max(1)),
        60..3600 => format!("{} min", seconds.div_ceil(60)),
        3600..86_400 => format!("{} h {} min", seconds / 3600, seconds % 3600 / 60),
        _ => format!("{} days {} h", seconds / 86_400, seconds % 86_400 / 3600),
    }
}

/// Formats a cost that is given in millionths of the cluster's currency.
fn format_cost(micro: u64) -> String {
    match micro {
        0 => "nothing".to_owned(),
        _ => money(micro),
    }
}

#[cfg(test)]
mod tests {
    use super::{describe_moves, format_cost, format_duration};
    use std::time::Duration;
    use ullage_model::fat::what_if::PredictedMoves;
    use ullage_model::ids::VendorId;

    #[test]
    fn describes_moves_in_sentences() {
        let moves = PredictedMoves {
            looked_at: 4096,
            all: false,
            copies: 9000,
            bytes: 36 << 30,
            to: vec![(VendorId(1), 36 << 30)],
            short: vec![("no other vendor has space".to_owned(), 12)],
            sole: 3,
        };
        let sentences = describe_moves(&moves, true, Some((10 << 20, 3686)));
        assert_eq!(
            sentences,
            [
                "About 9000 copies (36 GiB) would be created on 1 other vendor, taking 1 h 1 min at 10 MiB/s.",
                "About 12 chunks could not get a required copy: no other vendor has space.",
                "About 3 chunks have no other readable copy, or too few other shards: drain first to avoid data loss.",
                "These figures are extrapolated from 4096 copies.",
            ]
        );
    }

    #[test]
    fn formats_durations_and_costs() {
        assert_eq!(format_duration(Duration::from_secs(90)), "2 min");
        assert_eq!(format_duration(Duration::from_secs(200_000)), "2 days 7 h");
        assert_eq!(format_cost(12_345_678), "12.34");
        assert_eq!(format_cost(42), "0.000042");
    }
}
