//! `make test-upgrade`: upgrades a cluster of the previous release under load, rolls it back, upgrades it
//! again, and finalizes the upgrade. The processes are replaced one at a time, so the two releases run
//! together in many combinations.
//!
//! `ULLAGE_RELEASED_BIN` is the path of the released binary. The current binary is `ULLAGE_BIN`, or else the
//! one next to this program.

mod clients;
mod elections;
mod friend;
mod older_services;
mod secret;
mod single_server;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clients::{BUCKET, Clients};
use rand::seq::SliceRandom as _;
use ullage_admin_api::upgrade::Upgrade as Levels;
use ullage_integration::cluster::{Cluster, Node, Plan, Service};
use ullage_integration::daemon::{binary, ready_deadline, with_logs_on_failure};
use ullage_integration::history::History;
use ullage_integration::process::visit_files;
use ullage_integration::seed::{announce, generator};
use ullage_integration::{metrics, settle, validate};
use ullage_model::codec::{FORMAT_LEVEL, OLDEST_SERVED_LEVEL};

/// The environment variable with the path of the released binary.
const RELEASED_VARIABLE: &str = "ULLAGE_RELEASED_BIN";
/// Number of operations that each client performs between two process replacements.
const OPERATIONS_PER_STEP: u64 = 4;
/// Number of log entries between two state digests that the metadata nodes compare
/// (`metad/raft/src/digest.rs`).
const DIGEST_INTERVAL_ENTRIES: f64 = 4096.0;
/// The longest time from such an entry until the leader has compared the digests: its polling interval plus
/// the response timeout.
const DIGEST_COMPARISON_TIME: Duration = Duration::from_secs(15);
/// openraft logs this error when a message arrives while its node is shutting down. Ignoring it is safe,
/// because a node whose Raft stopped unexpectedly is detected when it stops responding.
const EXPECTED_SHUTDOWN_ERROR: &str = ": raft stopped";

fn main() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Runtime::new().context("start a runtime")?;
    with_logs_on_failure(|| runtime.block_on(run()))?;
    println!("upgrade test passed");
    Ok(())
}

async fn run() -> anyhow::Result<()> {
    let released = std::env::var_os(RELEASED_VARIABLE).with_context(|| {
        format!(
            "{RELEASED_VARIABLE} must be set to the path of the released binary (`make test-upgrade` sets it)"
        )
    })?;
    let (released, current) = (PathBuf::from(released), binary()?);
    ensure!(released.is_file(), "{} is not a file", released.display());
    let seed = announce("upgrade-test");
    single_server::check(&released, &current).await?;
    older_services::check(&released, &current).await?;
    friend::check(&released).await?;
    elections::check(&released, &current).await?;
    secret::check(&released, &current).await?;

    let mut cluster = Cluster::prepare(Plan::default())?;
    for node in cluster.nodes_mut() {
        node.binary.clone_from(&released);
    }
    // The store begins without a deletion delay. This is a variable, because releases that predate the setting ignore it.
    for node in &mut cluster.metads {
        node.environment
            .push(("ULLAGE_INITIAL_DELETION_DELAY_MS".to_owned(), "0".to_owned()));
    }
    cluster.start_all().await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    // From their next start, the nodes have the default delay for new stores, which must not apply to this one.
    for node in &mut cluster.metads {
        node.environment.clear();
    }
    let mut upgrade = Upgrade {
        cluster,
        seed,
        passes: 0,
        history: History::default(),
    };
    let level = upgrade.released_level().await?;
    println!("the released binary is at format level {level}, the current one at {FORMAT_LEVEL}");
    let mut orders = vec![Order::GatewaysFirst, Order::GatewaysLast, Order::Mixed];
    orders.shuffle(&mut generator(seed, 0));
    let passes = [
        ("the current", &current),
        ("the released", &released),
        ("the current", &current),
    ];
    for ((name, binary), order) in passes.into_iter().zip(orders) {
        println!("switching to {name} binary, order {order:?}");
        upgrade.pass(binary, order).await?;
    }
    upgrade.finalize(level).await?;
    let delay: serde_json::Value = upgrade.cluster.admin(0).get("/v1/deletion-delay")?;
    ensure!(
        delay["delay_ms"] == 0,
        "the upgrade enabled a deletion delay: {delay}"
    );
    if level < FORMAT_LEVEL {
        upgrade.check_downgrade_is_rejected(&released).await?;
    }
    upgrade.check_logs()
}

