//! Vendor settlement. Through outages, price changes, leader changes and drains, `ullage admin settlement`,
//! its CSV output and the metrics must agree with the FAT on how much each vendor stored and for how long.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::faults::{build_clock_skew_library, clock_skew_environment};
use ullage_integration::http1::Body;
use ullage_integration::{metrics, seed, settle};
use ullage_model::fat::ledger::amount;
use ullage_model::units::stored_bytes;
use ullage_s3_protocol::time::UnixMs;

const BUCKET: &str = "owed";
/// Two chunks.
const BYTES: u64 = (4 << 20) + 17;
const OBJECTS: usize = 6;
const COPIES: u64 = 2;
const TIMEOUT: Duration = Duration::from_secs(120);
/// The metadata nodes' clocks start this many seconds before midnight.
const BEFORE_MIDNIGHT_S: i64 = 60;
/// The maximum error in the timestamp of a change. The cluster's clock is corrected when it drifts further
/// than this.
const TIMESTAMP_TOLERANCE_MS: f64 = 6000.0;
/// The maximum time without a leader. That time is not credited to any vendor.
const MAX_LEADERLESS_MS: f64 = 60_000.0;
/// Offline vendors are detected quickly, but are not declared lost.
const FAST_FAILURE_DETECTION: &str =
    "vendors.heartbeat_ms = 300\nvendors.stale_ms = 1000\nvendors.dead_ms = 2500";
/// The vendors' owners and prices. A spreadsheet would evaluate the second owner as a formula.
const TERMS: [(&str, &str); 4] = [
    ("Ann, \"the\" baker", "5000000"),
    ("=1+2", "7000000"),
    ("Kühe & Söhne", "5000000"),
    ("Ann, \"the\" baker", "1"),
];

/// One ledger entry of `ullage admin settlement --json`.
#[derive(Clone, Debug, Deserialize)]
struct LedgerEntry {
    day: String,
    from: String,
    to: String,
    settled: bool,
    name: String,
    owner: String,
    device_class: Option<String>,
    price_micro: u64,
    byte_ms: String,
    amount_micro: u64,
    written_bytes: u64,
    read_bytes: u64,
    moved_in_bytes: u64,
    moved_out_bytes: u64,
    heard_ms: u64,
    of_ms: u64,
}

impl LedgerEntry {
    fn byte_ms(&self) -> anyhow::Result<u128> {
        Ok(self.byte_ms.parse()?)
    }
}

fn json<T: for<'a> Deserialize<'a>>(admin: &Admin, arguments: &[&str]) -> anyhow::Result<T> {
    let text = admin.run(&[&["--json"], arguments].concat())?;
    serde_json::from_str(&text).with_context(|| text)
}

fn ledger_entries(admin: &Admin) -> anyhow::Result<Vec<LedgerEntry>> {
    json(admin, &["settlement"])
}

/// Returns the unsorted entries from the admin API, which is cheaper than the command. They fit on one page.
fn poll_ledger(admin: &Admin) -> anyhow::Result<Vec<LedgerEntry>> {
    let mut page: serde_json::Value = admin.get("/v1/settlement")?;
    Ok(serde_json::from_value(page["accounts"].take())?)
}

fn sum(ledger_entries: &[LedgerEntry], field: impl Fn(&LedgerEntry) -> u64) -> u64 {
    ledger_entries.iter().map(field).sum()
}

/// Parses a timestamp of the admin API into milliseconds since the Unix epoch.
fn parse_ms(iso: &str) -> anyhow::Result<f64> {
    let when = ullage_s3_protocol::time::human::parse_time_span(iso, UnixMs(0));
    #[allow(
        clippy::cast_precision_loss,
        reason = "millisecond timestamps need only 41 bits"
    )]
    when.map(|when| when.first.0 as f64).map_err(anyhow::Error::msg)
}

fn wall_ms() -> anyhow::Result<f64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64() * 1000.0)
}

/// Polls the FAT for the space that copies occupy at each vendor.
struct UsageSampler {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<UsageSamples>,
}

/// Each sample has the local times in milliseconds before and after the poll, and the bytes at each vendor.
type UsageSamples = Vec<(f64, f64, BTreeMap<String, u64>)>;

fn occupied_bytes(admin: &Admin) -> anyhow::Result<BTreeMap<String, u64>> {
    let vendors = admin.vendors_without_paths()?.into_iter();
    Ok(vendors
        .map(|vendor| (vendor.name, vendor.room.used + vendor.room.erasing))
        .collect())
}

