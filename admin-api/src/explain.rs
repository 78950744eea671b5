//! Explains why the copies of an object were placed on their vendors and not on others.

use crate::fat::kind_name;
use crate::format::chunk_name;
use crate::route::routes;
use crate::verdicts::{self, VendorEvaluation};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use ullage_model::fat::rows::{ChunkRow, ClassRow, CopyState, EvaluatedVendor, Selection, Verdict};
use ullage_model::ids::VendorId;
use ullage_model::namespace::rows::VersionRow;

routes! {
    /// Explains the placement of an object's copies.
    GetWhy = GET "/v1/fat/why", Read, query(
        /// The object's bucket.
        bucket: String = required,
        /// The object's key.
        key: String = required,
        /// The version ID. The default is the current version.
        version: Option<String> = optional,
        /// Lists only the chunk that begins at this byte. The totals still cover all chunks.
        offset: Option<u64> = byte_offset,
    ) -> PlacementExplanation;
}

/// The reasons for the placement of an object.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PlacementExplanation {
    /// The object and the rule of its class in one sentence.
    pub summary: String,
    /// The object's bucket.
    pub bucket: String,
    /// The object's key.
    pub key: String,
    /// The version ID.
    pub version: String,
    /// Its storage class.
    pub class: String,
    /// The object's size in bytes.
    pub length: u64,
    /// The vendors that were evaluated for any chunk, in descending order of copies stored.
    pub vendors: Vec<VendorExplanation>,
    /// Descriptions of the vendors that were recorded only as a count, for the chunk that has the most of
    /// them.
    pub others: Vec<String>,
    /// The selections for each chunk.
    pub chunks: Vec<ChunkExplanation>,
}

/// How a vendor was evaluated across all chunks of an object.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VendorExplanation {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// The number of chunks of which it stores a copy or a shard now.
    pub copies: u64,
    /// Human-readable reasons, most frequent first.
    pub why: Vec<String>,
}

/// The selections of vendors for one chunk.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ChunkExplanation {
    /// The chunk's ID, as `LEASE.COUNTER`.
    pub chunk: String,
    /// The position of its first byte in the object.
    pub offset: u64,
    /// The chunk's plaintext size in bytes.
    pub length: u64,
    /// The names of the vendors that store a copy now.
    pub vendors: Vec<String>,
    /// The shards that vendors store now. Empty if the chunk is stored as whole copies.
    pub shards: Vec<StoredShard>,
    /// The selection for the write, then those for moves. Empty if none was recorded.
    pub selections: Vec<SelectionExplanation>,
}

/// A shard of an erasure-coded chunk on a vendor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StoredShard {
    /// The shard's number, counted from 0 with the data shards first.
    pub shard: u8,
    /// `data` or `parity`.
    pub kind: String,
    /// The vendor's ID.
    pub vendor: u64,
}

/// One selection of vendors, for a write or a move.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SelectionExplanation {
    /// The name of the move's destination, or null for the write.
    pub moved_to: Option<String>,
    /// The candidate vendors whose evaluation was recorded.
    pub weighed: Vec<CandidateExplanation>,
    /// The number of other vendors, by verdict.
    pub others: BTreeMap<String, u32>,
}

/// A vendor that was evaluated in a selection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct CandidateExplanation {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// The outcome, such as `selected`, `spare`, `slow` or `no-room`.
    pub verdict: String,
    /// The vendor's score at that time.
    pub score: u16,
    /// The value behind the verdict. Depending on the verdict, it is a time, a size, a price or a count.
    pub figure: u64,
    /// The verdict in human-readable form.
    pub why: String,
}

/// Collects the explanation for an object, one chunk at a time.
#[derive(Debug)]
pub struct ExplanationBuilder {
    formatter: ExplanationFormatter,
    unreliable: BTreeMap<VendorId, u64>,
    totals: PlacementTotals,
    chunks: Vec<ChunkExplanation>,
}

impl ExplanationBuilder {
    /// `class` is `None` if it has been deleted. `unreliable` holds the availability, in parts per million, of each vendor
    /// that is below the class's minimum.
    #[must_use]
    pub fn new(
        names: BTreeMap<VendorId, String>,
        class: Option<ClassRow>,
        unreliable: BTreeMap<VendorId, u64>,
    ) -> Self {
        Self {
            formatter: ExplanationFormatter { names, class },
            unreliable,
            totals: PlacementTotals::default(),
            chunks: Vec::new(),
        }
    }

