//! Checking objects out of the store. `ullage admin checkout` is killed at every step, and each time either
//! the object is still in the store or the local file is complete. The vendors' deletion receipts are
//! verified without the cluster.

mod halting_proxy;

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use halting_proxy::{Halt, HaltingProxy, Step};
use rand::RngExt as _;
use rand::rngs::StdRng;
use serde_json::Value;
use tempfile::TempDir;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{seed, settle};

const BUCKET: &str = "cellar";
const KEY: &str = "old/cask";
const MIB: u64 = 1 << 20;
/// Slightly more than ten chunks.
const BYTES: u64 = 40 * MIB + 17;
/// The total number of copies of those chunks.
const COPIES: u64 = 22;
/// Frequent heartbeats, so that deletion receipts arrive quickly.
const FAST_HEARTBEATS: &str = "vendors.heartbeat_ms = 300\n";

async fn cluster() -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        agents: vec![AgentPlan::default(); 3],
        metad_settings: FAST_HEARTBEATS.to_owned(),
        ..Plan::default()
    });
    let cluster = cluster.await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    Ok(cluster)
}

/// Builds an `ullage admin` command with these arguments.
fn admin(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<Command> {
    let keys = cluster.credentials();
    let mut command = ullage(&[])?;
    command
        .env("AWS_ACCESS_KEY_ID", &keys.access_key)
        .env("AWS_SECRET_ACCESS_KEY", &keys.secret_key)
        .args(["admin", "--endpoint", &cluster.admin_address(0).to_string()])
        .args(arguments);
    Ok(command)
}

/// Builds an `ullage admin checkout` command that downloads the object to `file` through the S3 endpoint
/// `s3`.
fn checkout(cluster: &Cluster, s3: std::net::SocketAddr, file: &Path) -> anyhow::Result<Command> {
    let object = format!("{BUCKET}/{KEY}");
    let s3 = format!("http://{s3}");
    let mut command = admin(cluster, &["checkout", &object])?;
    command.arg(file).args(["--s3", &s3, "--wait"]);
    Ok(command)
}

/// Runs a command that must succeed, and returns its standard output.
fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = output_within(command, settle::deadline())?;
    let stderr = String::from_utf8(output.stderr)?;
    ensure!(output.status.success(), "{command:?}: {stderr}");
    Ok(String::from_utf8(output.stdout)?)
}

fn spawn(command: &mut Command) -> anyhow::Result<Child> {
    let quiet = command.stdout(Stdio::null()).stderr(Stdio::null());
    quiet.spawn().context("start a checkout")
}

/// Returns whether the object is in the store, and whether the file is complete. Fails unless at least one is
/// true.
async fn object_location(s3: &S3, file: &Path, content: Content) -> anyhow::Result<(bool, bool)> {
    let is_complete = file.exists();
    if is_complete {
        content
            .check_file(file)
            .context("the file exists but is not complete")?;
    }
    let head = s3
        .send(&Request::object("HEAD", BUCKET, KEY), Body::Empty)
        .await?;
    let is_stored = match head.status() {
        200 => true,
        404 => false,
        status => anyhow::bail!("unexpected status {status}"),
    };
    ensure!(
        is_stored || is_complete,
        "the object is neither in the store nor in the file"
    );
    Ok((is_stored, is_complete))
}

/// Runs `ullage verify` on a document, without a cluster.
fn verify(document: &Path) -> anyhow::Result<String> {
    run(ullage(&[])?.arg("verify").arg(document))
}

