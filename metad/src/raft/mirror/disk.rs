//! Calls to a disk that may hang. Each runs on a thread of its own, which holds neither a lock nor a database, so the caller can
//! abandon it. A disk takes no new calls until the abandoned ones have returned. That bounds the threads, and keeps a late write from
//! overtaking a newer one.

use parking_lot::Mutex;
use rustix::fs::{Advice, fadvise, major, minor};
use std::fs::{self, File};
use std::io::{self, Cursor, Read, Seek, SeekFrom};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// How long commits wait for a disk. A busy spinning disk can take seconds, and each new mirror would add to its load. It is shorter
/// than the timeout of a gateway's request.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(4);
/// How long all other work waits for a disk that makes no progress.
pub(super) const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(10);
/// A mirror's disk may have spun down after this long without a sync.
const SLEEPS_AFTER: Duration = Duration::from_secs(60);
/// Added to the timeouts of such a disk. A gateway keeps retrying a change for longer than the sum.
const SPIN_UP: Duration = Duration::from_secs(20);
const RESPONSES_AHEAD: usize = 4;
const READ_BYTES: u64 = 256 * 1024;

/// Sends one response of a call. It fails once the caller has gone.
pub(super) type Respond<'a, T> = &'a dyn Fn(T) -> io::Result<()>;

#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    /// The `--disk` path.
    pub(super) path: String,
    abandoned: Arc<Mutex<Vec<Weak<()>>>>,
    /// When its mirror was last synced. `None` without a current mirror.
    pub(super) synced: Arc<Mutex<Option<Instant>>>,
}

impl Disk {
    pub(super) fn new(path: &str) -> Self {
        Self {
            path: path.to_owned(),
            ..Self::default()
        }
    }

    pub(super) fn directory(&self) -> PathBuf {
        Path::new(&self.path).join("ullage-disk/metadata")
    }

    pub(super) fn is_hung(&self) -> bool {
        let mut abandoned = self.abandoned.lock();
        abandoned.retain(|thread| thread.strong_count() > 0);
        !abandoned.is_empty()
    }

    /// Starts `work` on [`Self::directory`].
    pub(super) fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Call<T> {
        let directory = self.directory();
        self.stream(move |respond| respond(work(&directory)?))
    }

    /// Starts a call with any number of responses.
    pub(super) fn stream<T: Send + 'static>(
        &self,
        work: impl FnOnce(Respond<'_, T>) -> io::Result<()> + Send + 'static,
    ) -> Call<T> {
        let (sender, responses) = sync_channel(RESPONSES_AHEAD);
        let thread = self.spawn(Box::new(move || {
            let respond = |response| {
                sender
                    .send(Ok(response))
                    .map_err(|_| io::ErrorKind::BrokenPipe.into())
            };
            if let Err(error) = work(&respond) {
                // A caller that has gone has already reported a timeout, or needs no more responses.
                drop(sender.send(Err(error)));
            }
        }));
        Call {
            disk: self.clone(),
            thread,
            responses,
        }
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) -> Result<Weak<()>, String> {
        if self.is_hung() {
            return Err("an earlier operation on the disk has not returned".to_owned());
        }
        let running = Arc::new(());
        let thread = Arc::downgrade(&running);
        let spawned = std::thread::Builder::new()
            .name("metadata-mirror".to_owned())
            .spawn(move || {
                work();
                drop(running);
            });
        spawned.map(|_| thread).map_err(|error| error.to_string())
    }

    /// Reads the file `path` from `offset`, from the disk rather than from the page cache.
    pub(super) fn read(&self, path: PathBuf, offset: u64) -> FileReader {
        let blocks = self.stream(move |respond| {
            let mut file = File::open(path)?;
            if let Err(error) = fadvise(&file, offset, None, Advice::DontNeed) {
                tracing::debug!(%error, "reading a metadata mirror through the page cache");
            }
            file.seek(SeekFrom::Start(offset))?;
            loop {
                let mut block = Vec::new();
                (&file).take(READ_BYTES).read_to_end(&mut block)?;
                respond(block)?;
            }
        });
        FileReader {
            blocks,
            block: Cursor::default(),
        }
    }
}

pub(super) struct Call<T> {
    disk: Disk,
    thread: Result<Weak<()>, String>,
    responses: Receiver<io::Result<T>>,
}

impl<T> Call<T> {
    pub(super) fn wait(&self) -> io::Result<T> {
        self.wait_until(Instant::now() + BACKGROUND_TIMEOUT)
    }

    pub(super) fn wait_until(&self, deadline: Instant) -> io::Result<T> {
        let thread = self.thread.clone().map_err(io::Error::other)?;
        let may_sleep = self
            .disk
            .synced
            .lock()
            .is_some_and(|at| at.elapsed() >= SLEEPS_AFTER);
        let deadline = if may_sleep { deadline + SPIN_UP } else { deadline };
        match self
            .responses
            .recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            Ok(response) => response,
            Err(RecvTimeoutError::Disconnected) => Err(io::Error::other("the disk's thread has stopped")),
            Err(RecvTimeoutError::Timeout) => {
                self.disk.abandoned.lock().push(thread);
                Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "the disk does not respond",
                ))
            }
        }
    }
}

pub(super) struct FileReader {
    blocks: Call<Vec<u8>>,
    block: Cursor<Vec<u8>>,
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.block.position() == self.block.get_ref().len() as u64 {
            self.block = Cursor::new(self.blocks.wait()?);
        }
        self.block.read(buffer)
    }
}

/// Opens or creates a file that only its owner can read.
pub(super) fn open_private(path: &Path) -> io::Result<File> {
    File::options()
        .create(true)
        .write(true)
        .truncate(false)
        .mode(0o600)
        .open(path)
}

/// Whether the kernel reports that `path` is on a solid-state drive, or on a partition of one.
pub(super) fn is_solid_state(path: &Path) -> io::Result<bool> {
    let device = fs::metadata(path)?.dev();
    Ok(["queue", "../queue"].iter().any(|queue| {
        let file = format!(
            "/sys/dev/block/{}:{}/{queue}/rotational",
            major(device),
            minor(device)
        );
        fs::read(file).is_ok_and(|flag| flag.starts_with(b"0"))
    }))
}
