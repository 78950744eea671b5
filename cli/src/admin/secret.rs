//! `ullage admin secret`: rotates the cluster secret.

use super::client::{Client, Raw};
use super::print::{Printer, Table, ToCell as _};
use super::rotation::call_after_backup;
use crate::escape;
use crate::progress::{Measure, Progress};
use anyhow::ensure;
use clap::Subcommand;
use std::time::{Duration, Instant};
use ullage_admin_api::secret::{
    GetSecretRotation, RetireSecret, RotateSecret, SecretRotation, SecretRotationOptions, ServiceCa,
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Waiting ends when no service has completed the step for this long. It exceeds the report interval of 10,000 vendors.
const STALL_TIMEOUT: Duration = Duration::from_secs(180);
const ROWS_MAX: usize = 100;

#[derive(Debug, Subcommand)]
pub(super) enum SecretCommand {
    /// Show the cluster's CA, and which services still use the old one.
    Status,
    /// Issue certificates under the new secret to all vendors, and wait for those that are online. Both secrets stay valid.
    /// If interrupted, the rotation continues.
    Rotate {
        /// Start although some gateways lack the new secret.
        #[arg(long)]
        force: bool,
    },
    /// Stop accepting the old secret, also on open connections, and cancel all invitations. This cannot be undone.
    Retire {
        /// Lock out the vendors and gateways that lack the new CA. Their copies are unavailable until the vendors are restarted
        /// with --cluster-ca.
        #[arg(long)]
        force: bool,
    },
}

pub(super) async fn run(client: &Client, command: &SecretCommand, out: Printer) -> anyhow::Result<()> {
    let status = match *command {
        SecretCommand::Status => client.call_raw(&GetSecretRotation {}).await?,
        SecretCommand::Rotate { force } => {
            let body = SecretRotationOptions { force };
            client.call_raw(&RotateSecret { body }).await?;
            wait(client, "Reissuing certificates", |it| it.kind == "vendor").await?
        }
        SecretCommand::Retire { force } => {
            let body = SecretRotationOptions { force };
            call_after_backup(client, &RetireSecret { body }).await?;
            wait(client, "Retiring the old secret", |it| {
                matches!(it.uses.as_str(), "both" | "unknown")
            })
            .await?
        }
    };
    let services = &status.typed.services;
    let (shown, hidden) = services.split_at(services.len().min(ROWS_MAX));
    let table = Table::rows::<ServiceCa>(
        shown,
        &[
            ("SERVICE", |it| it.kind.cell()),
            ("NAME", |it| it.name.cell()),
            ("ONLINE", |it| it.online.cell()),
            ("CA", |it| it.uses.cell()),
        ],
    );
    let more = match hidden.len() {
        0 => String::new(),
        count => format!("There are {count} more; --json lists them all.\n"),
    };
    let below = format!("{more}{}", next_step(&status.typed));
    out.report(&status.json, &summary(&status.typed), &table, &below)
}

/// Waits until no service that is online `is_pending`.
async fn wait(
    client: &Client,
    label: &str,
    is_pending: fn(&ServiceCa) -> bool,
) -> anyhow::Result<Raw<SecretRotation>> {
    let mut progress = Progress::new(label, Measure::Count("vendors"));
    let (mut before, mut changed) = (0, Instant::now());
    loop {
        let status = client.call_raw(&GetSecretRotation {}).await?;
        let pending = status
            .typed
            .services
            .iter()
            .filter(|it| it.online && is_pending(it))
            .count();
        if pending == 0 {
            return Ok(status);
        }
        if pending != before {
            (before, changed) = (pending, Instant::now());
        }
        ensure!(
            changed.elapsed() < STALL_TIMEOUT,
            "the step is in effect, but some services have not completed it. `ullage admin secret status` lists them; check their \
             logs"
        );
        progress.set_position_with_note(
            vendors_done(&status.typed),
            &format!("services remaining: {pending}"),
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn vendors_done(status: &SecretRotation) -> u64 {
    let listed = status.services.iter().filter(|it| it.kind == "vendor");
    status.vendors.saturating_sub(listed.count() as u64)
}

fn summary(status: &SecretRotation) -> String {
    let (done, total) = (vendors_done(status), status.vendors);
    let state = match &status.next_ca {
        Some(next) => format!(
            "The new CA is {}.\nBoth secrets are accepted. {done} of {total} vendors have a certificate from the new CA.",
            escape::line(next)
        ),
        None if status.retired_cas.is_empty() => "The cluster secret has never been rotated.".to_owned(),
        None => format!("The previous secret is retired. {done} of {total} vendors have confirmed that."),
    };
    format!("The cluster's CA is {}.\n{state}\n\n", escape::line(&status.ca))
}

fn next_step(status: &SecretRotation) -> String {
    let any = |uses: &str| status.services.iter().any(|it| it.uses == uses);
    let is_lagging = any("old") || any("unknown");
    let mut text = match status.next_ca {
        Some(_) if is_lagging => "\nWhen no service is listed as old or unknown, run `ullage admin secret retire`.\n",
        Some(_) => "\nAll services are ready. Run `ullage admin secret retire`.\n",
        None if any("retired_in_file") => "\nRemove the old secret from the secret files, and restart the metadata nodes and gateways one at a time.\n",
        None => "",
    }
    .to_owned();
    if status.next_ca.is_none() && vendors_done(status) < status.vendors && is_lagging {
        text += &format!(
            "\nA vendor that has missed the rotation keeps its data. Start it with --cluster-ca {}\n",
            escape::line(&status.ca)
        );
    }
    text
}
