//! `ullage admin settlement`: the amounts owed to vendors according to their ledgers, as a table, JSON or
//! CSV.

use super::client::Client;
use super::csv;
use super::print::{self, Cell, Column, Printer, Table, ToCell as _};
use anyhow::Context as _;
use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use ullage_admin_api::settlement::{ListSettlement, SettlementLine};
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::time::human::parse_time_span;

#[derive(Debug, Args)]
pub(super) struct Settlement {
    /// The first day to include, such as 2026-12-01, 2026-12 or yesterday. Days are in UTC [default: the
    /// oldest entry].
    #[arg(long, value_name = "DAY")]
    from: Option<String>,
    /// The last day to include. 2026-12 includes the whole month [default: today].
    #[arg(long, value_name = "DAY")]
    to: Option<String>,
    /// Include only the vendors of this owner [default: all owners].
    #[arg(long)]
    owner: Option<String>,
    /// Sum the ledger entries by vendor, owner or day [default: list each entry].
    #[arg(long, value_enum)]
    by: Option<GroupBy>,
    /// Print CSV for spreadsheets.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
}

/// The key by which ledger entries are grouped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum GroupBy {
    Vendor,
    Owner,
    Day,
}

/// Accumulates storage usage over ledger entries. The average can be computed only after all entries have
/// been added.
#[derive(Debug, Default)]
struct UsageAccumulator {
    byte_ms: u128,
    /// Start (inclusive) and end (exclusive), in milliseconds since the Unix epoch.
    span: Option<(u64, u64)>,
}

impl UsageAccumulator {
    fn add(&mut self, entry: &SettlementLine) -> anyhow::Result<()> {
        let more: u128 = entry
            .byte_ms
            .parse()
            .context("byte_ms in the gateway's response is not a number")?;
        self.byte_ms = self.byte_ms.saturating_add(more);
        let time = |text: &str| parse_time_span(text, UnixMs(0)).map_err(anyhow::Error::msg);
        let (from, to) = (time(&entry.from)?.first.0, time(&entry.to)?.first.0);
        let (first, last) = self.span.unwrap_or((from, to));
        self.span = Some((first.min(from), last.max(to)));
        Ok(())
    }

    fn average(&self) -> u64 {
        let (first, last) = self.span.unwrap_or_default();
        let average = self.byte_ms.checked_div(last.saturating_sub(first).into());
        u64::try_from(average.unwrap_or(0)).unwrap_or(u64::MAX)
    }
}

pub(super) async fn run(client: &Client, options: &Settlement, out: Printer) -> anyhow::Result<()> {
    let (mut lines, mut json) = fetch(client, options).await?;
    if let Some(by) = options.by {
        lines = sums(&lines, by)?;
        json = lines.iter().map(|sum| sum_as_json(sum, by)).collect();
    }
    // An empty report has all columns.
    let by = options.by.filter(|_| !lines.is_empty());
    if options.csv && !out.is_json() {
        return print::csv(&as_csv(&lines, by)?);
    }
    out.in_units().table(&Value::Array(json), &table(&lines, by))
}

/// Returns the ledger entries that `options` select, sorted by day and vendor name, both decoded and as the
/// gateway sent them.
async fn fetch(client: &Client, options: &Settlement) -> anyhow::Result<(Vec<SettlementLine>, Vec<Value>)> {
    let request = ListSettlement {
        from: options.from.clone(),
        to: options.to.clone(),
        after: None,
    };
    let response = client.pages(request).await?;
    let json = response.json.as_array().into_iter().flatten().cloned();
    let mut entries: Vec<(SettlementLine, Value)> = response.typed.into_iter().zip(json).collect();
    if let Some(owner) = &options.owner {
        entries.retain(|(entry, _)| entry.owner == *owner);
    }
    // The sort is stable, so each vendor's entries stay in chronological order. Names are compared as quoted
    // JSON strings.
    entries.sort_by_cached_key(|(entry, _)| (entry.day.clone(), json!(entry.name).to_string()));
    Ok(entries.into_iter().unzip())
}

