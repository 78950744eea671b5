//! Tests the metrics that a real cluster exports to Prometheus. Every metric that the alert rules and the
//! manual mention must have the right value, and every exported metric must be in the manual.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use ullage_integration::clients::repository;
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::http1::{Body, http_get};
use ullage_integration::metrics::sum;
use ullage_integration::nodes::{ADMIN_PORT, NODE_PORT};
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::Standalone;
use ullage_integration::{seed, settle};

const BUCKET: &str = "cellar";
const MIB: u64 = 1 << 20;
const SERVICES: [&str; 3] = ["metad", "gateway", "agent"];

fn document(path: &str) -> anyhow::Result<String> {
    let file = repository().join("docs").join(path);
    std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))
}

/// Returns all metric names that occur in `text`.
fn names(text: &str) -> BTreeSet<String> {
    text.split(|letter: char| !(letter.is_ascii_alphanumeric() || letter == '_'))
        .filter(|word| (word.starts_with("ullage_") || word.starts_with("process_")) && !word.ends_with('_'))
        .map(str::to_owned)
        .collect()
}

/// Returns the metrics in the manual, with `<service>` expanded to each service.
fn documented() -> anyhow::Result<BTreeSet<String>> {
    let manual = document("reference/metrics.md")?;
    let services = SERVICES.iter().chain(&["standalone"]);
    Ok(services
        .flat_map(|service| names(&manual.replace("<service>", service)))
        .collect())
}

/// Returns the metrics that the alert rules and the dashboards query.
fn queried_metrics() -> anyhow::Result<BTreeSet<String>> {
    let mut queried = names(&document("monitoring/alerts.yaml")?);
    ensure!(queried.len() > 20, "the rules mention only {queried:?}");
    for board in ["overview", "safety", "s3", "metadata", "vendors"] {
        queried.extend(names(&document(&format!(
            "monitoring/dashboards/ullage-{board}.json"
        ))?));
    }
    // Exclude metrics that exist only on a standalone server, after the first scrub, or after the first
    // backup.
    let later = [
        "ullage_metad_scrub_age_seconds",
        "ullage_metad_backup_timestamp_seconds",
        "ullage_metad_backup_lag_seconds",
    ];
    let is_excluded =
        |name: &String| name.starts_with("ullage_standalone_") || later.contains(&name.as_str());
    queried.retain(|name| !is_excluded(name));
    Ok(queried)
}

/// Returns the metrics that a page exports.
fn exported_metrics(page: &str) -> BTreeSet<String> {
    page.lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next())
        .map(str::to_owned)
        .collect()
}

/// Writes and reads objects, disconnects during a read, and sends a request with a bad signature.
async fn generate_activity(s3: &S3) -> anyhow::Result<()> {
    let seed = seed::announce("monitoring");
    s3.create_bucket(BUCKET).await?;
    for length in [100, 40 * MIB] {
        let (key, content) = (length.to_string(), Content::new(seed, "monitored", length));
        s3.put(BUCKET, &key, Body::Content(content)).await?;
        s3.check(BUCKET, &key, content).await?;
    }
    let key = (40 * MIB).to_string();
    let (connection, head) = s3
        .open(&Request::object("GET", BUCKET, &key), Body::Empty)
        .await?;
    ensure!(head.status == 200, "{head:?}");
    drop(connection);
    let bad_client = Credentials {
        secret_key: "not the one".to_owned(),
        ..s3.credentials().clone()
    };
    let bad_client = S3::new(s3.address(), bad_client);
    let rejected = bad_client.send(&Request::list_buckets(), Body::Empty).await?;
    rejected.expect(403)?;
    Ok(())
}

async fn pages(nodes: &[Node]) -> anyhow::Result<Vec<String>> {
    let mut pages = Vec::new();
    for node in nodes {
        pages.push(node.daemon.metrics().await?);
    }
    Ok(pages)
}

/// Checks the value of a metric. If several series match, checks their sum.
fn check_metric(page: &str, metric: &str, labels: &str, value: f64) -> anyhow::Result<()> {
    let found = sum(page, metric, labels);
    ensure!(
        found == Some(value),
        "{metric}{{{labels}}} is {found:?}, expected {value}"
    );
    Ok(())
}

