//! `/v1/fat/what-if`: what would come of more bytes, of a class with other bounds, of vendors that leave. Nothing is stored.

use super::Call;
use super::error::{AdminError, Result};
use super::why::{finding_by_rule, rule};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::fat::names::{self, Named};
use ullage_model::fat::rows::{ClassRow, VendorRow, VendorState, majority};
use ullage_model::ids::VendorId;
use ullage_model::units::{in_words, money, parse_bytes, parse_milliseconds, parse_share};
use ullage_model::wire::metad::{WhatIf, WouldBe, WouldMove};

/// The class that is meant if none is named.
const STANDARD: &str = "STANDARD";

/// `/v1/fat/what-if`
#[derive(Debug, Serialize)]
pub(super) struct Answer {
    /// All of it in sentences.
    summary: Vec<String>,
    class: String,
    bytes: u64,
    /// Of `bytes`, those that have no room.
    short_bytes: u64,
    /// Room that all copies take, in bytes.
    room: u64,
    /// What they cost for 30 days, in micro-units of the cluster's currency.
    month_micro: u64,
    /// All vendors, with what they would hold or why they would not.
    vendors: Vec<Vendor>,
    moves: Moves,
}

#[derive(Debug, Serialize)]
struct Vendor {
    vendor: u64,
    name: String,
    region: String,
    zone: String,
    price: u64,
    /// Room that copies of the bytes would take there.
    room: u64,
    month_micro: u64,
    /// Room that copies would take there which are made elsewhere now.
    moved: u64,
    /// Why it may have no copies; `null` if it may.
    refused: Option<String>,
}

#[derive(Debug, Serialize)]
struct Moves {
    copies: u64,
    bytes: u64,
    /// How long that takes at the speed that is known; `null` if none is.
    seconds: Option<u64>,
    bytes_per_second: Option<u64>,
    /// Chunks that could not have a copy they need, by what is in the way.
    short: BTreeMap<String, u64>,
    /// Chunks that would be lost if the vendors were gone at once.
    sole: u64,
    /// Copies that were looked at; the numbers are estimates if these were not `all`.
    looked_at: u64,
    all: bool,
}

/// Answers what the parameters suppose: `class`, `bytes`, `without` (vendors by name or number, commas between them), the
/// bounds of the class where they would be others, and `rate`, the bytes per second at which copies are moved.
pub(super) async fn answer(call: &Call) -> Result<Answer> {
    let rows: Vec<VendorRow> = call
        .store
        .vendors()
        .await?
        .into_iter()
        .map(|(row, _)| row)
        .collect();
    let class = supposed(call).await?;
    let bytes = read(call, "bytes", parse_bytes)?.unwrap_or(0);
    let without = call.parameter("without").unwrap_or_default().split(',');
    let without: Vec<VendorId> = without
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .map(|name| find(&rows, name))
        .collect::<Result<_>>()?;
    let rate = match read(call, "rate", parse_bytes)? {
        Some(rate) => Some(rate),
        None => known_rate(call, &without).await?,
    };
    let asked = WhatIf {
        class: class.clone(),
        bytes,
        without: without.clone(),
    };
    let would_be = call.store.what_if(asked).await?;
    Ok(shown(
        &class,
        bytes,
        (&rows, &without),
        would_be,
        rate.filter(|rate| *rate > 0),
    ))
}

/// The class as it is, with the bounds that the parameters name.
async fn supposed(call: &Call) -> Result<ClassRow> {
    let name = call
        .parameter("class")
        .filter(|name| !name.is_empty())
        .unwrap_or(STANDARD);
    let known = call
        .store
        .classes()
        .await?
        .into_iter()
        .find(|class| class.name == name);
    let copies = read(call, "copies", number)?;
    let mut class = match (known, copies) {
        (Some(class), _) => class,
        (None, Some(copies)) => ClassRow {
            name: name.to_owned(),
            copies,
            least: majority(copies),
            zones: 0,
            device_class: None,
            max_price: None,
            chunk_bytes: ullage_model::limits::CHUNK_BYTES_DEFAULT,
            pieces: 1,
            settings_version: 0,
            bounds: ullage_model::fat::rows::Bounds::default(),
        },
        (None, None) => call.store.class(name).await?.ok_or_else(|| {
            AdminError::not_found(format!(
                "there is no class {name}; to suppose one, say its copies"
            ))
        })?,
    };
    if let Some(copies) = copies.filter(|copies| *copies != class.copies) {
        (class.copies, class.least) = (copies, majority(copies));
        class.zones = class.zones.min(copies);
    }
    class.zones = read(call, "zones", number)?.unwrap_or(class.zones);
    class.max_price = read(call, "max_price", number)?.or(class.max_price);
    let text = |name: &str| call.parameter(name).filter(|text| !text.is_empty());
    class.device_class = text("device_class").map(str::to_owned).or(class.device_class);
    if let Some(regions) = text("regions") {
        class.bounds.regions = regions
            .split(',')
            .map(|region| region.trim().to_owned())
            .collect();
    }
    if let Some(ms) = read(call, "max_latency_ms", parse_milliseconds)? {
        class.bounds.max_latency_ms = Some(ms.try_into().unwrap_or(u32::MAX));
    }
    class.bounds.min_availability =
        read(call, "min_availability", parse_share)?.or(class.bounds.min_availability);
    class.bounds.max_copies_per_owner =
        read(call, "max_copies_per_owner", number)?.or(class.bounds.max_copies_per_owner);
    Ok(class)
}