/// Sums the ledger entries. In a sum, only the fields that [`sum_as_json`] lists are meaningful.
fn sums(entries: &[SettlementLine], by: GroupBy) -> anyhow::Result<Vec<SettlementLine>> {
    let mut sums: BTreeMap<(&str, u64), (UsageAccumulator, SettlementLine)> = BTreeMap::new();
    // A vendor with several device classes has several entries per period, but its uptime must be counted
    // only once.
    let mut uptime_counted = BTreeSet::new();
    for entry in entries {
        let key = match by {
            GroupBy::Vendor => ("", entry.vendor),
            GroupBy::Owner => (entry.owner.as_str(), 0),
            GroupBy::Day => (entry.day.as_str(), 0),
        };
        let (usage, sum) = sums.entry(key).or_default();
        match by {
            // The vendor's most recent name wins.
            GroupBy::Vendor => (sum.vendor, sum.name) = (entry.vendor, entry.name.clone()),
            GroupBy::Owner => sum.owner.clone_from(&entry.owner),
            GroupBy::Day => sum.day.clone_from(&entry.day),
        }
        usage.add(entry)?;
        if uptime_counted.insert((entry.vendor, entry.from.as_str())) {
            sum.heard_ms = sum.heard_ms.saturating_add(entry.heard_ms);
            sum.of_ms = sum.of_ms.saturating_add(entry.of_ms);
        }
        add_counts(sum, entry);
    }
    let finish = |(usage, sum): (UsageAccumulator, SettlementLine)| SettlementLine {
        byte_ms: usage.byte_ms.to_string(),
        // Averaged from the start of the first entry to the end of the last.
        average_bytes: usage.average(),
        ..sum
    };
    Ok(sums.into_values().map(finish).collect())
}

fn add_counts(sum: &mut SettlementLine, more: &SettlementLine) {
    for (sum, more) in [
        (&mut sum.amount_micro, more.amount_micro),
        (&mut sum.written_bytes, more.written_bytes),
        (&mut sum.read_bytes, more.read_bytes),
        (&mut sum.moved_in_bytes, more.moved_in_bytes),
        (&mut sum.moved_out_bytes, more.moved_out_bytes),
        (&mut sum.audits.passed, more.audits.passed),
        (&mut sum.audits.offline, more.audits.offline),
        (&mut sum.audits.slow, more.audits.slow),
        (&mut sum.audits.wrong, more.audits.wrong),
        (&mut sum.audits.cannot_tell, more.audits.cannot_tell),
    ] {
        *sum = sum.saturating_add(more);
    }
}

fn sum_as_json(sum: &SettlementLine, by: GroupBy) -> Value {
    let mut json = json!({
        "byte_ms": sum.byte_ms,
        "average_bytes": sum.average_bytes,
        "amount_micro": sum.amount_micro,
        "written_bytes": sum.written_bytes,
        "read_bytes": sum.read_bytes,
        "moved_in_bytes": sum.moved_in_bytes,
        "moved_out_bytes": sum.moved_out_bytes,
        "heard_ms": sum.heard_ms,
        "of_ms": sum.of_ms,
        "audits": sum.audits,
    });
    match by {
        GroupBy::Vendor => {
            json["vendor"] = json!(sum.vendor);
            json["name"] = json!(sum.name);
        }
        GroupBy::Owner => json["owner"] = json!(sum.owner),
        GroupBy::Day => json["day"] = json!(sum.day),
    }
    json
}

