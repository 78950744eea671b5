//! Checks the layout of the default class in a store with disks.
//!
//! Another layout is suggested only if it is no less safe in any respect and the stored data fits, and never while a
//! disk is offline or starting, because the hardware is then about to change. A class keeps its rule for zones. A redundant
//! class that uses another owner's vendor is left alone, because no count of failures shows the value of that copy.
//!
//! The exception is [`narrower`], which the finding about a failed disk offers if no spare disk can take its data.

use super::Findings;
use crate::facts::Facts;
use crate::protection::{DiskState, default_class, is_any_starting, written_layout};
use crate::text::classes::{self as text, Change, Rating};
use crate::text::disks::Narrower;
use std::collections::BTreeSet;
use ullage_model::fat::layout::{self, Disk, Domains, Layout};
use ullage_model::fat::move_controls;
use ullage_model::fat::placement::required_zones;
use ullage_model::fat::rows::ClassRow;
use ullage_model::fat::tolerance::Tolerance;
use ullage_model::health::Code;
use ullage_model::store::StoreError;

/// Rewriting all data is worthwhile if it adds at least the usable space divided by this number. As much must stay free.
const SPACE_STEP: u64 = 10;
/// The rate that is assumed for a conversion on hard disks, in bytes of objects per second.
const CONVERSION_RATE: u64 = 50 << 20;

pub(super) fn check(facts: &Facts<'_>) -> Findings {
    let Some(class) = default_class(facts.rows)? else {
        return Ok(Vec::new());
    };
    let disks = DiskState::read_all(facts, &class)?;
    let is_stable = !is_any_starting(facts) && disks.iter().all(|disk| disk.holder.is_online);
    Ok(match is_stable.then(|| suggest(&class, &disks)).flatten() {
        better if class.copies == 1 => vec![text::unprotected(&class.name, better.map(|it| it.1))],
        Some((code, change)) => vec![text::better_layout(code, &class.name, change)],
        None => Vec::new(),
    })
}

fn suggest(class: &ClassRow, disks: &[DiskState<'_>]) -> Option<(Code, Change)> {
    let is_other_owners =
        |disk: &DiskState<'_>| disk.site.on_probation || disk.site.owner != disks[0].site.owner;
    if class.copies > 1 && disks.iter().any(is_other_owners) {
        return None;
    }
    let usable = || disks.iter().filter(|it| it.accepts_data && !it.site.on_probation);
    let sizes = Vec::from_iter(usable().map(|disk| disk.with_size(disk.space.capacity)));
    let sites = Vec::from_iter(usable().map(|disk| disk.site));
    let better = with_zones_of(class, layout::recommend(class, &sizes))?;
    if BTreeSet::from_iter(sites.iter().filter_map(|site| site.zone)).len() < required_zones(&better) {
        return None;
    }
    let old = rate(class, Layout::written(class, &sites, &sites)?, &sizes);
    let new = rate(&better, Layout::of(&better), &sizes);
    if !is_safe(&old, &new, disks) || Layout::written(&better, &sites, &sites) != Some(new.layout) {
        return None;
    }
    let code = if new.losses != old.losses {
        Code::LayoutSaferAvailable
    } else if new.usable_bytes.saturating_sub(old.usable_bytes) > old.usable_bytes / SPACE_STEP {
        Code::LayoutSmallerAvailable
    } else {
        return None;
    };
    let command = text::layout_command(class, &better);
    Some((code, Change { command, old, new }))
}

/// Returns the change that gives the default class fewer data shards, so that the working disks hold a whole stripe. Returns `None` if
/// the data would not fit or would survive fewer failures than with all disks, and while a machine is offline, because it usually returns.
pub(super) fn narrower(facts: &Facts<'_>) -> Result<Option<Narrower>, StoreError> {
    let Some(class) = default_class(facts.rows)? else {
        return Ok(None);
    };
    let (disks, machines) = (DiskState::read_all(facts, &class)?, &facts.leader.machines);
    let is_running = |disk: &DiskState<'_>| machines.iter().any(|it| it.machine == disk.site.machine);
    if is_any_starting(facts) || !disks.iter().all(is_running) {
        return Ok(None);
    }
    let working = disks.iter().filter(|disk| disk.accepts_data);
    let sizes = Vec::from_iter(working.map(|disk| disk.with_size(disk.space.capacity)));
    let written = written_layout(&class, &disks);
    let Some(narrow) = written.and_then(|layout| with_zones_of(&class, layout.applied_to(&class))) else {
        return Ok(None);
    };
    let all = Vec::from_iter(disks.iter().map(|disk| disk.with_size(0)));
    let old = rate(&class, Layout::of(&class), &all);
    let new = rate(&narrow, Layout::of(&narrow), &sizes);
    let limit = move_controls::get(facts.rows)?.conversion.limit;
    let command = text::layout_command(&class, &narrow);
    Ok(
        (new.layout != old.layout && is_safe(&old, &new, &disks)).then(|| Narrower {
            object_bytes: object_bytes(&disks, old.layout),
            rate: limit.map_or(CONVERSION_RATE, |limit| limit.get().min(CONVERSION_RATE)),
            change: Change { command, old, new },
        }),
    )
}

fn rate(class: &ClassRow, layout: Layout, disks: &[Disk<'_>]) -> Rating {
    let machines = Domains::machines(disks);
    Rating {
        layout,
        losses: [
            class.parity_shards() as usize,
            machines.losses_survived(layout) as usize,
            Domains::sites(disks).map_or(0, |_| Tolerance::of(class).zones),
        ],
        usable_bytes: machines.usable_bytes(layout),
    }
}

/// Whether the stored data fits into the `new` layout, and survives as many failures of every kind.
fn is_safe(old: &Rating, new: &Rating, disks: &[DiskState<'_>]) -> bool {
    object_bytes(disks, old.layout) <= new.usable_bytes - new.usable_bytes / SPACE_STEP
        && old.losses.iter().zip(&new.losses).all(|(old, new)| new >= old)
}

/// Estimates the size of the stored objects, as if all of them had this `layout`.
fn object_bytes(disks: &[DiskState<'_>], layout: Layout) -> u64 {
    let used = disks.iter().map(|disk| match disk.holder.is_online {
        true => disk.space.used,
        false => disk.used_bytes,
    });
    used.fold(0, u64::saturating_add) / u64::from(layout.width()) * u64::from(layout.data)
}

/// Returns `better` with the zones that `class` requires, or `None` if it would survive the loss of fewer zones.
fn with_zones_of(class: &ClassRow, mut better: ClassRow) -> Option<ClassRow> {
    let survived = Tolerance::of(class).zones;
    if survived > 0 {
        better.zones = match better.data_shards {
            Some(_) => class.zones,
            None => class.zones.max(2),
        };
    }
    (better.zones <= better.copies && Tolerance::of(&better).zones >= survived).then_some(better)
}
