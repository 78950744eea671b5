//! Tests `ullage admin doctor`. It passes on a healthy store, explains each fault, and leaves nothing behind.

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
use ullage_integration::faults::{build_clock_skew_library, clock_skew_environment};
use ullage_integration::settle;
use ullage_integration::standalone::{Options, Standalone};

/// Builds an `ullage admin doctor` command that uses the store's keys.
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

/// Runs the command and returns the faults that it found, each with its remedy.
fn faults(command: &mut Command) -> anyhow::Result<Vec<String>> {
    let output = output_within(command, 2 * ready_deadline())?;
    let (stdout, stderr) = stdout_and_stderr(&output);
    ensure!(
        output.status.code() == Some(1),
        "{}: {stdout}{stderr}",
        output.status
    );
    // Only a store that has reported its health can be called unhealthy.
    let verdict = match stdout.contains("of the capacity is free") {
        true => "the store is unhealthy",
        false => "the store could not be checked",
    };
    ensure!(stderr.contains(verdict), "{stdout}{stderr}");
    let mut found = Vec::new();
    let mut lines = stdout.lines();
    while let Some(line) = lines.next() {
        if let Some(fault) = line.strip_prefix("FAILED") {
            let remedy = lines.next().context("a fault has no remedy")?;
            ensure!(remedy.trim().starts_with("What to do: "), "{stdout}");
            found.push(format!("{} {}", fault.trim(), remedy.trim()));
        }
    }
    Ok(found)
}

fn stdout_and_stderr(output: &Output) -> (String, String) {
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}

/// Asserts that the command finds exactly one fault, whose text contains all of `fragments`.
fn assert_one_fault(command: &mut Command, fragments: &[&str]) -> anyhow::Result<()> {
    let found = faults(command)?;
    let [fault] = &found[..] else {
        anyhow::bail!("expected one fault, found {}: {found:#?}", found.len());
    };
    for fragment in fragments {
        ensure!(fault.contains(fragment), "{fragment:?} is not in {fault:?}");
    }
    Ok(())
}

/// Asserts that the command succeeds, and prints all of `fragments`.
fn assert_passes(command: &mut Command, fragments: &[&str]) -> anyhow::Result<()> {
    let output = output_within(command, 2 * ready_deadline())?;
    let (stdout, stderr) = stdout_and_stderr(&output);
    ensure!(
        output.status.success() && fragments.iter().all(|it| stdout.contains(it)),
        "expected {fragments:?}: {stdout}{stderr}"
    );
    Ok(())
}

