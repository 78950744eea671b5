//! Measures how the leader and a gateway cope with many vendors. One cluster of three metadata nodes, a
//! gateway and two real agents grows by simulated vendors, and is measured under the same load at each size.

mod fleet;
mod load;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::runtime::{Builder, Handle};
use ullage_gateway_core::cluster::metad_client::MetadClient as _;
use ullage_gateway_core::cluster::network::NetworkMetad;
use ullage_integration::admin_json::DEFAULT_CLASS;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::http1::Body;
use ullage_integration::latencies::Latencies;
use ullage_integration::metrics;
use ullage_integration::process::{anonymous_bytes, processor_time};
use ullage_model::ids::VendorId;
use ullage_protocol::enrol::{INVITE_MS_DEFAULT, InviteRequest};

use fleet::Fleet;
use load::Session;

const REAL_AGENTS: usize = 2;
const CONCURRENT_ENROLMENTS: usize = 12;
/// The time for heartbeats and the gateway's view to adapt to a new size.
const WARM_UP: Duration = Duration::from_secs(10);
const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(180);
const FAILOVER_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The longest time that the leader takes to mark a silent vendor stale.
const STALE_TIMEOUT_MAX: Duration = Duration::from_secs(16);
const LEADER_CORES_GOAL: f64 = 1.0;
const P99_RATIO_GOAL: f64 = 2.0;
const MIB: f64 = 1024.0 * 1024.0;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Data directory for the cluster.
    #[arg(long)]
    directory: PathBuf,
    /// Numbers of simulated vendors, in ascending order. The last is compared with the first.
    #[arg(long, value_delimiter = ',', default_value = "10,10000")]
    vendors: Vec<usize>,
    /// Duration of the measurement at each size, in seconds.
    #[arg(long, default_value_t = 45, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Commits per second. The gateway receives the same number of PUTs.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=2000))]
    rate: u32,
}

/// The results at one size.
struct Measurement {
    leader_cores: f64,
    commit_p99: Duration,
    offline: usize,
    failed_heartbeats: u64,
    figures: Vec<(String, f64)>,
}

/// Prints the results at each size, and fails if the last one misses a goal.
pub fn run(options: &Options) -> anyhow::Result<()> {
    ensure!(
        options.vendors.is_sorted() && options.vendors.first() >= Some(&3),
        "--vendors must be in ascending order, and at least 3"
    );
    // The leader keeps about a third of its descriptors for other purposes.
    raise_file_limit(options.vendors.last().unwrap_or(&0) * 3 / 2 + 3 * fleet::LISTENERS)?;
    std::fs::create_dir_all(&options.directory).context("cannot create the data directory")?;
    // An error only means that the directory was already set.
    let _ = tempfile::env::override_temp_dir(&options.directory);
    // The vendors have their own thread, so that their work is not queued ahead of the timed requests.
    let vendors = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let clients = Builder::new_current_thread().enable_all().build()?;
    clients.block_on(Box::pin(measure_sizes(options, vendors.handle())))
}

fn check_goals(results: &[Measurement]) -> anyhow::Result<()> {
    let (first, last) = results
        .first()
        .zip(results.last())
        .context("--vendors is empty")?;
    let (ratio, cores) = (
        last.commit_p99.div_duration_f64(first.commit_p99),
        last.leader_cores,
    );
    println!("leader: {cores:.2} cores (goal: at most {LEADER_CORES_GOAL})");
    println!("commit p99: {ratio:.2} x that of the first size (goal: at most {P99_RATIO_GOAL})");
    let failed: u64 = results.iter().map(|result| result.failed_heartbeats).sum();
    ensure!(failed == 0, "{failed} heartbeats failed");
    ensure!(last.offline == 0, "{} vendors were marked offline", last.offline);
    ensure!(
        cores <= LEADER_CORES_GOAL && ratio <= P99_RATIO_GOAL,
        "a goal was missed"
    );
    Ok(())
}

fn raise_file_limit(needed: usize) -> anyhow::Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    ensure!(
        limit.maximum.is_none_or(|maximum| maximum >= needed as u64),
        "the benchmark needs {needed} open files: raise `ulimit -Hn`"
    );
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).context("cannot raise the limit on open files")
}

