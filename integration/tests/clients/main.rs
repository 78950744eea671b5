//! Runs popular S3 clients through their everyday workflows against a node with four disks. Stored data is compared
//! byte for byte, and listings are compared by name. docs/using-s3/clients.md has the settings that are used here.
//!
//! Tests in one process share a store (nextest gives each its own process). Each has its own bucket. If a client is not installed,
//! its test is skipped with a visible message, or fails if `CI=true`.

mod accounts;
mod admin_api;
mod aws_v2;
mod edge;
mod encryption;
mod events;
mod iam;
mod lifecycle;
mod minio;
mod misdirected;
mod object_lock;
mod object_store;
mod private_ca;
mod rclone;
mod reports;
mod restic;
mod s3cmd;
mod s3fs;
mod s5cmd;
mod sdks;
mod select;
mod storage_classes;
mod tls;
mod website;

use std::path::PathBuf;
use std::sync::{Arc, Weak};

use tempfile::TempDir;
use tokio::sync::Mutex;
use ullage_integration::clients::{Client, repository};
use ullage_integration::single_server::SingleServer;
use ullage_integration::trees;

/// Returns the store that concurrent tests share. It stops when the last of them finishes.
async fn store() -> anyhow::Result<Arc<SingleServer>> {
    static SHARED: Mutex<Weak<SingleServer>> = Mutex::const_new(Weak::new());
    let mut shared = SHARED.lock().await;
    if let Some(running) = shared.upgrade() {
        return Ok(running);
    }
    let started = Arc::new(SingleServer::start(&[]).await?);
    *shared = Arc::downgrade(&started);
    Ok(started)
}

/// A temporary working directory. Its subdirectory `tree` holds files with unusual names.
struct WorkDir {
    directory: TempDir,
}

impl WorkDir {
    fn new() -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("ullage-client-").tempdir()?;
        trees::make_odd_tree(&directory.path().join("tree"))?;
        Ok(Self { directory })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn run(&self, client: &Client, arguments: &[&str]) -> anyhow::Result<String> {
        client.run(self.directory.path(), arguments)
    }

    /// Runs a command that must fail, and returns its stderr.
    fn run_failing(&self, client: &Client, arguments: &[&str]) -> anyhow::Result<String> {
        let output = client.output(self.directory.path(), arguments)?;
        anyhow::ensure!(
            !output.status.success(),
            "{arguments:?} succeeded, but should have failed"
        );
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// Checks that a directory has the same contents as `tree`.
    fn check_matches_tree(&self, name: &str) -> anyhow::Result<()> {
        trees::assert_same_trees(&self.path("tree"), &self.path(name))
    }

    /// Checks that a file has the same contents as `tree/large`.
    fn check_matches_large(&self, name: &str) -> anyhow::Result<()> {
        trees::large().check_file(&self.path(name))
    }
}

/// Returns the path of a script in this test directory.
fn script(name: &str) -> PathBuf {
    repository().join("integration/tests/clients").join(name)
}

fn sorted_lines(printed: &str) -> Vec<&str> {
    let mut lines: Vec<_> = printed.lines().collect();
    lines.sort_unstable();
    lines
}

/// Returns the file names in `tree`, in listing order.
fn tree_names() -> Vec<&'static str> {
    let mut names: Vec<_> = trees::ODD_NAMES.into_iter().chain(["large"]).collect();
    names.sort_unstable();
    names
}
