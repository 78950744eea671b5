//! Tests `ullage admin backup s3://…`, which uploads one store's metadata to a bucket of another store, in
//! another region and in several parts. Older backups are deleted, and an interrupted backup leaves nothing
//! behind.

use std::net::SocketAddr;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3, elements};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{seed, settle};

use crate::other_stores::proxy::Proxy;

const REGION: &str = "eu-central-1";
const BUCKET: &str = "backups";
/// Contains a character that must be percent-encoded in signatures.
const PREFIX: &str = "env=prod/ullage";
/// The number and length of the inline objects. Together they make the backup three parts long.
const OBJECTS: (usize, u64) = (2700, 4096);
/// Once this many bytes of a backup have been received, its first part is complete.
const FIRST_PART: usize = 6 << 20;
const PART_SIZE: &str = "5MiB";
const BACKUP_TIMEOUT: Duration = Duration::from_secs(120);

/// The store whose metadata is backed up, and the store that receives the backup.
struct Stores {
    source: Standalone,
    target: Standalone,
    s3: S3,
}

impl Stores {
    async fn start() -> anyhow::Result<Self> {
        let source = Standalone::start(Options::single()).await?;
        let target = Standalone::start(Options {
            arguments: ["--region", REGION].map(str::to_owned).to_vec(),
            ..Options::single()
        })
        .await?;
        let s3 = S3::in_region(target.s3_address(), target.credentials()?, REGION);
        s3.create_bucket(BUCKET).await?;
        Ok(Self { source, target, s3 })
    }

    /// Runs a backup through the given addresses, as the manual describes, and returns the command's output.
    /// `relaying` runs concurrently.
    async fn backup(
        &self,
        (admin, s3): (SocketAddr, SocketAddr),
        relaying: impl AsyncFnOnce(Pid) -> anyhow::Result<()>,
    ) -> anyhow::Result<Output> {
        let keys = self.target.credentials()?;
        let mut command = ullage(&[])?;
        command.args(["admin", "--json", "--endpoint", &admin.to_string(), "--data"]);
        command.arg(self.source.data());
        command.args(["backup", &format!("s3://{BUCKET}/{PREFIX}"), "--keep", "2"]);
        command.args(["--part-size", PART_SIZE]);
        command.envs([
            ("AWS_ENDPOINT_URL", format!("http://{s3}")),
            ("AWS_REGION", REGION.to_owned()),
            ("AWS_ACCESS_KEY_ID", keys.access_key),
            ("AWS_SECRET_ACCESS_KEY", keys.secret_key),
        ]);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let child = tokio::process::Command::from(command)
            .kill_on_drop(true)
            .spawn()?;
        let pid = child.id().context("the backup process has already exited")?;
        let pid = Pid::from_raw(pid.try_into()?).context("invalid process ID")?;
        tokio::select! {
            output = tokio::time::timeout(BACKUP_TIMEOUT, child.wait_with_output()) => {
                Ok(output.context("the backup timed out")??)
            }
            ended = relaying(pid) => bail!("the relay exited: {ended:?}"),
        }
    }

    /// Returns the multipart uploads that have been neither completed nor aborted.
    async fn uploads(&self) -> anyhow::Result<Vec<String>> {
        let request = Request::object("GET", BUCKET, "").query(&[("uploads", "")]);
        let listed = self.s3.send(&request, Body::Empty).await?.expect(200)?;
        Ok(elements(&listed.body, "UploadId"))
    }
}

/// Relays traffic between clients and the server at `to`, one connection at a time. When `should_cut` returns
/// true for data from the server, the data is dropped and that connection is closed.
async fn relay(
    listener: &TcpListener,
    to: SocketAddr,
    mut should_cut: impl AsyncFnMut(&[u8]) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    loop {
        let (client, _) = listener.accept().await?;
        let (mut from_client, mut to_client) = client.into_split();
        let (mut from_server, mut to_server) = TcpStream::connect(to).await?.into_split();
        let responses = async {
            let mut buffer = vec![0; 64 << 10];
            loop {
                let read = from_server.read(&mut buffer).await?;
                if read == 0 || should_cut(&buffer[..read]).await? {
                    return anyhow::Ok(());
                }
                to_client.write_all(&buffer[..read]).await?;
            }
        };
        tokio::select! {
            _ = tokio::io::copy(&mut from_client, &mut to_server) => {}
            ended = responses => ended?,
        }
    }
}