fn read<T>(call: &Call, name: &str, parse: fn(&str) -> std::result::Result<T, String>) -> Result<Option<T>> {
    let text = call.parameter(name).filter(|text| !text.is_empty());
    let value = text.map(parse).transpose();
    value.map_err(|error| AdminError::invalid(format!("{name}: {error}")))
}

fn number<T: std::str::FromStr>(text: &str) -> std::result::Result<T, String> {
    text.trim()
        .parse()
        .map_err(|_| format!("{text:?} is no whole number"))
}

/// The vendor that is meant by this name or number.
fn find(rows: &[VendorRow], name: &str) -> Result<VendorId> {
    let vendors = rows.iter().map(|row| Named {
        vendor: row.vendor,
        name: &row.name,
        is_removed: row.state == VendorState::Revoked,
    });
    names::find(vendors, name).ok_or_else(|| AdminError::not_found(format!("there is no vendor {name}")))
}

/// Bytes per second that the vendors send, together: as moves go now, else as this gateway reads from them.
async fn known_rate(call: &Call, without: &[VendorId]) -> Result<Option<u64>> {
    if without.is_empty() {
        return Ok(None);
    }
    let upkeep = call.store.upkeep().await?;
    let of = upkeep.vendors.iter().filter(|it| without.contains(&it.vendor));
    let moving: u64 = of.map(|it| it.bytes_per_second).sum();
    if moving > 0 {
        return Ok(Some(moving));
    }
    let paths = call.store.paths();
    let of = paths.iter().filter(|path| without.contains(&path.vendor));
    let read: f64 = of.map(|path| path.read_bytes_per_s).sum();
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a speed for people, which is not negative"
    )]
    Ok(Some(read as u64))
}