fn check_process(page: &str, service: &str) -> anyhow::Result<()> {
    let metric_name = |name: &str| format!("ullage_{service}_{name}");
    let version = format!("version=\"{}\"", env!("CARGO_PKG_VERSION"));
    check_metric(page, &metric_name("build_info"), &version, 1.0)?;
    check_metric(page, &metric_name("log_errors_total"), "", 0.0)?;
    let memory = sum(page, "process_resident_memory_bytes", "").unwrap_or(0.0);
    ensure!(
        memory > MIB as f64,
        "implausibly low resident memory: {memory} bytes"
    );
    let heap = ["heap_allocated_bytes", "heap_resident_bytes"].map(|name| sum(page, &metric_name(name), ""));
    ensure!(
        Some(100_000.0) < heap[0] && heap[0] < heap[1],
        "implausible heap sizes: {heap:?}"
    );
    Ok(())
}

fn check_gateway(page: &str) -> anyhow::Result<()> {
    check_metric(page, "ullage_gateway_refusals_total", "reason=\"signature\"", 1.0)?;
    check_metric(page, "ullage_gateway_refusals_total", "reason=\"no_room\"", 0.0)?;
    check_metric(page, "ullage_gateway_requests_cancelled_total", "", 1.0)?;
    // Two objects were read completely. The third read was aborted.
    check_metric(page, "ullage_gateway_get_last_byte_seconds_count", "", 2.0)?;
    check_metric(
        page,
        "ullage_gateway_memory_max_bytes",
        "way=\"upload\"",
        ullage_transport::resources::client_buffer_bytes(256 * MIB) as f64,
    )?;
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
    let limit = ((files.unwrap_or(u64::MAX) - 256) / 2).min(8192);
    check_metric(
        page,
        "ullage_gateway_connections_max",
        "listener=\"s3\"",
        limit as f64,
    )
}

/// Checks and returns the per-bucket metrics page, which every gateway serves.
async fn check_buckets(gateway: SocketAddr) -> anyhow::Result<String> {
    let (status, page) = http_get(gateway, "/metrics/buckets").await?;
    ensure!(status == 200, "{status}: {page}");
    let of = |label: &str| format!("bucket=\"{BUCKET}\",{label}");
    let bytes = (100 + 40 * MIB) as f64;
    check_metric(
        &page,
        "ullage_gateway_bucket_bytes",
        &of("of=\"versions\""),
        bytes,
    )?;
    check_metric(&page, "ullage_gateway_bucket_items", &of("kind=\"objects\""), 2.0)?;
    check_metric(&page, "ullage_gateway_bucket_quota_versions", "", 7.0)?;
    check_metric(&page, "ullage_gateway_buckets_left_out", "", 0.0)?;
    ensure!(
        sum(&page, "ullage_gateway_bucket_quota_bytes", "").is_none(),
        "{page}"
    );
    Ok(page)
}

