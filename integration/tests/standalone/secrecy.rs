//! Tests what is stored on disk: no object plaintext, no user's secret key, and no object names on vendors.
//! With a wrong key-encryption key, the store refuses to start.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;
use rand::RngExt as _;
use ullage_integration::admin_json::Admin;
use ullage_integration::content;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{binary, ready_deadline};
use ullage_integration::http1::Body;
use ullage_integration::layout;
use ullage_integration::process::{read_sparse, visit_files};
use ullage_integration::s3::{Request, S3};
use ullage_integration::seed;
use ullage_integration::standalone::Standalone;

const BUCKET: &str = "secrets";

/// Returns a random string that does not compress and does not occur by chance.
fn marker(random: &mut rand::rngs::StdRng) -> String {
    const LETTERS: &[u8] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
    (0..32)
        .map(|_| char::from(LETTERS[random.random_range(0..LETTERS.len())]))
        .collect()
}

/// Returns the files under `directory` whose path or content contains `needle`.
fn files_containing(directory: &Path, needle: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    visit_files(directory, &mut |path| {
        let parts = read_sparse(path).unwrap_or_default();
        let contains_needle = |(_, bytes): &(u64, Vec<u8>)| content::find(bytes, needle.as_bytes()).is_some();
        if path.to_string_lossy().contains(needle) || parts.iter().any(contains_needle) {
            found.push(path.to_owned());
        }
    });
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_hold_no_plaintext_or_secrets_and_vendors_no_object_names() -> anyhow::Result<()> {
    let seed = seed::announce("disks_hold_no_plaintext_or_secrets_and_vendors_no_object_names");
    let mut random = seed::generator(seed, 1);
    let mut standalone = Standalone::start_default().await?;
    let (s3, admin) = (standalone.s3()?, Admin::for_standalone(&standalone)?);
    s3.create_bucket(BUCKET).await?;
    let (plaintext, name, secret) = (marker(&mut random), marker(&mut random), marker(&mut random));
    for repeats in [1, 100, 3_000, seed::ci_or_all(130_000, 200_000)] {
        let body = format!("{plaintext}\n").repeat(repeats);
        let key = format!("{name}/{repeats}");
        s3.put(BUCKET, &key, Body::Bytes(body.as_bytes())).await?;
    }
    admin.run(&[
        "user",
        "create",
        "vintner",
        "--policy=readwrite",
        "--access-key",
        "VINTNERKEY0000000001",
        "--secret-key",
        &secret,
    ])?;
    let vintner = Credentials {
        access_key: "VINTNERKEY0000000001".into(),
        secret_key: secret.clone(),
    };
    let as_vintner = S3::new(standalone.s3_address(), vintner);
    as_vintner
        .send(&Request::list_buckets(), Body::Empty)
        .await?
        .expect(200)?;
    let root_secret = standalone.credentials()?.secret_key;

    let check_files = |standalone: &Standalone| {
        let data = standalone.data();
        assert_eq!(
            files_containing(data, &plaintext),
            [] as [PathBuf; 0],
            "found the plaintext of an object"
        );
        assert_eq!(
            files_containing(data, &secret),
            [] as [PathBuf; 0],
            "found a user's secret key"
        );
        assert_eq!(
            files_containing(data, &root_secret),
            [layout::credentials(data)],
            "the root secret key must be only in the credentials file"
        );
        assert_eq!(
            files_containing(&layout::vendors(data), &name),
            [] as [PathBuf; 0],
            "found an object name on a vendor"
        );
        assert_eq!(
            files_containing(&layout::vendors(data), BUCKET),
            [] as [PathBuf; 0],
            "found a bucket name on a vendor"
        );
    };
    check_files(&standalone);
    // Stopping flushes the data in memory, and a restart may rewrite it.
    standalone.stop().await?;
    check_files(&standalone);
    standalone.restart().await?;
    check_files(&standalone);
    for secret in [&plaintext, &secret, &root_secret] {
        let log = standalone.log()?;
        let mentions: Vec<_> = log
            .lines()
            .filter(|line| line.contains(secret.as_str()))
            .collect();
        // The first start prints the root keys once, which is how the operator obtains them.
        assert!(
            mentions.is_empty() || *secret == root_secret,
            "the log contains a secret: {mentions:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_files_are_accessible_only_to_owner() -> anyhow::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    let standalone = Standalone::start_default().await?;
    for path in [
        layout::credentials(standalone.data()),
        layout::kek(standalone.data()),
    ] {
        let mode = std::fs::metadata(&path)?.permissions().mode() & 0o777;
        assert_eq!(mode, 0o600, "{}", path.display());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_kek_prevents_start_and_changes_nothing() -> anyhow::Result<()> {
    let mut standalone = Standalone::start_default().await?;
    let s3 = standalone.s3()?;
    s3.create_bucket(BUCKET).await?;
    s3.put(BUCKET, "key", Body::Bytes(b"value")).await?;
    standalone.stop().await?;
    let kek = layout::kek(standalone.data());
    let original = std::fs::read(&kek)?;
    std::fs::remove_file(&kek)?;
    let output = Command::new(binary()?).arg("keygen").arg(&kek).output()?;
    ensure!(
        output.status.success(),
        "keygen: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    ensure!(
        std::fs::read(&kek)? != original,
        "keygen generated the same key again"
    );

    standalone.spawn()?;
    let status = standalone.wait_exit(ready_deadline()).await?;
    assert!(!status.success());
    let log = standalone.log_tail();
    assert!(
        log.contains(&format!("with the key in {}", kek.display())) && log.contains("sealed under KEK"),
        "the error must name the key's file:\n{log}"
    );

    std::fs::write(&kek, original)?;
    standalone.restart().await?;
    assert_eq!(standalone.s3()?.get(BUCKET, "key").await?.body, b"value");
    Ok(())
}
