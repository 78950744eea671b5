//! The results of `bench links`, their comparison with the goals, and their Markdown table.

use ullage_integration::cluster::EmulatedLink;

use super::scenario::Scenario;
use crate::stats::median;

/// The goal for [`Round::sent_per_byte_read`].
const MAX_SENT_PER_BYTE_READ: f64 = 1.1;

/// The heading of the table whose rows [`Outcome::table_row`] returns.
pub const TABLE_HEADING: &str = "| scenario | Mbit/s to/from each vendor, round trip | failed writes | failed reads | \
    write time | read time | share of the uplinks | placement allows | bytes sent per byte read | goals |\n\
    |---|---|---|---|---|---|---|---|---|---|";

/// The measurements of one round.
#[derive(Clone, Copy, Debug)]
pub struct Round {
    pub failed_writes: usize,
    /// GET requests that failed or returned wrong data. An object whose write failed is not read.
    pub failed_reads: usize,
    /// The time until the last PUT finished.
    pub write_seconds: f64,
    /// The time until the last GET finished.
    pub read_seconds: f64,
    /// The bytes of the successful GETs, divided by the combined capacity of all uplinks over that time.
    pub uplink_share: f64,
    /// The upper bound on `uplink_share` that follows from where the copies were placed.
    pub placement_bound: f64,
    /// The bytes that vendors sent during the reads, including TCP/IP headers, per byte of the successful GETs.
    pub sent_per_byte_read: Option<f64>,
}

/// All rounds of a scenario. Failures are summed; every other figure is the median.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub scenario: Scenario,
    /// Never empty.
    pub rounds: Vec<Round>,
}

impl Outcome {
    fn median(&self, figure: impl Fn(&Round) -> f64) -> f64 {
        median(&self.rounds.iter().map(figure).collect::<Vec<_>>())
    }

    /// Returns the numbers of failed writes and failed reads.
    #[must_use]
    pub fn failures(&self) -> (usize, usize) {
        let sum = |count: fn(&Round) -> usize| self.rounds.iter().map(count).sum::<usize>();
        (sum(|round| round.failed_writes), sum(|round| round.failed_reads))
    }

    fn sent_per_byte_read(&self) -> Option<f64> {
        let ratios: Vec<f64> = self
            .rounds
            .iter()
            .filter_map(|round| round.sent_per_byte_read)
            .collect();
        (!ratios.is_empty()).then(|| median(&ratios))
    }

    /// Returns a description of each goal that was missed.
    #[must_use]
    pub fn missed_goals(&self) -> Vec<String> {
        let mut missed = Vec::new();
        if self.failures() != (0, 0) {
            missed.push("no failed requests".to_owned());
        }
        if self.median(|round| round.uplink_share) < self.scenario.min_uplink_share {
            missed.push(format!(
                "{} of the uplinks",
                percent(self.scenario.min_uplink_share)
            ));
        }
        if self
            .sent_per_byte_read()
            .is_some_and(|ratio| ratio > MAX_SENT_PER_BYTE_READ)
        {
            missed.push(format!("{MAX_SENT_PER_BYTE_READ} bytes per byte"));
        }
        missed
    }

    /// Returns this scenario's row for the table under [`TABLE_HEADING`].
    #[must_use]
    pub fn table_row(&self) -> String {
        let lines: Vec<String> = self
            .scenario
            .distinct_links()
            .into_iter()
            .map(format_link)
            .collect();
        let writes = self.scenario.clients * self.rounds.len();
        let (failed_writes, failed_reads) = self.failures();
        let missed = self.missed_goals();
        let cells = [
            self.scenario.name.to_owned(),
            lines.join("; "),
            format!("{failed_writes} of {writes}"),
            format!("{failed_reads} of {}", writes - failed_writes),
            format!("{:.1} s", self.median(|round| round.write_seconds)),
            format!("{:.1} s", self.median(|round| round.read_seconds)),
            percent(self.median(|round| round.uplink_share)),
            percent(self.median(|round| round.placement_bound)),
            self.sent_per_byte_read()
                .map_or("–".to_owned(), |ratio| format!("{ratio:.2}")),
            if missed.is_empty() {
                "met".to_owned()
            } else {
                format!("missed: {}", missed.join(", "))
            },
        ];
        format!("| {} |", cells.join(" | "))
    }
}

pub(super) fn format_link(line: EmulatedLink) -> String {
    let (to, from) = (line.to_vendor_bits_per_s, line.from_vendor_bits_per_s);
    format!(
        "{}/{}, {} ms",
        to as f64 / 1e6,
        from as f64 / 1e6,
        line.round_trip.as_millis()
    )
}

pub(super) fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failed_request_misses_goal_but_one_slow_round_does_not() {
        let good = Round {
            failed_writes: 0,
            failed_reads: 0,
            write_seconds: 1.0,
            read_seconds: 1.0,
            uplink_share: 0.85,
            placement_bound: 1.0,
            sent_per_byte_read: Some(1.05),
        };
        let slow = Round {
            uplink_share: 0.4,
            sent_per_byte_read: Some(2.0),
            ..good
        };
        let failed = Round {
            failed_reads: 1,
            ..good
        };
        let missed = |rounds: [Round; 3]| {
            let scenario = Scenario::select(&["50-5".to_owned()]).unwrap().remove(0);
            Outcome {
                scenario,
                rounds: rounds.to_vec(),
            }
            .missed_goals()
        };
        assert!(missed([good, good, slow]).is_empty());
        assert_eq!(missed([good, good, failed]), ["no failed requests"]);
        assert_eq!(
            missed([good, slow, slow]),
            ["80 % of the uplinks", "1.1 bytes per byte"]
        );
    }
}
