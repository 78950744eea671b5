//! `ullage admin vendor scrub`: starts a scrub, optionally waits for it, and describes the result.

use super::client::{AdminApiError, Client, Raw};
use super::print::{Cell, Printer, Table, ToCell as _};
use crate::escape;
use crate::progress::{Measure, Progress};
use anyhow::ensure;
use std::time::{Duration, Instant};
use ullage_admin_api::scrubs::{GetScrub, Scrub, ScrubbedDevice, StartScrub, StartedScrub};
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
    if !should_wait {
        let summary = format!(
            "Started a scrub of {}. `ullage admin status` reports damage while the scrub runs.\n\n",
            escape::line(&started.typed.name)
        );
        return out.report(&started.json, &summary, &Table::facts(&started.json), "");
    }
    let Raw { typed: scrub, json } = wait(client, &started.typed).await?;
    out.report(&json, &summary(&scrub), &table(&scrub), "")?;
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
                let refused = error.downcast_ref::<AdminApiError>();
                let is_temporary = refused.is_some_and(|refused| refused.status.is_server_error());
                if !is_temporary || reported.elapsed() > UNAVAILABLE_TIMEOUT {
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
