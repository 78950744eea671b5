//! `ullage admin bucket recover`. The list of objects can be as long as the bucket, so it is printed as it arrives, also as JSON.

use super::client::{AdminApiError, Client};
use super::print::{self, Printer};
use super::units::Unit;
use crate::escape;
use crate::progress::{Measure, Progress};
use anyhow::{Context as _, ensure};
use chrono::{DateTime, Local};
use clap::Args;
use serde_json::json;
use std::time::{Duration, Instant, SystemTime};
use ullage_admin_api::recovery::{RecoverBucket, RecoveryOptions, RecoveryStep};
use ullage_model::units::{count, format_bytes, remaining_time};
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::time::human::parse_time_span;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long the store may be unavailable, as during a leader change or a restart of the gateway.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(120);

/// Options of `ullage admin bucket recover`.
#[derive(Debug, Args)]
pub(super) struct Recover {
    /// The bucket's name. It may have been deleted.
    bucket: String,
    /// A time at which the objects still existed, such as 2026-12-20T14:00:00Z or "10m ago".
    #[arg(long, value_name = "TIME", value_parser = ullage_node::time_zone::unambiguous)]
    at: String,
    /// Recover only the keys that start with this [default: all keys].
    #[arg(long)]
    prefix: Option<String>,
    /// Recover into a new bucket, which only the root keys can read at first [default: the same bucket].
    #[arg(long, value_name = "NEW")]
    to: Option<String>,
    /// List what would be recovered, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Also replace objects that were written after that time.
    #[arg(long)]
    overwrite: bool,
    /// Overwrite without asking.
    #[arg(long)]
    yes: bool,
}

#[derive(Default)]
struct Totals {
    /// The absolute time, once the first step has returned.
    at: Option<String>,
    created_bucket: bool,
    recovered: u64,
    recovered_bytes: u64,
    unchanged: u64,
    skipped: u64,
    listed: u64,
    /// The duration of the steps after the backup was loaded.
    recovering_time: Duration,
}

/// Fails if any version was skipped.
pub(super) async fn run(client: &Client, options: &Recover, out: Printer) -> anyhow::Result<()> {
    let mut totals = Totals::default();
    let result = run_steps(client, options, out, &mut totals).await;
    let Some(at) = &totals.at else { return result };
    if out.is_json() {
        let summary = json!({
            "at": at,
            "finished": result.is_ok(),
            "dry_run": options.dry_run,
            "created_bucket": totals.created_bucket,
            "recovered": totals.recovered,
            "recovered_bytes": totals.recovered_bytes,
            "unchanged": totals.unchanged,
            "skipped": totals.skipped,
        });
        print::print(&format!("\n], \"summary\": {summary:#}}}\n"))?;
    } else if result.is_ok() || totals.recovered > 0 {
        print::print(&summary(options, at, &totals))?;
    }
    result.map_err(|error| {
        error.context(format!(
            "the recovery with --at {at} did not finish, and can be repeated"
        ))
    })?;
    ensure!(
        totals.skipped == 0,
        "some objects were skipped: see the reasons above"
    );
    Ok(())
}

async fn run_steps(
    client: &Client,
    options: &Recover,
    out: Printer,
    totals: &mut Totals,
) -> anyhow::Result<()> {
    let mut request = RecoverBucket {
        bucket: options.bucket.clone(),
        body: RecoveryOptions {
            at: confirm_time(options)?,
            prefix: options.prefix.clone().unwrap_or_default(),
            to: options.to.clone(),
            dry_run: options.dry_run,
            overwrite: options.overwrite,
            cursor: None,
        },
    };
    let mut progress = Progress::new("Recovering", Measure::Count("objects"));
    loop {
        let started = Instant::now();
        let step = call_with_retries(client, &request, &mut progress, totals.checked()).await?;
        progress.clear();
        totals.add(&step, out, options)?;
        if step.next.is_none() {
            return Ok(());
        }
        if step.state == "recovering" {
            totals.recovering_time += started.elapsed();
        }
        let note = progress_note(&step, totals, options.prefix.is_some());
        progress.set_position_with_note(totals.checked(), &note);
        request.body.cursor = step.next;
    }
}

/// Shows how `--at` was understood, and asks before objects are overwritten. Returns the time to send.
fn confirm_time(options: &Recover) -> anyhow::Result<String> {
    let now = UnixMs(u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?);
    let at = parse_time_span(&options.at, now)
        .map_err(anyhow::Error::msg)?
        .first;
    let utc = DateTime::from_timestamp_millis(i64::try_from(at.0)?).context("--at is out of range")?;
    let local = utc.with_timezone(&Local).format("%F %T %:z");
    eprintln!(
        "--at means {} UTC, which is {local} in this machine's time zone.",
        utc.format("%F %T")
    );
    if !options.overwrite || options.dry_run || options.yes {
        // The gateway resolves a relative time, because its clock has dated the changes.
        return Ok(options.at.clone());
    }
    print::confirm("Objects that were written after that time will be replaced by their earlier versions.")?;
    // A relative time must not move while the question is open.
    Ok(at.iso8601())
}

