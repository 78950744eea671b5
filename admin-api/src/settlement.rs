//! Settlement: what each vendor stored and transferred, and what it is owed.

use crate::format::timestamp;
use crate::route::{paged, routes};
use serde::{Deserialize, Serialize};
use ullage_model::fat::ledger::amount;
use ullage_model::fat::rows::{Audits, ClosedPeriodRow, DeviceClassUsage, Tally};

routes! {
    /// Lists the vendors' daily ledger entries. Entries that are still open follow the settled ones.
    ListSettlement = GET "/v1/settlement", Read, query(
        /// The first day or time, such as `2026-12-20` or `yesterday`.
        from: Option<String> = not_empty,
        /// The last day, or the time at which the period ends.
        to: Option<String> = not_empty,
        /// The `next` of the previous page.
        after: Option<String> = optional,
    ) -> SettlementPage;
}

paged!(ListSettlement, accounts: SettlementLine);

/// A page of vendor ledger entries.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SettlementPage {
    /// The ledger entries on this page.
    pub accounts: Vec<SettlementLine>,
    /// The cursor of the next page, or null on the last page.
    pub next: Option<String>,
}

/// A vendor's usage of one device class on one day, or in the part of a day with one price and one owner.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SettlementLine {
    /// The date in UTC.
    pub day: String,
    /// When the period began (RFC 3339).
    pub from: String,
    /// When the period ended (RFC 3339).
    pub to: String,
    /// False while the period continues, so that the figures may still change.
    pub settled: bool,
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// The vendor's owner.
    pub owner: String,
    /// The device class, or null if the vendor stored nothing.
    pub device_class: Option<String>,
    /// The price, in millionths of the cluster's currency per GiB-month.
    pub price_micro: u64,
    /// Stored bytes multiplied by milliseconds. It is a string because floating point would round it.
    pub byte_ms: String,
    /// The mean number of stored bytes.
    pub average_bytes: u64,
    /// The amount owed, in millionths of the cluster's currency.
    pub amount_micro: u64,
    /// Bytes that clients wrote to the vendor.
    pub written_bytes: u64,
    /// Bytes that clients read from the vendor.
    pub read_bytes: u64,
    /// Bytes that were moved to the vendor.
    pub moved_in_bytes: u64,
    /// Bytes that were moved from the vendor.
    pub moved_out_bytes: u64,
    /// How long the vendor was online, in milliseconds.
    pub heard_ms: u64,
    /// The length of the period in milliseconds.
    pub of_ms: u64,
    /// The results of the storage audits in the period.
    pub audits: AuditCounts,
}

/// Storage audit counts by result.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AuditCounts {
    /// Audits that the vendor passed.
    pub passed: u64,
    /// Audits during which it was offline.
    pub offline: u64,
    /// Audits with a late response.
    pub slow: u64,
    /// Audits with a wrong response.
    pub wrong: u64,
    /// Audits that were inconclusive.
    pub cannot_tell: u64,
}

impl SettlementLine {
    /// Returns one line for each device class of a ledger entry.
    #[must_use]
    pub fn lines(row: &ClosedPeriodRow, settled: bool) -> Vec<Self> {
        let of_ms = row.of_ms;
        let (from, to) = (timestamp(row.from), timestamp(row.to));
        let line = |device_class: Option<String>, byte_ms: u128, tally: &Tally| Self {
            day: from.chars().take_while(|character| *character != 'T').collect(),
            from: from.clone(),
            to: to.clone(),
            settled,
            vendor: row.vendor.0,
            name: row.name.clone(),
            owner: row.owner.clone(),
            device_class,
            price_micro: row.price,
            byte_ms: byte_ms.to_string(),
            average_bytes: number(byte_ms.checked_div(of_ms.into()).unwrap_or(0)),
            amount_micro: number(amount(byte_ms, row.price)),
            written_bytes: tally.written_bytes,
            read_bytes: tally.read_bytes,
            moved_in_bytes: tally.moved_in_bytes,
            moved_out_bytes: tally.moved_out_bytes,
            heard_ms: row.online_ms,
            of_ms,
            audits: tally.audits.into(),
        };
        if row.held.is_empty() {
            return vec![line(None, 0, &Tally::default())];
        }
        let line_for_class = |usage: &DeviceClassUsage| {
            line(
                Some(usage.tally.device_class.clone()),
                usage.byte_ms,
                &usage.tally,
            )
        };
        row.held.iter().map(line_for_class).collect()
    }
}

impl From<Audits> for AuditCounts {
    fn from(audits: Audits) -> Self {
        Self {
            passed: audits.passed,
            offline: audits.offline,
            slow: audits.slow,
            wrong: audits.wrong,
            cannot_tell: audits.cannot_tell,
        }
    }
}

fn number(value: u128) -> u64 {
    u64::try_from(value).unwrap_or(u64::MAX)
}
