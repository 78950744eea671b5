//! rclone, in a current release and in Debian 12's: sync, check, incremental changes, server-side copies,
//! streams and deletes.

use crate::{WorkDir, sorted_lines, store, tree_names};

/// Lowers the multipart threshold, so that a file of a few MB is uploaded in parts.
const MULTIPART_FLAGS: [&str; 4] = ["--s3-chunk-size", "5M", "--s3-upload-cutoff", "5M"];

#[tokio::test(flavor = "multi_thread")]
async fn current_rclone_syncs_checks_copies_and_deletes() -> anyhow::Result<()> {
    check(
        "current_rclone_syncs_checks_copies_and_deletes",
        "v1.76",
        "rclone-today",
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn debian_rclone_syncs_checks_copies_and_deletes() -> anyhow::Result<()> {
    check(
        "debian_rclone_syncs_checks_copies_and_deletes",
        "v1.60",
        "rclone-debian",
    )
    .await
}

async fn check(test: &str, version: &str, bucket: &str) -> anyhow::Result<()> {
    let store = store().await?;
    let Some(rclone) = store.client_version(test, "rclone", ("version", version)) else {
        return Ok(());
    };
    let work = WorkDir::new()?;
    let run = |arguments: &[&str]| work.run(&rclone, &[arguments, &MULTIPART_FLAGS].concat());
    let remote = |path: &str| format!("ullage:{bucket}/{path}");
    run(&["mkdir", &remote("")])?;

    run(&["sync", "tree", &remote("tree")])?;
    run(&["check", "tree", &remote("tree")])?;
    run(&["check", "--download", "tree", &remote("tree")])?;
    let listed = run(&["lsf", "-R", "--files-only", &remote("tree")])?;
    assert_eq!(sorted_lines(&listed), tree_names());
    run(&["sync", &remote("tree"), "back"])?;
    work.check_matches_tree("back")?;

    // rclone uploads only what changed, based on the timestamps and checksums that it keeps.
    let sync = |log: &str| -> anyhow::Result<(usize, usize)> {
        run(&["sync", "-v", "--log-file", log, "tree", &remote("tree")])?;
        let log = std::fs::read_to_string(work.path(log))?;
        let count = |pattern: &str| log.lines().filter(|line| line.contains(pattern)).count();
        Ok((count(": Copied ("), count(": Deleted")))
    };
    assert_eq!(sync("unchanged.log")?, (0, 0));
    std::fs::write(work.path("tree/empty"), "no more")?;
    std::fs::remove_file(work.path("tree/.hidden"))?;
    assert_eq!(sync("changed.log")?, (1, 1));
    run(&["check", "--download", "tree", &remote("tree")])?;

    // Copies are made on the server.
    let large = remote("tree/large");
    run(&[
        "copyto",
        "-v",
        "--log-file",
        "copies.log",
        &large,
        &remote("copies/kept"),
    ])?;
    run(&["copyto", &large, &remote("copies/whole")])?;
    run(&["moveto", &remote("copies/whole"), &remote("copies/moved")])?;
    // Multipart copies are too.
    run(&[
        "copyto",
        "--s3-copy-cutoff",
        "5M",
        &large,
        &remote("copies/parts"),
    ])?;
    assert!(std::fs::read_to_string(work.path("copies.log"))?.contains("server-side copy"));
    assert_eq!(
        sorted_lines(&run(&["lsf", &remote("copies")])?),
        ["kept", "moved", "parts"]
    );
    for name in ["kept", "moved", "parts"] {
        run(&["copyto", &remote(&format!("copies/{name}")), name])?;
        work.check_matches_large(name)?;
    }
    let range = run(&[
        "cat",
        "--offset",
        "5",
        "--count",
        "5",
        &remote("tree/dot./trailing."),
    ])?;
    assert_eq!(range, "trail");

    for name in ["moved", "parts"] {
        run(&["deletefile", &remote(&format!("copies/{name}"))])?;
    }
    run(&["purge", &remote("tree")])?;
    assert_eq!(run(&["lsf", "-R", "--files-only", &remote("")])?, "copies/kept\n");
    run(&["purge", &remote("")])?;
    assert!(!run(&["lsd", "ullage:"])?.contains(bucket));
    store.check_no_server_errors().await
}
