//! Findings about new writes: whether the classes in use can be written, and how much space is left.

use super::Inputs;
use crate::leader::leadership::Leadership;
use crate::node::{DEFAULT_CLASS, Metad};
use ullage_model::fat::capacity::full_chunk_rule;
use ullage_model::fat::choice;
use ullage_model::fat::choice::Outlook;
use ullage_model::fat::rows::{ClassRow, VendorState};
use ullage_model::fat::shortage::ExcludedVendors;
use ullage_model::fat::trust::Limit;
use ullage_model::fat::{placement, query};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::shell;
use ullage_model::store::{Read, StoreError};
use ullage_model::units::{count, format_bytes};

const FREE_PERCENT_LOW: u128 = 15;

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    for (class, finding) in impaired(inputs.metad, inputs.leadership, inputs.rows)? {
        if class == DEFAULT_CLASS || inputs.leadership.health.is_class_in_use(inputs.rows, &class)? {
            findings.push(finding);
        }
    }
    findings.extend(space_low(inputs));
    Ok(())
}

/// Returns the classes that cannot be written as configured, whether or not they are in use. Built-in classes
/// without a definition follow the default class.
pub(super) fn impaired(
    metad: &Metad,
    leadership: &Leadership,
    rows: &impl Read,
) -> Result<Vec<(String, Finding)>, StoreError> {
    let is_standalone = metad.client().is_none();
    let mut impaired = Vec::new();
    for class in query::classes(rows)? {
        let load = |vendor| leadership.load_of(vendor);
        let request = choice::SpaceRequest::for_one_chunk(&class);
        // More vendors can only improve the outlook, so a sample can show that the class is healthy.
        if let Some(roster) = leadership.roster() {
            let sample = roster.vendors.sample_for_lease(&class, &request, 0);
            if choice::choose_rows_among(rows, &class, &sample, &request, &load)?.is_some() {
                leadership.health.record_writable(&class.name);
                continue;
            }
        }
        let outlook = choice::outlook(rows, &class, &load)?;
        if outlook.is_writable {
            leadership.health.record_writable(&class.name);
        } else {
            // Deleted data counts as used until it has passed the garbage queue.
            let has_garbage = outlook.left_out.full > 0
                && outlook.left_out.offline == 0
                && !query::garbage_entries(rows, 1)?.is_empty();
            let is_erasing = has_garbage || choice::recalling_helps(rows, &request, &load)?;
            let now = metad.clock().now();
            if leadership.health.tolerates_shortage(&class.name, is_erasing, now) {
                continue;
            }
        }
        let machines = leadership.soft.machines.current(metad.clock().now());
        let noun = crate::leader::disks::noun(&query::vendor_rows(rows, query::Kinds::Own)?, &machines);
        impaired.extend(evaluate(&class, &outlook, noun, is_standalone).map(|finding| (class.name, finding)));
    }
    Ok(impaired)
}

fn evaluate(class: &ClassRow, outlook: &Outlook, noun: &str, is_standalone: bool) -> Option<Finding> {
    let (name, rule) = (&class.name, full_chunk_rule(class));
    let zones = placement::required_zones(&rule);
    let (code, effect) = if !outlook.is_writable {
        (Code::ClassUnwritable, "cannot be written")
    } else if outlook.vendors < rule.copies as usize || outlook.zones < zones || outlook.limit.is_some() {
        let effect = match class.data_shards {
            Some(_) => "is written with fewer shards or zones than configured",
            None => "is written with reduced redundancy",
        };
        (Code::ClassDegraded, effect)
    } else {
        return None;
    };
    let spread = |vendors: u64, in_zones: usize| match zones {
        0 => count(vendors, noun),
        _ => format!("{} in {}", count(vendors, noun), count(in_zones as u64, "zone")),
    };
    let shards = rule.data_shards.map_or_else(String::new, |data| {
        format!(" for {data}+{} shards", class.parity_shards())
    });
    let mut cause = format!(
        "class {name} {effect}: it needs {}{shards}, and {} can accept its data{}",
        spread(rule.copies.into(), zones),
        spread(outlook.vendors as u64, outlook.zones),
        excluded(&outlook.left_out),
    );
    if let Some(limit) = outlook.limit {
        cause = format!("{cause}, but {limit}");
    }
    if !outlook.is_writable && class.data_shards.is_none() && class.write_quorum < class.copies {
        cause = format!("{cause}; its write quorum is {}", class.write_quorum);
    }
    let argument = shell::word(name);
    let add_vendors = match is_standalone {
        true => "restart the store with a higher `--vendors`",
        false if noun == "disk" => "`ullage node --disk PATH`",
        false => "`ullage admin invite vendor`",
    };
    let layout = class
        .data_shards
        .map_or("--copies N", |_| "--data-shards K --parity-shards M");
    let next_step = match outlook.limit {
        Some(Limit::Owner(_)) if is_standalone => format!(
            "Bring vendors back, or raise the limit with `ullage admin class update {argument} --max-copies-per-owner N`."
        ),
        Some(Limit::Owner(_)) => format!(
            "Bring vendors of other owners back, invite some (`ullage admin invite vendor --owner NAME`), or assign owners \
             with `ullage admin vendor set-owner`. Otherwise raise the limit with `ullage admin class update {argument} \
             --max-copies-per-owner N`."
        ),
        Some(Limit::Zone(per_zone)) => format!(
            "Add or bring back {noun}s in other zones: {} shards with at most {per_zone} per zone need at least {}. Otherwise \
             choose fewer data shards or more parity shards, or accept that the loss of one zone can lose data with \
             `ullage admin class update {argument} --zones 1`.",
            rule.copies,
            count(u64::from(rule.copies.div_ceil(per_zone.max(1))), "zone"),
        ),
        Some(Limit::Probation) => {
            "Bring back or add vendors that are not on probation, or end a probation with \
            `ullage admin vendor probation NAME --end`."
                .to_owned()
        }
        None => format!(
            "Bring {noun}s back, free space, or add {noun}s that suit the class ({add_vendors}). Otherwise \
             relax the class, for example with `ullage admin class update {argument} {layout}` (`--help` lists the other \
             settings). That can also lower the protection of stored data."
        ),
    };
    Some(Finding::new(code, Subject::Class(name.clone()), cause, next_step))
}

