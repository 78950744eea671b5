//! `ullage admin vendor scrub`: starts a scrub, optionally waits for it, and describes the result.

use super::client::{Client, Raw, is_server_error};
use super::print::{self, Cell, Printer, Table, ToCell as _};
use crate::escape;
use crate::progress::{Measure, Progress};
use anyhow::ensure;
use futures::future::join_all;
use serde_json::Value;
use std::time::{Duration, Instant};
use ullage_admin_api::scrubs::{GetScrub, Scrub, ScrubbedDevice, StartScrub, StartedScrub};
use ullage_admin_api::vendors::Vendor;
use ullage_model::ids::VendorId;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the store may fail to report progress, as during a leader change, before the command stops waiting.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Starts a scrub. With `should_wait`, waits for the result and fails if a device could not be read
/// completely.
pub(super) async fn run(
    client: &Client,
    vendor: VendorId,
    should_wait: bool,
    out: Printer,
) -> anyhow::Result<()> {
    let started = client.call_raw(&StartScrub { vendor }).await?;
    let report = |json: &Value, summary: &str, table: &Table| out.report(json, summary, table, "");
    finish(client, &started, should_wait, report).await
}

/// Like [`run`], for all disks of a machine at the same time. A disk that fails does not stop the others. The JSON
/// output is an array.
pub(super) async fn run_on_disks(
    client: &Client,
    disks: &[Vendor],
    should_wait: bool,
    out: Printer,
) -> anyhow::Result<()> {
    let mut starts = Vec::new();
    for disk in disks {
        let vendor = VendorId(disk.vendor);
        starts.push(async move { client.call_raw(&StartScrub { vendor }).await });
    }
    let starts = join_all(starts).await;
    let (mut results, mut failures) = (Vec::<Value>::new(), Vec::<String>::new());
    for (disk, started) in disks.iter().zip(starts) {
        let report = |json: &Value, summary: &str, table: &Table| -> anyhow::Result<()> {
            if out.is_json() {
                results.push(json.clone());
                return Ok(());
            }
            out.report(json, summary, table, "\n")
        };
        let finished = match started {
            Ok(started) => finish(client, &started, should_wait, report).await,
            Err(error) => Err(error),
        };
        if let Err(error) = finished {
            failures.push(format!("{}: {error:#}", disk.name));
        }
    }
    if out.is_json() {
        print::json(&Value::Array(results))?;
    }
    ensure!(
        failures.is_empty(),
        "some disks could not be scrubbed:\n{}",
        print::lines(&failures).trim_end()
    );
    Ok(())
}

/// Passes the start of a scrub or, with `should_wait`, its result to `report`.
async fn finish(
    client: &Client,
    started: &Raw<StartedScrub>,
    should_wait: bool,
    report: impl FnOnce(&Value, &str, &Table) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    if !should_wait {
        let summary = format!(
            "Started a scrub of {}. `ullage admin status` reports damage while the scrub runs.\n\n",
            escape::line(&started.typed.name)
        );
        return report(&started.json, &summary, &Table::facts(&started.json));
    }
    let Raw { typed: scrub, json } = wait(client, &started.typed).await?;
    report(&json, &summary(&scrub), &table(&scrub))?;
    ensure!(
        scrub.devices.iter().all(|device| device.state != "offline"),
        "the scrub is incomplete because a device is offline: see `ullage admin status`"
    );
    Ok(())
}

/// Waits for the scrub that `started` describes, or for a later one that replaced it, and returns its result.
async fn wait(client: &Client, started: &StartedScrub) -> anyhow::Result<Raw<Scrub>> {
    let name = &started.name;
    let vendor = VendorId(started.vendor);
    let mut progress = None;
    let (mut read, mut reported) = (0, Instant::now());
    loop {
        let note = match client.call_raw(&GetScrub { vendor }).await {
            Ok(response) => {
                let scrub = &response.typed;
                ensure!(
                    scrub.request >= started.request,
                    "{name} restarted and could not resume the scrub: check its log, and run the command again"
                );
                if !scrub.running {
                    return Ok(response);
                }
                let measure = Measure::Bytes(Some(sum(scrub, |device| device.total_bytes)));
                progress.get_or_insert_with(|| Progress::new(&format!("Scrubbing {name}"), measure));
                (read, reported) = (sum(scrub, |device| device.bytes), Instant::now());
                match scrub.online {
                    true => format!("{} damaged", sum(scrub, |device| device.damaged)),
                    false => "the vendor is offline or unreachable".to_owned(),
                }
            }
            Err(error) => {
                if !is_server_error(&error) || reported.elapsed() > UNAVAILABLE_TIMEOUT {
                    return Err(error.context(format!("stopped waiting for the scrub of {name}")));
                }
                "progress is temporarily unavailable".to_owned()
            }
        };
        if let Some(progress) = &mut progress {
            progress.set_position_with_note(read, &note);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn sum(scrub: &Scrub, field: fn(&ScrubbedDevice) -> u64) -> u64 {
    scrub.devices.iter().map(field).sum()
}

/// Returns the text that is printed above the table.
fn summary(scrub: &Scrub) -> String {
    let name = escape::line(&scrub.name);
    let copies = sum(scrub, |device| device.copies);
    let damaged = sum(scrub, |device| device.damaged);
    let advice = match damaged {
        0 => "",
        _ => " Damaged copies are repaired automatically; check the disks.",
    };
    format!("Scrubbed {name}: {copies} copies read, {damaged} damaged.{advice}\n\n")
}

fn table(scrub: &Scrub) -> Table {
    Table::rows(
        &scrub.devices,
        &[
            ("DEVICE", |device| device.device.cell()),
            ("STATE", |device| device.state.cell()),
            ("COPIES", |device| device.copies.cell()),
            ("DAMAGED", |device| device.damaged.cell()),
            ("BYTES", |device| Cell::bytes(device.bytes)),
        ],
    )
}
