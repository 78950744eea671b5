//! The operations on a directory or an S3 prefix that holds backups.

use super::bucket::{Bucket, ObjectReader};
use super::catalog::{Catalog, FileName, LOG_DIRECTORY, Timeline};
use super::file::NewFile;
use super::prune::{Backups, PruneResult, Retention};
use super::upload::NewObject;
use anyhow::Context as _;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::fs;
use ullage_model::cluster_time::WallTime;

/// How long a request to another store may make no progress.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// A temporary file that has not grown for this long was left by a process that was killed.
const ABANDONED_AFTER: Duration = Duration::from_secs(600);

#[derive(Clone, derive_more::Display)]
pub enum Place {
    #[display("{}", _0.display())]
    Directory(PathBuf),
    #[display("s3://{}/{}", _0.name, _0.prefix)]
    Bucket(Arc<Bucket>),
}

impl Place {
    /// Does not check that the place exists.
    pub fn new(target: &Path, idle_timeout: Duration) -> anyhow::Result<Self> {
        Ok(
            match Bucket::from_target(&target.to_string_lossy(), idle_timeout)? {
                Some(bucket) => Self::Bucket(Arc::new(bucket)),
                None => Self::Directory(target.to_owned()),
            },
        )
    }

    /// Returns a name that distinguishes this place from others, and stays the same when the process restarts.
    pub fn monitored_name(&self) -> io::Result<String> {
        let path: PathBuf = match self {
            Self::Bucket(bucket) => return Ok(format!("{self} at {}", bucket.origin)),
            Self::Directory(path) => std::path::absolute(path)?.components().collect(),
        };
        // Servers often use the same path. A container has no machine ID, and its host name changes when it is replaced.
        let has_id = crate::text_file::read(Path::new("/etc/machine-id")).is_ok_and(|id| !id.is_empty());
        let host = crate::host_name::host_name().filter(|_| has_id);
        let prefix = host.map(|host| format!("{host}:")).unwrap_or_default();
        Ok(format!("{prefix}{}", path.display()))
    }

    pub async fn catalog(&self) -> anyhow::Result<Catalog> {
        let names = match self {
            Self::Directory(path) => list(path, is_backup).await.map_err(anyhow::Error::from),
            Self::Bucket(bucket) => bucket
                .list(None, None, is_backup)
                .await
                .map_err(anyhow::Error::from),
        };
        Ok(Catalog::new(
            &names.with_context(|| format!("cannot list {self}"))?,
        ))
    }

    /// Like [`Self::catalog`], but may omit the segments before the newest full backup of `timeline`, which take minutes to list.
    pub async fn recent_catalog(&self, timeline: Timeline, now: WallTime) -> anyhow::Result<Catalog> {
        let Self::Bucket(bucket) = self else {
            return self.catalog().await;
        };
        let context = || format!("cannot list {self}");
        // Full backups sort before the log directory, because cluster IDs are hexadecimal.
        let mut names = bucket
            .list(None, Some(LOG_DIRECTORY), is_backup)
            .await
            .with_context(context)?;
        let full = Catalog::new(&names).newest_full(timeline);
        let start = timeline.name_before_segments(full.map_or(now, |full| full.time_ms));
        let segments = bucket.list(Some(&start), None, is_backup).await;
        names.extend(segments.with_context(context)?);
        Ok(Catalog::new(&names))
    }

    pub async fn contains(&self, name: &str) -> anyhow::Result<bool> {
        Ok(match self {
            Self::Directory(path) => fs::try_exists(path.join(name)).await?,
            Self::Bucket(bucket) => bucket.contains(name).await?,
        })
    }

    /// Opens a file. It must be read on one of the runtime's blocking threads.
    pub fn read(&self, name: &str) -> io::Result<Box<dyn Read>> {
        Ok(match self {
            Self::Directory(path) => Box::new(std::fs::File::open(path.join(name))?),
            Self::Bucket(bucket) => Box::new(ObjectReader::new(Arc::clone(bucket), name)),
        })
    }