fn check_metads(pages: &[String]) -> anyhow::Result<()> {
    let leads = |page: &&String| sum(page, "ullage_metad_leads", "") == Some(1.0);
    let leader = pages.iter().find(leads).context("there is no leader")?;
    check_metric(leader, "ullage_metad_raft_spare_voters", "", 1.0)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
    for page in pages {
        check_metric(page, "ullage_metad_raft_has_leader", "", 1.0)?;
        for database in ["log", "state"] {
            let stalls = sum(
                page,
                "ullage_metad_write_stalls_total",
                &format!("database=\"{database}\""),
            );
            ensure!(
                stalls.is_some(),
                "the write stalls of the {database} database are not exported"
            );
        }
        check_metric(page, "ullage_metad_vendor_info", "", 4.0)?;
        check_metric(page, "ullage_metad_vendor_state", "state=\"healthy\"", 4.0)?;
        check_metric(page, "ullage_metad_vendor_state", "state=\"dead\"", 0.0)?;
        let value =
            |metric, labels| sum(page, metric, labels).with_context(|| format!("{metric} is not exported"));
        let fits = value("ullage_metad_class_free_bytes", "class=\"STANDARD\"")?;
        let free = value("ullage_metad_room_bytes", "state=\"free\"")?;
        ensure!(
            fits < free / 2.0 && fits > free / 2.5,
            "implausible free space for a class with two copies: {fits} of {free} bytes"
        );
        let repair_space = value("ullage_metad_repair_room_bytes", "")?;
        ensure!(
            repair_space > 0.0 && repair_space < free,
            "implausible space for repairs: {repair_space} of {free} free bytes"
        );
        let (disk, disk_free) = (
            value("ullage_metad_disk_capacity_bytes", "")?,
            value("ullage_metad_disk_free_bytes", "")?,
        );
        ensure!(
            disk_free < disk,
            "implausible free disk space: {disk_free} of {disk} bytes"
        );
        let expires_at = value(
            "ullage_metad_certificate_expiry_timestamp_seconds",
            "use=\"cluster\"",
        )?;
        ensure!(
            expires_at > now + 7.0 * 86400.0,
            "the certificate expires too soon, at {expires_at}"
        );
    }
    let last_seen = sum(leader, "ullage_metad_vendor_heard_timestamp_seconds", "")
        .context("no vendor has a last-seen timestamp")?;
    ensure!(
        (last_seen / 4.0 - now).abs() < 10.0,
        "the vendors were last seen at {} on average, but the time is {now}",
        last_seen / 4.0
    );
    let calls = sum(leader, "ullage_metad_call_duration_seconds_count", "heartbeat").unwrap_or(0.0);
    ensure!(calls > 0.0, "no heartbeat duration was recorded");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn exported_metrics_are_documented_and_cover_alerts_and_dashboards() -> anyhow::Result<()> {
    let cluster = Cluster::start(Plan {
        gateway_settings: "metrics_buckets = true\n".to_owned(),
        ..Plan::default()
    });
    let cluster = cluster.await?;
    cluster.wait_for_vendors(4).await?;
    generate_activity(&cluster.s3(0)).await?;
    cluster
        .admin(0)
        .run(&["bucket", "quota", BUCKET, "--objects", "7"])?;
    // Some metrics are updated with a short delay.
    settle::until(settle::deadline(), async || {
        let (metads, agents) = (pages(&cluster.metads).await?, pages(&cluster.agents).await?);
        let gateways = pages(&cluster.gateways).await?;
        check_metads(&metads)?;
        check_gateway(&gateways[0])?;
        for (service, pages) in SERVICES.iter().zip([&metads, &gateways, &agents]) {
            for page in pages {
                check_process(page, service)?;
            }
        }
        for page in &agents {
            check_metric(page, "ullage_agent_device_state", "state=\"healthy\"", 2.0)?;
            check_metric(page, "ullage_agent_device_state", "state=\"gone\"", 0.0)?;
            check_metric(page, "ullage_agent_device_info", "class=\"ssd\"", 2.0)?;
            check_metric(page, "ullage_agent_device_errors_total", "", 0.0)?;
        }
        let buckets = check_buckets(cluster.admin_address(1)).await?;
        let all = [metads, gateways, agents, vec![buckets]].concat().concat();
        let undocumented: Vec<String> = exported_metrics(&all)
            .difference(&documented()?)
            .cloned()
            .collect();
        ensure!(
            undocumented.is_empty(),
            "docs/reference/metrics.md does not document {undocumented:?}"
        );
        let mut missing = &queried_metrics()? - &names(&all);
        // Only a store with disks or friends exports these.
        missing.remove("ullage_disk_info");
        missing.remove("ullage_metad_off_site_stored_bytes");
        ensure!(missing.is_empty(), "no service exports {missing:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_disks_exports_what_its_dashboard_queries() -> anyhow::Result<()> {
    let mut store = DiskStore::plan(1, &[Medium::Directory; 2])?.context("directories need no privileges")?;
    store.start().await?;
    let s3 = store.s3(0);
    let mut ledger = Ledger::create(&s3, seed::announce("monitoring")).await?;
    ledger.put(&s3, MIB).await?;
    let ip = store.machine(0).ip;
    let mut queried = names(&document("monitoring/dashboards/ullage-disks.json")?);
    // It exists only after the first scrub.
    queried.remove("ullage_metad_scrub_age_seconds");
    settle::until(settle::deadline(), async || {
        let (_, page) = http_get((ip, ADMIN_PORT).into(), "/metrics").await?;
        // Rules count this series to count processes.
        check_metric(&page, "ullage_agent_build_info", "", 1.0)?;
        for disk in 0..2 {
            // The dashboard joins the leader's series on `vendor`, and selects the agents' series by these labels.
            let vendor = format!("vendor=\"{}\"", store.vendor(0, disk)?.name);
            check_metric(&page, "ullage_disk_info", &vendor, 1.0)?;
            ensure!(
                sum(&page, "ullage_metad_capacity_bytes", &vendor) > Some(0.0),
                "{vendor} has no capacity"
            );
            let path = format!("disk=\"{}\"", store.path(0, disk).display());
            check_metric(&page, "ullage_agent_device_state", &path, 1.0)?;
        }
        check_metric(&page, "ullage_agent_device_state", "machine=\"node-1\"", 2.0)?;
        let missing = &queried - &names(&page);
        ensure!(missing.is_empty(), "the node does not export {missing:?}");
        let undocumented = &exported_metrics(&page) - &documented()?;
        ensure!(
            undocumented.is_empty(),
            "docs/reference/metrics.md does not document {undocumented:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_serves_all_metrics_on_its_admin_port_and_none_at_its_address() -> anyhow::Result<()> {
    let mut store = DiskStore::plan(1, &[Medium::Directory; 2])?.context("directories need no privileges")?;
    store.start().await?;
    let ip = store.machine(0).ip;
    for port in [NODE_PORT + 1, NODE_PORT + 11] {
        let (status, page) = http_get((ip, port).into(), "/metrics").await?;
        ensure!(
            status == 200 && page.is_empty(),
            "port {port} returned {status}: {page:.300}"
        );
        ensure!(http_get((ip, port).into(), "/health/live").await?.0 == 200);
    }
    let page = store.machine(0).daemon.metrics().await?;
    for service in SERVICES {
        check_metric(&page, &format!("ullage_{service}_build_info"), "", 1.0)?;
    }
    ensure!(sum(&page, "process_start_time_seconds", "").is_some());
    // Prometheus drops a series that a page repeats.
    let mut seen = BTreeSet::new();
    for line in page.lines().filter(|line| !line.starts_with('#')) {
        let (series, _) = line.rsplit_once(' ').context("a sample has no value")?;
        ensure!(seen.insert(series), "{series} is repeated");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_show_loss_and_recovery_of_device_and_voter() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        agents: vec![AgentPlan::default(); 2],
        gateways: 1,
        ..Plan::default()
    })
    .await?;
    let device = cluster.devices(0).into_iter().next().context("no device")?;
    let moved = device.with_extension("away");
    std::fs::rename(&device, &moved)?;
    let leader = cluster.wait_for_leader(0).await?;
    let follower = (leader + 1) % cluster.metads.len();
    cluster.metads[follower].kill()?;
    for (spare, gone) in [(0.0, 1.0), (1.0, 0.0)] {
        settle::until(settle::deadline(), async || {
            let page = cluster.agents[0].daemon.metrics().await?;
            check_metric(&page, "ullage_agent_device_state", "state=\"gone\"", gone)?;
            check_metric(&page, "ullage_agent_device_state", "", 2.0)?;
            let mut seen = Vec::new();
            for node in cluster.metads.iter().filter(|node| node.daemon.is_started()) {
                seen.extend(sum(
                    &node.daemon.metrics().await?,
                    "ullage_metad_raft_spare_voters",
                    "",
                ));
            }
            ensure!(seen == [spare], "spare voters: {seen:?}, expected {spare}");
            Ok(())
        })
        .await?;
        if gone > 0.0 {
            std::fs::rename(&moved, &device)?;
            cluster.metads[follower].restart().await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_exports_metrics_of_all_services() -> anyhow::Result<()> {
    let standalone = Standalone::start_default().await?;
    generate_activity(&standalone.s3()?).await?;
    settle::until(settle::deadline(), async || {
        let page = standalone.metrics().await?;
        check_process(&page, "standalone")?;
        check_gateway(&page)?;
        let undocumented: Vec<String> = exported_metrics(&page)
            .difference(&documented()?)
            .cloned()
            .collect();
        ensure!(
            undocumented.is_empty(),
            "docs/reference/metrics.md does not document {undocumented:?}"
        );
        Ok(())
    })
    .await
}
