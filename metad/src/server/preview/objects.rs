//! Finds out which objects a preview can read.
//!
//! An off-site round fixes its state first, and sends the chunks afterwards, so that state does not list the copies of its own round.
//! The preview therefore looks them up at each friend, and adds them to its rows, as the check after a restore would.

use crate::backup::LOG_TARGET;
use crate::error::Error;
use crate::node::Metad;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::sleep;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::VendorId;
use ullage_model::limits::{CHUNKS_PER_SCAN_STEP, COPIES_PER_BATCH};
use ullage_model::preview::count_objects;
use ullage_protocol::vendor_backup::{BackupOrder, BackupOutcome};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Counts the objects again whenever other `vendors` serve reads.
pub(super) async fn keep_counted(metad: &Metad, vendors: &[VendorRow]) -> Result<Infallible, Error> {
    let readers = || BTreeSet::from_iter(metad.preview.lock().readers.keys().copied());
    let mut unsearched = Vec::from_iter(vendors.iter().filter(|row| row.characteristics.is_off_site()));
    loop {
        sleep(POLL_INTERVAL).await;
        if metad
            .preview
            .lock()
            .report
            .as_ref()
            .is_none_or(|report| report.objects.is_some())
        {
            continue;
        }
        let present = readers();
        if let Some(at) = unsearched.iter().position(|row| present.contains(&row.vendor)) {
            let friend = unsearched.remove(at);
            if let Err(reason) = search(metad, friend.vendor).await? {
                tracing::warn!(target: LOG_TARGET, friend = friend.name, reason, "cannot look up the newest off-site copies; retrying");
                unsearched.push(friend);
                sleep(RETRY_INTERVAL).await;
            }
            continue;
        }
        let (state, counted) = (metad.stale(), present.clone());
        let counts = metad
            .run_blocking(move || count_objects(&state.snapshot(), &counted))
            .await??;
        if present == readers()
            && let Some(report) = &mut metad.preview.lock().report
        {
            report.objects = Some(counts);
        }
    }
}

/// The inner error is the friend's.
async fn search(metad: &Metad, vendor: VendorId) -> Result<Result<(), String>, Error> {
    let state = VendorState::Healthy;
    metad.propose(&Command::SetVendorState { vendor, state }).await?;
    let mut after = None;
    loop {
        let (lacking, next) =
            query::under_replicated(&metad.stale().snapshot(), vendor, after, COPIES_PER_BATCH)?;
        let found = match metad
            .backup_exchange()
            .call(vendor, BackupOrder::FindCopies(lacking))
            .await
        {
            Ok(BackupOutcome::Found(found)) if found.len() <= COPIES_PER_BATCH => found,
            Ok(_) => return Ok(Err("its response is invalid".to_owned())),
            Err(error) => return Ok(Err(error.to_string())),
        };
        for offered in found.chunks(CHUNKS_PER_SCAN_STEP).map(<[_]>::to_vec) {
            if let ullage_model::reply::Reply::Refused(rejection) =
                metad.propose(&Command::AdoptCopies { vendor, offered }).await?
            {
                return Ok(Err(rejection.to_string()));
            }
        }
        after = next;
        if after.is_none() {
            return Ok(Ok(()));
        }
    }
}
