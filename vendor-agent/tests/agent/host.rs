//! Tests for the agents of several disks behind one port, and for disks that move between machines.

use crate::network::get;
use crate::support::cluster::{Cluster, RunningService, environment, header_with_route, put, read, until};
use crate::support::{check_copy, copy, copy_tree, generate_chunk, put_ok};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;
use ullage_model::ids::CopyId;
use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::metad::EmptyMessage;
use ullage_protocol::probe::{Probe, ProbeCookie};
use ullage_protocol::routes;
use ullage_transport::client::{CallError, Target};
use ullage_transport::identity::{Expect, Identity};
use ullage_transport::network::{Network as _, TokioNetwork};
use ullage_vendor_agent::{AgentError, Config, DeviceFailure, Disk, Host};

const PLAINTEXT: u64 = 20_000;
const DEADLINE: Duration = Duration::from_secs(60);

pub async fn bind(cluster: &Cluster) -> Host {
    Host::bind(cluster.config("host"), environment()).await.unwrap()
}

/// Returns the settings of `disk` in `machine`. Each machine has its own data directory for the disk.
pub fn disk(cluster: &Cluster, machine: &str, disk: &str) -> Config {
    Config {
        disk: Some(Disk {
            machine: machine.to_owned(),
            path: format!("/{disk}"),
        }),
        device: cluster.config(disk).device,
        ..cluster.config_with_token(&format!("{machine}-{disk}"))
    }
}

pub async fn start(host: &Host, config: &Config) -> RunningService {
    let stop = CancellationToken::new();
    let service = host.start(config.clone(), None, stop.clone()).await.unwrap();
    until("the agent is ready", || service.agent().is_ready()).await;
    RunningService { service, stop }
}

async fn start_error(host: &Host, config: &Config) -> AgentError {
    host.start(config.clone(), None, CancellationToken::new())
        .await
        .err()
        .unwrap()
}

async fn cookie(cluster: &Cluster, target: &Target) -> Result<ProbeCookie, CallError<ChunkRejection>> {
    cluster
        .client
        .call(target, routes::PROBE_COOKIE, &EmptyMessage, DEADLINE)
        .await
}

fn open_files(directory: &Path) -> Vec<PathBuf> {
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap();
    let files = descriptors.filter_map(|entry| std::fs::read_link(entry.unwrap().path()).ok());
    files.filter(|file| file.starts_with(directory)).collect()
}