/// Returns the ledger entries, or their sums if `by` is set, as CSV.
fn as_csv(lines: &[SettlementLine], by: Option<GroupBy>) -> anyhow::Result<String> {
    type Column = csv::Column<SettlementLine>;
    let day: Column = ("day", |it| it.day.clone());
    let vendor: Column = ("vendor", |it| it.vendor.to_string());
    let name: Column = ("name", |it| csv::escape_text(&it.name));
    let owner: Column = ("owner", |it| csv::escape_text(&it.owner));
    let entry_columns: [Column; 9] = [
        day,
        ("from", |it| csv::time(&it.from)),
        ("to", |it| csv::time(&it.to)),
        ("settled", |it| it.settled.to_string()),
        vendor,
        name,
        owner,
        ("device_class", |it| {
            csv::escape_text(it.device_class.as_deref().unwrap_or_default())
        }),
        ("price_micro", |it| it.price_micro.to_string()),
    ];
    let figures: [Column; 14] = [
        ("byte_ms", |it| it.byte_ms.clone()),
        ("average_bytes", |it| it.average_bytes.to_string()),
        ("amount_micro", |it| it.amount_micro.to_string()),
        ("written_bytes", |it| it.written_bytes.to_string()),
        ("read_bytes", |it| it.read_bytes.to_string()),
        ("moved_in_bytes", |it| it.moved_in_bytes.to_string()),
        ("moved_out_bytes", |it| it.moved_out_bytes.to_string()),
        ("heard_ms", |it| it.heard_ms.to_string()),
        ("of_ms", |it| it.of_ms.to_string()),
        ("audits_passed", |it| it.audits.passed.to_string()),
        ("audits_offline", |it| it.audits.offline.to_string()),
        ("audits_slow", |it| it.audits.slow.to_string()),
        ("audits_wrong", |it| it.audits.wrong.to_string()),
        ("audits_cannot_tell", |it| it.audits.cannot_tell.to_string()),
    ];
    let mut columns = match by {
        None => entry_columns.to_vec(),
        Some(GroupBy::Vendor) => vec![vendor, name],
        Some(GroupBy::Owner) => vec![owner],
        Some(GroupBy::Day) => vec![day],
    };
    columns.extend(figures);
    csv::format(lines, &columns)
}

/// Returns the ledger entries, or their sums if `by` is set, as a table.
fn table(lines: &[SettlementLine], by: Option<GroupBy>) -> Table {
    let all: [(bool, Column<SettlementLine>); 12] = [
        (by.is_none(), ("DAY", |it| day_label(it).cell())),
        (by == Some(GroupBy::Day), ("DAY", |it| it.day.cell())),
        (
            matches!(by, None | Some(GroupBy::Vendor)),
            ("VENDOR", |it| it.name.cell()),
        ),
        (
            matches!(by, None | Some(GroupBy::Owner)),
            ("OWNER", |it| it.owner.cell()),
        ),
        (by.is_none(), ("DEVICES", |it| it.device_class.cell())),
        (true, ("STORED", |it| Cell::bytes(it.average_bytes))),
        (by.is_none(), ("PRICE", |it| format_amount(it.price_micro).cell())),
        (true, ("AMOUNT", |it| format_amount(it.amount_micro).cell())),
        (true, ("WRITTEN", |it| Cell::bytes(it.written_bytes))),
        (true, ("READ", |it| Cell::bytes(it.read_bytes))),
        (true, ("AVAILABILITY", |it| availability(it).cell())),
        (true, ("FAILED AUDITS", |it| failed_audits(it).cell())),
    ];
    let shown = all
        .into_iter()
        .filter_map(|(is_shown, column)| is_shown.then_some(column));
    Table::rows(lines, &Vec::from_iter(shown))
}

fn day_label(entry: &SettlementLine) -> String {
    match entry.settled {
        true => entry.day.clone(),
        false => format!("{} so far", entry.day),
    }
}

fn failed_audits(line: &SettlementLine) -> u64 {
    line.audits.offline + line.audits.slow + line.audits.wrong
}

/// Formats millionths of the currency as an amount: `5.00`, `0.0004`.
fn format_amount(micro: u64) -> String {
    let text = format!("{}.{:06}", micro / 1_000_000, micro % 1_000_000);
    let cents = text.len() - 4;
    let (cents, rest) = text.split_at(cents);
    format!("{cents}{}", rest.trim_end_matches('0'))
}

/// Returns the percentage of time that the vendor was online. It is rounded down, so 100 means no downtime at
/// all.
fn availability(line: &SettlementLine) -> Option<String> {
    let availability = (u128::from(line.heard_ms) * 10_000).checked_div(line.of_ms.into())?;
    Some(format!("{}.{:02} %", availability / 100, availability % 100))
}

