//! Findings about new writes, and about the layout of the default class.

use super::{estimate, names, when};
use crate::commands::{
    CANCEL_VENDOR, END_PROBATION, INVITE, INVITE_OWNER, SET_COPIES, SET_COPY_LAYOUT, SET_ONE_ZONE, SET_OWNER,
    SET_OWNER_LIMIT, SET_SHARD_LAYOUT, SET_SHARDS,
};
use std::fmt;
use ullage_model::fat::capacity::full_chunk_rule;
use ullage_model::fat::choice::Outlook;
use ullage_model::fat::layout::Layout;
use ullage_model::fat::placement::required_zones;
use ullage_model::fat::rows::{ClassRow, VendorRow};
use ullage_model::fat::trust::Limit;
use ullage_model::health::Subject::{Class, Cluster};
use ullage_model::health::{Advice, Code, Finding};
use ullage_model::units::{count, format_bytes};

/// The vendors of the store that a class cannot use at the moment.
#[derive(Default)]
pub(crate) struct Absent<'a> {
    pub(crate) offline: Vec<&'a VendorRow>,
    pub(crate) in_maintenance: Vec<&'a VendorRow>,
    pub(crate) draining: Vec<&'a VendorRow>,
}

/// What a layout achieves on the store's disks.
pub(crate) struct Rating {
    pub(crate) layout: Layout,
    /// How many disks, machines and zones may fail.
    pub(crate) losses: [usize; 3],
    pub(crate) usable_bytes: u64,
}

/// A change of a class to another layout.
pub(crate) struct Change {
    pub(crate) command: Advice,
    pub(crate) old: Rating,
    pub(crate) new: Rating,
}

findings! {
    fn space_low(free: u64, percent: u128, has_data: bool, noun: &str) -> SpaceLow(Cluster) {
        let free = format_bytes(free);
        let (or, delete) = (when(!has_data, "or "), when(has_data, ", or delete objects and old versions"));
        "only {free} ({percent} %) of the online {noun}s' space is free",
        "Add a {noun}, {or}free space on the {noun}s' file systems{delete}."
    }
    fn too_few_hosts(class: &ClassRow, spare: usize, vendors: usize, hosts: usize) -> TooFewHosts(Cluster) {
        let (name, spare) = (&class.name, count(spare, "failed vendor"));
        let (vendors, hosts) = (count(vendors, "vendor"), count(hosts, "host"));
        let next_step = match class.copies {
            1 => "Run vendors on at least two hosts, and keep two copies.",
            _ => "Run vendors on more hosts. The data then spreads automatically.",
        };
        "class {name} tolerates at most {spare}, and no failed host: the store has {vendors} on {hosts}", "{next_step}"
    }
    fn unprotected(name: &str, change: Option<Change>) -> LayoutUnprotected(Class(name.to_owned())) {
        let add_disk = "Add a disk with another `--disk`, or add a machine. This finding then shows the command that protects the data.";
        let next_step = change.as_ref().map_or_else(|| add_disk.to_owned(), Change::next_step);
        "class {name} stores only one copy, so the failure of a disk loses data", "{next_step}", change.map(|it| it.command)
    }
}

pub(crate) fn better_layout(code: Code, name: &str, change: Change) -> Finding {
    let Change { old, new, .. } = &change;
    let cause = format!("class {name} is written as {old}, but the disks allow {new}");
    Finding::new(code, Class(name.to_owned()), cause, change.next_step()).with_command(change.command)
}

pub(crate) fn impaired(
    class: &ClassRow,
    outlook: &Outlook,
    absent: &Absent<'_>,
    noun: &str,
    is_standalone: bool,
) -> Finding {
    let (name, rule) = (&class.name, full_chunk_rule(class));
    let (code, effect) = match class.data_shards {
        _ if !outlook.is_writable => (Code::ClassUnwritable, "cannot be written"),
        Some(_) => (
            Code::ClassDegraded,
            "is written with fewer shards or zones than configured",
        ),
        None => (Code::ClassDegraded, "is written with reduced redundancy"),
    };
    let zones = required_zones(&rule);
    let spread = |vendors: usize, in_zones: usize| {
        count(vendors, noun) + &when(zones > 0, format!(" in {}", count(in_zones, "zone")))
    };
    let mut cause = format!(
        "class {name} {effect}: it needs {}",
        spread(rule.copies as usize, zones)
    );
    cause.extend(
        rule.data_shards
            .map(|data| format!(" for {data}+{} shards", class.parity_shards())),
    );
    let available = spread(outlook.vendors, outlook.zones);
    cause += &format!(
        ", and {available} can accept its data{}",
        excluded(outlook, absent)
    );
    cause.extend(outlook.limit.map(|limit| format!(", but {limit}")));
    if !outlook.is_writable && class.data_shards.is_none() && class.write_quorum < class.copies {
        cause += &format!("; its write quorum is {}", class.write_quorum);
    }
    let raise = SET_OWNER_LIMIT.with(&[name]);
    let next_step = match outlook.limit {
        Some(Limit::Owner(_)) if is_standalone => {
            format!("Bring vendors back, or raise the limit with {raise}.")
        }
        Some(Limit::Owner(_)) => format!(
            "Bring vendors of other owners back, invite some ({INVITE_OWNER}), or assign owners with {SET_OWNER}. Otherwise raise the \
             limit with {raise}."
        ),
        Some(Limit::Zone(per_zone)) => format!(
            "Add or bring back {noun}s in other zones: {} shards with at most {per_zone} per zone need at least {}. Otherwise choose fewer \
             data shards or more parity shards, or accept that the loss of one zone can lose data with {}.",
            rule.copies,
            count(rule.copies.div_ceil(per_zone.max(1)), "zone"),
            SET_ONE_ZONE.with(&[name]),
        ),
        Some(Limit::Probation) => format!(
            "Bring back or add vendors that are not on probation, or end a probation with {END_PROBATION}."
        ),
        None => remedy(class, absent, noun, is_standalone),
    };
    Finding::new(code, Class(name.clone()), cause, next_step)
}

