//! Tests for the reads of a restore's preview, and for the read-only agents of the node that runs it.

use crate::host;
use crate::support::cluster::{self, Cluster, RunningService, until};
use crate::support::{
    self, CLUSTER, FakeMetad, SESSION, check_copy, copy, generate_chunk, header, issuer, parts, put_ok,
    segments, sign_token, write_token_body,
};
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::BTreeMap;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Instant;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::ids::{ClusterId, Digest, LeaseId, VendorId};
use ullage_protocol::chunk::{
    AccessToken, AccessTokenBody, ChunkRejection, HopReport, ReadRequest, TokenAction,
};
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::outbound::GatewayPorts;
use ullage_protocol::restore::PreviewAccess;
use ullage_protocol::vendor_backup::{BackupOrder, BackupPollReply};
use ullage_vendor_agent::{Agent, Config, DeviceConfig, DownloadTotals};

/// One frame.
const PLAINTEXT: u64 = 20_000;

fn access(key: &SigningKey) -> PreviewAccess {
    PreviewAccess {
        cluster: CLUSTER,
        issuer: key.public_key(),
        cluster_time: ClusterTime(1_000_000),
        metad: Vec::new(),
        gateways: GatewayPorts::default(),
    }
}

/// Replaces the leader with a preview, and waits until the agent has handled its response.
async fn start_preview(metad: &FakeMetad, access: PreviewAccess) {
    let polls = metad.with(|state| {
        state.unavailable = true;
        state.preview = Some(access);
        state.backup_polls
    });
    metad
        .until("the agent has polled the preview twice", |state| {
            state.backup_polls >= polls + 2
        })
        .await;
}

fn read_token(cluster: ClusterId, key: &SigningKey) -> AccessToken {
    let body = AccessTokenBody {
        cluster,
        action: TokenAction::Read,
        ..write_token_body(VendorId(1), LeaseId(1))
    };
    sign_token(&body, key)
}

async fn read(agent: &Agent, access_token: AccessToken) -> Result<Vec<u8>, ChunkRejection> {
    let request = ReadRequest {
        session: SESSION,
        access_token,
        copy: copy(1, 1),
        first_frame: 0,
        frames: 1,
        request_id: 2,
    };
    let parts: Vec<bytes::Bytes> = agent.read(request).await?.try_collect().await?;
    Ok(parts.concat())
}

