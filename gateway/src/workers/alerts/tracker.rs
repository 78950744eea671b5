//! Decides when an alert is due, from a series of health evaluations and the record of earlier messages.
//!
//! A *problem* is a cause that requires action, a critical consequence, or the fact that the store is unhealthy. It is reported once it
//! has lasted for the configured delay, which a restart does not. That message covers all problems of the moment. Other consequences
//! come and go without a message.
//!
//! A reported problem ends when it has been absent for a while. That time doubles with every message of the day, so a problem that
//! flaps soon stays reported, while a new problem is never delayed. Nothing ends while the evaluation is incomplete, as after a start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use ullage_admin_api::health::Finding;
use ullage_model::cluster_time::{MonotonicTime, WallTime};
use ullage_model::health::Code;
use ullage_protocol::{alerts::AlertRecord, backoff::Backoff};

const REMINDER_INTERVAL_MS: u64 = 24 * 3600 * 1000;
/// The longest time for which a problem must be absent before it ends.
const ABSENCE_MAX: Duration = Duration::from_secs(4 * 3600);
/// The problem that every unhealthy finding implies.
const UNHEALTHY: &str = "unhealthy";
/// Warnings about the owner's choice of hardware or layout, which may be permanent, and those that only follow from other problems.
const NOT_PROBLEMS: [Code; 8] = [
    Code::DisksShareDrive,
    Code::UpgradeUnfinalized,
    Code::LayoutSaferAvailable,
    Code::LayoutUnprotected,
    Code::MetadataSyncSlow,
    Code::MetadataTwoNodes,
    Code::ClassDegraded,
    Code::DataUnderReplicated,
];
/// These findings may hide others.
const INCOMPLETE: [Code; 6] = [
    Code::DiskStarting,
    Code::MetadataNoQuorum,
    Code::MetadataStarting,
    Code::MetadataUnconfirmed,
    Code::PlacementScanRunning,
    Code::RestorePreview,
];

#[derive(Debug, Default)]
pub(crate) struct Tracker {
    /// When each problem began. A short absence does not end it.
    began: BTreeMap<String, MonotonicTime>,
    last_seen: BTreeMap<String, MonotonicTime>,
    last_incomplete: MonotonicTime,
}

impl Tracker {
    /// Returns the headline of the message that is due, if any, and the record that applies once it has been delivered.
    pub(crate) fn observe(
        &mut self,
        findings: &[Finding],
        mut record: AlertRecord,
        delay: Duration,
        (now, wall): (MonotonicTime, WallTime),
    ) -> (Option<&'static str>, AlertRecord) {
        let short_delay = (delay / 10).max(Duration::from_secs(1));
        let present = problems(findings);
        for problem in &present {
            self.began.entry(problem.clone()).or_insert(now);
            self.last_seen.insert(problem.clone(), now);
        }
        if findings.iter().any(|it| is_among(it, &INCOMPLETE)) {
            self.last_incomplete = now;
        }
        self.last_seen.retain(|_, at| now.since(*at) <= ABSENCE_MAX);
        let last_seen = |problem: &String| self.last_seen.get(problem).copied().unwrap_or_default();
        self.began.retain(|it, _| now.since(last_seen(it)) <= short_delay);

        let lasting = present.iter().filter(|problem| {
            // A restart never causes `disk_failed`, so it needs only the short delay.
            let is_disk = problem.starts_with(Code::DiskFailed.name());
            let age = self.began.get(*problem).map(|at| now.since(*at));
            age >= Some(if is_disk { short_delay } else { delay })
        });
        let is_old = wall.0.abs_diff(record.sent_at.0) >= REMINDER_INTERVAL_MS;
        let lasting: BTreeSet<String> = lasting.cloned().collect();
        let is_reminder_due = is_old && !lasting.is_empty();
        let is_worse = !lasting.is_subset(&record.problems);

        let was_unhealthy = record.problems.contains(UNHEALTHY);
        let had_problems = !record.problems.is_empty();
        let (first, max) = (short_delay, ABSENCE_MAX);
        let absence = Backoff { first, max }.delay(record.recent_messages.saturating_sub(1));
        let is_open = |it: &String| now.since(last_seen(it).max(self.last_incomplete)) <= absence;
        record.problems.retain(is_open);
        let has_recovered = was_unhealthy && !record.problems.contains(UNHEALTHY);
        if has_recovered {
            // One message ends all problems that are absent.
            record.problems.clear();
        }

        let headline = match present.contains(UNHEALTHY) {
            true if is_worse && was_unhealthy => "the store is unhealthy, and has a new problem",
            true if is_worse || (is_reminder_due && !was_unhealthy) => "the store is unhealthy",
            true if is_reminder_due => "the store is still unhealthy",
            false if has_recovered => "the store is healthy again",
            false if is_worse || is_reminder_due => "the store needs attention",
            false if had_problems && record.problems.is_empty() => "the warning has ended",
            _ => return (None, record),
        };
        // A warning that briefly outlasts the recovery, such as a backup that catches up, needs no message when it ends.
        let is_recovery = has_recovered && !present.contains(UNHEALTHY);
        record
            .problems
            .extend(if is_recovery { lasting } else { present });
        record.recent_messages = if is_old { 1 } else { record.recent_messages + 1 };
        record.sent_at = wall;
        (Some(headline), record)
    }
}