/// Returns the names of all buckets.
fn buckets(store: &Standalone) -> anyhow::Result<Vec<String>> {
    let listed: Value =
        serde_json::from_str(&Admin::for_standalone(store)?.run(&["--json", "bucket", "list"])?)?;
    let names = listed
        .as_array()
        .context("the output is not a JSON array")?
        .iter();
    Ok(names
        .filter_map(|bucket| Some(bucket["name"].as_str()?.to_owned()))
        .collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn healthy_store_passes_and_is_left_unchanged() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    store.s3()?.create_bucket("ullage-doctor-of-mine").await?;
    let output = output_within(&mut doctor(&store, &[])?, 2 * ready_deadline())?;
    let (stdout, stderr) = stdout_and_stderr(&output);
    ensure!(output.status.success(), "{stdout}{stderr}");
    ensure!(stdout.ends_with("All checks passed.\n"), "{stdout}");
    for size in ["of 1000 bytes was stored", "of 8389608 bytes was stored"] {
        ensure!(stdout.contains(size), "{stdout}");
    }
    let report: Value = serde_json::from_str(&Admin::for_standalone(&store)?.run(&["--json", "doctor"])?)?;
    ensure!(
        report["healthy"] == true && report["checks"].as_array().is_some_and(|all| all.len() > 5),
        "{report}"
    );
    assert_eq!(buckets(&store)?, ["ullage-doctor-of-mine"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_each_fault_with_its_remedy() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    let admin = Admin::for_standalone(&store)?;
    let keys = |access: &str, secret: &str| -> anyhow::Result<Command> {
        let mut command = ullage(&[])?;
        command.args([
            "admin",
            "--endpoint",
            &store.admin_address().to_string(),
            "doctor",
        ]);
        command.envs([("AWS_ACCESS_KEY_ID", access), ("AWS_SECRET_ACCESS_KEY", secret)]);
        Ok(command)
    };
    assert_one_fault(
        &mut keys("nobody", "x")?,
        &["does not recognize access key nobody", "--access-key"],
    )?;
    assert_one_fault(
        &mut keys(&store.credentials()?.access_key, "x")?,
        &["secret key does not match", "root_secret_key"],
    )?;
    admin.run(&[
        "user",
        "create",
        "alice",
        "--policy=readwrite",
        "--access-key",
        "ALICE",
        "--secret-key",
        "the secret of alice",
    ])?;
    assert_one_fault(
        &mut keys("ALICE", "the secret of alice")?,
        &["ALICE is not authorized", "root user's credentials"],
    )?;
    admin.run(&["user", "policy", "alice", "none"])?;
    admin.run(&["user", "rights", "alice", "readonly"])?;
    assert_passes(
        &mut keys("ALICE", "the secret of alice")?,
        &[
            "skipped the S3 test",
            "policy `readwrite`",
            "All other checks passed.\n",
        ],
    )?;
    assert_one_fault(
        doctor(&store, &[])?.env("AWS_REGION", "mars"),
        &["mars", "--region"],
    )?;

    let closed_address = format!("{}:9", store.s3_address().ip());
    assert_one_fault(
        &mut doctor(&store, &["--s3", &closed_address])?,
        &["no response from", &closed_address, "with --s3"],
    )?;
    let other = store.admin_address().to_string();
    assert_one_fault(
        &mut doctor(&store, &["--s3", &other])?,
        &["is the admin port, not the S3 port", &other],
    )?;
    let under_tls = format!("https://{}", store.s3_address());
    let mut without_ca = doctor(&store, &["--s3", &under_tls, "--ca", "/dev/null"])?;
    let rejected = output_within(&mut without_ca, ready_deadline())?;
    ensure!(
        rejected.status.code() == Some(2) && stdout_and_stderr(&rejected).1.contains("--ca /dev/null"),
        "{rejected:?}"
    );

    // Too few vendors are reported twice: as a finding, and as a failure to store the test object.
    admin.run(&["class", "set", "STANDARD", "--copies", "5", "--write-quorum", "5"])?;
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
        found[0].contains("--vendors") && !found[0].contains("invite"),
        "{found:#?}"
    );
    ensure!(
        found[1].contains("store an object") && found[1].contains("cannot find 5 eligible vendors"),
        "{found:#?}"
    );
    assert_eq!(buckets(&store)?, [""; 0]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_size_of_clock_skew() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let Some(library) = build_clock_skew_library(directory.path())? else {
        skip("reports_size_of_clock_skew", "no C compiler is installed");
        return Ok(());
    };
    let store = Standalone::start(Options::single()).await?;
    for (seconds, expected) in [("-3600", "minutes behind"), ("3600", "minutes ahead of")] {
        let mut command = doctor(&store, &[])?;
        command.envs(clock_skew_environment(&library, seconds));
        assert_one_fault(&mut command, &[expected, "timedatectl"])?;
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

/// Writes a certificate for `name` to `tls.crt` and `tls.key`, and the certificate of the issuing CA to
/// `ca.pem`.
fn write_certificates(directory: &Path, name: &str) -> anyhow::Result<()> {
    let mut ca = CertificateParams::new(Vec::new())?;
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca_key = KeyPair::generate()?;
    let root = ca.self_signed(&ca_key)?;
    let key = KeyPair::generate()?;
    let issuer = Issuer::new(ca, ca_key);
    let certificate = CertificateParams::new([name.to_owned()])?.signed_by(&key, &issuer)?;
    write_pem(&directory.join("ca.pem"), "CERTIFICATE", root.der())?;
    write_pem(&directory.join("tls.crt"), "CERTIFICATE", certificate.der())?;
    write_pem(&directory.join("tls.key"), "PRIVATE KEY", &key.serialize_der())
}

#[tokio::test(flavor = "multi_thread")]
async fn explains_tls_certificate_errors() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let path = |name: &str| directory.path().join(name).to_string_lossy().into_owned();
    write_certificates(directory.path(), "s3.example.com")?;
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
    assert_one_fault(
        &mut doctor(&store, &["--s3", &plain])?,
        &["no response from", "https://NAME:PORT"],
    )?;
    let ca = path("ca.pem");
    let by_address = format!("https://{}", store.s3_address());
    assert_one_fault(
        &mut doctor(&store, &["--ca", &ca, "--s3", &by_address])?,
        &["s3.example.com", "host name from the gateway's certificate"],
    )?;
    // A certificate with only a DNS name is no fault. With --data alone, the gateway's own file identifies it.
    for options in [&[][..], &["--ca", &ca]] {
        assert_passes(
            &mut doctor(&store, options)?,
            &["skipped the S3 test", "--s3 https://NAME:PORT"],
        )?;
        assert_passes(
            ullage(&[])?
                .args(["admin", "doctor", "--data"])
                .arg(store.data())
                .args(options),
            &["read back unchanged", "All checks passed.\n"],
        )?;
    }
    // Keep the old CA file, which will not match the new certificate.
    std::fs::copy(&ca, path("old.pem"))?;
    write_certificates(directory.path(), &store.s3_address().ip().to_string())?;
    store.stop().await?;
    store.restart().await?;
    assert_one_fault(
        &mut doctor(&store, &["--ca", &path("old.pem")])?,
        &["certificate", "--ca FILE"],
    )?;
    let output = output_within(&mut doctor(&store, &["--ca", &ca])?, 2 * ready_deadline())?;
    let (stdout, stderr) = stdout_and_stderr(&output);
    ensure!(output.status.success(), "{stdout}{stderr}");
    ensure!(
        stdout.contains(&format!("https://{}", store.s3_address())),
        "{stdout}"
    );

    // The gateway's own file does not excuse an expired certificate.
    let mut expired = CertificateParams::new(["s3.example.com".to_owned()])?;
    expired.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let key = KeyPair::generate()?;
    store.stop().await?;
    write_pem(
        &directory.path().join("tls.crt"),
        "CERTIFICATE",
        expired.self_signed(&key)?.der(),
    )?;
    write_pem(
        &directory.path().join("tls.key"),
        "PRIVATE KEY",
        &key.serialize_der(),
    )?;
    store.restart().await?;
    // It is reported twice: as a finding, and as a failure to connect to the S3 port.
    let found = faults(ullage(&[])?.args(["admin", "doctor", "--data"]).arg(store.data()))?;
    ensure!(
        found.len() == 2
            && found[0].starts_with("certificate_expiring: ")
            && found.iter().all(|fault| fault.contains("expired")),
        "{found:#?}"
    );
    Ok(())
}

/// Forwards requests to the S3 API at `to`, except for those that read back the smoke test's large object. It
/// drops these and notifies `held`, so that the smoke test stalls.
async fn stall_smoke_tests(
    listener: TcpListener,
    to: SocketAddr,
    held: mpsc::Sender<()>,
) -> anyhow::Result<()> {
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
async fn interrupted_smoke_test_is_cleaned_up() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let mut store = Standalone::start_default().await?;
    let listener = TcpListener::bind((store.s3_address().ip(), 0)).await?;
    let proxy_url = format!("http://{}", listener.local_addr()?);
    let (held, mut is_held) = mpsc::channel(1);
    tokio::spawn(stall_smoke_tests(listener, store.s3_address(), held));
    // After SIGINT or SIGTERM the command cleans up before it exits. After SIGKILL it cannot.
    for (signal, leftover_buckets) in [(Signal::INT, 0), (Signal::TERM, 0), (Signal::KILL, 1)] {
        let mut command = doctor(&store, &["--s3", &proxy_url])?;
        let child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let reached = tokio::time::timeout(ready_deadline(), is_held.recv()).await;
        ensure!(
            reached == Ok(Some(())),
            "the smoke test did not reach its large object"
        );
        ensure!(buckets(&store)?.len() == 1, "the smoke test has no bucket");
        kill_process(
            Pid::from_raw(child.id().try_into()?).context("invalid process ID")?,
            signal,
        )?;
        let output = child.wait_with_output()?;
        ensure!(
            !output.status.success(),
            "{signal:?}: the command had already finished"
        );
        if leftover_buckets == 0 {
            ensure!(stdout_and_stderr(&output).1.contains("interrupted"), "{output:?}");
        }
        ensure!(
            buckets(&store)?.len() == leftover_buckets,
            "{signal:?}: {:?}",
            buckets(&store)?
        );
    }
    // The bucket of a smoke test that may still be running is not deleted.
    ensure!(
        output_within(&mut doctor(&store, &[])?, 2 * ready_deadline())?
            .status
            .success()
    );
    ensure!(buckets(&store)?.len() == 1);
    let Some(library) = build_clock_skew_library(directory.path())? else {
        skip(
            "interrupted_smoke_test_is_cleaned_up",
            "no C compiler is installed",
        );
        return Ok(());
    };
    store.stop().await?;
    // Thirteen minutes later.
    store.set_environment(clock_skew_environment(&library, "780"));
    store.restart().await?;
    let output = output_within(&mut doctor(&store, &[])?, 2 * ready_deadline())?;
    let (stdout, stderr) = stdout_and_stderr(&output);
    ensure!(output.status.success(), "{stdout}{stderr}");
    ensure!(
        stdout.contains("which an interrupted run had left behind"),
        "{stdout}"
    );
    assert_eq!(buckets(&store)?, [""; 0]);
    Ok(())
}