impl UsageSampler {
    fn start(admin: Admin) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let poll = move || {
            let mut samples = UsageSamples::new();
            while !stopped.load(Ordering::Relaxed) {
                let before = wall_ms();
                // A poll fails while there is no leader, but nothing changes during that time.
                if let (Ok(before), Ok(usage), Ok(after)) = (before, occupied_bytes(&admin), wall_ms()) {
                    samples.push((before, after, usage));
                }
                std::thread::sleep(Duration::from_millis(300));
            }
            samples
        };
        let thread = std::thread::spawn(poll);
        Self { stop, thread }
    }

    fn finish(self) -> anyhow::Result<UsageSamples> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread
            .join()
            .map_err(|_| anyhow::anyhow!("the sampler thread panicked"))
    }
}

/// Returns lower and upper bounds, based on the samples, for the byte-milliseconds that a vendor stored
/// between `from` and `to`.
fn byte_ms_bounds(samples: &UsageSamples, vendor: &str, (from, to): (f64, f64)) -> (f64, f64) {
    #[allow(
        clippy::cast_precision_loss,
        reason = "the tolerance exceeds the rounding error"
    )]
    let bytes_at = |at: usize| samples[at].2.get(vendor).copied().unwrap_or(0) as f64;
    let (mut lower, mut upper, mut timestamp_error) = (0.0, 0.0, 0.0);
    for at in 1..samples.len() {
        let (one, other) = (bytes_at(at - 1), bytes_at(at));
        let overlap = |first: f64, last: f64| (last.min(to) - first.max(from)).max(0.0);
        lower += one.min(other) * overlap(samples[at - 1].1, samples[at].0);
        upper += one.max(other) * overlap(samples[at - 1].0, samples[at].1);
        timestamp_error += (one - other).abs() * TIMESTAMP_TOLERANCE_MS;
    }
    // Usage before the first sample and after the last is assumed to equal that sample.
    let first = (samples[0].0 - from).max(0.0) * bytes_at(0);
    let last = (to - samples[samples.len() - 1].1).max(0.0) * bytes_at(samples.len() - 1);
    (
        lower - timestamp_error - first.max(last),
        upper + timestamp_error + first + last,
    )
}

/// Returns the clock offset in seconds that puts the time just before midnight. It is at most half a day.
fn offset() -> anyhow::Result<i64> {
    let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
    let forward = 86_400 - now % 86_400 - BEFORE_MIDNIGHT_S;
    Ok(if forward > 43_200 {
        forward - 86_400
    } else {
        forward
    })
}

/// Starts a cluster whose clock is just before midnight, and whose vendors have different owners and prices.
async fn start(library: &std::path::Path, offset: i64) -> anyhow::Result<Cluster> {
    // Vendors are also paid for retained data, which `occupied_bytes` does not see.
    let mut cluster = Cluster::prepare(
        Plan {
            gateways: 1,
            agents: vec![AgentPlan::default(); TERMS.len()],
            copies: u32::try_from(COPIES)?,
            metad_settings: FAST_FAILURE_DETECTION.to_owned(),
            ..Plan::default()
        }
        .without_deletion_delay(),
    )?;
    for metad in &mut cluster.metads {
        metad.environment = clock_skew_environment(library, &offset.to_string());
    }
    for (agent, (owner, price)) in cluster.agents.iter_mut().zip(TERMS) {
        agent.environment = terms(owner, price);
    }
    cluster.start_all().await?;
    Ok(cluster)
}

fn terms(owner: &str, price: &str) -> Vec<(String, String)> {
    vec![
        ("ULLAGE_OWNER".to_owned(), owner.to_owned()),
        ("ULLAGE_PRICE".to_owned(), price.to_owned()),
    ]
}