/// Formats the reasons why the other vendors are not eligible, in parentheses.
fn excluded(left_out: &ExcludedVendors) -> String {
    let reasons = [
        (left_out.full, "full"),
        (left_out.traffic, "near the monthly traffic limit"),
        (left_out.offline, "offline or removed"),
        (left_out.leaving, "draining or in maintenance"),
        (left_out.too_expensive, "too expensive"),
        (left_out.wrong_region, "in other regions"),
        (left_out.unreliable, "below the minimum availability"),
        (left_out.device_class, "without the device class"),
        (left_out.devices, "with too few working devices"),
    ];
    let reasons = reasons.iter().filter(|(vendors, _)| *vendors > 0);
    let reasons: Vec<String> = reasons
        .map(|(vendors, reason)| format!("{vendors} {reason}"))
        .collect();
    match reasons.is_empty() {
        true => String::new(),
        false => format!(" ({})", reasons.join(", ")),
    }
}

fn space_low(inputs: &Inputs<'_, impl Read>) -> Option<Finding> {
    let mut online = inputs
        .local_vendors()
        // A vendor that has only just enrolled has not reported its devices yet.
        .filter(|(row, _)| row.state == VendorState::Healthy && !row.devices.is_empty())
        .peekable();
    // An empty vendor on a full file system has no rows, and counts as full.
    online.peek()?;
    let spaces = online.flat_map(|(_, spaces)| spaces);
    let (mut free, mut capacity, mut used) = (0u64, 0u64, 0u64);
    for (_, space) in spaces {
        // Leased space counts as free, because the leader recalls leases before it rejects a write.
        free = free.saturating_add(
            space
                .capacity
                .saturating_sub(space.used + space.deleting + space.reserved),
        );
        capacity = capacity.saturating_add(space.capacity);
        used = used.saturating_add(space.used);
    }
    let percent = (u128::from(free) * 100).checked_div(capacity.into()).unwrap_or(0);
    let noun = inputs.noun();
    (percent < FREE_PERCENT_LOW).then(|| {
        Finding::new(
            Code::SpaceLow,
            Subject::Cluster,
            format!("only {} ({percent} %) of the online {noun}s' space is free", format_bytes(free)),
            match used {
                0 => format!("Add a {noun}, or free space on the {noun}s' file systems."),
                _ => format!("Add a {noun}, free space on the {noun}s' file systems, or delete objects and old versions."),
            },
        )
    })
}

#[cfg(test)]
mod tests {
    use super::{ClassRow, Code, ExcludedVendors, Outlook, evaluate};
    use ullage_model::fat::rows::PlacementConstraints;

    #[test]
    fn names_the_missing_vendors_and_zones() {
        let class = ClassRow {
            name: "WIDE".to_owned(),
            copies: 3,
            write_quorum: 2,
            zones: 3,
            device_class: None,
            max_price: None,
            chunk_bytes: 1 << 20,
            pieces: 1,
            settings_version: 0,
            bounds: PlacementConstraints::default(),
            data_shards: None,
        };
        let outlook = |is_writable, vendors, zones| Outlook {
            is_writable,
            vendors,
            zones,
            limit: None,
            left_out: ExcludedVendors {
                full: 2,
                ..ExcludedVendors::default()
            },
        };
        assert_eq!(evaluate(&class, &outlook(true, 3, 3), "vendor", false), None);
        assert!(
            evaluate(&class, &outlook(true, 4, 2), "vendor", false)
                .unwrap()
                .is(Code::ClassDegraded)
        );
        let unwritable = evaluate(&class, &outlook(false, 1, 1), "vendor", false).unwrap();
        assert!(unwritable.is(Code::ClassUnwritable));
        assert_eq!(
            unwritable.cause,
            "class WIDE cannot be written: it needs 3 vendors in 3 zones, and 1 vendor in 1 zone can accept its data (2 full); \
             its write quorum is 2"
        );
    }
}