fn shown(
    class: &ClassRow,
    bytes: u64,
    (rows, without): (&[VendorRow], &[VendorId]),
    would_be: WouldBe,
    rate: Option<u64>,
) -> Answer {
    let small = |number: u128| u64::try_from(number).unwrap_or(u64::MAX);
    let vendor = |(vendor, why): &(VendorId, Option<_>)| {
        let row = rows.iter().find(|row| row.vendor == *vendor)?;
        let held = || would_be.places.iter().filter(|place| place.vendor == *vendor);
        let moved = would_be.moves.to.iter().find(|(to, _)| to == vendor);
        let refused = match why {
            _ if without.contains(vendor) => Some("it leaves".to_owned()),
            Some((verdict, figure)) => Some(finding_by_rule(*verdict, *figure, class)),
            None => None,
        };
        let place = &row.characteristics;
        Some(Vendor {
            vendor: vendor.0,
            name: row.name.clone(),
            region: place.region.clone(),
            zone: place.zone.clone(),
            price: place.price,
            room: held().map(|place| place.room).sum(),
            month_micro: small(held().map(|place| place.month_micro).sum()),
            moved: moved.map_or(0, |(_, bytes)| *bytes),
            refused,
        })
    };
    let vendors: Vec<Vendor> = would_be.vendors.iter().filter_map(vendor).collect();
    let (room, month) = vendors.iter().fold((0u64, 0u64), |(room, month), it| {
        (room.saturating_add(it.room), month.saturating_add(it.month_micro))
    });
    let seconds = rate.map(|rate| would_be.moves.bytes / rate);
    let mut summary = Vec::new();
    let words = rule(class);
    if bytes > 0 {
        let what = format!("{} in class {} ({words})", in_words(bytes), class.name);
        let holders = vendors.iter().filter(|it| it.room > 0).count();
        let taken = format!(
            "would take {} at {holders} vendors, and cost {} a month",
            in_words(room),
            cost(month)
        );
        match bytes.saturating_sub(would_be.short_bytes) {
            fit if fit == bytes => summary.push(format!("{what} {taken}.")),
            0 => summary.push(format!("{what} have no room at all.")),
            fit => {
                let all = u128::from(month) * u128::from(bytes) / u128::from(fit);
                summary.push(format!(
                    "{what}: there is room for {} of them, which {taken}. At these prices, all would cost {} a month.",
                    in_words(fit),
                    cost(small(all))
                ));
            }
        }
    } else {
        summary.push(format!("Class {}: {words}.", class.name));
    }
    summary.extend(moves_in_words(
        &would_be.moves,
        !without.is_empty(),
        rate.zip(seconds),
    ));
    let moves = would_be.moves;
    Answer {
        summary,
        class: class.name.clone(),
        bytes,
        short_bytes: would_be.short_bytes,
        room,
        month_micro: month,
        vendors,
        moves: Moves {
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

/// What would be moved, how long that takes, and what could not be.
fn moves_in_words(moves: &WouldMove, leaves: bool, speed: Option<(u64, u64)>) -> Vec<String> {
    let about = if moves.all { "" } else { "about " };
    let mut words = Vec::new();
    if moves.copies > 0 {
        let time = speed.map_or_else(String::new, |(rate, seconds)| {
            let time = humantime(Duration::from_secs(seconds));
            format!(", which takes {time} at {} a second", in_words(rate))
        });
        words.push(format!(
            "{about}{} ({}) would be made at {}{time}.",
            count(moves.copies, "copy", "copies"),
            in_words(moves.bytes),
            count(moves.to.len() as u64, "other vendor", "other vendors")
        ));
    } else if moves.looked_at > 0 && moves.short.is_empty() {
        words.push("No copy would have to be moved.".to_owned());
    }
    for (why, chunks) in &moves.short {
        words.push(format!(
            "{about}{} could not have a copy: {why}.",
            count(*chunks, "chunk", "chunks")
        ));
    }
    if leaves && moves.sole > 0 {
        words.push(format!(
            "{about}{} without another copy that can be read now: drain first, nothing is lost then.",
            count(moves.sole, "chunk is", "chunks are")
        ));
    }
    if !moves.all {
        words.push(format!("These are estimates, from {} copies.", moves.looked_at));
    }
    for words in &mut words {
        if let Some(first) = words.get(..1).map(str::to_ascii_uppercase) {
            words.replace_range(..1, &first);
        }
    }
    words
}

fn count(number: u64, one: &str, more: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { more })
}

/// A time as people read it, in its two greatest units.
fn humantime(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..60 => format!("{} s", seconds.max(1)),
        60..3600 => format!("{} min", seconds.div_ceil(60)),
        3600..86_400 => format!("{} h {} min", seconds / 3600, seconds % 3600 / 60),
        _ => format!("{} days {} h", seconds / 86_400, seconds % 86_400 / 3600),
    }
}

/// What something costs, in words.
fn cost(micro: u64) -> String {
    match micro {
        0 => "nothing".to_owned(),
        _ => money(micro),
    }
}

#[cfg(test)]
mod tests {
    use super::{cost, humantime, moves_in_words};
    use std::time::Duration;
    use ullage_model::ids::VendorId;
    use ullage_model::wire::metad::WouldMove;

    #[test]
    fn moves_are_told_in_sentences() {
        let moves = WouldMove {
            looked_at: 4096,
            all: false,
            copies: 9000,
            bytes: 36 << 30,
            to: vec![(VendorId(1), 36 << 30)],
            short: vec![("no other vendor has room".to_owned(), 12)],
            sole: 3,
        };
        let words = moves_in_words(&moves, true, Some((10 << 20, 3686)));
        assert_eq!(
            words,
            [
                "About 9000 copies (36 GiB) would be made at 1 other vendor, which takes 1 h 1 min at 10 MiB a second.",
                "About 12 chunks could not have a copy: no other vendor has room.",
                "About 3 chunks are without another copy that can be read now: drain first, nothing is lost then.",
                "These are estimates, from 4096 copies.",
            ]
        );
    }

    #[test]
    fn times_and_money_are_read_by_people() {
        assert_eq!(humantime(Duration::from_secs(90)), "2 min");
        assert_eq!(humantime(Duration::from_secs(200_000)), "2 days 7 h");
        assert_eq!(cost(12_345_678), "12.34");
        assert_eq!(cost(42), "0.000042");
    }
}