async fn wait_for_state(admin: &Admin, vendor: &str, state: &str) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let vendors = admin.vendors_without_paths()?;
        let row = vendors.iter().find(|row| row.name == vendor);
        let found = &row.context("no such vendor")?.state;
        ensure!(found == state, "{vendor} is {found}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn settlement_matches_stored_bytes_across_failures() -> anyhow::Result<()> {
    let name = "settlement_matches_stored_bytes_across_failures";
    let seed = seed::announce(name);
    let directory = tempfile::tempdir()?;
    let Some(library) = build_clock_skew_library(directory.path())? else {
        skip(name, "no C compiler");
        return Ok(());
    };
    let offset = offset()?;
    let mut cluster = start(&library, offset).await?;
    let admin = cluster.admin(0);
    let sampler = UsageSampler::start(admin.clone());
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let key = |number: usize| format!("object-{number}");
    // Copies are placed at random, and every vendor must get at least one full-size chunk.
    let mut objects = 0;
    while objects < OBJECTS || occupied_bytes(&admin)?.values().any(|bytes| *bytes < 4 << 20) {
        ensure!(objects < 20 * OBJECTS, "a vendor is not receiving any copies");
        let content = Content::new(seed, &key(objects), BYTES);
        s3.put(BUCKET, &key(objects), Body::Content(content)).await?;
        s3.check(BUCKET, &key(objects), content).await?;
        objects += 1;
    }
    // The gateway reports its traffic within half a minute.
    let stored = objects as u64 * (stored_bytes(4 << 20) + stored_bytes(17));
    settle::until(TIMEOUT, async || {
        let entries = poll_ledger(&admin)?;
        let written = sum(&entries, |it| it.written_bytes);
        let read = sum(&entries, |it| it.read_bytes);
        ensure!(
            written == COPIES * stored,
            "{written} bytes written, expected {COPIES} × {stored}"
        );
        // A slow response causes a hedged read from another vendor.
        ensure!(
            (stored..=COPIES * stored).contains(&read),
            "{read} bytes read, {stored} stored"
        );
        Ok(())
    })
    .await?;

    // One vendor is offline for a while, another changes its price, and the leader dies.
    cluster.agents[0].kill()?;
    wait_for_state(&admin, "vendor-1", "dead").await?;
    cluster.agents[0].restart().await?;
    wait_for_state(&admin, "vendor-1", "alive").await?;
    cluster.agents[1].stop().await?;
    cluster.agents[1].environment = terms(TERMS[1].0, "9000000");
    cluster.agents[1].restart().await?;
    let approve = ["vendor", "approve-price", "vendor-2", "--price", "9000000"];
    settle::until(TIMEOUT, async || admin.run(&approve)).await?;
    let leader = cluster.wait_for_leader(0).await?;
    cluster.metads[leader].kill()?;
    cluster.wait_for_leader(0).await?;
    cluster.metads[leader].restart().await?;

    // Drain a vendor before deleting an object, because that object may be the only one that the vendor has
    // to move.
    admin.run(&["vendor", "drain", "vendor-3"])?;
    settle::until(TIMEOUT, async || {
        let remaining = occupied_bytes(&admin)?["vendor-3"];
        ensure!(remaining == 0, "{remaining} bytes are left");
        Ok(())
    })
    .await?;
    s3.delete(BUCKET, &key(0)).await?;
    settle::until(TIMEOUT, async || {
        let entries = poll_ledger(&admin)?;
        let days: Vec<&String> = entries.iter().filter(|it| it.settled).map(|it| &it.day).collect();
        let open = entries
            .iter()
            .find(|it| !it.settled)
            .context("no open ledger entry")?;
        ensure!(
            days.iter().any(|day| **day != open.day),
            "no day has been closed: {days:?}"
        );
        Ok(())
    })
    .await?;
    cluster.settle(0).await?;
    let all = ledger_entries(&admin)?;
    let samples = sampler.finish()?;
    check_ledgers(&all, &samples, offset)?;
    check_terms(&all)?;
    check_rates(&admin).await?;
    check_metrics(&cluster, &admin).await?;
    check_output_formats(&admin, &all[0].day)
}

/// Checks that each vendor's ledger entries are contiguous and add up to its sampled usage.
fn check_ledgers(all: &[LedgerEntry], samples: &UsageSamples, offset: i64) -> anyhow::Result<()> {
    #[allow(clippy::cast_precision_loss, reason = "at most half a day")]
    let offset_ms = offset as f64 * 1000.0;
    for name in ["vendor-1", "vendor-2", "vendor-3", "vendor-4"] {
        let entries: Vec<&LedgerEntry> = all.iter().filter(|it| it.name == name).collect();
        for (one, next) in entries.iter().zip(&entries[1..]) {
            ensure!(one.to == next.from, "{name} has a gap: {one:?} {next:?}");
        }
        let (first, last) = entries.first().zip(entries.last()).context("no ledger entry")?;
        let span = (
            parse_ms(&first.from)? - offset_ms,
            parse_ms(&last.to)? - offset_ms,
        );
        let (lower, upper) = byte_ms_bounds(samples, name, span);
        #[allow(clippy::cast_precision_loss, reason = "minutes")]
        let with_leader_ms = entries.iter().map(|it| it.of_ms).sum::<u64>() as f64;
        let leaderless_ms = span.1 - span.0 - with_leader_ms;
        ensure!(
            (-TIMESTAMP_TOLERANCE_MS..MAX_LEADERLESS_MS).contains(&leaderless_ms),
            "{name}: the ledger covers {with_leader_ms} ms of {span:?}"
        );
        let usage = samples.iter().filter_map(|(_, _, usage)| usage.get(name));
        #[allow(
            clippy::cast_precision_loss,
            reason = "the tolerance exceeds the rounding error"
        )]
        let lower = lower - leaderless_ms.max(0.0) * usage.max().copied().unwrap_or(0) as f64;
        let mut counted = 0;
        for entry in &entries {
            let byte_ms = entry.byte_ms()?;
            let owed = amount(byte_ms, entry.price_micro);
            ensure!(
                u128::from(entry.amount_micro) == owed,
                "{entry:?}: expected an amount of {owed}"
            );
            counted += byte_ms;
        }
        #[allow(
            clippy::cast_precision_loss,
            reason = "the tolerance exceeds the rounding error"
        )]
        let counted = counted as f64;
        println!("{name}: {counted:e} byte-ms in the ledger, {lower:e} to {upper:e} sampled");
        ensure!(
            (lower..=upper).contains(&counted),
            "{name}: {counted} byte-ms in the ledger, {lower} to {upper} sampled"
        );
        ensure!(
            upper < 3.0 * counted.max(1.0),
            "{name}: the sampled range is too wide to be meaningful: {lower} to {upper}"
        );
    }
    Ok(())
}

