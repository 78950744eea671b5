//! What vendors are owed: whatever happens to a cluster, `ullage admin settlement`, its CSV and the metrics say what the FAT
//! says that vendors held, for as long as they held it.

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
use ullage_integration::faults::{clock_off_by, wrong_clock};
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
const WITHIN: Duration = Duration::from_secs(120);
/// Metadata nodes begin so long before a midnight by their clocks.
const BEFORE_MIDNIGHT_S: i64 = 60;
/// A change may be dated so much too early or too late: the cluster's clock is set when it is further off.
const DATED_WITHIN_MS: f64 = 6000.0;
/// For so long at most nobody leads: that time is counted for nobody.
const WITHOUT_LEADER_MS: f64 = 60_000.0;
/// Vendors are missed soon, and not given up.
const ATTENTIVE: &str = "vendors.heartbeat_ms = 300\nvendors.stale_ms = 1000\nvendors.dead_ms = 2500";
/// Owners and prices of the vendors. Spreadsheets would calculate with the second.
const TERMS: [(&str, &str); 4] = [
    ("Ann, \"the\" baker", "5000000"),
    ("=1+2", "7000000"),
    ("Kühe & Söhne", "5000000"),
    ("Ann, \"the\" baker", "1"),
];

/// An account of `ullage admin settlement --json`.
#[derive(Clone, Debug, Deserialize)]
struct Account {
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

impl Account {
    fn byte_ms(&self) -> anyhow::Result<u128> {
        Ok(self.byte_ms.parse()?)
    }
}

fn json<T: for<'a> Deserialize<'a>>(admin: &Admin, arguments: &[&str]) -> anyhow::Result<T> {
    let text = admin.run(&[&["--json"], arguments].concat())?;
    serde_json::from_str(&text).with_context(|| text)
}

fn accounts(admin: &Admin) -> anyhow::Result<Vec<Account>> {
    json(admin, &["settlement"])
}

fn sum(accounts: &[Account], of: impl Fn(&Account) -> u64) -> u64 {
    accounts.iter().map(of).sum()
}

/// ms since 1970 of a time as the admin API writes it.
fn ms(iso: &str) -> anyhow::Result<f64> {
    let when = ullage_s3_protocol::time::human::parse_time_span(iso, UnixMs(0));
    #[allow(clippy::cast_precision_loss, reason = "ms have 41 bits")]
    when.map(|when| when.first.0 as f64).map_err(anyhow::Error::msg)
}

fn wall_ms() -> anyhow::Result<f64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64() * 1000.0)
}

/// Room that copies take at each vendor by the FAT, looked at again and again.
struct Watch {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Seen>,
}

/// What was seen, and when by this machine's clock, in ms: at some time between the two.
type Seen = Vec<(f64, f64, BTreeMap<String, u64>)>;

fn taken(admin: &Admin) -> anyhow::Result<BTreeMap<String, u64>> {
    let vendors = admin.vendors()?.into_iter();
    Ok(vendors
        .map(|vendor| (vendor.name, vendor.room.used + vendor.room.erasing))
        .collect())
}

impl Watch {
    fn start(admin: Admin) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let look = move || {
            let mut seen = Seen::new();
            while !stopped.load(Ordering::Relaxed) {
                let before = wall_ms();
                // While nobody leads nothing changes.
                if let (Ok(before), Ok(taken), Ok(after)) = (before, taken(&admin), wall_ms()) {
                    seen.push((before, after, taken));
                }
                std::thread::sleep(Duration::from_millis(300));
            }
            seen
        };
        let thread = std::thread::spawn(look);
        Self { stop, thread }
    }

    fn end(self) -> anyhow::Result<Seen> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread
            .join()
            .map_err(|_| anyhow::anyhow!("the watch has panicked"))
    }
}

/// The least and the most bytes × ms that a vendor has held from `from` to `to`, as far as that can be seen from outside.
fn held(seen: &Seen, vendor: &str, (from, to): (f64, f64)) -> (f64, f64) {
    #[allow(clippy::cast_precision_loss, reason = "the bounds are wider than that")]
    let of = |at: usize| seen[at].2.get(vendor).copied().unwrap_or(0) as f64;
    let (mut least, mut most, mut misdated) = (0.0, 0.0, 0.0);
    for at in 1..seen.len() {
        let (one, other) = (of(at - 1), of(at));
        let between = |first: f64, last: f64| (last.min(to) - first.max(from)).max(0.0);
        least += one.min(other) * between(seen[at - 1].1, seen[at].0);
        most += one.max(other) * between(seen[at - 1].0, seen[at].1);
        misdated += (one - other).abs() * DATED_WITHIN_MS;
    }
    // Before the first look and behind the last it held what it held then.
    let first = (seen[0].0 - from).max(0.0) * of(0);
    let last = (to - seen[seen.len() - 1].1).max(0.0) * of(seen.len() - 1);
    (least - misdated - first.max(last), most + misdated + first + last)
}

