//! What Prometheus is told by a cluster of processes: each metric that the alert rules and the manual name, with the right
//! value, and none that the manual does not name.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::{Cluster, Node, Plan};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::{Body, http_get};
use ullage_integration::metrics::sum;
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::Standalone;
use ullage_integration::{seed, settle};

const BUCKET: &str = "cellar";
const MIB: u64 = 1 << 20;
const SERVICES: [&str; 3] = ["metad", "gateway", "agent"];

fn document(path: &str) -> anyhow::Result<String> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(path);
    std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))
}

/// All words in `text` that are names of metrics.
fn names(text: &str) -> BTreeSet<String> {
    text.split(|letter: char| !(letter.is_ascii_alphanumeric() || letter == '_'))
        .filter(|word| (word.starts_with("ullage_") || word.starts_with("process_")) && !word.ends_with('_'))
        .map(str::to_owned)
        .collect()
}

/// The metrics of the manual; `<service>` stands for each service in turn.
fn documented() -> anyhow::Result<BTreeSet<String>> {
    let manual = document("reference/metrics.md")?;
    let services = SERVICES.iter().chain(&["standalone"]);
    Ok(services
        .flat_map(|service| names(&manual.replace("<service>", service)))
        .collect())
}

/// The metrics that the alert rules and the dashboards ask a cluster for.
fn asked_for() -> anyhow::Result<BTreeSet<String>> {
    let mut asked = names(&document("monitoring/alerts.yaml")?);
    ensure!(asked.len() > 20, "the rules name {asked:?} only");
    for board in ["overview", "safety", "s3", "metadata", "vendors"] {
        asked.extend(names(&document(&format!(
            "monitoring/dashboards/ullage-{board}.json"
        ))?));
    }
    // Shown by a standalone store; after a first scrub; after a first backup.
    let later = [
        "ullage_metad_scrub_age_seconds",
        "ullage_metad_backup_timestamp_seconds",
    ];
    let elsewhere = |name: &String| name.starts_with("ullage_standalone_") || later.contains(&name.as_str());
    asked.retain(|name| !elsewhere(name));
    Ok(asked)
}

/// The metrics that a page shows.
fn shown(page: &str) -> BTreeSet<String> {
    page.lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next())
        .map(str::to_owned)
        .collect()
}

/// Stores and reads something, goes away while it reads, and is refused something.
async fn use_it(s3: &S3) -> anyhow::Result<()> {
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
    let stranger = Credentials {
        secret_key: "not the one".to_owned(),
        ..s3.credentials().clone()
    };
    let stranger = S3::new(s3.address(), stranger);
    let refused = stranger.send(&Request::list_buckets(), Body::Empty).await?;
    refused.expect(403)?;
    Ok(())
}

async fn pages(nodes: &[Node]) -> anyhow::Result<Vec<String>> {
    let mut pages = Vec::new();
    for node in nodes {
        pages.push(node.daemon.metrics().await?);
    }
    Ok(pages)
}

/// Requires the value of a metric; of several series, their sum.
fn is(page: &str, metric: &str, labels: &str, value: f64) -> anyhow::Result<()> {
    let found = sum(page, metric, labels);
    ensure!(
        found == Some(value),
        "{metric}{{{labels}}} is {found:?}, not {value}"
    );
    Ok(())
}

fn check_process(page: &str, service: &str) -> anyhow::Result<()> {
    let named = |name: &str| format!("ullage_{service}_{name}");
    let version = format!("version=\"{}\"", env!("CARGO_PKG_VERSION"));
    is(page, &named("build_info"), &version, 1.0)?;
    is(page, &named("log_errors_total"), "", 0.0)?;
    let memory = sum(page, "process_resident_memory_bytes", "").unwrap_or(0.0);
    ensure!(memory > MIB as f64, "{memory} bytes of memory");
    Ok(())
}

fn check_gateway(page: &str) -> anyhow::Result<()> {
    is(page, "ullage_gateway_refusals_total", "reason=\"signature\"", 1.0)?;
    is(page, "ullage_gateway_refusals_total", "reason=\"no_room\"", 0.0)?;
    is(page, "ullage_gateway_requests_cancelled_total", "", 1.0)?;
    // Two objects were read to their ends, the third was not.
    is(page, "ullage_gateway_get_last_byte_seconds_count", "", 2.0)?;
    is(
        page,
        "ullage_gateway_memory_max_bytes",
        "way=\"upload\"",
        (256 * MIB) as f64,
    )?;
    is(page, "ullage_gateway_connections_max", "listener=\"s3\"", 8192.0)
}

/// The page of buckets, which any gateway has.
async fn check_buckets(gateway: SocketAddr) -> anyhow::Result<String> {
    let (status, page) = http_get(gateway, "/metrics/buckets").await?;
    ensure!(status == 200, "{status}: {page}");
    let of = |label: &str| format!("bucket=\"{BUCKET}\",{label}");
    let bytes = (100 + 40 * MIB) as f64;
    is(
        &page,
        "ullage_gateway_bucket_bytes",
        &of("of=\"versions\""),
        bytes,
    )?;
    is(&page, "ullage_gateway_bucket_items", &of("kind=\"objects\""), 2.0)?;
    is(&page, "ullage_gateway_bucket_quota_versions", "", 7.0)?;
    is(&page, "ullage_gateway_buckets_left_out", "", 0.0)?;
    ensure!(
        sum(&page, "ullage_gateway_bucket_quota_bytes", "").is_none(),
        "{page}"
    );
    Ok(page)
}