    /// Adds the chunk that begins at `offset`.
    pub fn add(&mut self, offset: u64, row: &ChunkRow, mut selections: Vec<Selection>) {
        // A gateway sees only that no space is leased at an unreliable vendor, so that is the verdict that it records.
        let candidates = selections.iter_mut().flat_map(|it| &mut it.weighed);
        for it in candidates.filter(|it| it.verdict == Verdict::NoSpace) {
            if let Some(parts) = self.unreliable.get(&it.vendor) {
                (it.verdict, it.figure) = (Verdict::Unreliable, *parts);
            }
        }
        self.totals.add(row, &selections);
        self.chunks.push(self.formatter.chunk(offset, row, &selections));
    }

    /// Returns the number of chunks collected so far.
    #[must_use]
    pub fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// Returns the response to `request`. `version` is the object version that the request resolved to.
    #[must_use]
    pub fn finish(self, request: GetWhy, version: &VersionRow) -> PlacementExplanation {
        let (formatter, totals, mut chunks) = (self.formatter, self.totals, self.chunks);
        let GetWhy {
            bucket, key, offset, ..
        } = request;
        let class = formatter.class.as_ref();
        let rule = class.map_or_else(|| "no longer exists".to_owned(), verdicts::describe_rule);
        let storage = match (version.bytes, chunks.len(), totals.unrecorded) {
            (0, _, _) => "empty object, no data stored".to_owned(),
            (_, 0, _) => "stored inline in the metadata, not on vendors".to_owned(),
            (_, 1, 0) => "1 chunk".to_owned(),
            (_, chunks, 0) => format!("{chunks} chunks"),
            (_, chunks, unrecorded) => {
                format!(
                    "{chunks} chunks, {unrecorded} of them written before placement decisions were recorded"
                )
            }
        };
        chunks.retain(|chunk| offset.is_none_or(|offset| chunk.offset == offset));
        let others = totals.others.iter();
        PlacementExplanation {
            summary: format!("{bucket}/{key}: {storage}; class {} ({rule})", version.class),
            bucket,
            key,
            version: version.name().to_string(),
            class: version.class.clone(),
            length: version.bytes,
            vendors: formatter.vendors(&totals),
            others: others
                .map(|&(verdict, number)| verdicts::describe_others(verdict, number, class))
                .collect(),
            chunks,
        }
    }
}

/// A vendor's evaluations, summed over chunks.
#[derive(Clone, Copy, Debug, Default)]
struct EvaluationSums {
    chunks: u64,
    score: u64,
    figure: u128,
    fastest: u64,
}

/// Totals that are accumulated over an object's chunks.
#[derive(Debug, Default)]
struct PlacementTotals {
    copies: BTreeMap<VendorId, u64>,
    sums: BTreeMap<VendorId, BTreeMap<(Verdict, bool), EvaluationSums>>,
    others: Vec<(Verdict, u32)>,
    unrecorded: usize,
}