#[cfg(test)]
mod tests {
    use super::{GroupBy, as_csv, sum_as_json, sums, table};
    use crate::admin::client::decoded;
    use crate::admin::print::Numbers;
    use serde_json::{Value, json};
    use ullage_admin_api::settlement::{ListSettlement, SettlementLine};

    fn ledger_entry(day: &str, vendor: u64, owner: &str, device_class: &str, byte_ms: &str) -> Value {
        json!({
            "day": day, "from": format!("{day}T00:00:00.000Z"), "to": format!("{day}T00:00:00.002Z"), "settled": true,
            "vendor": vendor, "name": format!("v{vendor}"), "owner": owner, "device_class": device_class,
            "price_micro": 5000, "byte_ms": byte_ms, "average_bytes": 1024, "amount_micro": 1_500_000,
            "written_bytes": 1, "read_bytes": 2, "moved_in_bytes": 3, "moved_out_bytes": 4,
            "heard_ms": 50, "of_ms": 100,
            "audits": {"passed": 1, "offline": 1, "slow": 0, "wrong": 1, "cannot_tell": 0},
        })
    }

    fn ledger_entries() -> Vec<SettlementLine> {
        let ledger_entries = json!([
            ledger_entry(
                "2026-12-20",
                1,
                "ann",
                "hdd",
                "340282366920938463463374607431768211"
            ),
            ledger_entry("2026-12-20", 1, "ann", "ssd", "1"),
            ledger_entry("2026-12-20", 2, "=bob, \"B\"", "hdd", "5"),
            ledger_entry("2026-12-21", 1, "ann", "hdd", "6"),
        ]);
        decoded::<ListSettlement>(json!({ "accounts": ledger_entries }))
            .typed
            .accounts
    }

    #[test]
    fn sums_ledger_entries_without_losing_precision() -> anyhow::Result<()> {
        let by = |by: GroupBy| -> anyhow::Result<Value> {
            Ok(sums(&ledger_entries(), by)?
                .iter()
                .map(|sum| sum_as_json(sum, by))
                .collect())
        };
        let owners = by(GroupBy::Owner)?;
        assert_eq!(owners[1]["byte_ms"], "340282366920938463463374607431768218");
        assert_eq!(owners[1]["amount_micro"], 4_500_000);
        assert_eq!(
            (&owners[1]["heard_ms"], &owners[1]["of_ms"]),
            (&json!(100), &json!(200))
        );
        assert_eq!(owners[1]["audits"]["wrong"], 3);
        assert!(owners[1].get("day").is_none());
        assert_eq!(by(GroupBy::Day)?[1]["byte_ms"], "6");
        assert_eq!(by(GroupBy::Day)?[1]["average_bytes"], 3);
        assert_eq!(by(GroupBy::Vendor)?[1]["name"], "v2");
        Ok(())
    }

    #[test]
    fn csv_escapes_text_that_spreadsheets_would_evaluate() -> anyhow::Result<()> {
        let csv = as_csv(&ledger_entries(), None)?;
        let lines: Vec<&str> = csv.lines().collect();
        assert!(
            lines[0].starts_with("day,from,to,settled,vendor,name,owner,device_class,price_micro,byte_ms,")
        );
        assert!(lines[3].contains(",v2,\"'=bob, \"\"B\"\"\",hdd,5000,5,"), "{csv}");
        assert_eq!(lines.len(), 5);
        Ok(())
    }

    #[test]
    fn csv_of_sums_omits_per_entry_columns() -> anyhow::Result<()> {
        let csv = as_csv(&sums(&ledger_entries(), GroupBy::Vendor)?, Some(GroupBy::Vendor))?;
        assert!(csv.starts_with("vendor,name,byte_ms,"), "{csv}");
        Ok(())
    }

    #[test]
    fn table_shows_amounts_in_currency_units() {
        let text = table(&ledger_entries(), None).to_text(Numbers::InUnits);
        assert!(
            text.contains(" 1.50 ") && text.contains(" 0.005 ") && text.contains("50.00 %"),
            "{text}"
        );
    }
}