pub(super) fn requires_action(finding: &Finding) -> bool {
    finding.severity != "info" && !is_among(finding, &NOT_PROBLEMS)
}

fn problems(findings: &[Finding]) -> BTreeSet<String> {
    let mut problems = BTreeSet::new();
    for finding in findings {
        if requires_action(finding) && (finding.caused_by.is_none() || finding.severity == "critical") {
            let mut key = format!("{} {}", finding.code, finding.subject.name);
            // Findings about different machines or devices can have the same subject.
            while !problems.insert(key.clone()) {
                key.push('+');
            }
        }
        problems.extend(finding.unhealthy.then(|| UNHEALTHY.to_owned()));
    }
    problems
}

fn is_among(finding: &Finding, codes: &[Code]) -> bool {
    codes.iter().any(|code| code.name() == finding.code)
}

#[cfg(test)]
mod tests {
    use super::{AlertRecord, Code, Duration, Finding, MonotonicTime, Tracker, WallTime};
    use ullage_model::health::{self, Subject};

    const MINUTE: u64 = 60;
    const DAY: u64 = 24 * 60 * MINUTE;
    const NONE: [&str; 0] = [];

    /// A gateway with the default delay, which polls every five seconds.
    #[derive(Default)]
    struct Gateway {
        tracker: Tracker,
        record: AlertRecord,
        uptime_s: u64,
        wall_s: u64,
    }

    impl Gateway {
        /// Returns the headlines that are sent while `findings` last for `seconds`.
        fn run(&mut self, seconds: u64, findings: &[&Finding]) -> Vec<&'static str> {
            let findings = Vec::from_iter(findings.iter().copied().cloned());
            let mut headlines = Vec::new();
            for _ in 0..seconds / 5 {
                self.uptime_s += 5;
                self.wall_s += 5;
                let wall = WallTime((1000 * DAY + self.wall_s) * 1000);
                let now = (MonotonicTime::from_secs(self.uptime_s), wall);
                let delay = Duration::from_secs(5 * MINUTE);
                let (headline, record) = self.tracker.observe(&findings, self.record.clone(), delay, now);
                headlines.extend(headline);
                self.record = record;
            }
            headlines
        }

