//! Objects that are taken back: `ullage admin checkout` killed at every step, at each of which the object is in the store or
//! the file is whole; and what vendors sign, checked without the cluster.

mod between;

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use between::{Between, Halt, Step};
use rand::Rng as _;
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
/// Ten chunks and a bit.
const BYTES: u64 = 40 * MIB + 17;
/// Copies of them.
const COPIES: u64 = 22;
/// Vendors are asked often, so that receipts come soon.
const BUSY: &str = "vendors.heartbeat_ms = 300\n";

async fn cluster() -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        agents: vec![AgentPlan::default(); 3],
        metad_settings: BUSY.to_owned(),
        ..Plan::default()
    });
    let cluster = cluster.await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    Ok(cluster)
}

/// `ullage admin` with these arguments.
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

/// `ullage admin checkout` of the object to `file`, by S3 at `s3`.
fn checkout(cluster: &Cluster, s3: std::net::SocketAddr, file: &Path) -> anyhow::Result<Command> {
    let object = format!("{BUCKET}/{KEY}");
    let s3 = format!("http://{s3}");
    let mut command = admin(cluster, &["checkout", &object])?;
    command.arg(file).args(["--s3", &s3, "--wait"]);
    Ok(command)
}

/// Runs a command that must succeed; what it printed.
fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = output_within(command, settle::deadline())?;
    let told = String::from_utf8(output.stderr)?;
    ensure!(output.status.success(), "{command:?}: {told}");
    Ok(String::from_utf8(output.stdout)?)
}

fn spawn(command: &mut Command) -> anyhow::Result<Child> {
    let quiet = command.stdout(Stdio::null()).stderr(Stdio::null());
    quiet.spawn().context("start a checkout")
}

/// Whether the object is in the store, and whether the file is whole: one of them always is.
async fn where_it_is(s3: &S3, file: &Path, content: Content) -> anyhow::Result<(bool, bool)> {
    let is_whole = file.exists();
    if is_whole {
        content
            .check_file(file)
            .context("a file that is there is whole")?;
    }
    let head = s3
        .send(&Request::object("HEAD", BUCKET, KEY), Body::Empty)
        .await?;
    let is_stored = match head.status() {
        200 => true,
        404 => false,
        status => anyhow::bail!("status {status}"),
    };
    ensure!(is_stored || is_whole, "it is nowhere");
    Ok((is_stored, is_whole))
}

/// `ullage verify` of a document, without any cluster.
fn verify(document: &Path) -> anyhow::Result<String> {
    run(ullage(&[])?.arg("verify").arg(document))
}