/// The order in which processes are replaced.
#[derive(Clone, Copy, Debug)]
enum Order {
    GatewaysFirst,
    GatewaysLast,
    /// Fully random.
    Mixed,
}

struct Upgrade {
    cluster: Cluster,
    seed: u64,
    passes: u64,
    /// The expected contents of the bucket after all passes so far.
    history: History,
}

impl Upgrade {
    /// Restarts every process with `binary` while the clients are running, then verifies the cluster.
    async fn pass(&mut self, binary: &Path, order: Order) -> anyhow::Result<()> {
        self.passes += 1;
        let mut clients = Clients::start(&self.cluster, self.seed, self.passes);
        clients.wait_for_operations(OPERATIONS_PER_STEP).await?;
        for (service, index) in self.shuffled_processes(order) {
            let node = self.node(service, index);
            println!("  {}", node.name);
            node.stop().await?;
            node.binary = binary.to_owned();
            node.restart().await?;
            self.cluster.wait_for_leader(0).await?;
            self.cluster.wait_for_vendors(self.cluster.agents.len()).await?;
            clients.wait_for_operations(OPERATIONS_PER_STEP).await?;
        }
        self.check(clients).await
    }

    /// Returns the processes in the order in which they are replaced.
    fn shuffled_processes(&self, order: Order) -> Vec<(Service, usize)> {
        let of = |service, count| (0..count).map(move |index| (service, index));
        let mut shuffled_processes: Vec<_> = of(Service::Metad, self.cluster.metads.len())
            .chain(of(Service::Agent, self.cluster.agents.len()))
            .chain(of(Service::Gateway, self.cluster.gateways.len()))
            .collect();
        shuffled_processes.shuffle(&mut generator(self.seed, self.passes));
        match order {
            Order::GatewaysFirst => {
                shuffled_processes.sort_by_key(|(service, _)| *service != Service::Gateway)
            }
            Order::GatewaysLast => {
                shuffled_processes.sort_by_key(|(service, _)| *service == Service::Gateway)
            }
            Order::Mixed => {}
        }
        shuffled_processes
    }

    fn node(&mut self, service: Service, index: usize) -> &mut Node {
        match service {
            Service::Metad => &mut self.cluster.metads[index],
            Service::Agent => &mut self.cluster.agents[index],
            Service::Gateway => &mut self.cluster.gateways[index],
        }
    }

    /// Waits for the metadata nodes to compare their state digests, stops the clients, and verifies every
    /// write that the cluster has ever acknowledged.
    async fn check(&mut self, mut clients: Clients) -> anyhow::Result<()> {
        self.wait_for_digest_comparison(&mut clients).await?;
        let (history, operations) = clients.finish().await?;
        self.history.merge(history);
        for gateway in 0..self.cluster.gateways.len() {
            let summary = validate::check(&self.cluster.s3(gateway), BUCKET, &mut self.history).await?;
            println!("  after {operations} operations: {summary:?}");
        }
        self.cluster.settle(0).await?;
        self.check_logs()
    }

    /// Waits until all metadata nodes have applied the next entry at which they compute a state digest, and
    /// have compared the digests. Each digest depends on all earlier entries.
    async fn wait_for_digest_comparison(&self, clients: &mut Clients) -> anyhow::Result<()> {
        let from = self.applied_index_range().await?.1;
        let digest_index = (from / DIGEST_INTERVAL_ENTRIES).ceil() * DIGEST_INTERVAL_ENTRIES;
        while self.applied_index_range().await?.0 < digest_index {
            clients.wait_for_operations(1).await?;
        }
        let since = std::time::Instant::now();
        while since.elapsed() < DIGEST_COMPARISON_TIME {
            clients.wait_for_operations(1).await?;
        }
        Ok(())
    }

    /// Returns the lowest and the highest applied log index among the metadata nodes.
    async fn applied_index_range(&self) -> anyhow::Result<(f64, f64)> {
        let (mut lowest, mut highest) = (f64::INFINITY, 0.0_f64);
        for metad in &self.cluster.metads {
            let page = metad.daemon.metrics().await?;
            let index = metrics::sum(&page, "ullage_metad_raft_applied_index", "");
            let index = index.with_context(|| format!("{} does not report its applied index", metad.name))?;
            (lowest, highest) = (lowest.min(index), highest.max(index));
        }
        Ok((lowest, highest))
    }