/// Checks that each ledger entry has the owner and price that applied at the time, that the outage is
/// recorded, and that the bytes moved out equal the bytes moved in.
fn check_terms(all: &[LedgerEntry]) -> anyhow::Result<()> {
    for (number, (owner, _)) in TERMS.iter().enumerate() {
        let name = format!("vendor-{}", number + 1);
        let mut recorded = all.iter().filter(|it| it.name == name);
        ensure!(
            recorded.all(|it| it.owner == *owner),
            "the owner of {name} is not always {owner:?}"
        );
    }
    let vendor_2_entries = all.iter().filter(|it| it.name == "vendor-2");
    let mut prices: Vec<u64> = vendor_2_entries.map(|it| it.price_micro).collect();
    prices.dedup();
    ensure!(prices == [7_000_000, 9_000_000], "{prices:?}");
    let vendor_1_entries: Vec<LedgerEntry> = all.iter().filter(|it| it.name == "vendor-1").cloned().collect();
    let (online_ms, recorded) = (
        sum(&vendor_1_entries, |it| it.heard_ms),
        sum(&vendor_1_entries, |it| it.of_ms),
    );
    ensure!(
        online_ms < recorded && 2 * online_ms > recorded,
        "online for {online_ms} ms of {recorded}"
    );
    let (moved_in, moved_out) = (
        sum(all, |it| it.moved_in_bytes),
        sum(all, |it| it.moved_out_bytes),
    );
    ensure!(
        moved_in == moved_out && moved_in > 0,
        "{moved_in} bytes moved in, {moved_out} moved out"
    );
    ensure!(
        all.iter().any(|it| it.device_class.as_deref() == Some("ssd")),
        "no device class"
    );
    Ok(())
}

/// Checks that, while nothing changes, a ledger entry grows by exactly the vendor's bytes in the FAT times
/// the elapsed milliseconds.
async fn check_rates(admin: &Admin) -> anyhow::Result<()> {
    let open = |entries: Vec<LedgerEntry>| -> Vec<LedgerEntry> {
        entries.into_iter().filter(|it| !it.settled).collect()
    };
    let (before, usage) = (open(ledger_entries(admin)?), occupied_bytes(admin)?);
    let after = settle::until(TIMEOUT, async || {
        let after = open(ledger_entries(admin)?);
        let time_advanced = after
            .iter()
            .zip(&before)
            .all(|(now, then)| now.of_ms > then.of_ms);
        ensure!(time_advanced, "the ledger's time is not advancing: {after:?}");
        Ok(after)
    })
    .await?;
    ensure!(before.len() == after.len(), "{before:?} {after:?}");
    for (then, now) in before.iter().zip(&after) {
        let elapsed_ms = u128::from(now.of_ms - then.of_ms);
        let grown = now.byte_ms()? - then.byte_ms()?;
        let bytes = u128::from(usage[&now.name]);
        ensure!(
            grown == bytes * elapsed_ms,
            "{}: grew by {grown}, expected {bytes} × {elapsed_ms}",
            now.name
        );
    }
    Ok(())
}