impl PlacementTotals {
    fn add(&mut self, row: &ChunkRow, selections: &[Selection]) {
        for vendor in current_vendors(row) {
            *self.copies.entry(vendor).or_default() += 1;
        }
        self.unrecorded += usize::from(selections.is_empty());
        for selection in selections {
            let moved = selection.moved_to.is_some();
            let fastest = fastest(selection);
            for it in &selection.weighed {
                let find_by_vendor = self.sums.entry(it.vendor).or_default();
                let sum = find_by_vendor.entry((it.verdict, moved)).or_default();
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

/// Returns the vendors of the copies that are not being deleted.
fn current_vendors(row: &ChunkRow) -> impl Iterator<Item = VendorId> {
    let current_vendors = row.copies.iter().filter(|copy| copy.state != CopyState::Deleting);
    current_vendors.map(|copy| copy.vendor)
}

/// Returns the shards that are not being deleted.
fn current_shards(row: &ChunkRow) -> Vec<StoredShard> {
    let copies = row.copies.iter().filter(|copy| copy.state != CopyState::Deleting);
    let shards = copies.filter_map(|copy| {
        Some(StoredShard {
            shard: copy.shard()?,
            kind: kind_name(row, copy).to_owned(),
            vendor: copy.vendor.0,
        })
    });
    shards.collect()
}

/// Returns the shortest time per chunk among the measured candidates, in milliseconds, or 0 if none was
/// measured.
fn fastest(selection: &Selection) -> u64 {
    let measured = selection.weighed.iter().filter(|it| {
        matches!(it.verdict, Verdict::Selected | Verdict::Spare | Verdict::Slow) && it.figure > 0
    });
    measured.map(|it| it.figure).min().unwrap_or(0)
}

/// The context that is needed to turn selections into text.
#[derive(Debug)]
struct ExplanationFormatter {
    names: BTreeMap<VendorId, String>,
    class: Option<ClassRow>,
}

impl ExplanationFormatter {
    fn name(&self, vendor: VendorId) -> String {
        let name = self.names.get(&vendor).cloned();
        name.unwrap_or_else(|| format!("vendor {}", vendor.0))
    }

    fn chunk(&self, offset: u64, row: &ChunkRow, selections: &[Selection]) -> ChunkExplanation {
        ChunkExplanation {
            chunk: chunk_name(row.chunk),
            offset,
            length: row.plaintext_bytes,
            vendors: current_vendors(row).map(|vendor| self.name(vendor)).collect(),
            shards: current_shards(row),
            selections: selections.iter().map(|it| self.selection(it)).collect(),
        }
    }

    fn selection(&self, selection: &Selection) -> SelectionExplanation {
        let (moved, fastest) = (selection.moved_to.is_some(), fastest(selection));
        let weighed = |it: &EvaluatedVendor| CandidateExplanation {
            vendor: it.vendor.0,
            name: self.name(it.vendor),
            verdict: it.verdict.name().to_owned(),
            score: it.score,
            figure: it.figure,
            why: verdicts::describe_evaluation(
                VendorEvaluation {
                    verdict: it.verdict,
                    moved,
                    score: u64::from(it.score),
                    figure: it.figure,
                    fastest,
                },
                self.class.as_ref(),
            ),
        };
        let others = selection.others.iter();
        SelectionExplanation {
            moved_to: selection.moved_to.map(|vendor| self.name(vendor)),
            weighed: selection.weighed.iter().map(weighed).collect(),
            others: others
                .map(|(verdict, number)| (verdict.name().to_owned(), *number))
                .collect(),
        }
    }

    fn vendors(&self, totals: &PlacementTotals) -> Vec<VendorExplanation> {
        let mut all: Vec<VendorId> = totals.copies.keys().chain(totals.sums.keys()).copied().collect();
        all.sort_unstable();
        all.dedup();
        let copies = |vendor: &VendorId| totals.copies.get(vendor).copied().unwrap_or(0);
        all.sort_by_key(|vendor| Reverse(copies(vendor)));
        let explain_vendor = |vendor: VendorId| VendorExplanation {
            vendor: vendor.0,
            name: self.name(vendor),
            copies: copies(&vendor),
            why: totals
                .sums
                .get(&vendor)
                .map_or_else(Vec::new, |sums| self.reasons(sums, copies(&vendor))),
        };
        all.into_iter().map(explain_vendor).collect()
    }

    /// Describes the evaluations of a vendor that currently stores `copies` copies. The figures are averaged
    /// over the chunks with the same verdict.
    fn reasons(&self, sums: &BTreeMap<(Verdict, bool), EvaluationSums>, copies: u64) -> Vec<String> {
        let mut sums: Vec<_> = sums.iter().collect();
        sums.sort_by_key(|(verdict, sum)| (Reverse(sum.chunks), **verdict));
        let is_only_reason = sums.len() == 1;
        let reason = |(&(verdict, moved), sum): (&(Verdict, bool), &EvaluationSums)| {
            let evaluation = VendorEvaluation {
                verdict,
                moved,
                score: sum.score / sum.chunks,
                figure: u64::try_from(sum.figure / u128::from(sum.chunks)).unwrap_or(u64::MAX),
                fastest: sum.fastest / sum.chunks,
            };
            let text = verdicts::describe_evaluation(evaluation, self.class.as_ref());
            match (is_only_reason, sum.chunks) {
                (true, _) => text,
                (false, 1) => format!("{text} (1 chunk)"),
                (false, chunks) => format!("{text} ({chunks} chunks)"),
            }
        };
        let selected = sums
            .iter()
            .filter(|((verdict, _), _)| *verdict == Verdict::Selected);
        let selected_count: u64 = selected.map(|(_, sum)| sum.chunks).sum();
        let moved_away = (copies < selected_count)
            .then(|| format!("{} of its copies moved elsewhere", selected_count - copies));
        moved_away
            .into_iter()
            .chain(sums.into_iter().map(reason))
            .collect()
    }
}