async fn measure_sizes(options: &Options, vendors: &Handle) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        agents: vec![AgentPlan::default(); REAL_AGENTS],
        gateways: 1,
        ..Plan::default()
    })
    .await?;
    for (class, copies, devices) in [
        (DEFAULT_CLASS, "2", "ssd"),
        (load::CLASS, "3", fleet::DEVICE_CLASS),
    ] {
        cluster.admin(0).run(&[
            "class",
            "set",
            class,
            "--copies",
            copies,
            "--device-class",
            devices,
        ])?;
    }
    cluster.s3(0).create_bucket(load::BUCKET).await?;
    let leader = cluster.wait_for_leader(0).await?;
    let mut addresses: Vec<String> = cluster
        .metads
        .iter()
        .map(|node| node.address.to_string())
        .collect();
    addresses.swap(0, leader);
    let metad = load::connect(&cluster, addresses.clone())?;
    let shared_port = std::net::TcpListener::bind("127.0.0.1:0")?;
    let fleet = Arc::new(Fleet::new(addresses, shared_port.local_addr()?.to_string()));
    let (mut results, mut enrolled) = (Vec::new(), 0);
    for &size in &options.vendors {
        let started = Instant::now();
        let (metad, fleet) = (&metad, &fleet);
        let enrol = |number: usize| async move {
            let token = metad
                .invite(InviteRequest {
                    ttl_ms: INVITE_MS_DEFAULT,
                })
                .await?
                .token;
            if (number + 1).is_multiple_of(1000) {
                eprintln!("enrolling vendor {} of {size}", number + 1);
            }
            vendors.spawn(Arc::clone(fleet).add(number, token)).await?
        };
        let enrolments = futures::stream::iter(enrolled..size).map(enrol);
        enrolments
            .buffer_unordered(CONCURRENT_ENROLMENTS)
            .try_collect::<()>()
            .await?;
        enrolled = size;
        println!("{size} simulated vendors, enrolled in {:.1?}", started.elapsed());
        tokio::time::sleep(WARM_UP).await;
        let result = Box::pin(measure(&cluster, metad, fleet, options)).await?;
        for (name, value) in &result.figures {
            println!("  {name:<36}{value:>12.2}");
        }
        ensure!(
            cluster.leader(0)? == leader,
            "the leader changed, so the results are invalid"
        );
        results.push(result);
    }
    let goals = check_goals(&results);
    fleet.is_failing_over.store(true, Relaxed);
    let killed = Instant::now();
    cluster.metads[leader].kill()?;
    match (
        goals,
        measure_failover(&cluster, &fleet, enrolled as u64, killed).await,
    ) {
        (Err(goals), Err(failover)) => anyhow::bail!("{goals:#}; after the failover, {failover:#}"),
        (goals, failover) => goals.and(failover),
    }
}

/// Prints how long after the leader was `killed` all `vendors` had a successful heartbeat again. Fails if
/// any has been marked offline.
async fn measure_failover(
    cluster: &Cluster,
    fleet: &Fleet,
    vendors: u64,
    killed: Instant,
) -> anyhow::Result<()> {
    let (s3, mut puts, mut failed_puts) = (cluster.s3(0), Latencies::default(), 0);
    while fleet.failed_over.load(Relaxed) < vendors && killed.elapsed() < FAILOVER_TIMEOUT {
        let started = Instant::now();
        let response = s3.put(load::BUCKET, "failover", Body::Bytes(&[7; 100])).await?;
        puts.record(started.elapsed());
        failed_puts += usize::from(response.expect(200).is_err());
        tokio::time::sleep(FAILOVER_POLL_INTERVAL).await;
    }
    let (back, elapsed) = (fleet.failed_over.load(Relaxed), killed.elapsed());
    println!("leader killed: {back} of {vendors} vendors had a successful heartbeat within {elapsed:.1?}");
    let (median, longest) = (puts.quantile(0.5), puts.quantile(1.0));
    println!("one client's PUTs meanwhile: p50 {median:.1?}, longest {longest:.1?}, {failed_puts} failed");
    ensure!(back == vendors, "some vendors did not reach the new leader");
    tokio::time::sleep(STALE_TIMEOUT_MAX).await;
    let mut offline = 0;
    for node in &cluster.metads {
        offline += node.daemon.log()?.matches("vendor is unresponsive").count();
    }
    ensure!(offline == 0, "vendors were marked offline {offline} times");
    Ok(())
}

