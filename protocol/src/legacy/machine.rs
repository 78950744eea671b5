//! The earlier layout of a node's report on its disks.

use crate::machine::{Drives, MachineReport, PathReport, PathState};
use serde::{Deserialize, Serialize};
use ullage_model::codec::{follows, versioned};
use ullage_model::ids::VendorId;
use ullage_model::levels::DRIVE_SETS_LEVEL;

/// [`MachineReport`] at format level 8.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineReport8 {
    pub machine: String,
    pub metad: Option<String>,
    pub data_drive: Option<String>,
    pub disks: Vec<PathReport8>,
}

/// [`PathReport`] at format level 8.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathReport8 {
    pub path: String,
    pub state: PathState,
    pub cause: String,
    pub vendor: Option<VendorId>,
    /// A block device, or else the type and number of the file system with a space between them.
    pub drive: Option<String>,
    pub errors: u64,
}

versioned!(MachineReport8 as "MachineReport");
follows!(MachineReport after MachineReport8, level DRIVE_SETS_LEVEL);

impl From<MachineReport8> for MachineReport {
    fn from(old: MachineReport8) -> Self {
        let drives = |name: Option<String>| Drives {
            is_known: name.as_ref().is_some_and(|name| !name.contains(' ')),
            names: name.into_iter().collect(),
        };
        let path = |old: PathReport8| PathReport {
            path: old.path,
            state: old.state,
            cause: old.cause,
            vendor: old.vendor,
            drives: drives(old.drive),
            errors: old.errors,
            is_booting: false,
            indexing: None,
        };
        Self {
            machine: old.machine,
            metad: old.metad,
            data_drives: drives(old.data_drive),
            disks: old.disks.into_iter().map(path).collect(),
        }
    }
}

impl From<&MachineReport> for MachineReport8 {
    fn from(new: &MachineReport) -> Self {
        let path = |new: &PathReport| PathReport8 {
            path: new.path.clone(),
            state: new.state,
            cause: new.cause.clone(),
            vendor: new.vendor,
            drive: new.drives.names.first().cloned(),
            errors: new.errors,
        };
        Self {
            machine: new.machine.clone(),
            metad: new.metad.clone(),
            data_drive: new.data_drives.names.first().cloned(),
            disks: new.disks.iter().map(path).collect(),
        }
    }
}
