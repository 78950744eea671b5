//! Builds the record of how a chunk's vendors were selected, which is stored in the chunk's row. This runs
//! for every chunk, so it is pure and cheap.

use crate::cluster::paths::{AvoidReason, PathTable, Ranking};
use crate::cluster::session::ClusterView;
use std::cmp::Reverse;
use ullage_model::fat::placement;
use ullage_model::fat::rows::{ClassRow, EvaluatedVendor, Selection, Verdict};
use ullage_model::fat::trust::Limits;
use ullage_model::ids::VendorId;
use ullage_model::limits::EVALUATED_VENDORS_KEPT;

/// The candidates for a stored chunk, and what happened to each of them.
#[derive(Clone, Copy, Debug)]
pub(super) struct SelectionInput<'a> {
    /// The vendors with space, as ranked before the chunk was sent.
    pub(super) ranking: &'a Ranking,
    /// Vendors that store a copy.
    pub(super) stored: &'a [VendorId],
    /// Vendors that were sent a copy.
    pub(super) tried: &'a [VendorId],
    /// Vendors whose copies were abandoned after the grace period.
    pub(super) slow: &'a [VendorId],
}

impl SelectionInput<'_> {
    /// Lists the candidates first, then other vendors with the placement rule that excludes them. The
    /// remaining vendors are only counted.
    pub(super) fn selection(&self, class: &ClassRow, view: &ClusterView, paths: &PathTable) -> Selection {
        let mut evaluated = self.candidates(class, view);
        let candidate_ids: Vec<VendorId> = evaluated.iter().map(|it| it.vendor).collect();
        for (it, ms) in evaluated.iter_mut().zip(paths.write_ms(&candidate_ids)) {
            if !matches!(it.verdict, Verdict::TooExpensive | Verdict::Region) {
                it.figure = ms;
            }
        }
        evaluated.sort_by_key(|it| (it.verdict, Reverse(it.score), it.vendor));
        let mut selection = Selection::default();
        evaluated.iter().for_each(|it| selection.add(*it));
        let Some(by_rule) = view.verdicts(class) else {
            return selection;
        };
        let mut counts = by_rule.counts.clone();
        let mut uncount = |verdict: Verdict| {
            let count = counts
                .iter_mut()
                .find(|(candidate_ids, _)| *candidate_ids == verdict);
            count.into_iter().for_each(|(_, number)| *number -= 1);
        };
        let of_rule = candidate_ids.iter().filter_map(|vendor| by_rule.get(*vendor));
        of_rule.for_each(|it| uncount(it.verdict));
        let far = paths.too_far(class);
        let others = by_rule
            .vendors
            .iter()
            .filter(|it| !candidate_ids.contains(&it.vendor));
        let free = EVALUATED_VENDORS_KEPT.saturating_sub(selection.weighed.len());
        for other in others.take(free) {
            uncount(other.verdict);
            let is_far = far.iter().find(|(vendor, _)| *vendor == other.vendor);
            selection.add(match is_far {
                Some(&(_, ms)) if other.verdict == Verdict::NoSpace => EvaluatedVendor {
                    verdict: Verdict::Far,
                    figure: ms,
                    ..*other
                },
                _ => *other,
            });
        }
        for (verdict, number) in counts {
            selection.count(verdict, number);
        }
        selection
    }

    /// Returns the vendors that were ranked or tried, each with its verdict.
    fn candidates(&self, class: &ClassRow, view: &ClusterView) -> Vec<EvaluatedVendor> {
        let row_of = |vendor: &VendorId| view.vendors.get(vendor).map(|info| &info.row);
        let zone_of = |vendor: &VendorId| row_of(vendor).and_then(placement::zone);
        // The vendor's space may have been leased before the class changed.
        let unfit = |vendor: &VendorId| placement::check_price_and_region(class, row_of(vendor)?).err();
        let zones: Vec<_> = match placement::required_zones(class) {
            0 => Vec::new(),
            _ => self.stored.iter().filter_map(zone_of).collect(),
        };
        let stored = view.sites(self.stored);
        let excluded =
            |vendor: &VendorId| Limits::of(class).excludes(&stored, view.trust.site(row_of(vendor)?));
        let evaluate = |vendor: VendorId, score: u16, discard_reason: Option<AvoidReason>| {
            let mut figure = 0;
            let verdict = if self.stored.contains(&vendor) {
                Verdict::Selected
            } else if self.slow.contains(&vendor) {
                Verdict::Slow
            } else if self.tried.contains(&vendor) {
                Verdict::Failed
            } else if let Some(unfit) = unfit(&vendor) {
                let verdict;
                (verdict, figure) = (&unfit).into();
                verdict
            } else if let Some(limit) = excluded(&vendor) {
                limit.verdict()
            } else {
                match discard_reason {
                    Some(AvoidReason::Busy | AvoidReason::TrafficLimit(_)) => Verdict::Busy,
                    Some(AvoidReason::Outlier | AvoidReason::TooSlow) => Verdict::Slow,
                    Some(AvoidReason::AlreadyTried) => Verdict::Failed,
                    Some(AvoidReason::State(_) | AvoidReason::CoolingDown | AvoidReason::Failing) => {
                        Verdict::Offline
                    }
                    None if zone_of(&vendor).is_some_and(|zone| zones.contains(&zone)) => Verdict::Zone,
                    None => Verdict::Spare,
                }
            };
            EvaluatedVendor {
                vendor,
                verdict,
                score,
                figure,
            }
        };
        let chosen = self.ranking.chosen.iter();
        let chosen = chosen.map(|&(vendor, score)| evaluate(vendor, score, None));
        let discarded = self.ranking.avoided.iter();
        let discarded =
            discarded.map(|&(vendor, score, discard_reason)| evaluate(vendor, score, Some(discard_reason)));
        let mut evaluated: Vec<EvaluatedVendor> = chosen.chain(discarded).collect();
        // A replacement for a failed vendor may not have been in the initial ranking.
        for &vendor in self.tried {
            if evaluated.iter().all(|it| it.vendor != vendor) {
                evaluated.push(evaluate(vendor, 0, None));
            }
        }
        evaluated
    }
}