/// The offset for clocks that are to show a time just before midnight, in seconds, at most half a day.
fn offset() -> anyhow::Result<i64> {
    let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
    let forward = 86_400 - now % 86_400 - BEFORE_MIDNIGHT_S;
    Ok(if forward > 43_200 {
        forward - 86_400
    } else {
        forward
    })
}

/// A cluster whose days are about to change, and whose vendors have different owners and prices.
async fn start(library: &std::path::Path, offset: i64) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::prepare(Plan {
        gateways: 1,
        agents: vec![AgentPlan::default(); TERMS.len()],
        copies: u32::try_from(COPIES)?,
        metad_settings: ATTENTIVE.to_owned(),
        ..Plan::default()
    })?;
    for metad in &mut cluster.metads {
        metad.environment = clock_off_by(library, &offset.to_string());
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
    settle::until(WITHIN, async || {
        let vendors = admin.vendors()?;
        let row = vendors.iter().find(|row| row.name == vendor);
        let found = &row.context("no such vendor")?.state;
        ensure!(found == state, "{vendor} is {found}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn vendors_are_owed_what_they_held_whatever_happens() -> anyhow::Result<()> {
    let name = "vendors_are_owed_what_they_held_whatever_happens";
    let seed = seed::announce(name);
    let directory = tempfile::tempdir()?;
    let Some(library) = wrong_clock(directory.path())? else {
        skip(name, "no C compiler");
        return Ok(());
    };
    let offset = offset()?;
    let mut cluster = start(&library, offset).await?;
    let admin = cluster.admin(0);
    let watch = Watch::start(admin.clone());
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let key = |number: usize| format!("object-{number}");
    // Copies are placed at random, and every vendor is to have a long one.
    let mut objects = 0;
    while objects < OBJECTS || taken(&admin)?.values().any(|bytes| *bytes < 4 << 20) {
        ensure!(objects < 20 * OBJECTS, "a vendor gets no copies");
        let content = Content::new(seed, &key(objects), BYTES);
        s3.put(BUCKET, &key(objects), Body::Content(content)).await?;
        s3.check(BUCKET, &key(objects), content).await?;
        objects += 1;
    }
    // The gateway tells of it within half a minute.
    let stored = objects as u64 * (stored_bytes(4 << 20) + stored_bytes(17));
    settle::until(WITHIN, async || {
        let accounts = accounts(&admin)?;
        let written = sum(&accounts, |it| it.written_bytes);
        let read = sum(&accounts, |it| it.read_bytes);
        ensure!(
            written == COPIES * stored,
            "{written} bytes written, not {COPIES} × {stored}"
        );
        // A slow answer has another vendor asked, too.
        ensure!(
            (stored..=COPIES * stored).contains(&read),
            "{read} bytes read of {stored}"
        );
        Ok(())
    })
    .await?;

    // One vendor is away for a while, another one changes its price, and the leader dies.
    cluster.agents[0].kill()?;
    wait_for_state(&admin, "vendor-1", "dead").await?;
    cluster.agents[0].restart().await?;
    wait_for_state(&admin, "vendor-1", "alive").await?;
    cluster.agents[1].stop().await?;
    cluster.agents[1].environment = terms(TERMS[1].0, "9000000");
    cluster.agents[1].restart().await?;
    let approve = ["vendor", "approve-price", "vendor-2", "--price", "9000000"];
    settle::until(WITHIN, async || admin.run(&approve)).await?;
    let leader = cluster.wait_for_leader(0).await?;
    cluster.metads[leader].kill()?;
    cluster.wait_for_leader(0).await?;
    cluster.metads[leader].restart().await?;

    // A vendor is emptied, and then an object goes: it may be all that the vendor has to move.
    admin.run(&["vendor", "drain", "vendor-3"])?;
    settle::until(WITHIN, async || {
        let taken = taken(&admin)?["vendor-3"];
        ensure!(taken == 0, "{taken} bytes are left");
        Ok(())
    })
    .await?;
    s3.delete(BUCKET, &key(0)).await?;
    settle::until(WITHIN, async || {
        let accounts = accounts(&admin)?;
        let days: Vec<&String> = accounts
            .iter()
            .filter(|it| it.settled)
            .map(|it| &it.day)
            .collect();
        let open = accounts
            .iter()
            .find(|it| !it.settled)
            .context("no open account")?;
        ensure!(
            days.iter().any(|day| **day != open.day),
            "no day is over: {days:?}"
        );
        Ok(())
    })
    .await?;
    cluster.settle(0).await?;
    let all = accounts(&admin)?;
    let seen = watch.end()?;
    check_accounts(&all, &seen, offset)?;
    check_terms(&all)?;
    check_rates(&admin).await?;
    check_metrics(&cluster, &admin).await?;
    check_forms(&admin, &all[0].day)
}

/// Accounts of a vendor follow each other without a gap, and come to what it was seen to hold.
fn check_accounts(all: &[Account], seen: &Seen, offset: i64) -> anyhow::Result<()> {
    #[allow(clippy::cast_precision_loss, reason = "at most half a day")]
    let offset_ms = offset as f64 * 1000.0;
    for name in ["vendor-1", "vendor-2", "vendor-3", "vendor-4"] {
        let of: Vec<&Account> = all.iter().filter(|it| it.name == name).collect();
        for (one, next) in of.iter().zip(&of[1..]) {
            ensure!(one.to == next.from, "{name} has a gap: {one:?} {next:?}");
        }
        let (first, last) = of.first().zip(of.last()).context("no account")?;
        let span = (ms(&first.from)? - offset_ms, ms(&last.to)? - offset_ms);
        let (least, most) = held(seen, name, span);
        #[allow(clippy::cast_precision_loss, reason = "minutes")]
        let led_ms = of.iter().map(|it| it.of_ms).sum::<u64>() as f64;
        let not_led_ms = span.1 - span.0 - led_ms;
        ensure!(
            (-DATED_WITHIN_MS..WITHOUT_LEADER_MS).contains(&not_led_ms),
            "{name}: {led_ms} ms of {span:?}"
        );
        let taken = seen.iter().filter_map(|(_, _, taken)| taken.get(name));
        #[allow(clippy::cast_precision_loss, reason = "the bounds are wider than that")]
        let least = least - not_led_ms.max(0.0) * taken.max().copied().unwrap_or(0) as f64;
        let mut counted = 0;
        for account in &of {
            let byte_ms = account.byte_ms()?;
            let owed = amount(byte_ms, account.price_micro);
            ensure!(
                u128::from(account.amount_micro) == owed,
                "{account:?}: not {owed}"
            );
            counted += byte_ms;
        }
        #[allow(clippy::cast_precision_loss, reason = "the bounds are wider than that")]
        let counted = counted as f64;
        println!("{name}: {counted:e} byte ms, seen {least:e} to {most:e}");
        ensure!(
            (least..=most).contains(&counted),
            "{name}: {counted}, seen {least} to {most}"
        );
        ensure!(
            most < 3.0 * counted.max(1.0),
            "{name}: what was seen says nothing: {least} to {most}"
        );
    }
    Ok(())
}

/// Each account has the owner and the price of its time; who was away was not heard; what left one vendor came to others.
fn check_terms(all: &[Account]) -> anyhow::Result<()> {
    for (number, (owner, _)) in TERMS.iter().enumerate() {
        let name = format!("vendor-{}", number + 1);
        let mut of = all.iter().filter(|it| it.name == name);
        ensure!(
            of.all(|it| it.owner == *owner),
            "{name} is not always {owner:?}'s"
        );
    }
    let of_two = all.iter().filter(|it| it.name == "vendor-2");
    let mut prices: Vec<u64> = of_two.map(|it| it.price_micro).collect();
    prices.dedup();
    ensure!(prices == [7_000_000, 9_000_000], "{prices:?}");
    let of_one: Vec<Account> = all.iter().filter(|it| it.name == "vendor-1").cloned().collect();
    let (heard, of) = (sum(&of_one, |it| it.heard_ms), sum(&of_one, |it| it.of_ms));
    ensure!(heard < of && 2 * heard > of, "heard for {heard} ms of {of}");
    let (came, went) = (
        sum(all, |it| it.moved_in_bytes),
        sum(all, |it| it.moved_out_bytes),
    );
    ensure!(
        came == went && came > 0,
        "{came} bytes came by moves, {went} went"
    );
    ensure!(
        all.iter().any(|it| it.device_class.as_deref() == Some("ssd")),
        "no device class"
    );
    Ok(())
}

/// While nothing changes an account grows by what the FAT says that the vendor has, to the byte and the millisecond.
async fn check_rates(admin: &Admin) -> anyhow::Result<()> {
    let open =
        |accounts: Vec<Account>| -> Vec<Account> { accounts.into_iter().filter(|it| !it.settled).collect() };
    let (before, taken) = (open(accounts(admin)?), taken(admin)?);
    let after = settle::until(WITHIN, async || {
        let after = open(accounts(admin)?);
        let passes = after
            .iter()
            .zip(&before)
            .all(|(now, then)| now.of_ms > then.of_ms);
        ensure!(passes, "time does not pass: {after:?}");
        Ok(after)
    })
    .await?;
    ensure!(before.len() == after.len(), "{before:?} {after:?}");
    for (then, now) in before.iter().zip(&after) {
        let passed = u128::from(now.of_ms - then.of_ms);
        let grown = now.byte_ms()? - then.byte_ms()?;
        let has = u128::from(taken[&now.name]);
        ensure!(
            grown == has * passed,
            "{}: {grown}, not {has} × {passed}",
            now.name
        );
    }
    Ok(())
}

/// Every metadata node's metrics say what the open accounts say.
async fn check_metrics(cluster: &Cluster, admin: &Admin) -> anyhow::Result<()> {
    for metad in &cluster.metads {
        // A node that follows may be a moment behind.
        settle::until(WITHIN, async || {
            let before = accounts(admin)?;
            let page = metad.daemon.metrics().await?;
            let after = accounts(admin)?;
            for (then, now) in before.iter().zip(&after).filter(|(_, now)| !now.settled) {
                let of = format!("vendor=\"{}\"", now.name);
                let figure = |name: &str, more: &str| {
                    let labels = format!("{of}{more}");
                    metrics::sum(&page, name, &labels).with_context(|| format!("no {name} of {labels}"))
                };
                let held = figure("ullage_metad_account_held_byte_seconds", "").unwrap_or(0.0) * 1000.0;
                let (least, most): (f64, f64) = (then.byte_ms.parse()?, now.byte_ms.parse()?);
                ensure!(
                    least * 0.999_999 <= held && held <= most * 1.000_001,
                    "{}: {held}, told {least} to {most}",
                    now.name
                );
                figure("ullage_metad_vendor_availability_ratio", "")?;
            }
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Sums, CSV and the table say the same of a day that is over.
fn check_forms(admin: &Admin, day: &str) -> anyhow::Result<()> {
    #[derive(Debug, Deserialize)]
    struct Sum {
        owner: String,
        amount_micro: u64,
        byte_ms: String,
    }
    let of_day = ["settlement", "--from", day, "--to", day];
    let lines: Vec<Account> = json(admin, &of_day)?;
    ensure!(
        !lines.is_empty() && lines.iter().all(|it| it.settled),
        "{lines:?}"
    );
    let sums: Vec<Sum> = json(admin, &[&of_day[..], &["--by", "owner"]].concat())?;
    ensure!(sums.len() == 3, "{sums:?}");
    for sum in &sums {
        let of: Vec<&Account> = lines.iter().filter(|it| it.owner == sum.owner).collect();
        let amount: u64 = of.iter().map(|it| it.amount_micro).sum();
        let byte_ms = of.iter().map(|it| it.byte_ms()).sum::<anyhow::Result<u128>>()?;
        ensure!(
            amount == sum.amount_micro && byte_ms.to_string() == sum.byte_ms,
            "{sum:?}: {amount}, {byte_ms}"
        );
        let options = [&of_day[..], &["--owner", &sum.owner]].concat();
        ensure!(json::<Vec<Account>>(admin, &options)?.len() == of.len());
    }
    let text = admin.run(&[&of_day[..], &["--csv"]].concat())?;
    // The mark tells spreadsheets that this is UTF-8.
    let text = text.strip_prefix('\u{feff}').context("no byte order mark")?;
    let mut reader = csv::Reader::from_reader(text.as_bytes());
    let rows: Vec<BTreeMap<String, String>> = reader.deserialize().collect::<Result<_, _>>()?;
    ensure!(rows.len() == lines.len(), "{text}");
    for (row, line) in rows.iter().zip(&lines) {
        let owner = line.owner.replace("=1+2", "'=1+2");
        let told = [&row["name"], &row["owner"], &row["byte_ms"], &row["amount_micro"]];
        let expected = [&line.name, &owner, &line.byte_ms, &line.amount_micro.to_string()];
        ensure!(told == expected, "{row:?}, not {line:?}");
    }
    let table = admin.run(&of_day)?;
    for line in &lines {
        ensure!(
            table.contains(&line.name) && table.contains(&line.owner),
            "{table}"
        );
    }
    Ok(())
}