async fn check_copies(running: &RunningService, expected: &[CopyId]) {
    let agent = running.service.agent();
    let listed = agent.list_copies(None, 10).await.unwrap();
    assert_eq!(listed.iter().map(|it| it.copy).collect::<Vec<_>>(), expected);
    for copy in expected {
        check_copy(agent, *copy, PLAINTEXT).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn agents_share_the_ports_and_stop_and_restart_independently() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let host = bind(&cluster).await;
    let config = disk(&cluster, "m", "a");
    let first = start(&host, &config).await;
    let second = start(&host, &disk(&cluster, "m", "b")).await;
    let main = start(&host, &cluster.config_with_token("main")).await;
    let admin = main.service.admin_address();
    let address = main.service.address();
    let all = [first, second, main];

    // Only a call within the process can reach the second hop.
    cluster.registry.move_vendor(all[1].vendor(), String::new());
    cluster.wait_for_directory(&all).await;
    let bytes = generate_chunk(PLAINTEXT, 1);
    let header = header_with_route(copy(1, 1), PLAINTEXT, &all.each_ref().map(RunningService::vendor));
    put(&cluster.client, &all[0].target(), &header, &bytes).await;
    for running in &all {
        assert_eq!(running.service.address(), address);
        assert_eq!(
            read(&cluster.client, running, copy(1, 1), 1).await.unwrap(),
            bytes
        );
    }
    let [first, second, main] = all;
    let metrics = get(admin, "/metrics").await;
    for labels in ["", r#"{disk="/a",machine="m"}"#, r#"{disk="/b",machine="m"}"#] {
        assert!(
            metrics.contains(&format!("ullage_agent_chunks_stored_total{labels} 1\n")),
            "{metrics}"
        );
    }

    // Like a released gateway, this client sends no server name.
    let unnamed = Target {
        expect: Expect::AnyGateway,
        ..first.target()
    };
    let error = cookie(&cluster, &unnamed).await.unwrap_err().to_string();
    assert!(
        error.contains(&Identity::Vendor(main.vendor()).to_string()),
        "{error}"
    );
    main.shutdown().await;

    let target = first.target();
    let cookies = [
        cookie(&cluster, &target).await.unwrap(),
        cookie(&cluster, &second.target()).await.unwrap(),
    ];
    assert!(!open_files(&config.device[0].path).is_empty());
    first.shutdown().await;
    until("the device is closed", || {
        open_files(&config.device[0].path).is_empty()
    })
    .await;
    assert!(open_files(&config.data).is_empty());
    assert!(cookie(&cluster, &target).await.is_err());
    assert!(!get(admin, "/metrics").await.contains(r#"disk="/a""#));
    let socket = TokioNetwork.datagrams("127.0.0.1:0").await.unwrap();
    for (nonce, cookie) in (0..).zip(cookies) {
        let probe = Probe {
            reply: false,
            ttl_left: 0,
            nonce,
            cookie,
        };
        socket.send(&probe.encode(), address).await.unwrap();
    }
    let mut reply = [0; 100];
    let received = tokio::time::timeout(DEADLINE, socket.receive(&mut reply)).await;
    let reply = Probe::decode(&reply[..received.unwrap().unwrap().bytes]).unwrap();
    assert_eq!(reply.nonce, 1, "the stopped vendor's probe got a reply");

    let first = start(&host, &config).await;
    assert_eq!(read(&cluster.client, &first, copy(1, 1), 1).await.unwrap(), bytes);
    assert_eq!(first.service.agent().error_count(), 0);
    for segment in crate::support::segments(&config.device[0].path) {
        std::fs::write(segment, [0; 30_000]).unwrap();
    }
    assert!(read(&cluster.client, &first, copy(1, 1), 1).await.is_err());
    assert_eq!(first.service.agent().error_count(), 1);

    for (running, name, status) in [(&first, "a", "HTTP/1.1 200"), (&second, "b", "HTTP/1.1 503")] {
        let agent = running.service.agent();
        assert_eq!(agent.device_failure(), None);
        std::fs::rename(&cluster.config(name).device[0].path, dir.path().join(name)).unwrap();
        until("the device is gone", || {
            matches!(agent.device_failure(), Some(DeviceFailure::Gone(_)))
        })
        .await;
        assert!(get(admin, "/health/ready").await.starts_with(status));
    }
    first.shutdown().await;
    second.shutdown().await;
    until("all files are closed", || open_files(dir.path()).is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_keeps_its_vendor_and_copies_with_a_missing_or_stale_data_directory() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let host = bind(&cluster).await;
    let home = disk(&cluster, "home", "a");
    let device = &home.device[0].path;
    let copies = [copy(1, 1), copy(1, 2), copy(1, 3)];
    let running = start(&host, &home).await;
    let vendor = running.vendor();
    put_ok(running.service.agent(), copies[0], PLAINTEXT, 1).await;
    running.shutdown().await;

    // Neither a missing disk nor a restart costs the index.
    let sentinel = home.data.join("index/sentinel");
    std::fs::write(&sentinel, "").unwrap();
    let image = dir.path().join("image");
    std::fs::rename(device, &image).unwrap();
    assert!(start_error(&host, &home).await.is_storage_failure());
    assert!(!device.exists());
    copy_tree(&image, device);
    let running = start(&host, &home).await;
    put_ok(running.service.agent(), copies[1], PLAINTEXT, 1).await;
    running.shutdown().await;
    assert!(sentinel.exists());

    let running = start(&host, &disk(&cluster, "away", "a")).await;
    assert_eq!(running.vendor(), vendor);
    check_copies(&running, &copies[..2]).await;
    put_ok(running.service.agent(), copies[2], PLAINTEXT, 1).await;
    running.shutdown().await;

    let running = start(&host, &home).await;
    assert!(!sentinel.exists());
    check_copies(&running, &copies).await;
    running.shutdown().await;

    std::fs::remove_dir_all(device).unwrap();
    std::fs::rename(&image, device).unwrap();
    let running = start(&host, &home).await;
    check_copies(&running, &copies[..1]).await;
    running.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_or_hung_start_releases_its_files_and_blocks_no_other_agent() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let host = bind(&cluster).await;
    let uninvited = disk(&cluster, "m", "a");
    cluster.registry.invited.lock().clear();
    assert!(matches!(
        start_error(&host, &uninvited).await,
        AgentError::Enrol(_)
    ));
    assert!(open_files(dir.path()).is_empty());

    // Reading a pipe blocks while `statvfs` succeeds, as on a local file system whose disk is stuck.
    let config = disk(&cluster, "m", "a");
    let pipe = config.device[0].path.join("ullage-generation");
    rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RWXU).unwrap();
    let writer = std::fs::File::options()
        .read(true)
        .write(true)
        .open(&pipe)
        .unwrap();
    let stop = CancellationToken::new();
    let starting = tokio::spawn(host.start(config.clone(), None, stop.clone()));
    until("the agent reads the pipe", || open_files(&pipe).len() == 2).await;
    stop.cancel();
    let other = start(&host, &disk(&cluster, "m", "b")).await;
    assert!(
        get(other.service.admin_address(), "/metrics")
            .await
            .contains(r#"disk="/b""#)
    );
    other.shutdown().await;
    assert!(matches!(starting.await.unwrap(), Err(AgentError::Stopped)));
    assert!(open_files(&config.data).is_empty());
    assert!(matches!(
        start_error(&host, &config).await,
        AgentError::Unresponsive(_)
    ));

    // A replacement at the same path does not wait for the hung call.
    std::fs::remove_dir_all(&config.device[0].path).unwrap();
    let replacement = Config {
        data: dir.path().join("replacement"),
        ..config
    };
    start(&host, &replacement).await.shutdown().await;
    drop(writer);
}
