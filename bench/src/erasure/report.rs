//! The results of the erasure coding benchmark.

use serde::Serialize;

use crate::compare::Comparison;
use crate::stats::{Summary, median};

const MIB: f64 = (1 << 20) as f64;

/// The same measurement for both classes.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Both<T> {
    pub coded: T,
    pub copies: T,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Repair {
    /// The bytes that the lost vendor stored.
    pub lost_bytes: u64,
    /// The time from the vendor's removal until the other vendors had replaced its data.
    pub seconds: f64,
    /// The bytes that the other vendors sent meanwhile, including protocol overhead.
    pub sent_bytes: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct ErasureReport {
    /// The total size of the objects in each cluster.
    pub stored_bytes: u64,
    pub disk_bytes: Both<u64>,
    /// In each comparison, `a` is the 4+2 class and `b` is three copies.
    pub throughput: Vec<Comparison>,
    pub repair: Both<Repair>,
    /// The time to convert all objects from three copies to 4+2.
    pub conversion_seconds: f64,
    pub gateway_peak_bytes: Both<u64>,
}

impl ErasureReport {
    pub fn first_error(&self) -> Option<&str> {
        let mut rounds = self.throughput.iter().flat_map(|row| row.a.iter().chain(&row.b));
        rounds.find_map(|round| round.first_error.as_deref())
    }

    /// Returns a Markdown table.
    pub fn table(&self) -> String {
        let stored = self.stored_bytes as f64;
        let mut text = "| | 4+2 | 3 copies | ratio |\n|---|---|---|---|\n".to_owned();
        text += &self
            .disk_bytes
            .row("bytes on disk per byte stored", |bytes| bytes as f64 / stored);
        for row in &self.throughput {
            let rate = |rounds: &[Summary]| {
                median(&Vec::from_iter(rounds.iter().map(|round| round.bytes_per_second))) / MIB
            };
            let (name, ratio) = (&row.name, row.ratio().unwrap_or(f64::NAN));
            let (coded, copies) = (rate(&row.a), rate(&row.b));
            text += &format!("| {name}, MiB/s | {coded:.0} | {copies:.0} | {ratio:.2} × |\n");
        }
        text += &self
            .repair
            .row("repair, MiB/s", |it| it.lost_bytes as f64 / MIB / it.seconds);
        text += &self.repair.row("repair traffic per byte lost", |it| {
            it.sent_bytes as f64 / it.lost_bytes as f64
        });
        text += &self
            .gateway_peak_bytes
            .row("gateway's peak memory, MiB", |bytes| bytes as f64 / MIB);
        let conversion = stored / MIB / self.conversion_seconds;
        text + &format!("| conversion from 3 copies, MiB/s | {conversion:.1} | | |\n")
    }
}

impl<T: Copy> Both<T> {
    fn row(&self, name: &str, value: impl Fn(T) -> f64) -> String {
        let (coded, copies) = (value(self.coded), value(self.copies));
        format!(
            "| {name} | {coded:.2} | {copies:.2} | {:.2} × |\n",
            coded / copies
        )
    }
}
