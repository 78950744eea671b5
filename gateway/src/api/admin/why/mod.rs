//! `/v1/fat/why`: why the copies of an object lie where they do, and not with others.

mod words;

use super::Call;
use super::error::{AdminError, Result};
use super::fat_views::chunk_name;
use super::handlers::{SpanPages, object_named};
use crate::api::limits::FAT_CHUNKS_SHOWN_MAX;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use ullage_model::fat::rows::{ChunkRow, ClassRow, CopyPlace, CopyState, Selection, Verdict, Weighed};
use ullage_model::ids::VendorId;
use ullage_model::limits::LOCATE_PAGE_CHUNKS;
use ullage_model::wire::metad::{LocatedSpan, SpanPlace, WhatIf};
use words::Finding;

pub(super) use words::{finding_by_rule, rule};

/// `/v1/fat/why`
#[derive(Debug, Serialize)]
pub(super) struct Why {
    /// The object and the rule of its class, in a sentence.
    summary: String,
    bucket: String,
    key: String,
    version: String,
    class: String,
    length: u64,
    /// All vendors that were weighed for any of its chunks, those with most copies first.
    vendors: Vec<OfVendor>,
    /// Others, which were counted only, of the chunk with most of them.
    others: Vec<String>,
    chunks: Vec<OfChunk>,
}

#[derive(Debug, Serialize)]
struct OfVendor {
    vendor: u64,
    name: String,
    /// Chunks of which it has a copy now.
    copies: u64,
    /// What was found of it, for most chunks first.
    why: Vec<String>,
}

#[derive(Debug, Serialize)]
struct OfChunk {
    chunk: String,
    offset: u64,
    length: u64,
    /// Vendors that have a copy now.
    vendors: Vec<String>,
    /// What is remembered: of the write, then of copies that came by moves. Empty for a chunk of a time before this was noted.
    selections: Vec<OfSelection>,
}

#[derive(Debug, Serialize)]
struct OfSelection {
    /// Whom a move brought a copy; `null`: the write.
    moved_to: Option<String>,
    weighed: Vec<OfWeighed>,
    others: BTreeMap<&'static str, u32>,
}

#[derive(Debug, Serialize)]
struct OfWeighed {
    vendor: u64,
    name: String,
    verdict: &'static str,
    score: u16,
    figure: u64,
    why: String,
}

/// Sums over chunks of what was found of a vendor.
#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    chunks: u64,
    score: u64,
    figure: u128,
    fastest: u64,
}

/// What is found on the way over an object's chunks.
#[derive(Debug, Default)]
struct Found {
    copies: BTreeMap<VendorId, u64>,
    sums: BTreeMap<VendorId, BTreeMap<(Verdict, bool), Sum>>,
    others: Vec<(Verdict, u32)>,
    unnoted: usize,
}