/// Checks that every metadata node's metrics match the open ledger entries.
async fn check_metrics(cluster: &Cluster, admin: &Admin) -> anyhow::Result<()> {
    // While the log is idle, each node advances the cluster time in its own memory, so the nodes differ by up to about two seconds.
    const CLOCK_DIFFERENCE_MS: u64 = 2_500;
    let occupied = occupied_bytes(admin)?;
    // A follower may lag briefly.
    settle::until(TIMEOUT, async || {
        let before = ledger_entries(admin)?;
        let mut pages = Vec::new();
        for metad in &cluster.metads {
            pages.push(metad.daemon.metrics().await?);
        }
        let after = ledger_entries(admin)?;
        let open: Vec<_> = before
            .iter()
            .zip(&after)
            .filter(|(_, now)| !now.settled)
            .collect();
        ensure!(!open.is_empty(), "no ledger entry is open");
        let check = |page: &str, difference_ms: u64| -> anyhow::Result<()> {
            for (then, now) in &open {
                let label = format!("vendor=\"{}\"", now.name);
                let figure = |name: &str| {
                    metrics::sum(page, name, &label)
                        .with_context(|| format!("metric {name} with {label} is missing"))
                };
                let held = figure("ullage_metad_account_held_byte_seconds").unwrap_or(0.0) * 1000.0;
                let (lower, upper): (f64, f64) = (then.byte_ms.parse()?, now.byte_ms.parse()?);
                #[allow(clippy::cast_precision_loss, reason = "a few MiB")]
                let difference = (occupied[&now.name] * difference_ms) as f64;
                ensure!(
                    lower * 0.999_999 - difference <= held && held <= upper * 1.000_001 + difference,
                    "{}: the metric is {held}, the ledger has {lower} to {upper}",
                    now.name
                );
                figure("ullage_metad_vendor_availability_ratio")?;
            }
            Ok(())
        };
        for page in &pages {
            check(page, CLOCK_DIFFERENCE_MS)?;
        }
        // The node that has served the ledger uses the same clock for its metrics.
        let exact: Vec<_> = pages.iter().map(|page| check(page, 0)).collect();
        ensure!(
            exact.iter().any(Result::is_ok),
            "no node's metrics match the ledger exactly: {exact:?}"
        );
        Ok(())
    })
    .await
}

/// Checks that the sums, the CSV output and the table agree for a closed day.
fn check_output_formats(admin: &Admin, day: &str) -> anyhow::Result<()> {
    #[derive(Debug, Deserialize)]
    struct Sum {
        owner: String,
        amount_micro: u64,
        byte_ms: String,
    }
    let day_args = ["settlement", "--from", day, "--to", day];
    let lines: Vec<LedgerEntry> = json(admin, &day_args)?;
    ensure!(
        !lines.is_empty() && lines.iter().all(|it| it.settled),
        "{lines:?}"
    );
    let sums: Vec<Sum> = json(admin, &[&day_args[..], &["--by", "owner"]].concat())?;
    ensure!(sums.len() == 3, "{sums:?}");
    for sum in &sums {
        let entries: Vec<&LedgerEntry> = lines.iter().filter(|it| it.owner == sum.owner).collect();
        let amount: u64 = entries.iter().map(|it| it.amount_micro).sum();
        let byte_ms = entries
            .iter()
            .map(|it| it.byte_ms())
            .sum::<anyhow::Result<u128>>()?;
        ensure!(
            amount == sum.amount_micro && byte_ms.to_string() == sum.byte_ms,
            "{sum:?}: {amount}, {byte_ms}"
        );
        let options = [&day_args[..], &["--owner", &sum.owner]].concat();
        ensure!(json::<Vec<LedgerEntry>>(admin, &options)?.len() == entries.len());
    }
    let text = admin.run(&[&day_args[..], &["--csv"]].concat())?;
    // The byte order mark lets spreadsheets detect UTF-8.
    let text = text.strip_prefix('\u{feff}').context("no byte order mark")?;
    let mut reader = csv::Reader::from_reader(text.as_bytes());
    let rows: Vec<BTreeMap<String, String>> = reader.deserialize().collect::<Result<_, _>>()?;
    ensure!(rows.len() == lines.len(), "{text}");
    for (row, line) in rows.iter().zip(&lines) {
        let owner = line.owner.replace("=1+2", "'=1+2");
        let actual = [&row["name"], &row["owner"], &row["byte_ms"], &row["amount_micro"]];
        let expected = [&line.name, &owner, &line.byte_ms, &line.amount_micro.to_string()];
        ensure!(actual == expected, "{row:?} does not match {line:?}");
    }
    let table = admin.run(&day_args)?;
    for line in &lines {
        ensure!(
            table.contains(&line.name) && table.contains(&line.owner),
            "{table}"
        );
    }
    Ok(())
}
