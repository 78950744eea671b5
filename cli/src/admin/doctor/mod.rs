//! `ullage admin doctor`: checks the store's health, then writes, reads back and deletes objects as an S3
//! client would. It explains each problem, suggests a fix, and cleans up after itself.

pub(super) mod fault;
pub(super) mod s3;
mod smoke_test;
mod store;

use super::client::Client;
use super::print::{self, Printer};
use super::{Options, endpoint, findings, suggestion};
use crate::escape;
use crate::http::read_cas;
use anyhow::bail;
use clap::Args;
use fault::Fault;
use s3::S3;
use serde_json::{Value, json};
use std::path::PathBuf;
use ullage_admin_api::health::Finding;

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
#[derive(Debug, Default)]
struct Report {
    /// With `--json`, nothing is printed until the end.
    out: Printer,
    checks: Vec<Value>,
    /// Health findings, exactly as the store returned them.
    findings: Vec<Value>,
    faults: usize,
    warnings: usize,
    /// Whether the store has reported its health. Without that, a failed check says nothing about the store.
    has_health: bool,
    has_skipped: bool,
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

    /// Records that the operator's keys or settings do not allow the S3 test, which is not a fault in the store.
    fn skip(&mut self, Fault { problem, remedy }: &Fault) -> anyhow::Result<()> {
        self.has_skipped = true;
        self.checks
            .push(json!({ "well": true, "skipped": true, "what": problem, "remedy": remedy }));
        self.print(&format!(
            "skipped the S3 test: {problem}\n        To run it: {remedy}\n"
        ))
    }

    /// Records one of the store's health findings.
    fn finding(&mut self, finding: &Finding) -> anyhow::Result<()> {
        let problem = escape::line(&format!("{}: {}", finding.code, finding.cause));
        let next_step = escape::line(&match &finding.caused_by {
            Some(code) if self.out.is_terminal() => format!("See {code} above, which is the cause."),
            _ => finding.next_step.clone(),
        });
        if findings::is_fault(finding) {
            self.fail(&Fault::new(problem, next_step))
        } else if findings::is_note(finding) {
            self.print(&format!("note    {problem}\n"))
        } else {
            self.warn(&problem, &next_step)
        }
    }

    fn print(&self, text: &str) -> anyhow::Result<()> {
        match self.out.is_json() {
            true => Ok(()),
            false => print::print(&suggestion::connect(text)),
        }
    }
}

/// Runs all checks, and returns an error if any fails. Each result is printed immediately, except with
/// `--json`.
pub(super) async fn run(
    client: &Client,
    global: &Options,
    options: &Doctor,
    out: Printer,
) -> anyhow::Result<()> {
    let mut report = Report {
        out,
        ..Report::default()
    };
    examine(client, global, options, &mut report).await?;
    match (report.faults, report.warnings) {
        (0, 0) if report.has_skipped => report.print("All other checks passed.\n")?,
        (0, 0) => report.print("All checks passed.\n")?,
        (0, 1) => report.print("The store works, but 1 warning needs attention.\n")?,
        (0, count) => report.print(&format!(
            "The store works, but {count} warnings need attention.\n"
        ))?,
        _ => {}
    }
    if out.is_json() {
        print::json(&json!({
            "healthy": report.faults == 0, "faults": report.faults, "warnings": report.warnings,
            "checks": report.checks, "findings": report.findings,
        }))?;
    }
    match report.faults {
        0 => Ok(()),
        _ if !report.has_health => bail!("the store could not be checked"),
        1 => bail!("the store is unhealthy: 1 check failed"),
        count => bail!("the store is unhealthy: {count} checks failed"),
    }
}

async fn examine(
    client: &Client,
    global: &Options,
    options: &Doctor,
    report: &mut Report,
) -> anyhow::Result<()> {
    let Some(store_info) = store::inspect(client, report).await? else {
        return Ok(());
    };
    let url = match &options.s3 {
        Some(given) => given.clone(),
        None => s3::resolve_endpoint(client.endpoint(), store_info.s3.as_deref()),
    };
    let trusted = options
        .ca
        .as_deref()
        .map(|file| read_cas("--ca", file))
        .transpose()?;
    let mut s3 = S3::new(client, &url, trusted.as_ref())?;
    // The operator did not choose this address, and clients may well use another name and CA.
    if options.s3.is_none()
        && let Ok(unverified) = &s3
        && let Some(fault) = unverified.certificate_mismatch(trusted.is_some()).await
    {
        let file = endpoint::local_s3_certificate(global);
        let Some(own) = file.and_then(|file| read_cas("tls_cert_file", &file).ok()) else {
            return report.skip(&fault);
        };
        report.print(
            "note    S3 clients must use a host name from the gateway's certificate, and trust its issuer\n",
        )?;
        s3 = S3::new(client, &url, Some(&own.pinned()))?;
    }
    match s3 {
        Ok(s3) => smoke_test::run(client, &s3, &store_info, report).await,
        Err(fault) => report.fail(&fault),
    }
}
