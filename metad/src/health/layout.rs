//! Findings about the layout of the default class in a store with disks.
//!
//! Another layout is suggested only if it is no less safe in any respect and the stored data fits, and never while a
//! disk is offline or starting, because the hardware is then about to change. A class keeps its rule for zones. A redundant
//! class that uses another owner's vendor is left alone, because no count of failures shows the value of that copy.

use super::Inputs;
use super::protection::{DiskState, default_class, is_any_starting};
use std::collections::BTreeSet;
use ullage_model::fat::layout::{self, Disk, Domains, Layout};
use ullage_model::fat::placement::required_zones;
use ullage_model::fat::rows::ClassRow;
use ullage_model::fat::tolerance::Tolerance;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};
use ullage_model::units::{count, format_bytes};

/// Rewriting all data is worthwhile if it adds at least the usable space divided by this number. As much must stay free.
const SPACE_STEP: u64 = 10;

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let Some(class) = default_class(inputs.rows)? else {
        return Ok(());
    };
    let disks = DiskState::read_all(inputs, &class)?;
    let is_stable = !is_any_starting(inputs) && disks.iter().all(|disk| disk.holder.is_online);
    let suggestion = is_stable.then(|| suggest(&class, &disks)).flatten();
    if class.copies == 1 {
        let add_disk = "Add a disk with another `--disk`, or add a machine. This finding then shows the command that protects the data.";
        findings.push(Finding::new(
            Code::LayoutUnprotected,
            Subject::Class(class.name.clone()),
            format!(
                "class {} stores only one copy, so the failure of a disk loses data",
                class.name
            ),
            suggestion.map_or_else(|| add_disk.to_owned(), |it| it.next_step),
        ));
    } else {
        findings.extend(suggestion);
    }
    Ok(())
}

fn suggest(class: &ClassRow, disks: &[DiskState<'_>]) -> Option<Finding> {
    let is_other_owners =
        |disk: &DiskState<'_>| disk.site.on_probation || disk.site.owner != disks[0].site.owner;
    if class.copies > 1 && disks.iter().any(is_other_owners) {
        return None;
    }
    let usable = || {
        disks
            .iter()
            .filter(|disk| disk.accepts_data && !disk.site.on_probation)
    };
    let sizes: Vec<Disk<'_>> = usable().map(|disk| disk.with_size(disk.space.capacity)).collect();
    let sites = Vec::from_iter(usable().map(|disk| disk.site));
    let better = with_zones_of(class, layout::recommend(class, &sizes))?;
    if BTreeSet::from_iter(sites.iter().filter_map(|site| site.zone)).len() < required_zones(&better) {
        return None;
    }
    let (old, new) = (Layout::written(class, &sites, &sites)?, Layout::of(&better));
    let machines = Domains::machines(&sizes);
    let has_sites = Domains::sites(&sizes).is_some();
    let losses = |class: &ClassRow, layout: Layout| {
        let zones = if has_sites { Tolerance::of(class).zones } else { 0 };
        [
            class.parity_shards() as usize,
            machines.losses_survived(layout) as usize,
            zones,
        ]
    };
    let (old_losses, new_losses) = (losses(class, old), losses(&better, new));
    let (old_bytes, new_bytes) = (machines.usable_bytes(old), machines.usable_bytes(new));
    let used = disks
        .iter()
        .map(|disk| disk.space.used)
        .fold(0, u64::saturating_add);
    let fits = used / u64::from(old.width()) * u64::from(old.data) <= new_bytes - new_bytes / SPACE_STEP;
    let is_weaker = old_losses.iter().zip(&new_losses).any(|(old, new)| new < old);
    if is_weaker || !fits || Layout::written(&better, &sites, &sites) != Some(new) {
        return None;
    }
    let code = if new_losses != old_losses {
        Code::LayoutSaferAvailable
    } else if new_bytes.saturating_sub(old_bytes) > old_bytes / SPACE_STEP {
        Code::LayoutSmallerAvailable
    } else {
        return None;
    };
    let cause = format!(
        "class {} is written as {}, but the disks allow {}",
        class.name,
        describe(old, old_losses, old_bytes),
        describe(new, new_losses, new_bytes)
    );
    let next_step = format!(
        "Run `{}`. Stored objects are converted in the background and stay readable.",
        command(&better)
    );
    Some(Finding::new(
        code,
        Subject::Class(class.name.clone()),
        cause,
        next_step,
    ))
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

fn describe(layout: Layout, losses: [usize; 3], usable_bytes: u64) -> String {
    let losses = losses
        .into_iter()
        .zip(["disk", "machine", "zone"])
        .filter(|(number, _)| *number > 0);
    let losses: Vec<String> = losses.map(|(number, domain)| count(number, domain)).collect();
    format!(
        "{layout} ({} usable; {} may fail)",
        format_bytes(usable_bytes),
        losses.join(" or ")
    )
}

fn command(class: &ClassRow) -> String {
    let layout = match class.data_shards {
        Some(data) => format!("--data-shards {data} --parity-shards {}", class.parity_shards()),
        None => format!("--copies {} --write-quorum {}", class.copies, class.write_quorum),
    };
    format!(
        "ullage admin class update {} {layout} --zones {} --chunk {}MiB",
        class.name,
        class.zones,
        class.chunk_bytes >> 20
    )
}
