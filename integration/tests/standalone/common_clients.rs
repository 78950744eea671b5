//! Tests the main use case with common clients: the AWS CLI, boto3 and rclone, on this repository's own
//! sources and on a large file. The store is a node with four disks.

use std::path::Path;

use anyhow::{Context as _, ensure};
use ullage_integration::clients::{repository, skip};
use ullage_integration::content::Content;
use ullage_integration::daemon::binary;
use ullage_integration::process::visit_files;
use ullage_integration::single_server::SingleServer;
use ullage_integration::trees::assert_same_trees;
use ullage_integration::{seed, settle};

/// Directories of the repository that do not contain sources.
const EXCLUDED_DIRECTORIES: [&str; 4] = ["target", ".cargo", ".git", "ullage-data"];
/// The number of files to copy. It exceeds one page of a listing, and does not grow with the repository.
const FILES: usize = 1050;

/// Copies the repository's sources, so that editing them during the test does not make it fail.
fn copy_sources(to: &Path, count: usize) -> anyhow::Result<usize> {
    let root = repository();
    let mut files = Vec::new();
    for entry in std::fs::read_dir(root).context("read the repository")?.flatten() {
        let path = entry.path();
        if path.is_file() {
            files.push(path);
        } else if !EXCLUDED_DIRECTORIES.iter().any(|name| path.ends_with(name)) {
            visit_files(&path, &mut |file| files.push(file.to_owned()));
        }
    }
    // Skip symlinks to directories, which would duplicate their files.
    files.retain(|file| file.is_file());
    files.sort_by_cached_key(|file| (file.components().count(), file.clone()));
    files.truncate(count);
    for file in &files {
        let copy = to.join(
            file.strip_prefix(root)
                .context("the file is inside the repository")?,
        );
        std::fs::create_dir_all(copy.parent().context("the file has a parent directory")?)
            .context("create a directory")?;
        std::fs::copy(file, &copy).with_context(|| format!("copy {}", file.display()))?;
    }
    ensure!(files.len() > 20, "only {} source files", files.len());
    Ok(files.len())
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_cli_round_trips_source_tree() -> anyhow::Result<()> {
    let store = SingleServer::start(&[]).await?;
    let name = "aws_cli_round_trips_source_tree";
    let Some(aws) = store.client(name, "aws") else {
        return Ok(());
    };
    let work = tempfile::tempdir()?;
    let (sources, back, synced) = (
        work.path().join("sources"),
        work.path().join("back"),
        work.path().join("synced"),
    );
    // The CLI needs much CPU time for each file, so CI lists fewer files in smaller pages.
    let files = copy_sources(&sources, seed::ci_or_all(40, FILES))?;
    let run = |arguments: &[&str]| {
        let mut arguments = arguments.to_vec();
        if arguments.contains(&"--recursive") || arguments.contains(&"sync") {
            arguments.extend(seed::ci_or_all(Some("--page-size=15"), None));
        }
        aws.run(work.path(), &arguments)
    };

    run(&["s3", "mb", "s3://cellar"])?;
    assert!(run(&["s3", "ls"])?.contains("cellar"));
    run(&[
        "s3",
        "cp",
        "--recursive",
        "--quiet",
        "sources",
        "s3://cellar/tree",
    ])?;
    let listed = run(&["s3", "ls", "--recursive", "s3://cellar/tree/"])?;
    assert_eq!(listed.lines().count(), files);
    run(&["s3", "cp", "--recursive", "--quiet", "s3://cellar/tree", "back"])?;
    assert_same_trees(&sources, &back)?;

    assert_eq!(
        run(&["s3", "sync", "--no-progress", "sources", "s3://cellar/tree"])?,
        "",
        "nothing changed, so nothing is copied"
    );
    std::fs::write(sources.join("README.md"), "changed\n")?;
    std::fs::remove_file(sources.join("Cargo.toml"))?;
    let changes = run(&[
        "s3",
        "sync",
        "--no-progress",
        "--delete",
        "sources",
        "s3://cellar/tree",
    ])?;
    assert_eq!(
        changes.lines().filter(|line| line.starts_with("upload:")).count(),
        1,
        "{changes}"
    );
    assert_eq!(
        changes.lines().filter(|line| line.starts_with("delete:")).count(),
        1,
        "{changes}"
    );
    run(&["s3", "sync", "--quiet", "s3://cellar/tree", "synced"])?;
    assert_same_trees(&sources, &synced)?;

    let rejected = aws.output(work.path(), &["s3", "rb", "s3://cellar"])?;
    assert!(String::from_utf8_lossy(&rejected.stderr).contains("BucketNotEmpty"));
    run(&["s3", "rm", "--recursive", "--quiet", "s3://cellar"])?;
    assert_eq!(
        aws.output(work.path(), &["s3", "ls", "--recursive", "s3://cellar"])?
            .stdout,
        b""
    );
    run(&["s3", "rb", "s3://cellar"])?;
    assert_eq!(run(&["s3", "ls"])?, "");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn large_file_round_trips_and_fat_shows_its_placement() -> anyhow::Result<()> {
    let name = "large_file_round_trips_and_fat_shows_its_placement";
    let seed = seed::announce(name);
    let store = SingleServer::start(&[]).await?;
    let Some(aws) = store.client(name, "aws") else {
        return Ok(());
    };
    let work = tempfile::tempdir()?;
    let length = seed::number_from_env("ULLAGE_TEST_LARGE_MIB", seed::ci_or_all(72, 1024)) << 20;
    let content = Content::new(seed, "large", length);
    content.write_file(&work.path().join("large"))?;
    aws.run(work.path(), &["s3", "mb", "s3://cellar"])?;
    aws.run(
        work.path(),
        &["s3", "cp", "--quiet", "large", "s3://cellar/large"],
    )?;
    std::fs::remove_file(work.path().join("large"))?;
    aws.run(work.path(), &["s3", "cp", "--quiet", "s3://cellar/large", "back"])?;
    content.check_file(&work.path().join("back"))?;

    let admin = store.admin();
    admin.wait_until_converted(settle::deadline()).await?;
    admin.wait_until_replicated(settle::deadline()).await?;
    let object = admin.fat_show("cellar", "large")?;
    assert_eq!((object.length, object.inline), (length, false));
    let mut offset = 0;
    for chunk in &object.chunks {
        assert_eq!(chunk.offset, offset, "chunks must be contiguous");
        offset += chunk.length;
        let vendors: std::collections::BTreeSet<_> = chunk.copies.iter().map(|copy| &copy.vendor).collect();
        assert_eq!(
            (chunk.copies.len(), vendors.len()),
            (4, 4),
            "expected 3+1 shards on four disks: {chunk:?}"
        );
        assert!(
            chunk
                .copies
                .iter()
                .all(|copy| copy.pieces >= 1 && copy.state == "good")
        );
    }
    assert_eq!(offset, length);
    let table = admin.run(&["fat", "show", "cellar/large"])?;
    assert!(
        table.lines().count() >= object.chunks.len(),
        "the human-readable table must list every chunk:\n{table}"
    );
    admin.compare_local_fats()
}

#[tokio::test(flavor = "multi_thread")]
async fn boto3_basics_work_with_default_settings() -> anyhow::Result<()> {
    let store = SingleServer::start(&[]).await?;
    let name = "boto3_basics_work_with_default_settings";
    let Some(python) = store.client(name, "python3") else {
        return Ok(());
    };
    let work = tempfile::tempdir()?;
    if !python
        .output(work.path(), &["-c", "import boto3"])?
        .status
        .success()
    {
        skip(name, "boto3 is not installed (`make test-tools` installs it)");
        return Ok(());
    }
    let (binary, admin) = (binary()?, format!("http://{}", store.admin_address()));
    let for_admin = [&*binary.to_string_lossy(), &admin];
    let scripts: [(&str, &[&str]); 5] = [
        ("boto3_basics.py", &[]),
        ("boto3_objects.py", &[]),
        ("boto3_buckets.py", &[]),
        ("boto3_access.py", &for_admin),
        ("boto3_versions.py", &[]),
    ];
    for (script, arguments) in scripts {
        let path = repository().join("integration/tests/scripts").join(script);
        let path = path.to_string_lossy();
        let command: Vec<&str> = std::iter::once(&*path).chain(arguments.iter().copied()).collect();
        let printed = python.run(work.path(), &command)?;
        assert!(
            printed.trim_end().ends_with("all checks passed"),
            "{script}: {printed}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rclone_copies_checks_and_purges() -> anyhow::Result<()> {
    let store = SingleServer::start(&[]).await?;
    let Some(rclone) = store.client("rclone_copies_checks_and_purges", "rclone") else {
        return Ok(());
    };
    let work = tempfile::tempdir()?;
    let sources = work.path().join("sources");
    copy_sources(&sources, seed::ci_or_all(120, FILES))?;
    let rclone = rclone.with_env("RCLONE_CONFIG_ULLAGE_LIST_CHUNK", seed::ci_or_all("15", "1000"));
    Content::new(1, "larger", 30_000_000).write_file(&sources.join("larger"))?;
    let run = |arguments: &[&str]| rclone.run(work.path(), arguments);
    run(&["mkdir", "ullage:cellar"])?;
    run(&[
        "copy",
        "--s3-chunk-size",
        "5M",
        "--s3-upload-cutoff",
        "10M",
        "sources",
        "ullage:cellar/tree",
    ])?;
    run(&["check", "--download", "sources", "ullage:cellar/tree"])?;
    run(&["copy", "ullage:cellar/tree", "back"])?;
    assert_same_trees(&sources, &work.path().join("back"))?;
    run(&["purge", "ullage:cellar/tree"])?;
    assert_eq!(run(&["lsf", "-R", "ullage:cellar"])?, "");
    store.check_no_server_errors().await
}
