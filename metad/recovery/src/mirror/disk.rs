//! A disk that holds mirrors, and how long they wait for it. It may hang, so it is accessed only through a [`Worker`].

use std::io::{self, Cursor, Read, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;
use ullage_files::detached::{DiskCalls, Worker};
use ullage_files::vfs::{File, Open, Vfs};

/// How long commits wait for a disk. A busy spinning disk can take seconds, and each new mirror would add to its load. It is shorter
/// than the timeout of a gateway's request, and a gateway keeps retrying a change for longer than this and a spin-up together.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(4);
/// How long all other work waits for a disk that makes no progress.
pub(super) const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(10);
const READS_AHEAD: usize = 4;
const READ_BYTES: u64 = 256 * 1024;

#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    /// The `--disk` path.
    pub(super) path: String,
    pub(super) vfs: Vfs,
    pub(super) calls: DiskCalls,
}

impl Disk {
    pub(super) fn new(vfs: &Vfs, path: &str) -> Self {
        Self {
            path: path.to_owned(),
            vfs: vfs.clone(),
            calls: DiskCalls::default(),
        }
    }

    pub(super) fn directory(&self) -> PathBuf {
        Path::new(&self.path).join("ullage-disk/metadata")
    }

    /// Starts `work` on [`Self::directory`].
    pub(super) fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Vfs, &Path) -> io::Result<T> + Send + 'static,
    ) -> Worker<(), T> {
        let vfs = self.vfs.clone();
        let directory = self.directory();
        let mut work = Some(work);
        let mut call = self.calls.start(&self.vfs, move |(), respond| {
            work.take()
                .map_or(Ok(()), |work| respond(work(&vfs, &directory)?))
        });
        call.send(());
        call
    }

    /// Reads the file `path` from `offset`, from the disk rather than from the page cache.
    pub(super) fn read(&self, path: PathBuf, offset: u64) -> FileReader {
        let vfs = self.vfs.clone();
        let mut opened = None;
        let mut blocks = self.calls.start(&self.vfs, move |(), respond| {
            let file = match &mut opened {
                Some(file) => file,
                None => opened.insert(open_uncached(&vfs, &path, offset)?),
            };
            let mut block = Vec::new();
            file.take(READ_BYTES).read_to_end(&mut block)?;
            respond(block)
        });
        (0..READS_AHEAD).for_each(|_| blocks.send(()));
        FileReader {
            blocks,
            block: Cursor::default(),
        }
    }
}

fn open_uncached(vfs: &Vfs, path: &Path, offset: u64) -> io::Result<Box<dyn File>> {
    let mut file = vfs.open(path, Open::Read)?;
    if let Err(error) = file.drop_cache(offset) {
        tracing::debug!(%error, "reading a metadata mirror through the page cache");
    }
    file.seek(SeekFrom::Start(offset))?;
    Ok(file)
}

pub(super) struct FileReader {
    blocks: Worker<(), Vec<u8>>,
    block: Cursor<Vec<u8>>,
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.block.position() == self.block.get_ref().len() as u64 {
            self.block = Cursor::new(self.blocks.wait(BACKGROUND_TIMEOUT)?);
            self.blocks.send(());
        }
        self.block.read(buffer)
    }
}