fn remedy(class: &ClassRow, absent: &Absent<'_>, noun: &str, is_standalone: bool) -> String {
    let first = match absent.in_maintenance.first() {
        _ if !absent.offline.is_empty() => format!("Bring {noun}s back, free space,"),
        Some(row) => format!(
            "End the maintenance with {} when the work is done, free space,",
            CANCEL_VENDOR.of(row)
        ),
        None => "Free space,".to_owned(),
    };
    let add = match is_standalone {
        true => "restart the store with a higher `--vendors`".to_owned(),
        false if noun == "disk" => "`ullage node --disk PATH`".to_owned(),
        false => INVITE.to_string(),
    };
    let relax = class
        .data_shards
        .map_or(SET_COPIES, |_| SET_SHARDS)
        .with(&[&class.name]);
    format!(
        "{first} or add {noun}s that suit the class ({add}). Otherwise relax the class, for example with {relax} (`--help` lists the other \
         settings). That can also lower the protection of stored data."
    )
}

/// Formats the reasons why the other vendors are not eligible, in parentheses.
fn excluded(outlook: &Outlook, absent: &Absent<'_>) -> String {
    let named = |rows: &[&VendorRow], state| {
        let names = names(&Vec::from_iter(rows.iter().map(|row| &row.name)));
        (rows.len(), format!("{state}: {names}"))
    };
    let named = [
        named(&absent.offline, "offline"),
        named(&absent.in_maintenance, "in maintenance"),
        named(&absent.draining, "draining"),
    ];
    let left_out = &outlook.left_out;
    let counted = [
        (left_out.full, "full"),
        (left_out.traffic, "near the monthly traffic limit"),
        (left_out.too_expensive, "too expensive"),
        (left_out.wrong_region, "in other regions"),
        (left_out.unreliable, "below the minimum availability"),
        (left_out.device_class, "without the device class"),
        (left_out.devices, "with too few working devices"),
    ];
    let reasons = counted
        .into_iter()
        .chain(named.iter().map(|(vendors, text)| (*vendors, text.as_str())));
    let reasons = reasons.filter(|(vendors, _)| *vendors > 0);
    let reasons = Vec::from_iter(reasons.map(|(vendors, reason)| format!("{vendors} {reason}")));
    when(!reasons.is_empty(), format!(" ({})", reasons.join("; ")))
}

/// Returns the command that changes `old` into `class`.
pub(crate) fn layout_command(old: &ClassRow, class: &ClassRow) -> Advice {
    let (command, first, second) = match class.data_shards {
        Some(data) => (SET_SHARD_LAYOUT, data, class.parity_shards()),
        None => (SET_COPY_LAYOUT, class.copies, class.write_quorum),
    };
    let [first, second, zones] = [first, second, class.zones].map(|it| it.to_string());
    let chunk = format!("{}MiB", class.chunk_bytes >> 20);
    let mut advice = command.with(&[&class.name, &first, &second, &zones, &chunk]);
    // A recommended chunk size is a whole number of MiB, but the current one may not be.
    if class.chunk_bytes == old.chunk_bytes {
        advice.0.truncate(advice.0.len() - 2);
    }
    advice
}

impl Change {
    fn next_step(&self) -> String {
        let command = &self.command;
        format!("Run {command}. Stored objects are converted in the background and stay readable.")
    }

    /// Describes the conversion of `bytes` of objects at `rate` bytes per second.
    pub(super) fn effect(&self, bytes: u64, rate: u64) -> String {
        let stored =
            |layout: Layout| format_bytes(bytes / u64::from(layout.data) * u64::from(layout.width()));
        let (before, after) = (stored(self.old.layout), stored(self.new.layout));
        let (time, rate) = (estimate((bytes / rate).saturating_mul(1000)), format_bytes(rate));
        format!(
            "That converts the data to {}, which takes {time} at {rate}/s. The data then occupies {after} instead of {before}.",
            self.new
        )
    }
}

impl fmt::Display for Rating {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let losses = self.losses.into_iter().zip(["disk", "machine", "zone"]);
        let losses = losses.filter(|(number, _)| *number > 0);
        let losses = Vec::from_iter(losses.map(|(number, domain)| count(number, domain))).join(" or ");
        let usable = format_bytes(self.usable_bytes);
        write!(f, "{} ({usable} usable; {losses} may fail)", self.layout)
    }
}
