//! `ullage admin fat` and `ullage admin lease`: where the copies of chunks are stored.

use super::client::Client;
use super::names::{self, Names};
use super::print::{self, Cell, Column, Printer, Table, ToCell as _};
use super::units::Unit;
use super::{fat_summary, findings, parse_object_path, proof, vendors, what_if, why};
use crate::escape;
use crate::progress::{Measure, Progress};
use clap::Subcommand;
use std::collections::BTreeMap;
use ullage_admin_api::fat::{
    DeleteLostObjects, FatChunk, FatCopy, FatObject, GetFatObject, ListFatCopies, ListLeases,
    ListLostObjects, ListUserObjects, ListedObject,
};
use ullage_admin_api::history::{GetHistory, HistoryEntry};
use ullage_admin_api::status::GetStatus;
use ullage_model::health::Code;

const OBJECT_COLUMNS: [Column<ListedObject>; 6] = [
    ("BUCKET", |object| object.bucket.cell()),
    ("KEY", |object| object.key.cell()),
    ("VERSION", |object| object.version.cell()),
    ("BYTES", |object| Cell::bytes(object.length)),
    ("CLASS", |object| object.class.cell()),
    ("STORED AS", |object| object.place.cell()),
];

#[derive(Debug, Subcommand)]
pub(super) enum FatCommand {
    /// Show where an object is stored: its chunks, copies or shards, pieces and vendor scores. For an object
    /// with several chunks or with shards, a summary comes first.
    #[command(disable_version_flag = true)]
    Show {
        /// The object, as BUCKET/KEY.
        object: String,
        /// A version ID, or `null` [default: the current version].
        #[arg(long)]
        version: Option<String>,
        /// Show the placement at an earlier time: 2026-12-20T14:00:00+01:00, "yesterday 9:30Z", 2h [default: now].
        #[arg(long, value_name = "TIME", value_parser = ullage_node::time_zone::unambiguous)]
        at: Option<String>,
    },
    /// List the FAT entries of all objects that a user has stored, including old versions.
    List {
        /// The user whose objects are listed [default: you]. Only the root user and operators may list another user's
        /// objects.
        #[arg(long)]
        user: Option<String>,
    },
    /// List objects that cannot be read, including old versions: `lost` if a chunk has no copy or too few
    /// shards left, `unreadable` if one of its holders is merely offline, or a restore is still searching for its copies.
    Lost,
    /// Permanently delete the object versions that `fat lost` lists as `lost`, except locked ones. In a versioned
    /// bucket, the previous version becomes the current one.
    DeleteLost {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
        /// Proceed even while disks or vendors are offline. Objects that have an offline holder are still kept.
        #[arg(long)]
        force: bool,
    },
    /// Show the placement history of an object's copies in recent days: moves, losses and changes in their
    /// vendors' state.
    #[command(disable_version_flag = true)]
    History {
        /// The object, as BUCKET/KEY.
        object: String,
        /// A version ID, or `null` [default: the current version].
        #[arg(long)]
        version: Option<String>,
    },
    /// Explain an object's placement: how each vendor was evaluated when the copies were placed.
    #[command(disable_version_flag = true)]
    Why(why::ExplainOptions),
    /// Estimate the effect of storing more data, changing a class's constraints or removing vendors. Nothing
    /// is changed.
    WhatIf(what_if::WhatIf),
    /// Request a signed proof that the vendors store an object. `ullage verify` checks the proof offline.
    #[command(disable_version_flag = true)]
    Proof(proof::Proof),
    /// List the copies that the FAT records for a vendor.
    Copies {
        /// The vendor's name or number, as shown by `vendor list`.
        vendor: String,
    },
}

