//! Rebalancing: copies move from full vendors to empty ones.

use super::send::{Sending, Way};
use super::{Look, Moves, Planned};
use crate::error::Error;
use crate::leader::moves::Inner;
use std::collections::BTreeSet;
use ullage_model::fat::moves::{self, Vendors};
use ullage_model::fat::rows::MoveReason;
use ullage_model::fat::{chunks, query};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::store::Read;

/// Copies are moved between vendors whose fillings differ by so many percent of their room …
const UNEVEN_PERCENT: u64 = 10;
/// … to one that is emptier by so many, so that none comes back.
const EMPTIER_PERCENT: u64 = UNEVEN_PERCENT / 2;
/// Rebalancing starts no move while this many of any kind are in flight.
const VOLUNTARY_MAX: usize = 4;

impl Moves {
    /// Starts rebalancing moves until a command is needed or enough are in flight.
    pub(super) fn plan_balance(
        &mut self,
        look: &Look<'_, impl Read>,
        inner: &mut Inner,
    ) -> Result<Planned, Error> {
        let (rows, vendors) = (look.rows, look.vendors);
        let reliefs = look.turn.leadership.soft.reliefs();
        let strained: BTreeSet<VendorId> = reliefs.iter().map(|(vendor, _)| *vendor).collect();
        let Some((vendor, copies, why)) = self.uneven(rows, vendors, &strained)? else {
            return Ok(Planned::Enough);
        };
        for copy in copies {
            if inner.len() >= VOLUNTARY_MAX {
                break;
            }
            let Some(place) = query::copy_place(rows, vendor, copy)? else {
                continue;
            };
            let Some(chunk) = chunks::get(rows, place)?.filter(|_| !inner.is_moving(place)) else {
                continue;
            };
            let Some((sources, mut targets)) = moves::relieve(rows, vendors, &chunk, vendor)? else {
                continue;
            };
            targets.retain(|to| !strained.contains(to) && is_emptier(vendors, *to, vendor));
            let way = Way {
                sources,
                targets,
                why,
                instead_of: Some(vendor),
            };
            if let Sending::Needs(command, asked) = self.send(look, inner, (place, &chunk), way)? {
                return Ok(Planned::Command(command, asked));
            }
        }
        Ok(Planned::Enough)
    }

    /// Some copies of the fullest vendor, if another is much emptier.
    fn uneven(
        &mut self,
        rows: &impl Read,
        vendors: &Vendors,
        strained: &BTreeSet<VendorId>,
    ) -> Result<Option<(VendorId, Vec<CopyId>, MoveReason)>, Error> {
        let there = || vendors.all.iter().filter(|view| view.takes_copies(vendors.now));
        let fullest = there().max_by_key(|view| fill_percent(view.fill()));
        let roomy = there().filter(|view| !strained.contains(&view.row.vendor));
        let emptiest = roomy.min_by_key(|view| fill_percent(view.fill()));
        let Some((fullest, emptiest)) = fullest.zip(emptiest) else {
            return Ok(None);
        };
        let vendor = fullest.row.vendor;
        if fill_percent(fullest.fill()) < fill_percent(emptiest.fill()) + UNEVEN_PERCENT {
            self.balanced = None;
            return Ok(None);
        }
        let after = self
            .balanced
            .filter(|(of, _)| *of == vendor)
            .map(|(_, copy)| copy);
        let (copies, more) = query::copies(rows, vendor, after, VOLUNTARY_MAX)?;
        let copies: Vec<CopyId> = copies.into_iter().map(|(copy, _)| copy).collect();
        self.balanced = copies.last().filter(|_| more).map(|last| (vendor, *last));
        Ok(Some((vendor, copies, MoveReason::Balance)))
    }
}

/// How full a vendor is, in percent.
fn fill_percent((used, capacity): (u64, u64)) -> u64 {
    let percent = u128::from(used) * 100 / u128::from(capacity.max(1));
    u64::try_from(percent).unwrap_or(u64::MAX)
}

/// Whether `to` would still be emptier than `from` with a copy more.
fn is_emptier(vendors: &Vendors, to: VendorId, from: VendorId) -> bool {
    let fill = |vendor| vendors.get(vendor).map(|view| fill_percent(view.fill()));
    fill(to)
        .zip(fill(from))
        .is_some_and(|(to, from)| to + EMPTIER_PERCENT <= from)
}
