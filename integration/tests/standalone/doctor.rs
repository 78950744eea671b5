//! `ullage admin doctor`: content with a store that is well, in words about each fault, and nothing of it stays.

use std::fs::Permissions;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::skip;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::faults::{clock_off_by, wrong_clock};
use ullage_integration::settle;
use ullage_integration::standalone::{Options, Standalone};

/// `ullage admin doctor` of a store, with the store's keys.
fn doctor(store: &Standalone, options: &[&str]) -> anyhow::Result<Command> {
    let mut command = ullage(&[])?;
    command.args([
        "admin",
        "--endpoint",
        &store.admin_address().to_string(),
        "--data",
    ]);
    command.arg(store.data()).arg("doctor").args(options);
    Ok(command)
}

/// What it found wrong, each with its remedy.
fn faults(command: &mut Command) -> anyhow::Result<Vec<String>> {
    let output = output_within(command, 2 * ready_deadline())?;
    let (told, complaint) = texts(&output);
    ensure!(
        output.status.code() == Some(1),
        "{}: {told}{complaint}",
        output.status
    );
    ensure!(complaint.contains("not well"), "{complaint}");
    let mut found = Vec::new();
    let mut lines = told.lines();
    while let Some(line) = lines.next() {
        if let Some(fault) = line.strip_prefix("WRONG") {
            let remedy = lines.next().context("no remedy")?;
            ensure!(remedy.trim().starts_with("What to do: "), "{told}");
            found.push(format!("{} {}", fault.trim(), remedy.trim()));
        }
    }
    Ok(found)
}

fn texts(output: &Output) -> (String, String) {
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}

/// The one fault found says all of these words.
fn one_fault(command: &mut Command, words: &[&str]) -> anyhow::Result<()> {
    let found = faults(command)?;
    let [fault] = &found[..] else {
        anyhow::bail!("{} faults: {found:#?}", found.len());
    };
    for word in words {
        ensure!(fault.contains(word), "{word:?} is not in {fault:?}");
    }
    Ok(())
}

