//! A restore is a read-only preview until it is accepted. This file tests what a preview serves, and has the helpers of its submodules.

mod acceptance;
mod accidents;
mod later_states;

use super::bucket::mark_time;
use super::nodes::directories;
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};
use ullage_admin_api::off_site::GetOffSite;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::Client;
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::friend::Friend;
use ullage_integration::http1::{Body, Connection};
use ullage_integration::nodes::NODE_PORT;
use ullage_integration::preview::{self, Report};
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{layout, process, settle, trees};
use ullage_metad::backup::{Encoder, Header, Reader};
use ullage_model::store::{Change, Column, Memory};
use ullage_protocol::restore::PREVIEW_REASON;

const BUCKET: &str = "photos";
const DISKS: usize = 4;
/// The names and lengths of each folder's objects, sorted: one in the metadata, whole copies, and a stripe.
const OBJECTS: [(&str, u64); 3] = [("inline", 100), ("small", 40_000), ("striped", 600_000)];
const PART_BYTES: u64 = 5 << 20;
const BLOCK_INTERVAL: Duration = Duration::from_millis(10);
const CONSENTS: [&str; 3] = ["--discard-later", "--without-absent", "--widen-access"];

#[tokio::test(flavor = "multi_thread")]
async fn serves_only_reads_with_the_root_keys_and_leaves_an_intact_store_unchanged() -> anyhow::Result<()> {
    let mut store = start(1, DISKS).await?;
    let (admin, s3) = (store.admin(0), store.s3(0));
    let started_ms = now_ms()?;
    let user = create_user(&store, "writer")?;
    s3.create_bucket("films").await?;
    s3.put_multipart("films", "large", trees::large(), PART_BYTES)
        .await?;
    let until = mark_time(&admin).await?;
    let marked_ms = now_ms()?;
    write_folder(&s3, "second").await?;
    store.stop(0).await?;
    let before = Contents::read(directories_of(&store))?;

    store.set_flag(0, "--restore-from", "vendors");
    store.set_flag(0, "--restore-until", until);
    // This waits for the readiness probe.
    store.start_machine(0).await?;
    let report = wait_for_report(&admin, |it| {
        it.absent.is_empty() && it.unreadable_objects == Some(0)
    })
    .await?;
    let times = started_ms..=marked_ms;
    ensure!(
        report.objects == Some(4) && report.time_ms.is_some_and(|it| times.contains(&it)),
        "{report:?}"
    );
    ensure!(
        report.needs.discard_later && !report.later.is_empty(),
        "{report:?}"
    );
    assert_eq!(admin.json::<Report>(&["restore", "status"])?.id, report.id);
    ensure!(admin.run(&["restore", "status"])?.contains("restore accept"));

    expect_folders(&s3, &["first"]).await?;
    s3.check("films", "large", trees::large()).await?;
    let writes = [
        Request::object("PUT", BUCKET, "new"),
        Request::object("DELETE", BUCKET, "first/small"),
        Request::object("POST", BUCKET, "new").query(&[("uploads", "")]),
        Request::object("PUT", "new-bucket", ""),
        Request::object("DELETE", "films", ""),
    ];
    for request in &writes {
        expect_refusal(&s3, request).await?;
    }
    let read = Request::object("GET", BUCKET, "first/inline");
    expect_refusal(&user, &read).await?;
    expect_refusal(&user, &Request::object("GET", BUCKET, "")).await?;
    let mut anonymous = Connection::open(s3.address()).await?;
    anonymous
        .send(s3.anonymous_head_bytes(&read, 0), Body::Empty)
        .await?;
    assert_eq!(anonymous.read_head(false).await?.status, 503);

    ensure!(admin.run(&["user", "list"])?.contains("writer"));
    let as_user = Admin::new(admin.address(), user.credentials().clone());
    for result in [
        admin.run(&["user", "delete", "writer"]),
        as_user.run(&["user", "list"]),
    ] {
        let error = result.err().context("the command has succeeded")?;
        ensure!(error.to_string().contains("read-only preview"), "{error}");
    }
    let status = admin.status()?;
    let [finding] = status.findings.as_slice() else {
        anyhow::bail!("expected one finding: {status:?}");
    };
    ensure!(
        !status.healthy
            && finding.code == "restore_preview"
            && finding.severity == "critical"
            && finding.unhealthy
            && finding.next_step.contains("restore status"),
        "{status:?}"
    );

    store.stop(0).await?;
    before.expect_unchanged()?;
    store.remove_flag(0, "--restore-from");
    store.remove_flag(0, "--restore-until");
    store.start().await?;
    expect_folders(&user, &["first", "second"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn laptop_without_disks_gets_one_folder_back_from_a_friend() -> anyhow::Result<()> {
    const TEST: &str = "laptop_without_disks_gets_one_folder_back_from_a_friend";
    let mut store = start(1, 2).await?;
    let mut friend = invite(&store, "anna", 101).await?;
    let s3 = store.s3(0);
    s3.put_multipart(BUCKET, "second/large", trees::large(), PART_BYTES)
        .await?;
    write_folder(&s3, "second").await?;
    wait_until_off_site(&store.admin(0)).await?;
    store.stop(0).await?;

    let laptop = store.add_machine(&[])?;
    store.remove_flag(laptop, "--peers");
    store.set_flag(laptop, "--restore-from", "off-site");
    store.machine(laptop).spawn()?;
    let address = format!("{}:{NODE_PORT}", store.machine(laptop).ip);
    friend.run(&["--cluster-address", &address])?;
    let report = wait_for_report(&store.admin(laptop), |it| it.unreadable_objects == Some(0)).await?;
    ensure!(
        report.objects == Some(7) && report.source.as_ref().is_some_and(|it| it.contains("anna")),
        "{report:?}"
    );
    let text = store.admin(laptop).run(&["restore", "status"])?;
    ensure!(
        text.contains("only to download files") && !text.contains("restore accept"),
        "{text}"
    );
    let message = expect_acceptance_to_fail(&store.admin(laptop), &report, &CONSENTS)?;
    ensure!(message.contains("with --disk"), "{message}");
    let body = json!({"id": report.id, "discard_later": true, "without_absent": true, "widen_access": true});
    acceptance::post_acceptance(&store, laptop, &body)
        .await?
        .expect(409)?;
    let s3 = store.s3(laptop);
    // The friend may not have connected to the gateway yet.
    settle::during(Fault::Restore, settle::deadline(), async || {
        s3.check(BUCKET, "second/large", trees::large()).await
    })
    .await?;
    if let Some(aws) = Client::for_address(TEST, "aws", s3.address(), s3.credentials()) {
        let work = tempfile::tempdir()?;
        ensure!(aws.run(work.path(), &["s3", "ls"])?.contains(BUCKET));
        let folder = format!("s3://{BUCKET}/second/");
        assert_eq!(aws.run(work.path(), &["s3", "ls", &folder])?.lines().count(), 4);
        aws.run(work.path(), &["s3", "sync", "--quiet", &folder, "."])?;
        assert_eq!(fs::read_dir(work.path())?.count(), 4);
        trees::large().check_file(&work.path().join("large"))?;
        for (name, length) in OBJECTS {
            Content::new(1, &format!("second/{name}"), length).check_file(&work.path().join(name))?;
        }
    }

    store.stop(laptop).await?;
    friend.run(&["--cluster-address", ""])?;
    store.start_machine(0).await?;
    write_folder(&store.s3(0), "third").await?;
    wait_until_off_site(&store.admin(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_stops_replaying_an_external_backup_when_an_earlier_peer_takes_over() -> anyhow::Result<()> {
    let mut store = start(3, 1).await?;
    let [backup, pipe] =
        ["real", "endless"].map(|name| store.nodes.directory().join(format!("{name}.ullage-backup")));
    let bytes = store.admin(0).plain_backup()?;
    fs::write(&backup, &bytes)?;
    (0..3).try_for_each(|machine| store.lose_data(machine))?;
    store.set_flag_on_all("--restore-from", backup.display());
    store.set_flag(1, "--restore-from", pipe.display());
    ensure!(Command::new("mkfifo").arg(&pipe).status()?.success());
    let header = Reader::open(bytes.as_slice())?.header().clone();
    let is_open = Arc::new(AtomicBool::new(false));
    let has_opened = Arc::clone(&is_open);
    let writer = std::thread::spawn(move || write_endless_backup(&pipe, header, &has_opened));

    store.machine(1).spawn()?;
    store.machine(2).spawn()?;
    settle::until(settle::deadline(), async || {
        ensure!(is_open.load(Ordering::Relaxed), "the replay has not begun");
        Ok(())
    })
    .await?;
    ensure!(!writer.is_finished(), "the replay has ended too early");
    store.machine(0).spawn()?;
    settle::until(settle::deadline(), async || {
        ensure!(writer.is_finished(), "the replay continues");
        Ok(())
    })
    .await?;
    let Err(error) = writer.join().ok().context("the writer has panicked")?;
    assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);

    preview::wait(&store.admin(0)).await?;
    ensure!(!store.machine(1).daemon.has_exited()?, "{}", store.log(1)?);
    store.start_and_accept().await?;
    expect_folders(&store.s3(1), &["first"]).await
}

/// Writes `header` to `pipe`, and then repeats one block of rows until the reader closes it.
fn write_endless_backup(pipe: &Path, header: Header, is_open: &AtomicBool) -> io::Result<Infallible> {
    let mut rows = Memory::default();
    rows.apply([Change {
        column: Column::System,
        key: "filler".into(),
        value: Some("filler".into()),
    }]);
    let mut encoder = Encoder::new(header);
    let start = encoder.next_block(&rows)?.unwrap_or_default();
    let block = encoder.next_block(&rows)?.unwrap_or_default();
    let mut pipe = fs::File::options().write(true).open(pipe)?;
    pipe.write_all(&start)?;
    is_open.store(true, Ordering::Relaxed);
    loop {
        pipe.write_all(&block)?;
        std::thread::sleep(BLOCK_INTERVAL);
    }
}

/// The digests of all files below some directories.
struct Contents {
    directories: Vec<PathBuf>,
    digests: BTreeMap<PathBuf, blake3::Hash>,
}

impl Contents {
    fn read(directories: Vec<PathBuf>) -> anyhow::Result<Self> {
        let mut files = Vec::new();
        for directory in &directories {
            let count = files.len();
            process::visit_files(directory, &mut |file| files.push(file.to_owned()));
            ensure!(files.len() > count, "{directory:?} is empty");
        }
        let mut digests = BTreeMap::new();
        for file in files.into_iter().filter(|file| file.is_file()) {
            let digest = digest(&file).with_context(|| format!("read {file:?}"))?;
            digests.insert(file, digest);
        }
        Ok(Self { directories, digests })
    }

    fn expect_unchanged(&self) -> anyhow::Result<()> {
        let current = Self::read(self.directories.clone())?.digests;
        let files = self.digests.keys().chain(current.keys());
        let changed = BTreeSet::from_iter(files.filter(|file| self.digests.get(*file) != current.get(*file)));
        ensure!(
            changed.is_empty(),
            "these files were created, changed or deleted: {changed:#?}"
        );
        Ok(())
    }
}

/// Skips blocks of zeros, because segment files are large and sparse, and reading a file can change which ranges count as holes.
fn digest(file: &Path) -> anyhow::Result<blake3::Hash> {
    const ZEROS: [u8; 4096] = [0; 4096];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&fs::metadata(file)?.len().to_be_bytes());
    for (start, bytes) in process::read_sparse(file)? {
        for (offset, block) in (start..).step_by(ZEROS.len()).zip(bytes.chunks(ZEROS.len())) {
            if block != &ZEROS[..block.len()] {
                hasher.update(&offset.to_be_bytes()).update(block);
            }
        }
    }
    Ok(hasher.finalize())
}

/// Returns the [`DISKS`] disks and the metadata directory of a single server.
fn directories_of(store: &DiskStore) -> Vec<PathBuf> {
    let disks = (0..DISKS).map(|disk| store.path(0, disk));
    Vec::from_iter(disks.chain([layout::metad(&store.nodes.machines[0].data)]))
}

/// Starts a store, and writes the folder `first`.
async fn start(machines: usize, disks: usize) -> anyhow::Result<DiskStore> {
    let mut store = directories(machines, disks)?;
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    store.s3(0).create_bucket(BUCKET).await?;
    write_folder(&store.s3(0), "first").await?;
    Ok(store)
}

async fn write_folder(s3: &S3, folder: &str) -> anyhow::Result<()> {
    for (name, length) in OBJECTS {
        let key = format!("{folder}/{name}");
        let body = Body::Content(Content::new(1, &key, length));
        s3.retrying(Fault::Restart).put(BUCKET, &key, body).await?;
    }
    Ok(())
}

/// Checks that the bucket has exactly these `folders`, which must be sorted, and reads every object.
async fn expect_folders(s3: &S3, folders: &[&str]) -> anyhow::Result<()> {
    let mut objects = Vec::new();
    for folder in folders {
        objects.extend(OBJECTS.map(|(name, length)| (format!("{folder}/{name}"), length)));
    }
    let list = async || s3.list_keys(BUCKET, "").await;
    let keys = settle::during(Fault::Restore, settle::deadline(), list).await?;
    ensure!(
        keys.iter().eq(objects.iter().map(|(key, _)| key)),
        "expected {folders:?}, found {keys:?}"
    );
    for (key, length) in &objects {
        let read = async || s3.check(BUCKET, key, Content::new(1, key, *length)).await;
        settle::during(Fault::Restore, settle::deadline(), read).await?;
    }
    Ok(())
}

/// Checks that a request without a body is rejected because the store is a preview.
async fn expect_refusal(s3: &S3, request: &Request<'_>) -> anyhow::Result<()> {
    let response = s3.send(request, Body::Empty).await?;
    let message = response.element("Message").unwrap_or_default();
    ensure!(
        response.status() == 503
            && response.element("Code").as_deref() == Some("ServiceUnavailable")
            && message.contains(PREVIEW_REASON),
        "{request:?} got status {}: {}",
        response.status(),
        response.text()
    );
    Ok(())
}

/// Waits until the store is a preview whose objects are counted, and whose report satisfies `expected`.
pub(super) async fn wait_for_report(
    admin: &Admin,
    expected: impl Fn(&Report) -> bool,
) -> anyhow::Result<Report> {
    settle::until(settle::deadline(), async || {
        let report = preview::wait(admin).await?;
        ensure!(expected(&report), "{report:?}");
        Ok(report)
    })
    .await
}

/// Runs `restore accept` with the report's ID and `flags`, expects a refusal, and returns its message.
fn expect_acceptance_to_fail(admin: &Admin, report: &Report, flags: &[&str]) -> anyhow::Result<String> {
    let id = report.id.as_deref().context("the preview has no ID")?;
    let mut command = admin.command(&["restore", "accept", id, "--yes"])?;
    let output = output_within(command.args(flags), ready_deadline())?;
    ensure!(output.status.code() == Some(1), "{flags:?}: {output:?}");
    Ok(String::from_utf8(output.stderr)?)
}

/// Returns a client of the first machine, for a new user who may read and write.
fn create_user(store: &DiskStore, name: &str) -> anyhow::Result<S3> {
    let user: Value = store
        .admin(0)
        .json(&["user", "create", name, "--policy=readwrite"])?;
    let field = |name: &str| user[name].as_str().map(str::to_owned).context("no key");
    let credentials = Credentials {
        access_key: field("access_key")?,
        secret_key: field("secret_key")?,
    };
    Ok(S3::new(store.s3(0).address(), credentials))
}

/// Adds an outbound-only friend at the IP address with this `number`, and turns the off-site copy on.
async fn invite(store: &DiskStore, name: &str, number: u8) -> anyhow::Result<Friend> {
    let admin = store.admin(0);
    let token = admin.run(&["invite", "vendor", "--owner", name, "--off-site"])?;
    let friend = Friend::join(name, store.nodes.ip(number), token.trim(), &["--capacity=1GiB"]).await?;
    friend.wait_for_output("outbound-only").await?;
    admin.run(&["class", "update", "STANDARD", "--off-site"])?;
    Ok(friend)
}

/// Waits until everything that has been written so far is off-site.
async fn wait_until_off_site(admin: &Admin) -> anyhow::Result<()> {
    let written_ms = now_ms()?;
    settle::until(settle::deadline(), async || {
        let status = admin.call(&GetOffSite {}).await?;
        ensure!(status.safe_until_ms > Some(written_ms), "{status:#?}");
        Ok(())
    })
    .await
}

/// Defines a machine with a new disk that restores the off-site copy at the first machine's address, and returns its index.
fn plan_replacement(store: &mut DiskStore) -> anyhow::Result<usize> {
    let machine = store.add_machine(&[Medium::Directory])?;
    store.remove_flag(machine, "--peers");
    store.set_flag(machine, "--address", format!("{}:{NODE_PORT}", store.nodes.ip(1)));
    store.set_flag(machine, "--restore-from", "off-site");
    // A restore does not use a directory that is not a mount point without this.
    let disk = store.path(machine, 0);
    store
        .admin(machine)
        .run(&["disk", "init", "--yes", &disk.to_string_lossy()])?;
    Ok(machine)
}

fn now_ms() -> anyhow::Result<u64> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_millis().try_into()?)
}