/// Changes one digit in each signed field, key and signature of the receipts in turn, and checks that
/// verification fails every time.
fn check_modified_receipts_are_rejected(receipts: &Path, random: &mut StdRng) -> anyhow::Result<()> {
    let document: Value = serde_json::from_str(&std::fs::read_to_string(receipts)?)?;
    let count = document["receipts"].as_array().map_or(0, Vec::len);
    ensure!(count > 0, "there are no receipts: {document}");
    let mut fields: Vec<String> = vec!["/cluster".to_owned(), "/vendors/0/public_key".to_owned()];
    for number in 0..count {
        fields.extend(["signed", "signature", "copies/0"].map(|field| format!("/receipts/{number}/{field}")));
    }
    let changed = receipts.with_extension("changed");
    for field in fields {
        let mut document = document.clone();
        let text = document.pointer_mut(&field).with_context(|| field.clone())?;
        let mut digits = text.as_str().context("text")?.as_bytes().to_vec();
        let numbers: Vec<usize> = (0..digits.len())
            .filter(|at| digits[*at].is_ascii_digit())
            .collect();
        let at = numbers[random.random_range(0..numbers.len())];
        digits[at] = b'0' + (digits[at] - b'0' + 1) % 10;
        *text = String::from_utf8(digits)?.into();
        std::fs::write(&changed, serde_json::to_string(&document)?)?;
        ensure!(
            verify(&changed).is_err(),
            "the receipts were accepted although {field} was changed: {document}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn checkout_resumes_without_data_loss_after_kill_at_each_step() -> anyhow::Result<()> {
    let seed = seed::announce("checkout_resumes_without_data_loss_after_kill_at_each_step");
    let cluster = cluster().await?;
    let (s3, gateway) = (cluster.s3(0), cluster.gateways[0].address);
    let content = Content::new(seed, KEY, BYTES);
    s3.put(BUCKET, KEY, Body::Content(content)).await?;
    let directory = TempDir::new()?;
    let (file, proof) = (directory.path().join("cask"), directory.path().join("proof.json"));
    std::fs::write(
        &proof,
        run(&mut admin(
            &cluster,
            &["fat", "proof", &format!("{BUCKET}/{KEY}")],
        )?)?,
    )?;
    // Each case is the point at which the checkout is killed, and whether the object is then in the store and
    // in the file.
    for (halt, expected) in [
        (Halt::Before(Step::Fetch, 1), (true, false)),
        (Halt::Within(Step::Fetch, 10 * MIB), (true, false)),
        (Halt::Within(Step::Fetch, 10 * MIB), (true, false)),
        (Halt::Before(Step::Release, 1), (true, true)),
        (Halt::Within(Step::Release, 0), (false, true)),
        (Halt::Before(Step::Receipts, 2), (false, true)),
    ] {
        let proxy = HaltingProxy::start(gateway, halt).await?;
        let mut child = spawn(&mut checkout(&cluster, proxy.address, &file)?)?;
        let reached = tokio::time::timeout(ready_deadline(), proxy.wait_until_halted()).await;
        child.kill()?;
        child.wait()?;
        reached.with_context(|| format!("the checkout never reached {halt:?}: {:?}", proxy.requests()))?;
        let found = object_location(&s3, &file, content).await?;
        ensure!(
            found == expected,
            "after a kill at {halt:?}, (in store, in file) is {found:?}"
        );
    }
    let proxy = HaltingProxy::start(gateway, Halt::Never).await?;
    let printed = run(&mut checkout(&cluster, proxy.address, &file)?)?;
    ensure!(printed.contains("is complete on disk"), "{printed}");
    let fetched = proxy
        .requests()
        .into_iter()
        .filter(|(step, _)| *step == Step::Fetch);
    ensure!(fetched.count() == 0, "the object was downloaded again");
    ensure!(object_location(&s3, &file, content).await? == (false, true));
    let mut left: Vec<PathBuf> = std::fs::read_dir(directory.path())?
        .map(|entry| Ok(entry?.path()))
        .collect::<std::io::Result<_>>()?;
    left.sort();
    let receipts = directory.path().join("cask.receipts.json");
    ensure!(left == [file, receipts.clone(), proof.clone()], "{left:?}");

    let proven = verify(&receipts)?;
    ensure!(proven.contains(&format!("deleted {COPIES} copies")), "{proven}");
    let compared = run(ullage(&[])?.arg("verify").args([&receipts, &proof]))?;
    let all = format!("lists {COPIES} copies, and {COPIES} of them have deletion receipts");
    ensure!(compared.contains(&all), "{compared}");
    let advice = "ullage verify RECEIPTS PROOF";
    ensure!(
        proven.contains(advice) && !compared.contains(advice),
        "{proven}{compared}"
    );
    check_modified_receipts_are_rejected(&receipts, &mut seed::generator(seed, 1))?;
    cluster.settle(0).await
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_download_resumes_at_previous_offset() -> anyhow::Result<()> {
    let seed = seed::announce("interrupted_download_resumes_at_previous_offset");
    let cluster = cluster().await?;
    let (s3, gateway) = (cluster.s3(0), cluster.gateways[0].address);
    let content = Content::new(seed, KEY, BYTES);
    s3.put(BUCKET, KEY, Body::Content(content)).await?;
    let directory = TempDir::new()?;
    let (file, part) = (
        directory.path().join("cask"),
        directory.path().join("cask.ullage-part"),
    );
    let proxy = HaltingProxy::start(gateway, Halt::Within(Step::Fetch, 12 * MIB)).await?;
    let mut child = spawn(&mut checkout(&cluster, proxy.address, &file)?)?;
    let downloaded = settle::until(ready_deadline(), async || {
        let downloaded = part.metadata()?.len();
        ensure!(
            downloaded > 8 * MIB,
            "only {downloaded} bytes have been downloaded"
        );
        Ok(downloaded)
    });
    downloaded.await?;
    child.kill()?;
    child.wait()?;
    let downloaded = part.metadata()?.len();
    // The download resumes at its previous offset. Then another object is stored under the key, which
    // invalidates the partial file.
    let proxy = HaltingProxy::start(gateway, Halt::Within(Step::Fetch, 0)).await?;
    let mut child = spawn(&mut checkout(&cluster, proxy.address, &file)?)?;
    tokio::time::timeout(ready_deadline(), proxy.wait_until_halted()).await?;
    let range = proxy
        .requests()
        .into_iter()
        .find(|(step, _)| *step == Step::Fetch);
    let range = range.context("no download request was sent")?.1;
    ensure!(
        range == format!("bytes={downloaded}-"),
        "requested {range} instead of resuming at {downloaded}"
    );
    child.kill()?;
    child.wait()?;
    let other = Content::new(seed, "another", BYTES);
    s3.put(BUCKET, KEY, Body::Content(other)).await?;
    run(&mut checkout(&cluster, gateway, &file)?)?;
    ensure!(object_location(&s3, &file, other).await? == (false, true));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn checkout_loses_no_data_when_killed_at_random_times() -> anyhow::Result<()> {
    let seed = seed::announce("checkout_loses_no_data_when_killed_at_random_times");
    let rounds = seed::number_from_env("ULLAGE_TEST_KILL_ROUNDS", seed::ci_or_all(2, 4));
    let cluster = cluster().await?;
    let (s3, gateway) = (cluster.s3(0), cluster.gateways[0].address);
    let mut random = seed::generator(seed, 1);
    for round in 0..rounds {
        let content = Content::new(seed, &format!("{KEY}#{round}"), BYTES);
        s3.put(BUCKET, KEY, Body::Content(content)).await?;
        let directory = TempDir::new()?;
        let file = directory.path().join("cask");
        let mut kills = 0;
        // Repeat only until the object is released. Nothing can be lost after that, and waiting for the
        // receipts takes longer.
        while object_location(&s3, &file, content)
            .await
            .with_context(|| format!("round {round}, after {kills} kills"))?
            .0
        {
            let mut child = spawn(&mut checkout(&cluster, gateway, &file)?)?;
            // Wait longer each time, so that the checkout eventually finishes even on a slow machine.
            let max_delay = Duration::from_millis(100).mul_f64(1.3f64.powi(kills));
            tokio::time::sleep(random.random_range(Duration::ZERO..max_delay)).await;
            ensure!(
                child.try_wait()?.is_none_or(|status| status.success()),
                "round {round}: the checkout failed"
            );
            child.kill()?;
            child.wait()?;
            kills += 1;
        }
        println!("round {round}: released after {kills} kills");
        if round + 1 == rounds {
            // The last run may have finished before its kill, and then there is nothing to resume.
            let receipts = directory.path().join("cask.receipts.json");
            if !receipts.exists() {
                run(&mut checkout(&cluster, gateway, &file)?)?;
            }
            verify(&receipts)?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_vendor_signs_deletion_receipt_when_it_returns() -> anyhow::Result<()> {
    let seed = seed::announce("offline_vendor_signs_deletion_receipt_when_it_returns");
    let mut cluster = cluster().await?;
    let s3 = cluster.s3(0);
    let content = Content::new(seed, KEY, BYTES);
    s3.put(BUCKET, KEY, Body::Content(content)).await?;
    let name = cluster.admin(0).fullest_vendor()?.name;
    let offline = cluster.agent_named(&name)?;
    cluster.agents[offline].kill()?;
    let directory = TempDir::new()?;
    let file = directory.path().join("cask");
    let object = format!("s3://{BUCKET}/{KEY}");
    let printed = run(admin(&cluster, &["checkout", &object])?.arg(directory.path()))?;
    ensure!(object_location(&s3, &file, content).await? == (false, true));
    let receipts = directory.path().join("cask.receipts.json");
    let status_hint = format!("ullage admin release status {}", receipts.display());
    ensure!(printed.contains(&status_hint), "{printed}");
    let waiting = verify(&receipts)?;
    ensure!(
        waiting.contains(&format!("{name} has not yet signed for")),
        "{waiting}"
    );

    cluster.agents[offline].restart().await?;
    let status = ["release", "status", &receipts.display().to_string(), "--wait"];
    let printed = run(&mut admin(&cluster, &status)?)?;
    ensure!(
        printed.contains(&name) && !printed.contains("Check later with:"),
        "{printed}"
    );
    let proven = verify(&receipts)?;
    ensure!(proven.contains(&format!("deleted {COPIES} copies")), "{proven}");
    Ok(())
}