/// Names of all buckets.
fn buckets(store: &Standalone) -> anyhow::Result<Vec<String>> {
    let listed: Value = serde_json::from_str(&Admin::of(store)?.run(&["--json", "bucket", "list"])?)?;
    let names = listed.as_array().context("no list")?.iter();
    Ok(names
        .filter_map(|bucket| Some(bucket["name"].as_str()?.to_owned()))
        .collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_well_is_left_as_it_was() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    store.s3()?.create_bucket("ullage-doctor-of-mine").await?;
    let output = output_within(&mut doctor(&store, &[])?, 2 * ready_deadline())?;
    let (told, complaint) = texts(&output);
    ensure!(output.status.success(), "{told}{complaint}");
    ensure!(told.ends_with("All is well.\n"), "{told}");
    for size in ["of 1000 bytes was stored", "of 8389608 bytes was stored"] {
        ensure!(told.contains(size), "{told}");
    }
    let answer: Value = serde_json::from_str(&Admin::of(&store)?.run(&["--json", "doctor"])?)?;
    ensure!(
        answer["healthy"] == true && answer["checks"].as_array().is_some_and(|all| all.len() > 5),
        "{answer}"
    );
    assert_eq!(buckets(&store)?, ["ullage-doctor-of-mine"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_fault_is_told_with_its_remedy() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    let admin = Admin::of(&store)?;
    let keys = |access: &str, secret: &str| -> anyhow::Result<Command> {
        let mut command = doctor(&store, &[])?;
        command.envs([("AWS_ACCESS_KEY_ID", access), ("AWS_SECRET_ACCESS_KEY", secret)]);
        Ok(command)
    };
    one_fault(
        &mut keys("nobody", "x")?,
        &["does not know the access key nobody", "--access-key"],
    )?;
    one_fault(
        &mut keys(&store.credentials()?.access_key, "x")?,
        &["secret key is not that", "root_secret_key"],
    )?;
    admin.run(&[
        "user",
        "create",
        "alice",
        "--access-key",
        "ALICE",
        "--secret-key",
        "the secret of alice",
    ])?;
    one_fault(
        &mut keys("ALICE", "the secret of alice")?,
        &["ALICE may not", "root user's keys"],
    )?;
    one_fault(
        doctor(&store, &[])?.env("AWS_REGION", "mars"),
        &["mars", "--region"],
    )?;

    let nowhere = format!("{}:9", store.s3_address().ip());
    one_fault(
        &mut doctor(&store, &["--s3", &nowhere])?,
        &["no answer", &nowhere, "with --s3"],
    )?;
    let other = store.admin_address().to_string();
    one_fault(
        &mut doctor(&store, &["--s3", &other])?,
        &["not as S3 does", &other],
    )?;
    let under_tls = format!("https://{}", store.s3_address());
    let mut without_authority = doctor(&store, &["--s3", &under_tls, "--ca", "/dev/null"])?;
    let refused = output_within(&mut without_authority, ready_deadline())?;
    ensure!(
        refused.status.code() == Some(2) && texts(&refused).1.contains("--ca /dev/null"),
        "{refused:?}"
    );

    // Too few vendors: reported by a finding, and by the object that cannot be stored.
    admin.run(&["class", "set", "STANDARD", "--copies", "5", "--least", "5"])?;
    let found = settle::until(settle::deadline(), async || {
        let found = faults(&mut doctor(&store, &[])?)?;
        ensure!(found.len() == 2, "{found:#?}");
        Ok(found)
    })
    .await?;
    ensure!(
        found[0].starts_with("class_unwritable: class STANDARD") && found[0].contains("5 vendors"),
        "{found:#?}"
    );
    ensure!(
        found[1].contains("store an object") && found[1].contains("no room at 5 vendors"),
        "{found:#?}"
    );
    assert_eq!(buckets(&store)?, [""; 0]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_clock_is_told_by_how_much() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let Some(library) = wrong_clock(directory.path())? else {
        skip("a_wrong_clock_is_told_by_how_much", "there is no C compiler");
        return Ok(());
    };
    let store = Standalone::start(Options::single()).await?;
    for (seconds, words) in [("-3600", "minutes behind"), ("3600", "minutes ahead of")] {
        let mut command = doctor(&store, &[])?;
        command.envs(clock_off_by(&library, seconds));
        one_fault(&mut command, &[words, "timedatectl"])?;
    }
    Ok(())
}

/// Writes `der` as a PEM file.
fn write_pem(file: &Path, label: &str, der: &[u8]) -> anyhow::Result<()> {
    let text = BASE64_STANDARD.encode(der);
    std::fs::write(
        file,
        format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n"),
    )?;
    Ok(std::fs::set_permissions(file, Permissions::from_mode(0o600))?)
}

/// Writes a certificate for `name`, `tls.crt` and `tls.key`, and that of the authority which made it, `ca.pem`.
fn certify(directory: &Path, name: &str) -> anyhow::Result<()> {
    let mut authority = CertificateParams::new(Vec::new())?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority_key = KeyPair::generate()?;
    let root = authority.self_signed(&authority_key)?;
    let key = KeyPair::generate()?;
    let issuer = Issuer::new(authority, authority_key);
    let certificate = CertificateParams::new([name.to_owned()])?.signed_by(&key, &issuer)?;
    write_pem(&directory.join("ca.pem"), "CERTIFICATE", root.der())?;
    write_pem(&directory.join("tls.crt"), "CERTIFICATE", certificate.der())?;
    write_pem(&directory.join("tls.key"), "PRIVATE KEY", &key.serialize_der())
}

#[tokio::test(flavor = "multi_thread")]
async fn under_tls_it_says_what_of_the_certificate_is_wrong() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let path = |name: &str| directory.path().join(name).to_string_lossy().into_owned();
    certify(directory.path(), "s3.example.com")?;
    let arguments = [
        "--tls-cert-file",
        &path("tls.crt"),
        "--tls-key-file",
        &path("tls.key"),
    ];
    let options = Options {
        arguments: arguments.map(str::to_owned).to_vec(),
        ..Options::single()
    };
    let mut store = Standalone::start(options).await?;
    let plain = format!("http://{}", store.s3_address());
    one_fault(
        &mut doctor(&store, &["--s3", &plain])?,
        &["no answer", "https://NAME:PORT"],
    )?;
    let ca = path("ca.pem");
    one_fault(
        &mut doctor(&store, &["--ca", &ca])?,
        &["s3.example.com", "as its certificate does"],
    )?;
    // The file of another authority.
    std::fs::copy(&ca, path("old.pem"))?;
    certify(directory.path(), &store.s3_address().ip().to_string())?;
    store.stop().await?;
    store.restart().await?;
    one_fault(
        &mut doctor(&store, &["--ca", &path("old.pem")])?,
        &["certificate", "--ca FILE"],
    )?;
    let output = output_within(&mut doctor(&store, &["--ca", &ca])?, 2 * ready_deadline())?;
    let (told, complaint) = texts(&output);
    ensure!(output.status.success(), "{told}{complaint}");
    ensure!(
        told.contains(&format!("https://{}", store.s3_address())),
        "{told}"
    );
    Ok(())
}

/// Passes requests on to S3 at `to`, but for those that read a trial's large object back: of these it tells `held`, and
/// the trial gets no further.
async fn hold_trials(listener: TcpListener, to: SocketAddr, held: mpsc::Sender<()>) -> anyhow::Result<()> {
    loop {
        let (mut from_client, mut to_client) = listener.accept().await?.0.into_split();
        let (mut from_store, mut to_store) = TcpStream::connect(to).await?.into_split();
        let held = held.clone();
        tokio::spawn(async move { tokio::io::copy(&mut from_store, &mut to_client).await });
        tokio::spawn(async move {
            let mut bytes = Vec::with_capacity(64 << 10);
            while from_client.read_buf(&mut bytes).await? > 0 {
                if bytes.starts_with(b"GET ") && String::from_utf8_lossy(&bytes).contains("/large") {
                    held.send(()).await?;
                } else {
                    to_store.write_all(&bytes).await?;
                }
                bytes.clear();
            }
            anyhow::Ok(())
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_stays_of_a_trial_that_was_cut_off() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let mut store = Standalone::start_default().await?;
    let listener = TcpListener::bind((store.s3_address().ip(), 0)).await?;
    let between = format!("http://{}", listener.local_addr()?);
    let (held, mut is_held) = mpsc::channel(1);
    tokio::spawn(hold_trials(listener, store.s3_address(), held));
    // Interrupted in the middle, it cleans up first; killed, it cannot.
    for (signal, left) in [(Signal::INT, 0), (Signal::TERM, 0), (Signal::KILL, 1)] {
        let mut command = doctor(&store, &["--s3", &between])?;
        let child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let reached = tokio::time::timeout(ready_deadline(), is_held.recv()).await;
        ensure!(
            reached == Ok(Some(())),
            "the trial does not come to its large object"
        );
        ensure!(buckets(&store)?.len() == 1, "the trial has no bucket");
        kill_process(Pid::from_raw(child.id().try_into()?).context("a pid")?, signal)?;
        let output = child.wait_with_output()?;
        ensure!(!output.status.success(), "{signal:?}: it was done already");
        if left == 0 {
            ensure!(texts(&output).1.contains("interrupted"), "{output:?}");
        }
        ensure!(
            buckets(&store)?.len() == left,
            "{signal:?}: {:?}",
            buckets(&store)?
        );
    }
    // One that may still run is left alone.
    ensure!(
        output_within(&mut doctor(&store, &[])?, 2 * ready_deadline())?
            .status
            .success()
    );
    ensure!(buckets(&store)?.len() == 1);
    let Some(library) = wrong_clock(directory.path())? else {
        skip(
            "nothing_stays_of_a_trial_that_was_cut_off",
            "there is no C compiler",
        );
        return Ok(());
    };
    store.stop().await?;
    // Thirteen minutes later.
    store.set_environment(clock_off_by(&library, "780"));
    store.restart().await?;
    let output = output_within(&mut doctor(&store, &[])?, 2 * ready_deadline())?;
    let (told, complaint) = texts(&output);
    ensure!(output.status.success(), "{told}{complaint}");
    ensure!(told.contains("was taken away"), "{told}");
    assert_eq!(buckets(&store)?, [""; 0]);
    Ok(())
}
