//! Times `aws s3 cp` with its default settings, including its start.

use super::rows::Row;
use crate::stats::{Counts, Summary};
use crate::target::Target;
use crate::workload::Workload;
use anyhow::{Context as _, ensure};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use ullage_integration::content::Content;
use ullage_integration::process::processor_times;

/// Uploads a new object, or downloads `existing_key`. The local file is in memory, so that it does not compete for the store's disk.
pub(super) fn copy(aws: &Path, target: &Target, row: &Row, existing_key: &str) -> anyhow::Result<Summary> {
    let home = tempfile::tempdir_in("/dev/shm").context("cannot create a directory in /dev/shm")?;
    let mut command = Command::new(aws);
    command.env_clear().env("HOME", home.path()).envs([
        ("AWS_ACCESS_KEY_ID", target.credentials.access_key.as_str()),
        ("AWS_SECRET_ACCESS_KEY", &target.credentials.secret_key),
        ("AWS_DEFAULT_REGION", &target.region),
        ("AWS_EC2_METADATA_DISABLED", "true"),
    ]);
    command.args([
        "--endpoint-url",
        &format!("http://{}", target.host),
        "s3",
        "cp",
        "--only-show-errors",
    ]);
    if row.workload == Workload::Put {
        let (file, key) = (
            home.path().join("object"),
            format!("aws-{}", rand::random::<u64>()),
        );
        Content::new(1, &key, row.size).write_file(&file)?;
        command.arg(file).arg(format!("s3://{}/{key}", target.bucket));
    } else {
        command
            .arg(format!("s3://{}/{existing_key}", target.bucket))
            .arg("/dev/null");
    }
    let (cpu_before, started) = (processor_times(&target.pids)?, Instant::now());
    let output = command
        .output()
        .with_context(|| format!("cannot run {}; set --aws", aws.display()))?;
    let (elapsed, cpu) = (
        started.elapsed(),
        processor_times(&target.pids)?.saturating_sub(cpu_before),
    );
    ensure!(
        output.status.success(),
        "aws s3 cp: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let counts = Counts {
        operations: 1,
        bytes: row.size,
        ..Counts::default()
    };
    Ok(Summary::new(
        &target.label,
        &counts,
        elapsed,
        Some(cpu),
        Duration::ZERO,
    ))
}
