//! A node refuses a start that would hide an existing store, and following its advice brings the data back.

use crate::backup::accept_complete_preview;
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::fs;
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::disks::{DiskStore, Ledger, Medium};

/// Returns a stopped server whose only disk holds one object.
async fn stopped_store() -> anyhow::Result<(DiskStore, Ledger)> {
    let mut store = DiskStore::plan(1, &[Medium::Directory])?.context("directories need no privileges")?;
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    ledger.put(&store.s3(0), 300_000).await?;
    store.stop(0).await?;
    // The store is so new that the holders of its backup may not have been chosen before the stop.
    let log = store.log(0)?;
    ensure!(!log.contains("backup lacks the last changes"), "{log}");
    Ok((store, ledger))
}

/// If a disk is full when its vendor registers, its identity file lacks the store's ID.
#[tokio::test(flavor = "multi_thread")]
async fn chunks_alone_prevent_a_new_store() -> anyhow::Result<()> {
    let (mut store, mut ledger) = stopped_store().await?;
    let directory = store.path(0, 0).join("ullage-disk");
    let text = fs::read_to_string(directory.join("identity"))?;
    let mut identity: Value = serde_json::from_str(text.lines().next().context("the identity is empty")?)?;
    ensure!(identity["store"].take().is_object(), "{text}");
    let checksum = blake3::hash(identity.to_string().as_bytes());
    for name in ["identity", "identity-copy"] {
        fs::write(directory.join(name), format!("{identity}\n{checksum}\n"))?;
    }
    fs::remove_dir_all(directory.join("metadata"))?;
    store.lose_data(0)?;

    store.machine(0).spawn()?;
    store.wait_for_log(0, "refusing to create an empty one").await?;
    store.stop(0).await?;
    store.set_flag(0, "--restore-from", "vendors");
    store.machine(0).spawn()?;
    accept_complete_preview(&store.admin(0)).await?;
    store.start().await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_a_replaced_kek_serves_again_once_the_old_one_is_added() -> anyhow::Result<()> {
    let (mut store, mut ledger) = stopped_store().await?;
    let original = fs::read_to_string(&store.nodes.secret_file)?;
    let old_line = original
        .lines()
        .find(|line| line.starts_with("kek = "))
        .context("the file has no KEK")?;
    let replaced = original.replace(old_line, &format!("kek = {}", blake3::hash(b"another key")));
    fs::write(&store.nodes.secret_file, &replaced)?;

    let output = output_within(&mut store.machine(0).command()?, ready_deadline())?;
    let advice = "as a line `kek = KEY` to the node's --secret-file";
    ensure!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(advice),
        "{output:?}"
    );
    fs::write(&store.nodes.secret_file, format!("{replaced}{old_line}\n"))?;
    store.start().await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_or_missing_secret_file_never_gets_the_advice_to_create_one() -> anyhow::Result<()> {
    let (mut store, mut ledger) = stopped_store().await?;
    let file = store.nodes.secret_file.clone();
    let original = fs::read_to_string(&file)?;
    let mut ensure_safe_advice = |expected: &str| -> anyhow::Result<()> {
        let output = output_within(&mut store.machine(0).command()?, ready_deadline())?;
        let message = String::from_utf8_lossy(&output.stderr);
        ensure!(
            !output.status.success() && message.contains(expected),
            "{output:?}"
        );
        ensure!(
            !message.contains("keygen") && !message.contains("create"),
            "{message}"
        );
        Ok(())
    };
    for (text, expected) in [
        (original.to_uppercase(), "lower-case names"),
        (original.replace("kek =", "KEK ="), "lower-case names"),
        (original.replace(" = ", ": "), "NAME = VALUE"),
        (String::new(), "from your copy"),
        (original.replace("kek = ", "kek = 0"), "from your copy"),
        (
            original.replace("cluster_secret = ", "cluster_secret = 0"),
            "from your copy",
        ),
        (original.replace("join_key = ", "join_key = 0"), "from your copy"),
    ] {
        fs::write(&file, text)?;
        ensure_safe_advice(expected)?;
    }
    fs::write(&file, original)?;
    let copy = file.with_extension("copy");
    fs::rename(&file, &copy)?;
    ensure_safe_advice("from your copy")?;
    fs::rename(&copy, &file)?;
    store.start().await?;
    ledger.check(&store.s3(0)).await
}