/// Changes a digit of everything in the receipts that is signed, or signs, one after the other: none is accepted.
fn no_changed_receipts_are_accepted(receipts: &Path, random: &mut StdRng) -> anyhow::Result<()> {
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
        ensure!(verify(&changed).is_err(), "{field} was changed: {document}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_at_every_step_it_goes_on_and_nothing_is_lost() -> anyhow::Result<()> {
    let seed = seed::announce("killed_at_every_step_it_goes_on_and_nothing_is_lost");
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
    // Where it is killed, and where the object is then: in the store, in the file.
    for (halt, there) in [
        (Halt::Before(Step::Fetch, 1), (true, false)),
        (Halt::Within(Step::Fetch, 10 * MIB), (true, false)),
        (Halt::Within(Step::Fetch, 10 * MIB), (true, false)),
        (Halt::Before(Step::Release, 1), (true, true)),
        (Halt::Within(Step::Release, 0), (false, true)),
        (Halt::Before(Step::Receipts, 2), (false, true)),
    ] {
        let between = Between::start(gateway, halt).await?;
        let mut child = spawn(&mut checkout(&cluster, between.address, &file)?)?;
        let reached = tokio::time::timeout(ready_deadline(), between.reached()).await;
        child.kill()?;
        child.wait()?;
        reached.with_context(|| format!("never came to {halt:?}: {:?}", between.requests()))?;
        let found = where_it_is(&s3, &file, content).await?;
        ensure!(found == there, "{halt:?}: {found:?}");
    }
    let between = Between::start(gateway, Halt::Never).await?;
    let told = run(&mut checkout(&cluster, between.address, &file)?)?;
    ensure!(told.contains("is whole on disk"), "{told}");
    let fetched = between
        .requests()
        .into_iter()
        .filter(|(step, _)| *step == Step::Fetch);
    ensure!(fetched.count() == 0, "it was fetched again");
    ensure!(where_it_is(&s3, &file, content).await? == (false, true));
    let mut left: Vec<PathBuf> = std::fs::read_dir(directory.path())?
        .map(|entry| Ok(entry?.path()))
        .collect::<std::io::Result<_>>()?;
    left.sort();
    let receipts = directory.path().join("cask.receipts.json");
    ensure!(left == [file, receipts.clone(), proof.clone()], "{left:?}");

    let proven = verify(&receipts)?;
    ensure!(proven.contains(&format!("erased {COPIES} copies")), "{proven}");
    let compared = run(ullage(&[])?.arg("verify").args([&receipts, &proof]))?;
    let all = format!("names {COPIES} copies, and {COPIES} of them are signed as erased");
    ensure!(compared.contains(&all), "{compared}");
    no_changed_receipts_are_accepted(&receipts, &mut seed::generator(seed, 1))?;
    cluster.settle(0).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_goes_on_where_it_was() -> anyhow::Result<()> {
    let seed = seed::announce("a_fetch_goes_on_where_it_was");
    let cluster = cluster().await?;
    let (s3, gateway) = (cluster.s3(0), cluster.gateways[0].address);
    let content = Content::new(seed, KEY, BYTES);
    s3.put(BUCKET, KEY, Body::Content(content)).await?;
    let directory = TempDir::new()?;
    let (file, part) = (
        directory.path().join("cask"),
        directory.path().join("cask.ullage-part"),
    );
    let between = Between::start(gateway, Halt::Within(Step::Fetch, 12 * MIB)).await?;
    let mut child = spawn(&mut checkout(&cluster, between.address, &file)?)?;
    let arrived = settle::until(ready_deadline(), async || {
        let arrived = part.metadata()?.len();
        ensure!(arrived > 8 * MIB, "{arrived} bytes have arrived");
        Ok(arrived)
    });
    arrived.await?;
    child.kill()?;
    child.wait()?;
    let arrived = part.metadata()?.len();
    // Somebody stores another object under the key: what has arrived of the first is worth nothing.
    let between = Between::start(gateway, Halt::Within(Step::Fetch, 0)).await?;
    let mut child = spawn(&mut checkout(&cluster, between.address, &file)?)?;
    tokio::time::timeout(ready_deadline(), between.reached()).await?;
    let range = between
        .requests()
        .into_iter()
        .find(|(step, _)| *step == Step::Fetch);
    let range = range.context("a fetch")?.1;
    ensure!(
        range == format!("bytes={arrived}-"),
        "{range}, not from {arrived} on"
    );
    child.kill()?;
    child.wait()?;
    let other = Content::new(seed, "another", BYTES);
    s3.put(BUCKET, KEY, Body::Content(other)).await?;
    run(&mut checkout(&cluster, gateway, &file)?)?;
    ensure!(where_it_is(&s3, &file, other).await? == (false, true));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_at_any_moment_nothing_is_lost() -> anyhow::Result<()> {
    let seed = seed::announce("killed_at_any_moment_nothing_is_lost");
    let rounds = seed::number_from_env("ULLAGE_TEST_KILL_ROUNDS", 4);
    let cluster = cluster().await?;
    let (s3, gateway) = (cluster.s3(0), cluster.gateways[0].address);
    let mut random = seed::generator(seed, 1);
    for round in 0..rounds {
        let content = Content::new(seed, &format!("{KEY}#{round}"), BYTES);
        s3.put(BUCKET, KEY, Body::Content(content)).await?;
        let directory = TempDir::new()?;
        let file = directory.path().join("cask");
        let mut kills = 0;
        // Until it is released: the receipts take longer than anything that could be lost.
        while where_it_is(&s3, &file, content)
            .await
            .with_context(|| format!("round {round}, after {kills} kills"))?
            .0
        {
            let mut child = spawn(&mut checkout(&cluster, gateway, &file)?)?;
            // Longer each time, so that it comes to an end also on a slow machine.
            let most = Duration::from_millis(100).mul_f64(1.3f64.powi(kills));
            tokio::time::sleep(random.random_range(Duration::ZERO..most)).await;
            ensure!(
                child.try_wait()?.is_none_or(|ended| ended.success()),
                "round {round}: it fails"
            );
            child.kill()?;
            child.wait()?;
            kills += 1;
        }
        println!("round {round}: released after {kills} kills");
        if round + 1 == rounds {
            run(&mut checkout(&cluster, gateway, &file)?)?;
            verify(&directory.path().join("cask.receipts.json"))?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vendor_that_is_away_signs_when_it_is_back() -> anyhow::Result<()> {
    let seed = seed::announce("a_vendor_that_is_away_signs_when_it_is_back");
    let mut cluster = cluster().await?;
    let s3 = cluster.s3(0);
    let content = Content::new(seed, KEY, BYTES);
    s3.put(BUCKET, KEY, Body::Content(content)).await?;
    let name = cluster.admin(0).fullest_vendor()?.name;
    let away = cluster.agent_named(&name)?;
    cluster.agents[away].kill()?;
    let directory = TempDir::new()?;
    let file = directory.path().join("cask");
    let object = format!("s3://{BUCKET}/{KEY}");
    let told = run(admin(&cluster, &["checkout", &object])?.arg(directory.path()))?;
    ensure!(where_it_is(&s3, &file, content).await? == (false, true));
    let receipts = directory.path().join("cask.receipts.json");
    let later = format!("ullage admin release status {}", receipts.display());
    ensure!(told.contains(&later), "{told}");
    let waiting = verify(&receipts)?;
    ensure!(
        waiting.contains(&format!("{name} has still to sign for")),
        "{waiting}"
    );

    cluster.agents[away].restart().await?;
    let status = ["release", "status", &receipts.display().to_string(), "--wait"];
    let told = run(&mut admin(&cluster, &status)?)?;
    ensure!(told.contains(&name) && !told.contains("Later:"), "{told}");
    let proven = verify(&receipts)?;
    ensure!(proven.contains(&format!("erased {COPIES} copies")), "{proven}");
    Ok(())
}