/// Returns the modification time and the content of everything in `path`. A directory's time also reveals a temporary file.
fn snapshot(path: &Path) -> BTreeMap<PathBuf, (i64, i64, Option<Digest>)> {
    let metadata = path.metadata().unwrap();
    let content = metadata
        .is_file()
        .then(|| Digest::of(&std::fs::read(path).unwrap()));
    let mut all = BTreeMap::from([(
        path.to_owned(),
        (metadata.mtime(), metadata.mtime_nsec(), content),
    )]);
    if metadata.is_dir() {
        for entry in std::fs::read_dir(path).unwrap() {
            all.extend(snapshot(&entry.unwrap().path()));
        }
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_only_the_reads_of_a_preview_until_the_original_returns() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = support::start(dir.path(), 1, &metad).await;
    let agent = &running.agent;
    let vendor = VendorId(1);
    put_ok(agent, copy(1, 1), PLAINTEXT, 1).await;
    // The preview's tokens are from an earlier epoch, and have expired on the original's clock.
    metad.with(|state| {
        state.referenced.insert(copy(1, 1));
        state.epoch = 3;
        state.time = 3_000_000;
    });
    metad.exchange(agent).await;

    let key = SigningKey::from_seed(&[4; 32]);
    let write = write_token_body(vendor, LeaseId(1));
    let body = AccessTokenBody {
        action: TokenAction::Read,
        ..write.clone()
    };
    let token = sign_token(&body, &key);
    start_preview(&metad, access(&key)).await;
    assert_eq!(
        read(agent, token.clone()).await.unwrap(),
        generate_chunk(PLAINTEXT, 1001)
    );

    let expired = AccessTokenBody {
        deadline: ClusterTime(999_999),
        ..body
    };
    for body in [&expired, &write] {
        let result = read(agent, sign_token(body, &key)).await;
        assert!(matches!(result, Err(ChunkRejection::AccessToken(_))), "{body:?}");
    }
    let mut header = header(vendor, copy(1, 2), PLAINTEXT, 1);
    header.route[0].access_token = sign_token(&write, &key);
    let reports = agent
        .put_chunk(header, parts(&generate_chunk(PLAINTEXT, 2), 100_000))
        .await;
    let reports: Vec<HopReport> = reports.collect().await;
    let [HopReport::Failed { refusal, .. }] = reports.as_slice() else {
        panic!("{reports:?}");
    };
    assert!(refusal.to_string().contains("issuer is unknown"), "{refusal}");

    metad.with(|state| state.unavailable = false);
    metad.exchange(agent).await;
    let result = read(agent, token).await;
    assert!(matches!(result, Err(ChunkRejection::AccessToken(_))));
    assert!(agent.is_ready());
    running.stop().await;
    let totals = DownloadTotals::read(&dir.path().join("agent")).unwrap();
    assert_eq!(totals, DownloadTotals::default());
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_the_preview_of_another_cluster() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = support::start(dir.path(), 1, &metad).await;
    put_ok(&running.agent, copy(1, 1), PLAINTEXT, 1).await;

    let key = SigningKey::from_seed(&[4; 32]);
    let cluster = ClusterId(CLUSTER.0 + 1);
    start_preview(
        &metad,
        PreviewAccess {
            cluster,
            ..access(&key)
        },
    )
    .await;
    let result = read(&running.agent, read_token(cluster, &key)).await;
    assert!(matches!(result, Err(ChunkRejection::AccessToken(_))));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keeps_serving_a_preview_that_sends_only_orders() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = support::start(dir.path(), 1, &metad).await;
    put_ok(&running.agent, copy(1, 1), PLAINTEXT, 1).await;
    let key = SigningKey::from_seed(&[4; 32]);
    start_preview(&metad, access(&key)).await;

    metad.with(|state| {
        state.preview = None;
        state.backup.should_poll = true;
    });
    let mut first_outcome: Option<Instant> = None;
    while first_outcome.is_none_or(|at| at.elapsed() <= PreviewAccess::TTL) {
        metad.with(|state| {
            state.backup_result = None;
            state.backup_order = Some(BackupPollReply::Order {
                id: state.backup_polls,
                leader: None,
                order: BackupOrder::FindCopies(Vec::new()),
            });
        });
        metad
            .until("the order has an outcome", |state| state.backup_result.is_some())
            .await;
        first_outcome.get_or_insert_with(Instant::now);
    }
    let bytes = read(&running.agent, read_token(CLUSTER, &key)).await;
    assert_eq!(bytes.unwrap(), generate_chunk(PLAINTEXT, 1001));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_disk_serves_a_preview_without_registering_or_changing_a_file() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let host = host::bind(&cluster).await;
    let original = host::start(&host, &host::disk(&cluster, "lost", "a")).await;
    let metad = cluster.registry.metad(original.vendor());
    put_ok(original.service.agent(), copy(1, 1), PLAINTEXT, 1).await;
    original.shutdown().await;

    // The data directory is new, and an ordinary start would repair each of these files.
    let config = host::disk(&cluster, "spare", "a");
    let device = config.device[0].path.clone();
    let newest = segments(&device).pop().unwrap();
    let segment = std::fs::File::options().write(true).open(newest).unwrap();
    segment.write_all_at(b"torn", 100_000).unwrap();
    std::fs::write(device.join("segments/left.tmp"), "left").unwrap();
    std::fs::write(device.join("ullage-device"), "damaged").unwrap();
    for name in ["ullage-lock", "ullage-reserve", "ullage-vendor-key-copy"] {
        std::fs::remove_file(device.join(name)).unwrap();
    }
    let before = snapshot(&device);
    metad.with(|state| state.preview = Some(access(&issuer())));

    let read_only = Config {
        is_read_only: true,
        metad: cluster.registry.metad_addresses(),
        ..config.clone()
    };
    let stop = CancellationToken::new();
    let service = host.start(read_only, None, stop.clone()).await.unwrap();
    let running = RunningService { service, stop };
    until("the agent serves the preview", || {
        running.service.agent().can_serve()
    })
    .await;
    let bytes = cluster::read(&cluster.client, &running, copy(1, 1), 1).await;
    assert_eq!(bytes.unwrap(), generate_chunk(PLAINTEXT, 1001));
    assert_eq!(running.service.agent().cluster(), None);
    running.shutdown().await;
    assert_eq!(snapshot(&device), before);

    // The start after the acceptance keeps the index.
    let sentinel = config.data.join("index/sentinel");
    std::fs::write(&sentinel, "").unwrap();
    metad.with(|state| state.preview = None);
    let accepted = host::start(&host, &config).await;
    assert!(sentinel.exists());
    check_copy(accepted.service.agent(), copy(1, 1), PLAINTEXT).await;
    accepted.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn start_after_a_preview_creates_no_device_in_place_of_an_unmounted_one() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::new(dir.path(), 1).await;
    let mut config = cluster.config_with_token("v1");
    let second = dir.path().join("second");
    config.device.push(DeviceConfig {
        path: second.clone(),
        ..config.device[0].clone()
    });
    cluster.start(config.clone()).await.shutdown().await;
    config.data = dir.path().join("replaced");
    let unmounted = dir.path().join("unmounted");
    std::fs::rename(&second, &unmounted).unwrap();

    let read_only = Config {
        is_read_only: true,
        metad: cluster.registry.metad_addresses(),
        device: config.device[..1].to_vec(),
        ..config.clone()
    };
    Cluster::try_start(read_only).await.unwrap().shutdown().await;
    let error = Cluster::try_start(config.clone()).await.err().unwrap();
    assert!(error.to_string().contains("mount it"), "{error}");
    assert!(!second.exists());

    std::fs::rename(&unmounted, &second).unwrap();
    cluster.start(config).await.shutdown().await;
}