    fn levels(&self, command: &str) -> anyhow::Result<Levels> {
        let output = self.cluster.admin(0).run(&["--json", "upgrade", command])?;
        serde_json::from_str(&output).with_context(|| format!("parse {output}"))
    }

    /// Returns the format level that a new cluster of the released version reaches automatically.
    async fn released_level(&self) -> anyhow::Result<u32> {
        settle::until(ready_deadline(), async || {
            let levels = self.levels("status")?;
            ensure!(
                levels.format_level >= OLDEST_SERVED_LEVEL,
                "the format level has not been raised yet: {levels:?}"
            );
            Ok(levels.format_level)
        })
        .await
    }

    /// Raises the format level while the clients are running. The level must still be that of the released
    /// version.
    async fn finalize(&mut self, released_level: u32) -> anyhow::Result<()> {
        self.passes += 1;
        let mut clients = Clients::start(&self.cluster, self.seed, self.passes);
        clients.wait_for_operations(OPERATIONS_PER_STEP).await?;
        settle::until(ready_deadline(), async || {
            let levels = self.levels("status")?;
            let known = levels.format_level == released_level && levels.known_by_all == FORMAT_LEVEL;
            ensure!(
                known,
                "not every node has reported its maximum format level: {levels:?}"
            );
            Ok(())
        })
        .await?;
        let levels = self.levels("finalize")?;
        println!("finalized: {levels:?}");
        ensure!(
            levels.format_level == FORMAT_LEVEL,
            "the format level was not raised: {levels:?}"
        );
        clients.wait_for_operations(OPERATIONS_PER_STEP).await?;
        self.check(clients).await
    }

    /// A metadata node of the released version must reject a finalized data directory without modifying it.
    async fn check_downgrade_is_rejected(&mut self, released: &Path) -> anyhow::Result<()> {
        let index = self.cluster.wait_for_leader(0).await?;
        let metad = &mut self.cluster.metads[index];
        metad.stop().await?;
        let (before, log_length) = (files(&metad.data())?, metad.daemon.log()?.len());
        let current = std::mem::replace(&mut metad.binary, released.to_owned());
        metad.spawn()?;
        let status = metad.daemon.wait_exit(ready_deadline()).await?;
        let log = metad.daemon.log()?;
        let new_lines = &log[log_length..];
        println!("the released node exited with {status}: {}", new_lines.trim());
        ensure!(
            !status.success(),
            "the released node exited successfully despite the newer format"
        );
        ensure!(
            new_lines.contains("format"),
            "the released node did not log why it exited: {new_lines}"
        );
        let after = files(&metad.data())?;
        ensure!(
            before == after,
            "the released node modified the data directory that it rejected"
        );
        metad.binary = current;
        metad.restart().await?;
        self.cluster.wait_for_leader(0).await?;
        validate::check(&self.cluster.s3(0), BUCKET, &mut self.history).await?;
        self.cluster.settle(1).await
    }

    /// Checks that no replica was quarantined and that no log contains an ERROR line.
    fn check_logs(&mut self) -> anyhow::Result<()> {
        let mut problems = Vec::new();
        for node in self.cluster.nodes_mut() {
            if node.data().join("quarantine").exists() {
                problems.push(format!("{} is quarantined", node.name));
            }
            let log = node.daemon.log()?;
            let errors = log
                .lines()
                .filter(|line| line.contains(" ERROR ") && !line.contains(EXPECTED_SHUTDOWN_ERROR));
            problems.extend(errors.map(|line| format!("{}: {line}", node.name)));
        }
        if !problems.is_empty() {
            bail!("{}", problems.join("\n"));
        }
        Ok(())
    }
}

/// Returns the contents of every file under a directory.
fn files(directory: &Path) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut paths = Vec::new();
    visit_files(directory, &mut |path| paths.push(path.to_owned()));
    // An agent leaves its listing socket behind.
    paths.retain(|path| path.is_file());
    let read = |path: PathBuf| {
        let bytes = std::fs::read(&path).with_context(|| format!("read {}", path.display()))?;
        Ok((path, bytes))
    };
    paths.into_iter().map(read).collect()
}