fn check_metads(pages: &[String]) -> anyhow::Result<()> {
    let leads = |page: &&String| sum(page, "ullage_metad_leads", "") == Some(1.0);
    let leader = pages.iter().find(leads).context("nobody leads")?;
    is(leader, "ullage_metad_raft_spare_voters", "", 1.0)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
    for page in pages {
        is(page, "ullage_metad_raft_has_leader", "", 1.0)?;
        for database in ["log", "state"] {
            let stalls = sum(
                page,
                "ullage_metad_write_stalls_total",
                &format!("database=\"{database}\""),
            );
            ensure!(
                stalls.is_some(),
                "how often writes to the {database} were held up is not shown"
            );
        }
        is(page, "ullage_metad_vendor_info", "", 4.0)?;
        is(page, "ullage_metad_vendor_state", "state=\"healthy\"", 4.0)?;
        is(page, "ullage_metad_vendor_state", "state=\"dead\"", 0.0)?;
        let value = |metric, labels| sum(page, metric, labels).with_context(|| format!("no {metric}"));
        let fits = value("ullage_metad_class_free_bytes", "class=\"STANDARD\"")?;
        let free = value("ullage_metad_room_bytes", "state=\"free\"")?;
        ensure!(
            fits < free / 2.0 && fits > free / 2.5,
            "{fits} bytes fit with two copies into {free}"
        );
        let room = value("ullage_metad_repair_room_bytes", "")?;
        ensure!(room > 0.0 && room < free, "{room} of {free} free for repairs");
        let (disk, disk_free) = (
            value("ullage_metad_disk_capacity_bytes", "")?,
            value("ullage_metad_disk_free_bytes", "")?,
        );
        ensure!(disk_free < disk, "{disk_free} of {disk} free");
        let ends = value(
            "ullage_metad_certificate_expiry_timestamp_seconds",
            "use=\"cluster\"",
        )?;
        ensure!(ends > now + 7.0 * 86400.0, "the certificate ends at {ends}");
    }
    let heard = sum(leader, "ullage_metad_vendor_heard_timestamp_seconds", "").context("nobody was heard")?;
    ensure!(
        (heard / 4.0 - now).abs() < 10.0,
        "heard at {}, now is {now}",
        heard / 4.0
    );
    let calls = sum(leader, "ullage_metad_call_duration_seconds_count", "heartbeat").unwrap_or(0.0);
    ensure!(calls > 0.0, "no heartbeat was timed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_metric_is_in_the_manual_and_those_of_alerts_and_dashboards_are_shown() -> anyhow::Result<()> {
    let cluster = Cluster::start(Plan {
        gateway_settings: "metrics_buckets = true\n".to_owned(),
        ..Plan::default()
    });
    let cluster = cluster.await?;
    cluster.wait_for_vendors(4).await?;
    use_it(&cluster.s3(0)).await?;
    cluster
        .admin(0)
        .run(&["bucket", "quota", BUCKET, "--objects", "7"])?;
    // Some figures follow a moment later.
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
            is(page, "ullage_agent_device_state", "state=\"healthy\"", 2.0)?;
            is(page, "ullage_agent_device_state", "state=\"gone\"", 0.0)?;
            is(page, "ullage_agent_device_info", "class=\"ssd\"", 2.0)?;
            is(page, "ullage_agent_device_errors_total", "", 0.0)?;
        }
        let buckets = check_buckets(cluster.admin_address(1)).await?;
        let all = [metads, gateways, agents, vec![buckets]].concat().concat();
        let unnamed: Vec<String> = shown(&all).difference(&documented()?).cloned().collect();
        ensure!(
            unnamed.is_empty(),
            "docs/reference/metrics.md does not name {unnamed:?}"
        );
        let missing: Vec<String> = asked_for()?.difference(&names(&all)).cloned().collect();
        ensure!(missing.is_empty(), "no page shows {missing:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_lost_shows_and_clears() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_default().await?;
    let device = cluster.devices(0).into_iter().next().context("no device")?;
    let away = device.with_extension("away");
    std::fs::rename(&device, &away)?;
    let leader = cluster.wait_for_leader(0).await?;
    let follower = (leader + 1) % cluster.metads.len();
    cluster.metads[follower].kill()?;
    for (spare, gone) in [(0.0, 1.0), (1.0, 0.0)] {
        settle::until(settle::deadline(), async || {
            let page = cluster.agents[0].daemon.metrics().await?;
            is(&page, "ullage_agent_device_state", "state=\"gone\"", gone)?;
            is(&page, "ullage_agent_device_state", "", 2.0)?;
            let mut seen = Vec::new();
            for node in cluster.metads.iter().filter(|node| node.daemon.is_started()) {
                seen.extend(sum(
                    &node.daemon.metrics().await?,
                    "ullage_metad_raft_spare_voters",
                    "",
                ));
            }
            ensure!(seen == [spare], "{seen:?} voters to spare, not {spare}");
            Ok(())
        })
        .await?;
        if gone > 0.0 {
            std::fs::rename(&away, &device)?;
            cluster.metads[follower].restart().await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_store_has_the_metrics_of_all_services() -> anyhow::Result<()> {
    let standalone = Standalone::start_default().await?;
    use_it(&standalone.s3()?).await?;
    settle::until(settle::deadline(), async || {
        let page = standalone.metrics().await?;
        check_process(&page, "standalone")?;
        check_gateway(&page)?;
        let unnamed: Vec<String> = shown(&page).difference(&documented()?).cloned().collect();
        ensure!(
            unnamed.is_empty(),
            "docs/reference/metrics.md does not name {unnamed:?}"
        );
        Ok(())
    })
    .await
}
