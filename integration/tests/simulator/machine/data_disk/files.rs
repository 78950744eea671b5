//! The file system that a machine's metadata mirror uses. It also keeps records on the system disk, whose files are real.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use ullage_files::file_system::Space;
use ullage_files::vfs::{Backend, File, Metadata, Open, Os, Vfs};
use ullage_files_test_utils::MemoryVfs;

/// Clones share the files.
#[derive(Clone, Debug)]
pub struct MachineFiles {
    system_disk: PathBuf,
    data_disks: MemoryVfs,
    unmounted: Arc<Mutex<BTreeSet<String>>>,
}

impl MachineFiles {
    pub fn new(system_disk: &Path) -> Self {
        Self {
            system_disk: system_disk.to_owned(),
            data_disks: MemoryVfs::default(),
            unmounted: Arc::default(),
        }
    }

    pub fn vfs(&self) -> Vfs {
        Vfs(Arc::new(self.clone()))
    }

    pub fn memory(&self) -> &MemoryVfs {
        &self.data_disks
    }

    pub fn create_directories(&self, path: &Path) {
        if self.data_disks.metadata(path).is_err() {
            self.create_directories(path.parent().expect("the root exists"));
            self.data_disks
                .create_directory(path)
                .expect("create a directory on a new disk");
            self.data_disks.sync_parent(path).expect("sync a new disk");
        }
    }

    /// Open files stay usable, as after a lazy unmount.
    pub fn set_mounted(&self, disk: &str, is_mounted: bool) {
        match is_mounted {
            true => self.unmounted.lock().remove(disk),
            false => self.unmounted.lock().insert(disk.to_owned()),
        };
    }

    fn backend(&self, path: &Path) -> io::Result<&dyn Backend> {
        if path.starts_with(&self.system_disk) {
            Ok(&Os)
        } else if self.unmounted.lock().iter().any(|disk| path.starts_with(disk)) {
            Err(io::ErrorKind::NotFound.into())
        } else {
            Ok(&self.data_disks)
        }
    }
}

impl Backend for MachineFiles {
    fn blocks(&self) -> bool {
        false
    }

    fn open(&self, path: &Path, mode: Open) -> io::Result<Box<dyn File>> {
        self.backend(path)?.open(path, mode)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.backend(path)?.metadata(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        self.backend(directory)?.list(directory)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.backend(path)?.create_directory(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.backend(from)?.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.backend(path)?.remove_file(path)
    }

    fn remove_tree(&self, path: &Path) -> io::Result<()> {
        self.backend(path)?.remove_tree(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.backend(path)?.sync_directory(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.backend(path)?.space(path)
    }

    fn is_solid_state(&self, path: &Path) -> io::Result<bool> {
        self.backend(path)?.is_solid_state(path)
    }
}
