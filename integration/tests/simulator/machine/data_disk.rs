//! A disk at a `--disk` path. Its mirror, view and stamp are files in an in-memory file system, in their real formats. Its copies and
//! backups are on a memory device, which fails and is rolled back together with those files.

mod files;
mod stamped_device;

pub(super) use files::MachineFiles;

use crate::plan::machines::DiskFault;
use stamped_device::StampedDevice;
use std::io;
use std::path::Path;
use std::sync::Arc;
use ullage_files_test_utils::{Fault, Snapshot};
use ullage_model::ids::{DeviceId, VendorId};
use ullage_protocol::machine::{Drives, PathReport, PathState};
use ullage_vendor_agent::storage::device::Device;
use ullage_vendor_agent_test_utils::{Faults, MemoryDevice};

const CAPACITY_BYTES: u64 = 16 << 30;
const SEGMENT_BYTES: u64 = 4 << 20;
const DEVICE_DIRECTORY: &str = "ullage-disk/device";

pub struct DataDisk {
    pub path: String,
    /// It was taken from another machine.
    pub is_stray: bool,
    pub(super) identity: DiskIdentity,
    pub(super) device: Arc<MemoryDevice>,
    /// Counts the faults so far.
    pub(super) interruptions: u64,
    /// The last of these is in effect.
    faults: Vec<DiskFault>,
    files: MachineFiles,
}

/// What a real disk keeps in its identity file, its generation file and its copy of the vendor's key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DiskIdentity {
    pub(super) id: u32,
    pub(super) generation: u64,
    pub(super) vendor: Option<VendorId>,
    pub(super) vendor_name: String,
    /// The files from which the vendor's data directory is recreated.
    pub(super) keys: Vec<(&'static str, Vec<u8>)>,
}

/// What was durable at one moment.
pub struct DiskImage {
    files: Snapshot,
    identity: DiskIdentity,
    device: MemoryDevice,
}

impl DataDisk {
    pub(super) fn blank(files: &MachineFiles, number: usize, id: u32) -> Self {
        let path = format!("/mnt/disk{number}");
        files.create_directories(&Path::new(&path).join(DEVICE_DIRECTORY));
        Self {
            path,
            is_stray: false,
            identity: DiskIdentity {
                id,
                ..DiskIdentity::default()
            },
            device: Arc::new(MemoryDevice::new(DeviceId(0), CAPACITY_BYTES, SEGMENT_BYTES)),
            interruptions: 0,
            faults: Vec::new(),
            files: files.clone(),
        }
    }

    pub(super) fn works(&self) -> bool {
        self.faults.is_empty()
    }

    pub(super) fn vendor(&self) -> Option<VendorId> {
        self.identity.vendor
    }

    pub(super) fn has_joined(&self) -> bool {
        self.vendor().is_some()
    }

    /// Returns the state of the path while no vendor runs on it.
    pub(super) fn path_state(&self) -> PathState {
        match self.faults.last() {
            None => PathState::Starting,
            Some(DiskFault::Unmounted) => PathState::Missing,
            Some(DiskFault::Hung) => PathState::Hung,
            Some(DiskFault::Dead) => PathState::Failed,
        }
    }

    pub(super) fn report(&self, vendor: Option<VendorId>) -> PathReport {
        PathReport {
            path: self.path.clone(),
            state: self.path_state(),
            cause: String::new(),
            vendor,
            drives: Drives::single(&self.path),
            errors: 0,
            is_booting: false,
            indexing: None,
        }
    }

    pub(super) fn set_fault(&mut self, fault: DiskFault, is_active: bool) {
        if is_active {
            self.faults.push(fault);
            self.interruptions += 1;
        } else if let Some(index) = self.faults.iter().position(|other| *other == fault) {
            self.faults.remove(index);
        }
        let memory = self.files.memory();
        memory.heal(&self.path);
        match self.faults.last() {
            Some(DiskFault::Hung) => memory.set_fault(&self.path, Fault::Hang),
            Some(DiskFault::Dead) => memory.set_fault(&self.path, Fault::Fail),
            Some(DiskFault::Unmounted) | None => {}
        }
        self.files
            .set_mounted(&self.path, self.path_state() != PathState::Missing);
        self.device.set_faults(Faults {
            gone: !self.works(),
            ..Faults::default()
        });
    }

    /// Opens the device for a new agent.
    pub(super) fn open_device(&mut self, keeps_stamps: bool) -> Arc<dyn Device> {
        self.device = Arc::new(self.device.restarted());
        let directory = Path::new(&self.path).join(DEVICE_DIRECTORY);
        let mut device = StampedDevice::open(Arc::clone(&self.device), self.files.vfs(), &directory);
        device.keeps_stamps = keeps_stamps;
        device.file_system = self.identity.id.into();
        Arc::new(device)
    }

    pub fn snapshot(&self) -> io::Result<DiskImage> {
        Ok(DiskImage {
            files: self.files.memory().snapshot(&self.path)?,
            identity: self.identity.clone(),
            device: self.device.restarted(),
        })
    }

    /// Replaces the contents of a working disk, whose machine must be stopped.
    pub fn restore(&mut self, image: &DiskImage) -> io::Result<()> {
        self.identity = image.identity.clone();
        self.device = Arc::new(image.device.restarted());
        self.files.memory().roll_back(&self.path, &image.files)
    }

    /// Whether nothing was written since `image`. Every start of a vendor changes the generation.
    pub fn matches(&self, image: &DiskImage) -> io::Result<bool> {
        Ok(self.identity == image.identity && self.files.memory().snapshot(&self.path)? == image.files)
    }
}
