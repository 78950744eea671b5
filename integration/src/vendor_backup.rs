//! Waits for the backup of the metadata on the store's own vendors.

use crate::admin_json::Admin;
use anyhow::ensure;
use serde_json::Value;
use std::time::{Duration, Instant, SystemTime};

const TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// Blocks until every holder has all writes that were acknowledged before this call. Returns `vendor_backup` of the status.
pub fn wait_for_backup(admin: &Admin) -> anyhow::Result<Value> {
    let started_ms = u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?;
    let deadline = Instant::now() + TIMEOUT;
    let check = || -> anyhow::Result<Value> {
        let status: Value = admin.get("/v1/upkeep")?;
        let backup = &status["vendor_backup"];
        let mut holders = backup["holders"].as_array().into_iter().flatten();
        ensure!(
            backup["time_ms"].as_u64() > Some(started_ms) && holders.all(|holder| holder["current"] == true),
            "the backup has not reached {started_ms} on all holders: {backup}; findings: {}",
            status["findings"]
        );
        Ok(backup.clone())
    };
    loop {
        match check() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
            result => return result,
        }
    }
}
