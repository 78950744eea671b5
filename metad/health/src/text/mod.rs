//! The wording of every finding. Each has one function here, which gets the figures that a check has found, and decides nothing but
//! how to phrase them. Commands come from [`crate::commands`].

use std::sync::Arc;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::health::{Finding, Subject};
use ullage_model::ids::DeviceId;
use ullage_model::units::count;
use ullage_protocol::machine::{Indexing, MachineReport};

/// Declares functions that each return a finding. The signature ends with its code and its subject. The body has any `let` statements,
/// then the format strings of the cause and the next step, and optionally the command that the console offers as a button.
macro_rules! findings {
    ($($(#[$doc:meta])* fn $name:ident($($argument:ident: $type:ty),*) -> $code:ident($subject:expr) {
        $(let $binding:pat = $value:expr;)*
        $cause:literal, $next_step:literal $(, $command:expr)?
    })+) => {$(
        $(#[$doc])*
        #[allow(clippy::useless_format, reason = "only some texts have arguments")]
        #[must_use]
        pub fn $name($($argument: $type),*) -> ullage_model::health::Finding {
            $(let $binding = $value;)*
            let code = ullage_model::health::Code::$code;
            ullage_model::health::Finding::new(code, $subject, format!($cause), format!($next_step))
                $(.with_command($command))?
        }
    )+};
}

pub(crate) mod backups;
pub(crate) mod classes;
pub(crate) mod data;
pub(crate) mod disks;
pub mod gateway;
pub(crate) mod history;
pub(crate) mod metadata;
pub(crate) mod services;
pub(crate) mod vendors;

pub(crate) const NO_DATA_AT_RISK: &str = " It stores no chunks, so no data is at risk.";
/// The number of names that a finding lists.
const NAMES_MAX: usize = 5;

/// Returns what messages call these `vendors`: `disk` if the operator knows them only as disks, and otherwise `vendor`.
pub fn noun<'a>(
    vendors: impl IntoIterator<Item = &'a VendorRow>,
    machines: &[Arc<MachineReport>],
) -> &'static str {
    let mut members = vendors
        .into_iter()
        .filter(|row| row.state != VendorState::Revoked && !row.characteristics.is_off_site())
        .peekable();
    let are_disks = (members.peek().is_some() || !machines.is_empty())
        && members.all(|row| row.characteristics.disk().is_some());
    if are_disks { "disk" } else { "vendor" }
}

#[must_use]
pub fn describe_indexing(indexing: &Indexing) -> String {
    let left = count(indexing.seconds_left.div_ceil(60).max(1), "minute");
    format!("its index is being rebuilt, with about {left} left")
}

/// Turns `finding` into one that stands for `number` findings with its code.
pub(crate) fn summarize(finding: &mut Finding, number: usize) {
    finding.subject = Subject::Cluster;
    finding.annotation.command = None;
    finding.cause = format!("there are {number} more findings of this kind");
    "The log of the metadata leader lists them all.".clone_into(&mut finding.next_step);
}

fn vendor(row: &VendorRow) -> Subject {
    Subject::Vendor(row.vendor, row.name.clone())
}

fn device(row: &VendorRow, device: DeviceId) -> Subject {
    Subject::Device(row.vendor, row.name.clone(), device)
}

/// Returns `text` if `condition` holds, and otherwise nothing.
fn when(condition: bool, text: impl Into<String>) -> String {
    if condition { text.into() } else { String::new() }
}

/// Returns `value` after `prefix`, or nothing if there is none.
fn after(prefix: &str, value: Option<impl std::fmt::Display>) -> String {
    value.map_or_else(String::new, |value| format!("{prefix}{value}"))
}

/// Lists the first few `names`, and counts the others.
fn names<T: AsRef<str>>(names: &[T]) -> String {
    let shown = Vec::from_iter(names.iter().take(NAMES_MAX).map(T::as_ref)).join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// "1 chunk has", "2 chunks have".
fn chunks_have(number: u64) -> String {
    let verb = if number == 1 { "has" } else { "have" };
    format!("{} {verb}", count(number, "chunk"))
}

/// Formats a duration, rounded down.
fn duration(ms: u64) -> String {
    match ms / 1000 {
        seconds @ 0..60 => count(seconds, "second"),
        seconds @ 60..7200 => count(seconds / 60, "minute"),
        seconds @ 7200..172_800 => count(seconds / 3600, "hour"),
        seconds => count(seconds / 86_400, "day"),
    }
}

fn estimate(ms: u64) -> String {
    match ms {
        0..60_000 => "less than a minute".to_owned(),
        _ => format!("about {}", duration(ms)),
    }
}

/// Formats a time as `--restore-until` accepts it.
fn time(time: WallTime) -> String {
    let date = chrono::DateTime::from_timestamp_millis(time.0.try_into().unwrap_or(i64::MAX));
    date.map_or_else(|| format!("{} ms", time.0), |date| format!("{date:?}"))
}
