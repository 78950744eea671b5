//! What a chunk's row is to remember of how its vendors were selected. Pure, and little work: it is done for each chunk.

use crate::cluster::paths::{Discarded, PathTable, Ranking};
use crate::cluster::session::View;
use std::cmp::Reverse;
use ullage_model::fat::placement;
use ullage_model::fat::rows::{ClassRow, Selection, Verdict, Weighed};
use ullage_model::fat::trust::Limits;
use ullage_model::ids::VendorId;
use ullage_model::limits::WEIGHED_KEPT;

/// A chunk that has its copies, and who came into question.
#[derive(Clone, Copy, Debug)]
pub(super) struct Weighing<'a> {
    /// Vendors with room, as they were ranked before the chunk was sent.
    pub(super) ranking: &'a Ranking,
    /// Those that have a copy.
    pub(super) stored: &'a [VendorId],
    /// Those that were sent one.
    pub(super) tried: &'a [VendorId],
    /// Vendors whose copies were abandoned after the grace period.
    pub(super) slow: &'a [VendorId],
}

impl Weighing<'_> {
    /// Names the vendors that came into question, then others with the rule that they do not keep, and counts the rest.
    pub(super) fn selection(&self, class: &ClassRow, view: &View, paths: &PathTable) -> Selection {
        let mut weighed = self.in_question(class, view);
        let known: Vec<VendorId> = weighed.iter().map(|it| it.vendor).collect();
        for (it, ms) in weighed.iter_mut().zip(paths.write_ms(&known)) {
            if !matches!(it.verdict, Verdict::Dear | Verdict::Region) {
                it.figure = ms;
            }
        }
        weighed.sort_by_key(|it| (it.verdict, Reverse(it.score), it.vendor));
        let mut selection = Selection::default();
        weighed.iter().for_each(|it| selection.add(*it));
        let Some(by_rule) = view.by_rule(class) else {
            return selection;
        };
        let mut counts = by_rule.counts.clone();
        let mut told = |verdict: Verdict| {
            let count = counts.iter_mut().find(|(known, _)| *known == verdict);
            count.into_iter().for_each(|(_, number)| *number -= 1);
        };
        let of_rule = known.iter().filter_map(|vendor| by_rule.get(*vendor));
        of_rule.for_each(|it| told(it.verdict));
        let far = paths.too_far(class);
        let others = by_rule.vendors.iter().filter(|it| !known.contains(&it.vendor));
        let free = WEIGHED_KEPT.saturating_sub(selection.weighed.len());
        for other in others.take(free) {
            told(other.verdict);
            let is_far = far.iter().find(|(vendor, _)| *vendor == other.vendor);
            selection.add(match is_far {
                Some(&(_, ms)) if other.verdict == Verdict::NoRoom => Weighed {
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

    /// The vendors that were ranked or tried, with what became of them.
    fn in_question(&self, class: &ClassRow, view: &View) -> Vec<Weighed> {
        let row_of = |vendor: &VendorId| view.vendors.get(vendor).map(|info| &info.row);
        let zone_of = |vendor: &VendorId| row_of(vendor).and_then(placement::zone);
        // Its room was locked before the class was what it is.
        let unfit = |vendor: &VendorId| placement::check_terms(class, row_of(vendor)?).err();
        let zones: Vec<_> = match placement::least_zones(class) {
            0 => Vec::new(),
            _ => self.stored.iter().filter_map(zone_of).collect(),
        };
        let stored = view.sites(self.stored);
        let excluded =
            |vendor: &VendorId| Limits::of(class).excludes(&stored, view.trust.site(row_of(vendor)?));
        let weigh = |vendor: VendorId, score: u16, why: Option<Discarded>| {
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
                match why {
                    Some(Discarded::Busy | Discarded::TrafficLimit(_)) => Verdict::Busy,
                    Some(Discarded::Outlier | Discarded::TooSlow) => Verdict::Slow,
                    Some(Discarded::Tried) => Verdict::Failed,
                    Some(Discarded::State(_) | Discarded::Cooling | Discarded::Failing) => Verdict::Away,
                    None if zone_of(&vendor).is_some_and(|zone| zones.contains(&zone)) => Verdict::Zone,
                    None => Verdict::Spare,
                }
            };
            Weighed {
                vendor,
                verdict,
                score,
                figure,
            }
        };
        let chosen = self.ranking.chosen.iter();
        let chosen = chosen.map(|&(vendor, score)| weigh(vendor, score, None));
        let discarded = self.ranking.discarded.iter();
        let discarded = discarded.map(|&(vendor, score, why)| weigh(vendor, score, Some(why)));
        let mut weighed: Vec<Weighed> = chosen.chain(discarded).collect();
        // Whoever took the place of one that failed may have come into question only then.
        for &vendor in self.tried {
            if weighed.iter().all(|it| it.vendor != vendor) {
                weighed.push(weigh(vendor, 0, None));
            }
        }
        weighed
    }
}
