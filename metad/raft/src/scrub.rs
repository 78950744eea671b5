//! Reads the whole state and log periodically, so that damage in rows that are rarely read is found while other replicas are still
//! intact. A scrub also follows every start, so a machine that is switched off at night needs no stored schedule.

use super::core::Core;
use super::log_check::StoredEnds;
use std::sync::{Arc, Weak};
use std::time::Duration;
use ullage_metad_store::{Error, LogDatabase, Pace};

const FIRST_DELAY: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_secs(24 * 3600);
const RETRY_DELAY: Duration = Duration::from_secs(600);
const LOG_STEP_BYTES: usize = 1024 * 1024;

/// Runs until it finds damage.
pub(super) async fn run(core: Arc<Core>, log: Weak<LogDatabase>) {
    let mut delay = FIRST_DELAY;
    loop {
        tokio::time::sleep(delay).await;
        delay = match once(&core, Weak::clone(&log)).await {
            Ok(()) => {
                tracing::info!("the metadata scrub found no damage");
                INTERVAL
            }
            Err(error) if error.is_damage() => return core.health.record_damage(error.to_string()),
            Err(error) => {
                tracing::warn!(%error, "cannot scrub the metadata; retrying in 10 minutes");
                RETRY_DELAY
            }
        };
    }
}

/// Runs one scrub, and records for the health findings whether it could run.
pub(super) async fn once(core: &Core, log: Weak<LogDatabase>) -> Result<(), Error> {
    let states = Arc::clone(&core.states);
    let scrub = move |pace: &mut Pace| {
        states.scrub(pace)?;
        log.upgrade().map_or(Ok(()), |log| scrub_log(&log, pace))
    };
    let result = Pace::background().run(core.states.blocks(), scrub).await;
    let failure = result.as_ref().err().filter(|error| !error.is_damage());
    core.conditions.set_scrub_error(failure.map(Error::to_string));
    result
}

fn scrub_log(log: &LogDatabase, pace: &mut Pace) -> Result<(), Error> {
    let mut remaining = StoredEnds::read(log)?.retained();
    while let Some((last, _)) = log.entries(remaining.clone(), LOG_STEP_BYTES)?.pop() {
        remaining.start = last + 1;
        pace.step()?;
    }
    Ok(())
}