        fn restart_after(&mut self, seconds: u64) {
            self.tracker = Tracker::default();
            self.uptime_s = 0;
            self.wall_s += seconds;
        }
    }

    fn finding(code: Code, name: &str) -> Finding {
        health::Finding::new(code, Subject::Target(name.to_owned()), "cause", "Step.").into()
    }

    fn consequence(code: Code) -> Finding {
        Finding {
            caused_by: Some("disk_failed".to_owned()),
            ..finding(code, "")
        }
    }

    #[test]
    fn reports_each_failure_once_with_a_daily_reminder_and_the_recovery() {
        let (first, second) = (finding(Code::DiskFailed, "a"), finding(Code::DiskFailed, "b"));
        let (blocked, unreadable) = (
            consequence(Code::RepairBlocked),
            consequence(Code::DataUnreadable),
        );
        let worse = ["the store is unhealthy, and has a new problem"];
        let mut gateway = Gateway::default();
        assert_eq!(gateway.run(MINUTE, &[&first]), ["the store is unhealthy"]);
        assert_eq!(gateway.run(DAY - MINUTE, &[&first, &blocked]), NONE);
        assert_eq!(
            gateway.run(2 * DAY, &[&first]),
            ["the store is still unhealthy"; 2]
        );
        assert_eq!(gateway.run(MINUTE, &[&first, &second]), worse);
        assert_eq!(gateway.run(10 * MINUTE, &[&first, &second, &unreadable]), worse);
        assert_eq!(gateway.run(10 * MINUTE, &[&first]), NONE);
        assert_eq!(gateway.run(MINUTE, &[&first, &second]), worse);
        assert_eq!(
            gateway.run(60 * MINUTE, &[&finding(Code::DiskRebuilding, "a")]),
            NONE
        );
        assert_eq!(gateway.run(3 * DAY, &[]), ["the store is healthy again"]);
    }

    #[test]
    fn reports_a_second_problem_with_the_same_subject() {
        let offline = finding(Code::MachineOffline, "");
        let mut gateway = Gateway::default();
        assert_eq!(gateway.run(6 * MINUTE, &[&offline]).len(), 1);
        assert_eq!(gateway.run(6 * MINUTE, &[&offline, &offline]).len(), 1);
    }

    #[test]
    fn restart_sends_nothing_unless_it_never_ends() {
        let starting = finding(Code::MetadataStarting, "");
        let mut gateway = Gateway::default();
        for finding in [&starting, &finding(Code::MachineOffline, "a")] {
            assert_eq!(gateway.run(4 * MINUTE, &[finding]), NONE);
            assert_eq!(gateway.run(MINUTE, &[]), NONE);
        }
        assert_eq!(gateway.run(6 * MINUTE, &[&starting]), ["the store is unhealthy"]);
    }

    #[test]
    fn restart_neither_repeats_nor_ends_a_reported_problem() {
        let (failed, starting) = (finding(Code::DiskFailed, "a"), finding(Code::DiskStarting, "a"));
        let mut gateway = Gateway::default();
        assert_eq!(gateway.run(MINUTE, &[&failed]).len(), 1);
        gateway.restart_after(MINUTE);
        assert_eq!(gateway.run(4 * MINUTE, &[&starting]), NONE);
        assert_eq!(gateway.run(10 * MINUTE, &[&failed]), NONE);
        gateway.restart_after(2 * DAY);
        assert_eq!(gateway.run(MINUTE, &[&starting]), NONE);
        assert_eq!(gateway.run(MINUTE, &[]), ["the store is healthy again"]);
    }

    #[test]
    fn preview_ends_no_reported_problem_and_is_reported_if_it_lasts() {
        let (space, preview) = (finding(Code::SpaceLow, ""), finding(Code::RestorePreview, ""));
        let mut gateway = Gateway::default();
        assert_eq!(gateway.run(6 * MINUTE, &[&space]).len(), 1);
        gateway.restart_after(MINUTE);
        assert_eq!(gateway.run(4 * MINUTE, &[&preview]), NONE);
        gateway.restart_after(MINUTE);
        assert_eq!(gateway.run(10 * MINUTE, &[&space]), NONE);
        gateway.restart_after(MINUTE);
        assert_eq!(gateway.run(10 * MINUTE, &[&preview]), ["the store is unhealthy"]);
    }

    #[test]
    fn warning_that_ends_just_after_the_recovery_needs_no_second_message() {
        let (failed, backup) = (
            finding(Code::DiskFailed, "a"),
            finding(Code::VendorBackupDegraded, ""),
        );
        let mut gateway = Gateway::default();
        assert_eq!(gateway.run(MINUTE, &[&failed, &backup]).len(), 1);
        assert_eq!(gateway.run(10, &[&backup]), NONE);
        assert_eq!(gateway.run(DAY, &[]), ["the store is healthy again"]);

        let mut gateway = Gateway::default();
        assert_eq!(gateway.run(MINUTE, &[&failed]).len(), 1);
        assert_eq!(
            gateway.run(2 * MINUTE, &[&backup]),
            ["the store is healthy again"]
        );
        assert_eq!(gateway.run(DAY, &[]), NONE);
    }

    #[test]
    fn reports_warnings_but_not_advice() {
        let advice = [Code::DisksShareDrive, Code::BackupMissing].map(|code| finding(code, ""));
        let mut gateway = Gateway::default();
        assert_eq!(gateway.run(DAY, &advice.each_ref()), NONE);
        for code in [Code::SpaceLow, Code::MetadataDiskFilling] {
            let sent = gateway.run(DAY + 10 * MINUTE, &[&finding(code, "")]);
            assert_eq!(sent, ["the store needs attention"; 2]);
            assert_eq!(gateway.run(10 * MINUTE, &[]), ["the warning has ended"]);
        }
    }

    #[test]
    fn flapping_is_reported_and_bounded_and_delays_no_other_problem() {
        let offline = finding(Code::VendorOffline, "a");
        for (present_s, absent_s) in [(20, 20), (6 * MINUTE, MINUTE), (10 * MINUTE, 50 * MINUTE)] {
            let mut gateway = Gateway::default();
            let mut sent = Vec::new();
            while gateway.wall_s < DAY {
                sent.extend(gateway.run(present_s, &[&offline]));
                sent.extend(gateway.run(absent_s, &[]));
            }
            assert!((1..=10).contains(&sent.len()), "{sent:?}");
            assert_eq!(gateway.run(MINUTE, &[&finding(Code::DiskFailed, "b")]).len(), 1);
            assert_eq!(gateway.run(5 * 60 * MINUTE, &[]), ["the store is healthy again"]);
        }
    }
}