    pub async fn create(&self, name: &str, part_bytes: usize) -> anyhow::Result<Destination> {
        match self {
            Self::Directory(path) => {
                if name.starts_with(LOG_DIRECTORY) {
                    create_log_directory(path)
                        .await
                        .with_context(|| format!("cannot write to {self}"))?;
                }
                // Two processes may write the same file at once.
                let suffix = format!(".{:08x}.new", rand::random::<u32>());
                Ok(Destination::File(
                    NewFile::create(path.join(name), &suffix).await?,
                ))
            }
            Self::Bucket(bucket) => Ok(Destination::Object(NewObject::new(
                Arc::clone(bucket),
                name,
                part_bytes,
            ))),
        }
    }

    pub async fn prune(&self, rule: &(dyn Retention + Sync)) -> anyhow::Result<PruneResult> {
        match self {
            Self::Directory(path) => {
                let deleted = rule.expired(list(path, |name| rule.covers(name)).await?);
                for name in &deleted {
                    if_exists(fs::remove_file(path.join(name)).await)
                        .with_context(|| format!("cannot delete {name}"))?;
                }
                Ok(PruneResult {
                    deleted,
                    ..PruneResult::default()
                })
            }
            Self::Bucket(bucket) => Ok(Backups { bucket, rule }.prune().await?),
        }
    }

    /// Deletes the temporary files that killed processes have left in a directory.
    pub async fn delete_abandoned_files(&self) -> io::Result<()> {
        let Self::Directory(directory) = self else {
            return Ok(());
        };
        let is_temporary = |name: &str| {
            let parts = name.strip_suffix(".new").and_then(|name| name.rsplit_once('.'));
            parts.is_some_and(|(name, _)| FileName::parse(name).is_some())
        };
        for name in list(directory, is_temporary).await? {
            let path = directory.join(name);
            if let Some(metadata) = if_exists(fs::metadata(&path).await)?
                && metadata
                    .modified()?
                    .elapsed()
                    .is_ok_and(|age| age > ABANDONED_AFTER)
            {
                if_exists(fs::remove_file(&path).await)?;
            }
        }
        Ok(())
    }
}

/// A file or object that is being written. It gets its name only when it is complete.
pub enum Destination {
    File(NewFile),
    Object(NewObject),
}

impl Destination {
    pub async fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        match self {
            Self::File(file) => file.write(bytes).await,
            Self::Object(object) => object.write(bytes).await,
        }
    }

    /// Publishes the backup under its final name, and returns that name.
    pub async fn complete(&mut self) -> anyhow::Result<String> {
        match self {
            Self::File(file) => file.complete().await,
            Self::Object(object) => object.complete().await,
        }
    }

    pub async fn abort(&mut self) {
        match self {
            Self::File(file) => file.abort().await,
            Self::Object(object) => object.abort().await,
        }
    }
}

/// Never creates `place` itself, which may be missing because its disk is not mounted.
async fn create_log_directory(place: &Path) -> io::Result<()> {
    match fs::create_dir(place.join(LOG_DIRECTORY)).await {
        Ok(()) => ullage_files::fsync::directory(place),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

async fn list(place: &Path, filter: impl Fn(&str) -> bool) -> io::Result<Vec<String>> {
    let top = Some(fs::read_dir(place).await?);
    let log = if_exists(fs::read_dir(place.join(LOG_DIRECTORY)).await)?;
    let mut names = Vec::new();
    for (prefix, entries) in [("", top), (LOG_DIRECTORY, log)] {
        let Some(mut entries) = entries else { continue };
        while let Some(entry) = entries.next_entry().await? {
            let name = format!("{prefix}{}", entry.file_name().display());
            names.extend(filter(&name).then_some(name));
        }
    }
    Ok(names)
}

fn is_backup(name: &str) -> bool {
    FileName::parse(name).is_some()
}

fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
