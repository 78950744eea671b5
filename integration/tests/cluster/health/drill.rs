//! Checks what an operator sees of one fault, from the healthy store before the fault to the healthy store
//! after it.

use std::path::PathBuf;
use std::process::Output;
use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::Value;
use ullage_integration::clients::{find, skip};
use ullage_integration::cluster::Cluster;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::settle;
use ullage_model::health::{Code, Severity};

use super::prometheus::{self, Scrape};

/// The time within which a fault must produce a finding.
const APPEARS_WITHIN: Duration = Duration::from_secs(30);

/// A finding, and the alert that it must fire.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub code: Code,
    pub alert: &'static str,
}

pub struct Drill {
    promtool: Option<PathBuf>,
    before: Scrape,
    /// The findings that have appeared, and the metrics at that time.
    seen: Vec<(Vec<Row>, Scrape)>,
}

impl Drill {
    /// Waits until the store is healthy.
    pub async fn begin(cluster: &Cluster) -> anyhow::Result<Self> {
        let promtool = find("promtool");
        if promtool.is_none() {
            skip(
                "the alert checks for health findings",
                "promtool is not installed",
            );
        }
        Ok(Self {
            promtool,
            before: wait_until_healthy(cluster).await?,
            seen: Vec::new(),
        })
    }

    /// Checks that each row's finding appears in time for exactly its subjects, in `status`, `doctor` and the metric.
    pub async fn expect(&mut self, cluster: &Cluster, expected: &[(Row, &[&str])]) -> anyhow::Result<()> {
        let rows: Vec<Row> = expected.iter().map(|(row, _)| *row).collect();
        let is_unhealthy = rows.iter().any(|row| row.code.is_unhealthy());
        let started = Instant::now();
        settle::until(APPEARS_WITHIN, async || {
            let status = cluster.admin(0).health()?;
            for (row, subjects) in expected {
                let mut subjects = subjects.to_vec();
                subjects.sort_unstable();
                let actual = subjects_of(&status, row.code);
                ensure!(
                    actual == subjects,
                    "{row:?} has the subjects {actual:?}, expected {subjects:?}: {status}"
                );
            }
            ensure!(status["healthy"] == !is_unhealthy, "{status}");
            Ok(())
        })
        .await?;
        println!("{rows:?} appeared after {:.1?}", started.elapsed());
        for arguments in [&["status"][..], &["status", "--json"], &["doctor"]] {
            let command = arguments[0];
            settle::until(ready_deadline(), async || {
                let output = admin(cluster, arguments)?;
                let text = String::from_utf8_lossy(&output.stdout);
                for row in &rows {
                    ensure!(
                        text.contains(row.code.name()),
                        "`{command}` omits {row:?}: {output:?}"
                    );
                }
                ensure!(!text.contains("All checks passed.\n"), "{text}");
                let must_fail = command == "doctor" && is_unhealthy;
                ensure!(
                    !(must_fail && output.status.success()),
                    "`doctor` succeeded: {text}"
                );
                Ok(())
            })
            .await?;
        }
        self.expect_in_metrics(cluster, &rows).await
    }

    /// Checks that each row's finding appears in time in the metric.
    pub async fn expect_in_metrics(&mut self, cluster: &Cluster, rows: &[Row]) -> anyhow::Result<()> {
        let started = Instant::now();
        let scrape = settle::until(APPEARS_WITHIN, async || {
            let scrape = prometheus::scrape(cluster).await?;
            for row in rows {
                ensure!(
                    prometheus::has_finding(&scrape, row.code.name()),
                    "no metric shows {row:?}"
                );
            }
            Ok(scrape)
        })
        .await?;
        println!("the metric showed the findings {:.1?} later", started.elapsed());
        self.seen.push((rows.to_vec(), scrape));
        Ok(())
    }

    /// Checks that all findings clear, and that the alerts fired during the fault and only then.
    pub async fn end(self, cluster: &Cluster) -> anyhow::Result<()> {
        let after = wait_until_healthy(cluster).await?;
        let Some(promtool) = &self.promtool else {
            return Ok(());
        };
        for (rows, during) in &self.seen {
            let alerts: Vec<&str> = rows.iter().map(|row| row.alert).collect();
            prometheus::check_alerts(promtool, [&self.before, during, &after], &alerts)?;
        }
        Ok(())
    }
}

/// Waits until `status`, `doctor` and the metrics show no warning, and returns the metrics.
async fn wait_until_healthy(cluster: &Cluster) -> anyhow::Result<Scrape> {
    settle::until(settle::deadline(), async || {
        let check_healthy = || {
            let status = cluster.admin(0).health()?;
            let is_quiet = findings(&status).all(|finding| finding["severity"] == "info");
            ensure!(status["healthy"] == true && is_quiet, "{status}");
            Ok(())
        };
        check_healthy()?;
        let doctor = admin(cluster, &["doctor"])?;
        ensure!(doctor.status.success(), "{doctor:?}");
        let scrape = prometheus::scrape(cluster).await?;
        let codes = Code::ALL.iter();
        for code in codes.filter(|code| code.severity() > Severity::Info) {
            ensure!(
                !prometheus::has_finding(&scrape, code.name()),
                "the metric shows {code:?}"
            );
        }
        // The metrics must be those of a healthy store, so it has to be healthy on both sides of the scrape.
        check_healthy()?;
        Ok(scrape)
    })
    .await
}

/// Runs `ullage admin` and returns its output regardless of the exit code.
pub fn admin(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<Output> {
    let mut command = ullage(&[])?;
    let keys = cluster.credentials();
    command
        .env("AWS_ACCESS_KEY_ID", &keys.access_key)
        .env("AWS_SECRET_ACCESS_KEY", &keys.secret_key)
        .args(["admin", "--endpoint", &cluster.admin_address(0).to_string()])
        .args(arguments);
    output_within(&mut command, 2 * ready_deadline())
}

fn findings(status: &Value) -> impl Iterator<Item = &Value> {
    status["findings"].as_array().into_iter().flatten()
}

/// Returns the sorted subject names of the findings with `code`. The name of the cluster is empty.
fn subjects_of(status: &Value, code: Code) -> Vec<&str> {
    let matching = findings(status).filter(|finding| finding["code"] == code.name());
    let mut names: Vec<&str> = matching
        .map(|finding| finding["subject"]["name"].as_str().unwrap_or_default())
        .collect();
    names.sort_unstable();
    names
}