/// Why the copies of an object lie where they do.
/// With `offset`, only the chunk that begins at this byte is listed; the sums stay those of all.
pub(super) async fn of_object(call: &Call) -> Result<Why> {
    let (bucket, key) = (call.required("bucket")?, call.required("key")?);
    let only = call.parameter("offset").map(str::parse::<u64>).transpose();
    let only = only.map_err(|_| AdminError::invalid("offset is not a number of bytes"))?;
    let version = object_named(call).await?;
    let vendors = call.store.vendors().await?.into_iter();
    let names: BTreeMap<VendorId, String> = vendors.map(|(row, _)| (row.vendor, row.name)).collect();
    let class = call.store.class(&version.class).await?;
    let class = class.as_ref();
    let shown = Shown { names: &names, class };
    let seldom = seldom_there(call, class).await?;
    let (mut found, mut chunks) = (Found::default(), Vec::new());
    let mut pages = SpanPages::of(&call.store, &version);
    while let Some(spans) = pages.next().await? {
        let placed: Vec<(u64, CopyPlace, ChunkRow)> = spans.into_iter().filter_map(placed).collect();
        for page in placed.chunks(LOCATE_PAGE_CHUNKS) {
            let places = page.iter().map(|(_, place, _)| *place).collect();
            let selections = call.store.selections(places).await?;
            for ((offset, _, row), mut selections) in page.iter().zip(selections) {
                let weighed = selections.iter_mut().flat_map(|it| &mut it.weighed);
                let without_room = weighed.filter(|it| it.verdict == Verdict::NoRoom);
                for it in without_room {
                    if let Some(parts) = seldom.get(&it.vendor) {
                        (it.verdict, it.figure) = (Verdict::Unreliable, *parts);
                    }
                }
                found.add(row, &selections);
                chunks.push(shown.chunk(*offset, row, &selections));
            }
        }
        if chunks.len() > FAT_CHUNKS_SHOWN_MAX {
            return Err(AdminError::invalid(format!(
                "the object has more than {FAT_CHUNKS_SHOWN_MAX} chunks, too many to look at at once"
            )));
        }
    }
    let rule = class.map_or_else(|| "which is gone".to_owned(), rule);
    let place = match (version.bytes, chunks.len(), found.unnoted) {
        (0, _, _) => "no bytes: nobody keeps any".to_owned(),
        (_, 0, _) => "so small that it is kept in the metadata themselves, not with vendors".to_owned(),
        (_, 1, 0) => "1 chunk".to_owned(),
        (_, chunks, 0) => format!("{chunks} chunks"),
        (_, chunks, unnoted) => {
            format!("{chunks} chunks, {unnoted} of them stored before selections were remembered")
        }
    };
    chunks.retain(|chunk| only.is_none_or(|offset| chunk.offset == offset));
    Ok(Why {
        summary: format!("{bucket}/{key}: {place}; class {} ({rule})", version.class),
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        version: version.name().to_string(),
        length: version.bytes,
        vendors: shown.vendors(&found),
        others: found
            .others
            .iter()
            .map(|&(verdict, number)| words::others(verdict, number, class))
            .collect(),
        class: version.class,
        chunks,
    })
}

/// Vendors that get no copies of the class because they are there too seldom, with the parts of a million that they were. Gateways
/// only see that no room is locked there.
async fn seldom_there(call: &Call, class: Option<&ClassRow>) -> Result<BTreeMap<VendorId, u64>> {
    let Some(class) = class.filter(|class| class.bounds.min_availability.is_some()) else {
        return Ok(BTreeMap::new());
    };
    let asked = WhatIf {
        class: class.clone(),
        bytes: 0,
        without: Vec::new(),
    };
    let found = call.store.what_if(asked).await?.vendors.into_iter();
    Ok(found
        .filter_map(|(vendor, why)| match why {
            Some((Verdict::Unreliable, parts)) => Some((vendor, parts)),
            _ => None,
        })
        .collect())
}

/// Where the span of a chunk begins, where the chunk's row is, and the row.
fn placed(span: LocatedSpan) -> Option<(u64, CopyPlace, ChunkRow)> {
    match span.place {
        SpanPlace::Chunk { index, row, .. } => {
            let blob = span.extent.blob;
            Some((span.offset, CopyPlace { blob, index }, row))
        }
        SpanPlace::Inline(_) => None,
    }
}

/// Copies that are there.
fn kept(row: &ChunkRow) -> impl Iterator<Item = VendorId> {
    let kept = row.copies.iter().filter(|copy| copy.state != CopyState::Erasing);
    kept.map(|copy| copy.vendor)
}

/// The fewest ms that a vendor took, of those that were measured.
fn fastest(selection: &Selection) -> u64 {
    let measured = selection.weighed.iter().filter(|it| {
        matches!(it.verdict, Verdict::Selected | Verdict::Spare | Verdict::Slow) && it.figure > 0
    });
    measured.map(|it| it.figure).min().unwrap_or(0)
}

impl Found {
    fn add(&mut self, row: &ChunkRow, selections: &[Selection]) {
        for vendor in kept(row) {
            *self.copies.entry(vendor).or_default() += 1;
        }
        self.unnoted += usize::from(selections.is_empty());
        for selection in selections {
            let moved = selection.moved_to.is_some();
            let fastest = fastest(selection);
            for it in &selection.weighed {
                let of_vendor = self.sums.entry(it.vendor).or_default();
                let sum = of_vendor.entry((it.verdict, moved)).or_default();
                sum.chunks += 1;
                sum.score += u64::from(it.score);
                sum.figure += u128::from(it.figure);
                sum.fastest += fastest;
            }
            let total =
                |others: &[(Verdict, u32)]| others.iter().map(|(_, number)| u64::from(*number)).sum::<u64>();
            if total(&selection.others) > total(&self.others) {
                self.others.clone_from(&selection.others);
            }
        }
    }
}