pub(super) async fn run(client: &Client, command: &FatCommand, out: Printer) -> anyhow::Result<()> {
    match command {
        FatCommand::Show { object, version, at } => {
            let (bucket, key) = parse_object_path(object)?;
            let request = GetFatObject {
                bucket,
                key,
                version: version.clone(),
                at: at.clone(),
            };
            let object = client.call_raw(&request).await?;
            let names = names::of_vendors(client, out).await;
            let summary = match out.is_json() {
                true => String::new(),
                false => fat_summary::of(client, &object.typed, &names).await,
            };
            let table = match has_only_whole_copies(&object.typed) {
                true => copies_table(&object.typed, &names),
                false => shards_table(&object.typed, &names),
            };
            out.report(&object.json, &summary, &table, "")
        }
        FatCommand::List { user } => {
            let request = ListUserObjects {
                user: user.clone(),
                after: None,
            };
            let objects = client.pages(request).await?;
            out.table(&objects.json, &Table::rows(&objects.typed, &OBJECT_COLUMNS))
        }
        FatCommand::Lost => {
            let objects = client.pages(ListLostObjects::default()).await?;
            let mut columns = OBJECT_COLUMNS.to_vec();
            columns.push(("STATE", |object| object.state.cell()));
            out.table(&objects.json, &Table::rows(&objects.typed, &columns))
        }
        FatCommand::DeleteLost { force, yes } => {
            if !yes {
                print::confirm(
                    "The object versions that `ullage admin fat lost` lists as lost will be deleted permanently.",
                )?;
            }
            delete_lost(client, *force, out).await
        }
        FatCommand::History { object, version } => {
            let (bucket, key) = parse_object_path(object)?;
            let request = GetHistory {
                bucket,
                key,
                version: version.clone(),
            };
            let history = client.call_raw(&request).await?;
            out.table(&history.json, &history_table(&history.typed))
        }
        FatCommand::Why(options) => why::run(client, options, out).await,
        FatCommand::WhatIf(options) => what_if::run(client, options, out).await,
        FatCommand::Proof(options) => proof::print(client, options).await,
        FatCommand::Copies { vendor } => {
            let vendor = vendors::number_or_name(client, vendor).await?;
            let copies = client.pages(ListFatCopies { vendor, after: None }).await?;
            let table = Table::rows(
                &copies.typed,
                &[
                    ("CHUNK", |copy| copy.chunk.cell()),
                    ("LEASE", |copy| copy.lease.cell()),
                ],
            );
            out.table(&copies.json, &table)
        }
    }
}

/// Prints only totals, so that memory does not grow with the number of objects.
async fn delete_lost(client: &Client, forced: bool, out: Printer) -> anyhow::Result<()> {
    let mut request = DeleteLostObjects { after: None, forced };
    let mut progress = Progress::new("Deleting", Measure::Count("versions"));
    let mut totals = BTreeMap::from([("deleted".to_owned(), 0_u64)]);
    loop {
        let page = client.call(&request).await?;
        for state in page.objects.into_iter().filter_map(|object| object.state) {
            *totals.entry(state).or_default() += 1;
        }
        progress.set_position(totals.values().sum());
        request.after = page.next;
        if request.after.is_none() {
            break;
        }
    }
    drop(progress);
    out.facts(&serde_json::to_value(&totals)?)?;
    if totals.contains_key("unreadable") {
        let status = client.call(&GetStatus {}).await?;
        let with_code = |code: Code| findings::find(&status, code);
        let finding = with_code(Code::DataLost).or_else(|| with_code(Code::DataUnreadable));
        let advice = finding.map_or("See `ullage admin status`.", |it| it.next_step.as_str());
        anyhow::bail!(
            "some versions were kept, because a disk or vendor that may hold their data is offline. {}",
            escape::line(advice)
        );
    }
    anyhow::ensure!(
        !totals.contains_key("locked") && !totals.contains_key("importing"),
        "some lost versions were kept, because they are locked or their bucket is being imported. `ullage admin fat lost` \
         lists them. Run this command again when the lock or the import has ended"
    );
    Ok(())
}

pub(super) async fn leases(client: &Client, out: Printer) -> anyhow::Result<()> {
    let leases = client.call_raw(&ListLeases {}).await?;
    let table = Table::rows(
        &leases.typed,
        &[
            ("LEASE", |lease| lease.lease.cell()),
            ("SESSION", |lease| lease.session.cell()),
            ("CLASS", |lease| lease.class.cell()),
            ("STATE", |lease| lease.state.cell()),
            ("TIME LEFT ms", |lease| {
                Cell::with_unit(lease.left_ms, Unit::Milliseconds)
            }),
            ("VENDORS", |lease| {
                Cell::joined(lease.rows.iter().map(|row| row.vendor.cell()))
            }),
            ("LOCKED", |lease| {
                Cell::joined(lease.rows.iter().map(|row| Cell::bytes(row.locked)))
            }),
            ("COMMITTED", |lease| {
                Cell::joined(lease.rows.iter().map(|row| Cell::bytes(row.settled)))
            }),
        ],
    );
    out.table(&leases.json, &table)
}

