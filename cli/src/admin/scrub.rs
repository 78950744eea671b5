//! `ullage admin vendor scrub`: starts a scrub, optionally waits for it, and describes the result.

use super::client::{Client, Refused};
use super::print::{Table, list};
use crate::progress::{Measure, Progress};
use anyhow::ensure;
use serde_json::Value;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the store may fail to report progress, as during a leader change, before the command stops waiting.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Waits for the scrub that `started` describes, or for a later one that replaced it, and returns its result.
pub(super) async fn wait(client: &Client, started: &Value) -> anyhow::Result<Value> {
    let name = started["name"].as_str().unwrap_or_default();
    let path = format!("/v1/vendors/{}/scrub", started["vendor"]);
    let mut progress = None;
    let (mut read, mut reported) = (0, Instant::now());
    loop {
        let note = match client.get(&path, &[]).await {
            Ok(scrub) => {
                ensure!(
                    scrub["request"].as_u64() >= started["request"].as_u64(),
                    "{name} restarted and could not resume the scrub: check its log, and run the command again"
                );
                if scrub["running"] == false {
                    return Ok(scrub);
                }
                let measure = Measure::Bytes(Some(sum(&scrub, "total_bytes")));
                progress.get_or_insert_with(|| Progress::new(&format!("Scrubbing {name}"), measure));
                (read, reported) = (sum(&scrub, "bytes"), Instant::now());
                match scrub["online"] == true {
                    true => format!("{} damaged", sum(&scrub, "damaged")),
                    false => "the vendor is offline or unreachable".to_owned(),
                }
            }
            Err(error) => {
                let refused = error.downcast_ref::<Refused>();
                let is_temporary = refused.is_some_and(|refused| refused.status.is_server_error());
                if !is_temporary || reported.elapsed() > UNAVAILABLE_TIMEOUT {
                    return Err(error.context(format!("stopped waiting for the scrub of {name}")));
                }
                "progress is temporarily unavailable".to_owned()
            }
        };
        if let Some(progress) = &mut progress {
            progress.noting(read, &note);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn sum(scrub: &Value, field: &str) -> u64 {
    let devices = list(scrub, "devices").iter();
    devices.filter_map(|device| device[field].as_u64()).sum()
}

/// The text above the table.
pub(super) fn summary(scrub: &Value) -> String {
    let name = scrub["name"].as_str().unwrap_or_default();
    if scrub["devices"].is_null() {
        return format!(
            "Started a scrub of {name}. `ullage admin status` reports damage while the scrub runs.\n\n"
        );
    }
    let (copies, damaged) = (sum(scrub, "copies"), sum(scrub, "damaged"));
    let advice = match damaged {
        0 => "",
        _ => " Damaged copies are repaired automatically; check the disks.",
    };
    format!("Scrubbed {name}: {copies} copies read, {damaged} damaged.{advice}\n\n")
}

pub(super) fn table(scrub: &Value) -> Table {
    if scrub["devices"].is_null() {
        return Table::facts(scrub);
    }
    let columns = [
        ("DEVICE", "/device"),
        ("STATE", "/state"),
        ("COPIES", "/copies"),
        ("DAMAGED", "/damaged"),
        ("BYTES", "/bytes"),
    ];
    Table::rows(&scrub["devices"], &columns)
}

/// Fails if a device could not be read to its end.
pub(super) fn outcome(scrub: &Value) -> anyhow::Result<()> {
    let mut devices = list(scrub, "devices").iter();
    ensure!(
        devices.all(|device| device["state"] != "offline"),
        "the scrub is incomplete because a device is offline: see `ullage admin status`"
    );
    Ok(())
}