async fn measure(
    cluster: &Cluster,
    metad: &NetworkMetad,
    fleet: &Fleet,
    options: &Options,
) -> anyhow::Result<Measurement> {
    let (leader, gateway) = (
        &cluster.metads[cluster.leader(0)?].daemon,
        &cluster.gateways[0].daemon,
    );
    // This object is too large to be inlined, so the gateway uses the real agents.
    let object = vec![7; 1 << 20];
    cluster
        .s3(0)
        .put(load::BUCKET, "large", Body::Bytes(&object))
        .await?
        .expect(200)?;
    let counters = async || {
        let probes = metrics::sum(&gateway.metrics().await?, "ullage_gateway_probes_total", "");
        anyhow::Ok([
            ("leader cores", processor_time(leader.pid()?)?.as_secs_f64()),
            ("gateway cores", processor_time(gateway.pid()?)?.as_secs_f64()),
            (
                "benchmark cores",
                processor_time(std::process::id())?.as_secs_f64(),
            ),
            ("gateway probes/s", probes.unwrap_or(0.0)),
            ("CA reports/s", fleet.ca_reports.load(Relaxed) as f64),
            ("heartbeats/s", fleet.heartbeats.load(Relaxed) as f64),
            (
                "failed heartbeats/s",
                fleet.failed_heartbeats.load(Relaxed) as f64,
            ),
            (
                "lease confirmations/s",
                fleet.confirmed_closes.load(Relaxed) as f64,
            ),
        ])
    };
    let session = Session::open(cluster, metad).await?;
    let (before, started) = (counters().await?, Instant::now());
    let failed_before = fleet.failed_heartbeats.load(Relaxed);
    let duration = Duration::from_secs(options.seconds);
    let (timings, _) = tokio::try_join!(
        Box::pin(session.run(cluster, options.rate, duration)),
        Box::pin(load::repeat(SCRAPE_INTERVAL, duration, async |_| {
            leader.metrics().await.map(drop)
        })),
    )?;
    let (after, seconds) = (counters().await?, started.elapsed().as_secs_f64());
    let rates = before.into_iter().zip(after);
    let mut figures: Vec<(String, f64)> = rates
        .map(|((name, before), (_, after))| (name.to_owned(), (after - before) / seconds))
        .collect();
    let leader_cores = figures[0].1;
    for (name, latencies) in [
        ("commit", &timings.commits),
        ("PUT", &timings.puts),
        ("lease and return", &timings.leases),
    ] {
        for (label, fraction) in [("p50", 0.5), ("p99", 0.99)] {
            figures.push((
                format!("{name} {label}, ms"),
                latencies.quantile(fraction).as_secs_f64() * 1e3,
            ));
        }
    }
    let paths = cluster.admin(0).paths()?.into_iter();
    let known = paths
        .map(|path| path.vendor.0.parse().map(VendorId))
        .collect::<Result<Vec<_>, _>>()?;
    let sizes = [
        ("leader memory, MiB", anonymous_bytes(leader.pid()?)? as f64 / MIB),
        (
            "gateway memory, MiB",
            anonymous_bytes(gateway.pid()?)? as f64 / MIB,
        ),
        ("vendors known to the gateway", known.len() as f64),
        (
            "session renewal, KiB",
            session.renew(known).await? as f64 / 1024.0,
        ),
    ];
    figures.extend(sizes.map(|(name, value)| (name.to_owned(), value)));
    let mut record = |name: &str, started: Instant, bytes: usize| {
        figures.push((format!("{name}, ms"), started.elapsed().as_secs_f64() * 1e3));
        figures.push((format!("{name}, KiB"), bytes as f64 / 1024.0));
    };
    record(
        "vendor list",
        Instant::now(),
        cluster
            .admin(0)
            .run(&["vendor", "list", "--device-paths=false"])?
            .len(),
    );
    record(
        "status",
        Instant::now(),
        cluster.admin(0).output(&["status"])?.stdout.len(),
    );
    record("metrics scrape", Instant::now(), leader.metrics().await?.len());
    let vendors = cluster.admin(0).vendors_without_paths()?;
    Ok(Measurement {
        leader_cores,
        commit_p99: timings.commits.quantile(0.99),
        offline: vendors.iter().filter(|vendor| vendor.state != "alive").count(),
        failed_heartbeats: fleet.failed_heartbeats.load(Relaxed) - failed_before,
        figures,
    })
}