/// Returns a row for each copy of each chunk.
fn copies_table(object: &FatObject, names: &Names) -> Table {
    let mut table = Table::new(&[
        "CHUNK", "OFFSET", "BYTES", "VENDOR", "LEASE", "PIECES", "SCORE", "STATE", "NAME",
    ]);
    if object.inline {
        table.push(vec![
            "inline in the FAT".cell(),
            "0".cell(),
            Cell::bytes(object.length),
        ]);
    }
    for chunk in &object.chunks {
        for copy in &chunk.copies {
            table.push(vec![
                chunk.chunk.cell(),
                Cell::bytes(chunk.offset),
                Cell::bytes(chunk.length),
                copy.vendor.cell(),
                copy.lease.cell(),
                copy.pieces.cell(),
                copy.score.cell(),
                Cell::term("state", &copy.state),
                names.get(&copy.vendor).cell(),
            ]);
        }
    }
    table
}

fn has_only_whole_copies(object: &FatObject) -> bool {
    let is_special = |copy: &FatCopy| matches!(copy.kind.as_str(), "superseded" | "off_site");
    let is_whole = |chunk: &FatChunk| chunk.stripe.is_none() && !chunk.copies.iter().any(is_special);
    object.chunks.iter().all(is_whole)
}

/// Returns a row for each copy of each chunk with the copy's own size, followed by a row for each shard that has no copy.
fn shards_table(object: &FatObject, names: &Names) -> Table {
    let mut table = Table::new(&[
        "CHUNK", "OFFSET", "SHARD", "KIND", "BYTES", "SPACE", "VENDOR", "LEASE", "PIECES", "SCORE", "STATE",
        "NAME",
    ]);
    for chunk in &object.chunks {
        let mut copies = Vec::from_iter(&chunk.copies);
        copies.sort_by_key(|copy| (copy.kind == "superseded", copy.kind == "off_site", copy.shard));
        for copy in copies {
            table.push(vec![
                chunk.chunk.cell(),
                Cell::bytes(chunk.offset),
                copy.shard.map(u32::from).cell(),
                copy.kind.cell(),
                Cell::bytes(copy.length),
                Cell::bytes(copy.space),
                copy.vendor.cell(),
                copy.lease.cell(),
                copy.pieces.cell(),
                copy.score.cell(),
                Cell::term("state", &copy.state),
                names.get(&copy.vendor).cell(),
            ]);
        }
        let Some(stripe) = &chunk.stripe else { continue };
        let is_unlisted = |shard: &&u8| chunk.copies.iter().all(|copy| copy.shard != Some(**shard));
        for &shard in stripe.missing_shards.iter().filter(is_unlisted) {
            let kind = if shard < stripe.data_shards {
                "data"
            } else {
                "parity"
            };
            let mut row = vec![
                chunk.chunk.cell(),
                Cell::bytes(chunk.offset),
                u32::from(shard).cell(),
                kind.cell(),
            ];
            // The columns from BYTES to SCORE describe a stored copy.
            row.extend(std::iter::repeat_with(|| None::<u32>.cell()).take(6));
            row.push("missing".cell());
            table.push(row);
        }
    }
    table
}

fn history_table(history: &[HistoryEntry]) -> Table {
    Table::rows(
        history,
        &[
            ("CHUNK", |entry| entry.chunk.cell()),
            ("TIME", |entry| entry.at.cell()),
            ("AGE s", |entry| Cell::with_unit(entry.ago_s, Unit::Seconds)),
            ("EVENT", |entry| Cell::term("event", &entry.event)),
            ("FROM", |entry| entry.from.cell()),
            ("TO", |entry| entry.to.cell()),
            ("REASON", |entry| Cell::term("reason", &entry.reason)),
        ],
    )
}

#[cfg(test)]
mod tests {
    use super::{GetFatObject, Names, shards_table};
    use crate::admin::client::decoded;
    use crate::admin::print::Numbers;
    use serde_json::json;

    #[test]
    fn table_lists_each_missing_shard_once_and_superseded_copies() {
        let chunk = json!({
            "chunk": "1.1",
            "stripe": {"data_shards": 2, "parity_shards": 1, "missing_shards": [1, 2]},
            "copies": [
                {"kind": "superseded", "state": "erasing"},
                {"kind": "data", "shard": 1, "state": "bad"},
                {"kind": "data", "shard": 0, "state": "good"},
            ],
        });
        let object = decoded::<GetFatObject>(json!({"chunks": [chunk]})).typed;
        let text = shards_table(&object, &Names::new()).to_text(Numbers::Exact);
        let rows = text.lines().skip(1).map(|line| {
            let cells = Vec::from_iter(line.split_whitespace());
            [cells[2], cells[3], cells[10]].join(" ")
        });
        assert_eq!(
            Vec::from_iter(rows),
            [
                "0 data good",
                "1 data damaged",
                "- superseded deleting",
                "2 parity missing"
            ]
        );
    }
}