/// Describes the current phase, and how long it will take.
fn progress_note(step: &RecoveryStep, totals: &Totals, has_prefix: bool) -> String {
    let (note, left_s) = match step.state.as_str() {
        "waiting" => ("waiting for another recovery to finish".to_owned(), None),
        "loading" => {
            let bytes = format_bytes(step.loaded_bytes);
            let note = format!(
                "reading the metadata backup: {bytes}, {} log segments",
                step.loaded_segments
            );
            (note, step.loading_left_s)
        }
        _ => {
            let left = step
                .bucket_versions
                .and_then(|total| remaining_time(totals.recovering_time, totals.checked(), total));
            let note = format!("{} unchanged, {} skipped", totals.unchanged, totals.skipped);
            (note, left.map(|left| left.as_secs()))
        }
    };
    // The leader counts the versions of the whole bucket.
    let bound = if has_prefix && step.state != "loading" {
        "up to"
    } else {
        "about"
    };
    match left_s {
        Some(seconds) => format!("{note}, {bound} {} left", Unit::Seconds.format(seconds.max(1))),
        None => note,
    }
}

async fn call_with_retries(
    client: &Client,
    request: &RecoverBucket,
    progress: &mut Progress,
    checked: u64,
) -> anyhow::Result<RecoveryStep> {
    let started = Instant::now();
    loop {
        let error = match client.call(request).await {
            Ok(step) => return Ok(step),
            Err(error) => error,
        };
        let is_temporary = match error.downcast_ref::<AdminApiError>() {
            Some(refused) => matches!(refused.status.as_u16(), 502..=504),
            // If the first request gets no response, the endpoint is probably wrong.
            None => request.body.cursor.is_some(),
        };
        if !is_temporary || started.elapsed() > UNAVAILABLE_TIMEOUT {
            return Err(error);
        }
        progress.set_position_with_note(checked, &format!("retrying: {error}"));
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

impl Totals {
    fn checked(&self) -> u64 {
        self.recovered + self.unchanged + self.skipped
    }

    /// Counts a step, and prints the versions that it lists.
    fn add(&mut self, step: &RecoveryStep, out: Printer, options: &Recover) -> anyhow::Result<()> {
        if self.at.replace(step.at.clone()).is_none() {
            // The operator needs the absolute time to repeat a command that was killed.
            print::print(&match out.is_json() {
                true => "{\"objects\": [".to_owned(),
                false => {
                    escape::line(&format!(
                        "Comparing with bucket {} as it was at {}.",
                        options.bucket, step.at
                    )) + "\n"
                }
            })?;
        }
        self.created_bucket |= step.created_bucket;
        self.recovered += step.recovered;
        self.recovered_bytes = self.recovered_bytes.saturating_add(step.recovered_bytes);
        self.unchanged += step.unchanged;
        self.skipped += step.skipped.len() as u64;
        let recoverable = step
            .recoverable
            .iter()
            .map(|it| (&it.key, &it.version, "recoverable", "would be recovered"));
        let skipped = step
            .skipped
            .iter()
            .map(|it| (&it.key, &it.version, it.reason.as_str(), it.message.as_str()));
        for (key, version, result, message) in recoverable.chain(skipped) {
            let line = if out.is_json() {
                let separator = if self.listed == 0 { "" } else { "," };
                let entry = json!({"key": key, "version": version, "result": result, "message": message});
                format!("{separator}\n  {entry}")
            } else {
                let version = if version == "null" {
                    String::new()
                } else {
                    format!(" (version {version})")
                };
                escape::line(&format!("{result:<12} {key}{version}: {message}")) + "\n"
            };
            print::print(&line)?;
            self.listed += 1;
        }
        Ok(())
    }
}

fn summary(options: &Recover, at: &str, totals: &Totals) -> String {
    let Totals {
        recovered,
        unchanged,
        skipped,
        ..
    } = totals;
    let destination = options.to.as_ref().unwrap_or(&options.bucket);
    let verb = if options.dry_run {
        "Would recover"
    } else {
        "Recovered"
    };
    let objects = count(*recovered, "object");
    let bytes = format_bytes(totals.recovered_bytes);
    let advice = if totals.checked() == 0 {
        "No objects matched at that time. Try another --at or --prefix.\n"
    } else if *destination != options.bucket && !options.dry_run {
        "Only the root keys can use this bucket until its bucket policy is replaced or deleted.\n"
    } else if totals.created_bucket {
        "The bucket was created again, with public access blocked. Its lifecycle, replication, notification, inventory and logging settings were not restored.\n"
    } else {
        ""
    };
    format!(
        "{verb} {objects} ({bytes}) from {at} into bucket {destination}; {unchanged} unchanged, {skipped} skipped.\n{advice}"
    )
}

#[cfg(test)]
mod tests {
    use super::{Duration, RecoveryStep, Totals, progress_note};

    #[test]
    fn progress_shows_the_time_left_in_each_phase() {
        let totals = Totals {
            recovered: 900,
            unchanged: 100,
            recovering_time: Duration::from_secs(20),
            ..Totals::default()
        };
        let note = |state: &str, loading_left_s, bucket_versions, has_prefix| {
            let step = RecoveryStep {
                state: state.to_owned(),
                loading_left_s,
                bucket_versions,
                ..RecoveryStep::default()
            };
            progress_note(&step, &totals, has_prefix)
        };
        assert!(note("loading", Some(90), None, true).ends_with("segments, about 1.5 min left"));
        assert!(note("recovering", None, Some(10_000), false).ends_with("skipped, about 3 min left"));
        assert!(note("recovering", None, Some(10_000), true).ends_with("skipped, up to 3 min left"));
        assert!(note("recovering", None, None, false).ends_with("skipped"));
    }
}
