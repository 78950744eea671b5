//! The results of `bench peers`, as JSON and as Markdown tables.

use super::rows::{Row, Setup};
use super::stores::Product;
use crate::report::{format_rate, format_time};
use crate::stats::{Summary, median};
use crate::workload::Workload;
use anyhow::Context as _;
use clap::ValueEnum as _;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The name of the store that runs the binary of `--baseline`.
pub(super) const BASELINE: &str = "baseline";
const HEADING: &str = "| workload | Ullage | MinIO | SeaweedFS | Garage | ratio to the fastest | range | CPU: Ullage, fastest |\n\
                       |---|---|---|---|---|---|---|---|\n";

#[derive(Debug, Default, Deserialize)]
pub(super) struct Results {
    /// Each way of writing to the disk, with its rate in bytes per second.
    pub(super) disk: Vec<(String, f64)>,
    /// Ordered by setup.
    pub(super) rows: Vec<RowResult>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RowResult {
    pub(super) setup: Setup,
    pub(super) name: String,
    /// Whether the rates are bytes or requests per second.
    pub(super) in_bytes: bool,
    pub(super) stores: Vec<StoreResult>,
}

/// Each list has one value per round.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct StoreResult {
    pub(super) name: String,
    pub(super) rates: Vec<f64>,
    pub(super) cpu_us_per_request: Vec<f64>,
    /// Only for a mix of reads and writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) p99_us: Vec<f64>,
}

impl StoreResult {
    pub(super) fn record(&mut self, summary: &Summary, row: &Row) {
        if row.workload == Workload::Mixed {
            self.p99_us.push((summary.p99_seconds * 1e6).round());
        }
        let rate = if row.is_in_bytes() {
            summary.bytes_per_second
        } else {
            summary.operations_per_second
        };
        self.rates.push((rate * 10.0).round() / 10.0);
        self.cpu_us_per_request.extend(
            summary
                .server_seconds_per_operation
                .map(|seconds| (seconds * 1e6).round()),
        );
    }

    fn describe(&self, in_bytes: bool) -> String {
        let rate = format_rate(median(&self.rates), in_bytes);
        match self.p99_us.is_empty() {
            true => rate,
            false => format!("{rate}, p99 {}", format_time(median(&self.p99_us) / 1e6)),
        }
    }

    /// Returns this store's rate divided by the other's in each round, in ascending order.
    fn ratios_to(&self, other: &Self) -> Vec<f64> {
        let mut ratios: Vec<f64> = self
            .rates
            .iter()
            .zip(&other.rates)
            .map(|(own, other)| own / other)
            .collect();
        ratios.sort_by(f64::total_cmp);
        ratios
    }
}

impl RowResult {
    fn store(&self, product: Product) -> Option<&StoreResult> {
        self.stores.iter().find(|store| store.name == product.name())
    }

    /// Returns the fastest other store, and Ullage's median ratio to it.
    pub(super) fn fastest_peer(&self) -> Option<(&StoreResult, f64)> {
        let ullage = self.store(Product::Ullage)?;
        let peers = self
            .stores
            .iter()
            .filter(|store| store.name != ullage.name && store.name != BASELINE);
        peers
            .map(|peer| (peer, median(&ullage.ratios_to(peer))))
            .min_by(|a, b| a.1.total_cmp(&b.1))
    }

    fn baseline_comparison(&self) -> Option<String> {
        let baseline = self.stores.iter().find(|store| store.name == BASELINE)?;
        let ratios = self.store(Product::Ullage)?.ratios_to(baseline);
        Some(format!(
            " ({:.2} × {BASELINE}, {:.2}–{:.2}; its CPU {})",
            median(&ratios),
            ratios.first()?,
            ratios.last()?,
            format_time(median(&baseline.cpu_us_per_request) / 1e6)
        ))
    }