/// What is needed to put it in words.
struct Shown<'a> {
    names: &'a BTreeMap<VendorId, String>,
    class: Option<&'a ClassRow>,
}

impl Shown<'_> {
    fn name(&self, vendor: VendorId) -> String {
        let name = self.names.get(&vendor).cloned();
        name.unwrap_or_else(|| format!("vendor {}", vendor.0))
    }

    fn chunk(&self, offset: u64, row: &ChunkRow, selections: &[Selection]) -> OfChunk {
        OfChunk {
            chunk: chunk_name(row.chunk),
            offset,
            length: row.plaintext_bytes,
            vendors: kept(row).map(|vendor| self.name(vendor)).collect(),
            selections: selections.iter().map(|it| self.selection(it)).collect(),
        }
    }

    fn selection(&self, selection: &Selection) -> OfSelection {
        let (moved, fastest) = (selection.moved_to.is_some(), fastest(selection));
        let weighed = |it: &Weighed| OfWeighed {
            vendor: it.vendor.0,
            name: self.name(it.vendor),
            verdict: it.verdict.name(),
            score: it.score,
            figure: it.figure,
            why: words::finding(
                Finding {
                    verdict: it.verdict,
                    moved,
                    score: u64::from(it.score),
                    figure: it.figure,
                    fastest,
                },
                self.class,
            ),
        };
        let others = selection.others.iter();
        OfSelection {
            moved_to: selection.moved_to.map(|vendor| self.name(vendor)),
            weighed: selection.weighed.iter().map(weighed).collect(),
            others: others
                .map(|(verdict, number)| (verdict.name(), *number))
                .collect(),
        }
    }

    fn vendors(&self, found: &Found) -> Vec<OfVendor> {
        let mut all: Vec<VendorId> = found.copies.keys().chain(found.sums.keys()).copied().collect();
        all.sort_unstable();
        all.dedup();
        let copies = |vendor: &VendorId| found.copies.get(vendor).copied().unwrap_or(0);
        all.sort_by_key(|vendor| Reverse(copies(vendor)));
        let of = |vendor: VendorId| OfVendor {
            vendor: vendor.0,
            name: self.name(vendor),
            copies: copies(&vendor),
            why: found
                .sums
                .get(&vendor)
                .map_or_else(Vec::new, |sums| self.reasons(sums, copies(&vendor))),
        };
        all.into_iter().map(of).collect()
    }

    /// What was found of a vendor that has so many `copies` now, on average of the chunks for which it was the same.
    fn reasons(&self, sums: &BTreeMap<(Verdict, bool), Sum>, copies: u64) -> Vec<String> {
        let mut sums: Vec<_> = sums.iter().collect();
        sums.sort_by_key(|(verdict, sum)| (Reverse(sum.chunks), **verdict));
        let alone = sums.len() == 1;
        let reason = |(&(verdict, moved), sum): (&(Verdict, bool), &Sum)| {
            let it = Finding {
                verdict,
                moved,
                score: sum.score / sum.chunks,
                figure: u64::try_from(sum.figure / u128::from(sum.chunks)).unwrap_or(u64::MAX),
                fastest: sum.fastest / sum.chunks,
            };
            let words = words::finding(it, self.class);
            match (alone, sum.chunks) {
                (true, _) => words,
                (false, 1) => format!("{words} (1 chunk)"),
                (false, chunks) => format!("{words} ({chunks} chunks)"),
            }
        };
        let selected = sums
            .iter()
            .filter(|((verdict, _), _)| *verdict == Verdict::Selected);
        let had: u64 = selected.map(|(_, sum)| sum.chunks).sum();
        let gone = (copies < had).then(|| format!("{} of its copies moved elsewhere", had - copies));
        gone.into_iter().chain(sums.into_iter().map(reason)).collect()
    }
}
