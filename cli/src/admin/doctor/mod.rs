//! `ullage admin doctor`: checks the store's health, then writes, reads back and deletes objects as an S3
//! client would. It explains each problem, suggests a fix, and cleans up after itself.

pub(super) mod fault;
pub(super) mod s3;
mod smoke_test;
mod store;

use super::client::Client;
use super::findings::Finding;
use super::print::{self, Printer};
use anyhow::bail;
use clap::Args;
use fault::Fault;
use s3::S3;
use serde_json::{Value, json};
use std::path::PathBuf;
use ullage_model::health::Severity;

/// Options of `ullage admin doctor`.
#[derive(Debug, Args)]
pub(super) struct Doctor {
    /// Address of the S3 API, as a URL or HOST:PORT [default: the address that the gateway reports].
    #[arg(long, value_name = "URL")]
    s3: Option<String>,
    /// PEM file with the CA certificate that issued the S3 endpoint's certificate [default: the system's
    /// trusted CAs].
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

/// Collects the results of the checks, and prints each one as it arrives.
#[derive(Debug)]
struct Report {
    /// If set, nothing is printed until the end.
    as_json: bool,
    checks: Vec<Value>,
    /// Health findings, exactly as the store returned them.
    findings: Vec<Value>,
    faults: usize,
    warnings: usize,
}

impl Report {
    /// Records a check that passed.
    fn pass(&mut self, description: &str) -> anyhow::Result<()> {
        self.checks.push(json!({ "well": true, "what": description }));
        self.print(&format!("ok      {description}\n"))
    }

    /// Records a check that failed.
    fn fail(&mut self, fault: &Fault) -> anyhow::Result<()> {
        let Fault { problem, remedy } = fault;
        self.faults += 1;
        self.checks
            .push(json!({ "well": false, "what": problem, "remedy": remedy }));
        self.print(&format!("FAILED  {problem}\n        What to do: {remedy}\n"))
    }

    /// Records a problem that needs attention, but does not fail the command.
    fn warn(&mut self, problem: &str, next_step: &str) -> anyhow::Result<()> {
        self.warnings += 1;
        self.print(&format!("WARNING {problem}\n        What to do: {next_step}\n"))
    }

    /// Records one of the store's health findings.
    fn finding(&mut self, finding: &Finding<'_>) -> anyhow::Result<()> {
        self.findings.push(finding.json.clone());
        let problem = format!("{}: {}", finding.code, finding.cause);
        if finding.is_fault() {
            self.fail(&Fault::new(problem, &finding.next_step))
        } else if finding.severity == Severity::Info.name() {
            self.print(&format!("note    {problem}\n"))
        } else {
            self.warn(&problem, &finding.next_step)
        }
    }

    fn print(&self, text: &str) -> anyhow::Result<()> {
        match self.as_json {
            true => Ok(()),
            false => print::print(text),
        }
    }
}

/// Runs all checks, and returns an error if any fails. Each result is printed immediately, except with
/// `--json`.
pub(super) async fn run(client: &Client, options: &Doctor, out: Printer) -> anyhow::Result<()> {
    let mut report = Report {
        as_json: out.is_json(),
        checks: Vec::new(),
        findings: Vec::new(),
        faults: 0,
        warnings: 0,
    };
    examine(client, options, &mut report).await?;
    match (report.faults, report.warnings) {
        (0, 0) => report.print("All checks passed.\n")?,
        (0, 1) => report.print("The store works, but 1 warning needs attention.\n")?,
        (0, count) => report.print(&format!(
            "The store works, but {count} warnings need attention.\n"
        ))?,
        _ => {}
    }
    if report.as_json {
        print::json(&json!({
            "healthy": report.faults == 0, "faults": report.faults, "warnings": report.warnings,
            "checks": report.checks, "findings": report.findings,
        }))?;
    }
    match report.faults {
        0 => Ok(()),
        1 => bail!("the store is unhealthy: 1 check failed"),
        count => bail!("the store is unhealthy: {count} checks failed"),
    }
}

async fn examine(client: &Client, options: &Doctor, report: &mut Report) -> anyhow::Result<()> {
    let Some(store_info) = store::inspect(client, report).await? else {
        return Ok(());
    };
    let url = match &options.s3 {
        Some(given) => given.clone(),
        None => s3::resolve_endpoint(client.endpoint(), store_info.s3.as_deref()),
    };
    match S3::new(client, &url, options.ca.as_deref())? {
        Ok(s3) => smoke_test::run(client, &s3, &store_info, report).await,
        Err(fault) => report.fail(&fault),
    }
}