async fn fill(source: &Standalone) -> anyhow::Result<()> {
    let seed = seed::announce("backup_to_s3_is_all_or_nothing");
    let s3 = source.s3()?;
    s3.create_bucket("cellar").await?;
    let (count, length) = OBJECTS;
    futures::stream::iter(0..count)
        .map(|number| {
            let s3 = &s3;
            async move {
                let key = number.to_string();
                s3.put("cellar", &key, Body::Content(Content::new(seed, &key, length)))
                    .await
            }
        })
        .buffer_unordered(32)
        .try_for_each(|_| async { Ok(()) })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_to_s3_is_all_or_nothing() -> anyhow::Result<()> {
    let stores = Stores::start().await?;
    let (admin, s3) = (stores.source.admin_address(), stores.target.s3_address());
    fill(&stores.source).await?;

    // After the first part, either the connection to the gateway breaks or the command receives SIGTERM.
    for (ended_by_signal, expected_error) in [
        (false, "the backup download was interrupted"),
        (true, ": interrupted"),
    ] {
        let listener = TcpListener::bind((admin.ip(), 0)).await?;
        let mut relayed_bytes = 0;
        let output = stores
            .backup((listener.local_addr()?, s3), async |pid| {
                relay(&listener, admin, async |piece: &[u8]| {
                    relayed_bytes += piece.len();
                    if relayed_bytes < FIRST_PART {
                        return Ok(false);
                    }
                    settle::until(ready_deadline(), async || {
                        ensure!(!stores.uploads().await?.is_empty(), "no upload yet");
                        Ok(())
                    })
                    .await?;
                    if ended_by_signal {
                        kill_process(pid, Signal::TERM)?;
                        std::future::pending::<()>().await;
                    }
                    Ok(true)
                })
                .await
            })
            .await?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.code() == Some(1) && stderr.contains(expected_error),
            "{output:?}"
        );
        assert_eq!(stores.uploads().await?, [""; 0], "{stderr}");
        assert_eq!(stores.s3.list_keys(BUCKET, "").await?, [""; 0]);
    }

    // Create older backups of this cluster, a backup of another cluster, and an unrelated object.
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("backup");
    let mut command = ullage(&[])?;
    command.args(["admin", "--json", "--endpoint", &admin.to_string(), "--data"]);
    command.arg(stores.source.data()).arg("backup").arg(&file);
    let output = output_within(&mut command, BACKUP_TIMEOUT)?;
    ensure!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout)?;
    let cluster = report["cluster"]
        .as_str()
        .context("the output has no cluster ID")?;
    let older =
        |cluster: &str, year: u32| format!("{PREFIX}/ullage-{cluster}-{year}0101T000000Z.ullage-backup");
    let retained = [
        older(cluster, 2022),
        older(&"0".repeat(32), 2020),
        format!("{PREFIX}/notes"),
    ];
    for key in retained
        .iter()
        .chain(&[older(cluster, 2020), older(cluster, 2021)])
    {
        stores.s3.put(BUCKET, key, Body::Bytes(b"old")).await?;
    }

    // The backup succeeds even if the response to CompleteMultipartUpload is lost once.
    let listener = TcpListener::bind((s3.ip(), 0)).await?;
    let mut is_lost = false;
    let output = stores
        .backup((admin, listener.local_addr()?), async |_| {
            relay(&listener, s3, async |piece: &[u8]| {
                let is_result = String::from_utf8_lossy(piece).contains("</CompleteMultipartUploadResult>");
                let should_cut = is_result && !is_lost;
                is_lost |= is_result;
                Ok(should_cut)
            })
            .await
        })
        .await?;
    ensure!(output.status.success() && is_lost, "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout)?;
    let name = report["backup"]
        .as_str()
        .context("the output has no backup name")?;
    let key = name
        .strip_prefix(&format!("s3://{BUCKET}/"))
        .context("the backup is in the wrong bucket")?;
    let mut expected = [&retained[..], &[key.to_owned()]].concat();
    expected.sort_unstable();
    assert_eq!(stores.s3.list_keys(BUCKET, "").await?, expected);
    assert_eq!(report["deleted"].as_array().map(Vec::len), Some(2), "{report}");
    let stored = stores.s3.get(BUCKET, key).await?.expect(200)?;
    ensure!(
        stored.etag().trim_matches('"').ends_with("-3"),
        "{}",
        stored.etag()
    );
    std::fs::write(&file, &stored.body)?;
    let mut verify = ullage(&[])?;
    verify.args(["admin", "--data"]).arg(stores.source.data());
    verify.args(["backup", "verify"]).arg(&file);
    let verified = output_within(&mut verify, BACKUP_TIMEOUT)?;
    ensure!(verified.status.success(), "{verified:?}");

    // Repeat with the restrictions of Amazon S3 with Object Lock, of R2 and of Google Cloud Storage.
    let strict = Proxy::strict(s3).await?;
    stores
        .s3
        .put(BUCKET, &older(cluster, 2020), Body::Bytes(b"old"))
        .await?;
    let output = stores
        .backup((admin, strict.address), async |_| std::future::pending().await)
        .await?;
    ensure!(output.status.success(), "{output:?}");
    assert_eq!(stores.s3.get(BUCKET, &older(cluster, 2020)).await?.status(), 404);
    Ok(())
}
