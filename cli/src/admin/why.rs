//! `ullage admin fat why`: explains the placement of an object's copies.

use super::client::Client;
use super::parse_object_path;
use super::print::{self, Printer, Table, ToCell as _};
use crate::escape;
use clap::Args;
use ullage_admin_api::explain::{ChunkExplanation, GetWhy, VendorExplanation};

#[derive(Debug, Args)]
pub(super) struct ExplainOptions {
    /// The object, as BUCKET/KEY.
    object: String,
    /// A version ID, or `null` [default: the current version].
    #[arg(long)]
    version: Option<String>,
    /// Show each chunk separately instead of a summary per vendor.
    #[arg(long)]
    chunks: bool,
}

pub(super) async fn run(client: &Client, options: &ExplainOptions, out: Printer) -> anyhow::Result<()> {
    let (bucket, key) = parse_object_path(&options.object)?;
    let request = GetWhy {
        bucket,
        key,
        version: options.version.clone(),
        offset: None,
    };
    let response = client.call_raw(&request).await?;
    let explanation = &response.typed;
    let table = match options.chunks {
        true => by_chunk(&explanation.chunks),
        false => by_vendor(&explanation.vendors),
    };
    let summary = format!("{}\n\n", escape::line(&explanation.summary));
    out.report(
        &response.json,
        &summary,
        &table,
        &print::lines(&explanation.others),
    )
}

fn by_vendor(vendors: &[VendorExplanation]) -> Table {
    Table::rows(
        vendors,
        &[
            ("VENDOR", |vendor| vendor.name.cell()),
            ("COPIES", |vendor| vendor.copies.cell()),
            ("REASON", |vendor| vendor.why.join("; ").cell()),
        ],
    )
}

/// Returns a row for each vendor that was considered for each chunk.
fn by_chunk(chunks: &[ChunkExplanation]) -> Table {
    let mut table = Table::new(&["CHUNK", "VENDOR", "COPY", "REASON"]);
    for chunk in chunks {
        for candidate in chunk.selections.iter().flat_map(|selection| &selection.weighed) {
            let copy = match chunk.shards.iter().find(|it| it.vendor == candidate.vendor) {
                Some(it) => format!("shard {} ({})", it.shard, it.kind),
                None if chunk.vendors.contains(&candidate.name) => "yes".to_owned(),
                None => "no".to_owned(),
            };
            table.push(vec![
                chunk.chunk.cell(),
                candidate.name.cell(),
                copy.cell(),
                candidate.why.cell(),
            ]);
        }
    }
    table
}