    pub(super) fn table_row(&self) -> String {
        let rate = |product: &Product| Some(self.store(*product)?.describe(self.in_bytes));
        let mut cells: Vec<Option<String>> = Product::value_variants().iter().map(rate).collect();
        let (ullage, fastest) = (self.store(Product::Ullage), self.fastest_peer());
        let peer = fastest.map(|(peer, _)| peer);
        let ratios = ullage
            .zip(peer)
            .map(|(ullage, peer)| ullage.ratios_to(peer))
            .unwrap_or_default();
        let cpu = |store: &StoreResult| format_time(median(&store.cpu_us_per_request) / 1e6);
        cells.extend([
            fastest.map(|(peer, ratio)| format!("{ratio:.2} × {}", peer.name)),
            ratios
                .first()
                .zip(ratios.last())
                .map(|(low, high)| format!("{low:.2}–{high:.2}")),
            Some(
                ullage
                    .into_iter()
                    .chain(peer)
                    .map(cpu)
                    .collect::<Vec<_>>()
                    .join(", "),
            ),
        ]);
        if let (Some(cell), Some(comparison)) = (&mut cells[0], self.baseline_comparison()) {
            cell.push_str(&comparison);
        }
        let cells: Vec<&str> = cells.iter().map(|cell| cell.as_deref().unwrap_or("–")).collect();
        format!("| {} | {} |\n", self.name, cells.join(" | "))
    }
}

impl Results {
    pub(super) fn read(file: &Path) -> anyhow::Result<Self> {
        let unreadable = || format!("cannot read the earlier results in {}", file.display());
        serde_json::from_slice(&std::fs::read(file).with_context(unreadable)?).with_context(unreadable)
    }

    /// Returns JSON with one line per row, which keeps diffs readable.
    pub(super) fn to_json(&self) -> serde_json::Result<String> {
        let rows: serde_json::Result<Vec<String>> = self.rows.iter().map(serde_json::to_string).collect();
        Ok(format!(
            "{{\"disk\":{},\n\"rows\":[\n{}\n]}}\n",
            serde_json::to_string(&self.disk)?,
            rows?.join(",\n")
        ))
    }

    /// Adds a row, or replaces its earlier result.
    pub(super) fn insert(&mut self, row: RowResult) {
        match self
            .rows
            .iter_mut()
            .find(|it| (it.setup, &it.name) == (row.setup, &row.name))
        {
            Some(earlier) => *earlier = row,
            None => self.rows.push(row),
        }
        self.rows.sort_by_key(|row| row.setup);
    }

    pub(super) fn tables(&self) -> String {
        let mut text = String::new();
        for rows in self.rows.chunk_by(|a, b| a.setup == b.setup) {
            text += &format!("### {}\n\n{HEADING}", rows[0].setup.title());
            text.extend(rows.iter().map(RowResult::table_row));
            text.push('\n');
        }
        if !self.disk.is_empty() {
            text += "### The disk\n\n| appends of 16 MiB, each synced | rate |\n|---|---|\n";
            text.extend(
                self.disk
                    .iter()
                    .map(|(method, rate)| format!("| {method} | {} |\n", format_rate(*rate, true))),
            );
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compares_rounds_with_the_fastest_peer() {
        let store = |name: &str, rates: [f64; 3]| StoreResult {
            name: name.to_owned(),
            rates: rates.to_vec(),
            ..StoreResult::default()
        };
        let row = RowResult {
            setup: Setup::Single,
            name: "HEAD".to_owned(),
            in_bytes: false,
            stores: vec![
                store("MinIO", [1.0; 3]),
                store("Ullage", [10.0, 24.0, 60.0]),
                store("Garage", [20.0, 20.0, 30.0]),
            ],
        };
        assert!(
            row.table_row().contains("| 1.20 × Garage | 0.50–2.00 |"),
            "{}",
            row.table_row()
        );
    }

    #[test]
    fn published_tables_and_chart_match_the_published_results() -> anyhow::Result<()> {
        let docs = ullage_integration::clients::repository().join("docs");
        let results = Results::read(&docs.join("reference/benchmarks.json"))?;
        let page = std::fs::read_to_string(docs.join("reference/benchmarks.md"))?;
        assert!(
            page.contains(&results.tables()),
            "benchmarks.md must contain:\n{}",
            results.tables()
        );
        assert_eq!(
            std::fs::read_to_string(docs.join("images/benchmarks.svg"))?,
            crate::peers::chart::svg(&results)
        );
        Ok(())
    }
}
