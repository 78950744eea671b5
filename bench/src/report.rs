//! Formats results as Markdown tables or JSON.

use serde::Serialize;

use crate::compare::Comparison;
use crate::disk::DiskBaseline;
use crate::stats::{Summary, median};
use crate::workload::format_size;

/// All results of one invocation.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    pub disk: Vec<DiskBaseline>,
    pub rows: Vec<Comparison>,
}

#[must_use]
pub fn format_rate(value: f64, in_bytes: bool) -> String {
    let (value, unit) = match (value, in_bytes) {
        (v, true) if v >= 1024.0 * 1024.0 * 1024.0 => (v / (1024.0 * 1024.0 * 1024.0), " GiB/s"),
        (v, true) => (v / (1024.0 * 1024.0), " MiB/s"),
        (v, false) if v >= 1_000.0 => (v / 1_000.0, " k/s"),
        (v, false) => (v, " /s"),
    };
    let digits = if value >= 100.0 {
        0
    } else if value >= 10.0 {
        1
    } else {
        2
    };
    format!("{value:.digits$}{unit}")
}

#[must_use]
pub fn format_time(seconds: f64) -> String {
    match seconds {
        s if s < 1e-3 => format!("{:.0} µs", s * 1e6),
        s if s < 1.0 => format!("{:.2} ms", s * 1e3),
        s => format!("{s:.2} s"),
    }
}

fn median_of(summaries: &[Summary], of: impl Fn(&Summary) -> f64) -> f64 {
    median(&summaries.iter().map(of).collect::<Vec<_>>())
}

fn cells(row: &Comparison, summaries: &[Summary]) -> String {
    if summaries.is_empty() {
        return String::new();
    }
    let rate = if row.in_bytes() {
        format_rate(median_of(summaries, |s| s.bytes_per_second), true)
    } else {
        format_rate(median_of(summaries, |s| s.operations_per_second), false)
    };
    let cpu_time: Vec<f64> = summaries
        .iter()
        .filter_map(|s| s.server_seconds_per_operation)
        .collect();
    let cpu_time = if cpu_time.is_empty() {
        "–".to_owned()
    } else {
        format_time(median(&cpu_time))
    };
    let failures: u64 = summaries.iter().map(|s| s.errors).sum();
    let throttled: u64 = summaries.iter().map(|s| s.refused).sum();
    let mut cells = format!(
        " {rate} | {} | {} | {cpu_time} |",
        format_time(median_of(summaries, |s| s.p50_seconds)),
        format_time(median_of(summaries, |s| s.p99_seconds)),
    );
    if failures + throttled > 0 {
        cells.push_str(&format!(" ({failures} errors, {throttled} × 503) |"));
    }
    cells
}

impl Report {
    /// Formats the medians over all rounds as a Markdown table.
    #[must_use]
    pub fn table(&self) -> String {
        let mut text = String::new();
        if !self.disk.is_empty() {
            text.push_str(
                "Disk, one thread, append and fdatasync:\n\n| write | p50 | rate | |\n|---|---|---|---|\n",
            );
            for baseline in &self.disk {
                text.push_str(&format!(
                    "| {} | {} | {} | {} |\n",
                    format_size(baseline.write_bytes),
                    format_time(baseline.p50_seconds),
                    format_rate(baseline.writes_per_second, false),
                    format_rate(baseline.bytes_per_second, true)
                ));
            }
            text.push('\n');
        }
        let label = |pick: fn(&Comparison) -> &[Summary]| {
            let summary = self.rows.iter().find_map(|row| pick(row).first());
            summary.map(|summary| summary.target.clone())
        };
        if let Some(a) = label(|row| &row.a) {
            let b = label(|row| &row.b);
            let second = b.as_ref().map_or(String::new(), |b| {
                format!(" {b} | p50 | p99 | server CPU | ratio | goal |")
            });
            text.push_str(&format!("| workload | {a} | p50 | p99 | server CPU |{second}\n"));
            text.push_str(&format!(
                "|---|---|---|---|---|{}\n",
                if b.is_some() {
                    "---|---|---|---|---|---|"
                } else {
                    ""
                }
            ));
        }
        for row in &self.rows {
            text.push_str(&self.row(row));
        }
        text
    }

    fn row(&self, row: &Comparison) -> String {
        let mut text = format!("| {} |{}", row.name, cells(row, &row.a));
        if let Some(ratio) = row.ratio() {
            let goal = row.goal.as_deref().unwrap_or("–");
            text.push_str(&format!("{} {ratio:.2} × | {goal} |", cells(row, &row.b)));
        }
        text.push('\n');
        let first_error = row.a.iter().chain(&row.b).find_map(|summary| {
            summary
                .first_error
                .as_ref()
                .map(|message| format!("  first error on {}: {message}\n", summary.target))
        });
        text + &first_error.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_rates_and_times() {
        assert_eq!(format_rate(2_800.0, false), "2.80 k/s");
        assert_eq!(format_rate(550.0, false), "550 /s");
        assert_eq!(format_rate(466.0 * 1024.0 * 1024.0, true), "466 MiB/s");
        assert_eq!(format_rate(1.85 * 1024.0 * 1024.0 * 1024.0, true), "1.85 GiB/s");
        assert_eq!(
            (format_time(0.00022), format_time(0.0123), format_time(2.0)),
            ("220 µs".into(), "12.30 ms".into(), "2.00 s".into())
        );
    }
}
