//! The agent's data directory: opening it, and the files that other modules interpret.
//!
//! # Layout of the data directory
//!
//! | file | contents |
//! |---|---|
//! | `ullage-vendor-agent` | marker: JSON with `format`; `cluster` and `vendor` once registered; the incarnation to follow after a restore (`epoch`, `founded`); a `checksum` of these and the key |
//! | `key` | the vendor's Ed25519 secret key, 32 bytes as hex, mode 0600 |
//! | `credentials` | JSON, mode 0600: the vendor's TLS credentials, see [`StoredCredentials`] |
//! | `devices` | JSON: the last known path of each device, ordered by id |
//! | `lost` | JSON: ids of the devices whose copies were reported lost and have not been reported found since |
//! | `verified` | JSON: for each of these that has returned, the copy up to which it has been verified |
//! | `scrubs` | JSON: each device's unfinished scrub and the date of its last one, and the result of the last one that the operator requested |
//! | `traffic` | JSON: the bytes sent and received in the current calendar month |
//! | `downloads` | JSON: the bytes that were sent to gateways, and that they have confirmed |
//! | `witness` | JSON: the last position in the metadata's history that a leader has signed |
//! | `generation` | only for a disk: the [`generation`]s of its device that the index matches |
//! | `cloned` | text: why the agent was rejected as a clone; it does not start while this file exists |
//! | `show` | socket, mode 0600, on which a running agent lists its local FAT |
//! | `lock` | locked (flock) while an agent is running; contains the lock's ID |
//! | `index/` | the local FAT's index; may be deleted while no agent is running |
//!
//! Every file is replaced atomically and durably ([`super::files`]).

mod device_list;
pub(crate) mod generation;
pub(super) mod identity;
mod lock;
mod lost_list;

use super::credentials::{CredentialsFile, StoredCredentials};
use super::files::{create_directories, damaged, read_essential, read_json, read_or_rebuild, write_json};
use super::key_copy::Identity;
use crate::error::AgentError;
use crate::storage::device::witness_record::WitnessRecord;
use identity::{AgentMarker, is_fresh};
use lock::take_lock;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use ullage_files::directory_lock::DirectoryLock;
use ullage_files::vfs::{Backend as _, Os};
use ullage_model::ids::{CopyId, DeviceId};
use ullage_protocol::ed25519::SigningKey;

/// The format level that this build writes. Higher levels are rejected.
pub const FORMAT: u32 = 1;
const AGENT_MARKER: &str = "ullage-vendor-agent";
const CREDENTIALS: &str = "credentials";
const KEY: &str = "key";
const DEVICES: &str = "devices";
const LOST: &str = "lost";
const VERIFIED: &str = "verified";
const SCRUBS: &str = "scrubs";
const TRAFFIC: &str = "traffic";
const DOWNLOADS: &str = "downloads";
const WITNESS: &str = "witness";
const INDEX: &str = "index";
/// The next step when a file with the vendor's identity is damaged.
const RECOVER_IDENTITY: &str = "Move the directory with this file aside and start again: the vendor then recovers \
    its identity and its copies from its devices, which must stay at their paths";
/// The open data directory. It holds the lock until it is dropped.
pub struct DataDir {
    path: PathBuf,
    marker: AgentMarker,
    key: SigningKey,
    devices: Vec<PathBuf>,
    /// The lowest id that a new device may get. See [`DataDir::reserve_device_ids`].
    first_unused_id: usize,
    lost: BTreeSet<DeviceId>,
    verified: BTreeMap<DeviceId, CopyId>,
    lock: DirectoryLock,
}

impl DataDir {
    /// Opens the directory, initializing it if it is empty or missing. If it has never been bound to a vendor
    /// id, it takes the identity that `choose_identity` returns. That callback receives the existing key, if
    /// any.
    ///
    /// # Errors
    /// Fails without changing anything if another process has locked the directory, a newer build wrote it,
    /// it contains unrelated files, or `choose_identity` fails.
    pub fn open(
        path: &Path,
        choose_identity: impl FnOnce(Option<SigningKey>) -> Result<Identity, AgentError>,
    ) -> Result<Self, AgentError> {
        create_directories(path)?;
        let marker_path = path.join(AGENT_MARKER);
        if !marker_path.exists() && !is_fresh(path)? {
            return Err(AgentError::Foreign {
                path: path.to_owned(),
                reason: format!(
                    "it is not empty and has no {AGENT_MARKER} marker file. If it is this vendor's data \
                     directory, move it aside and start again: the vendor then recovers from its devices, which must \
                     stay at their paths"
                ),
            });
        }
        if let Some(marker) = read_essential::<AgentMarker>(&marker_path, RECOVER_IDENTITY)? {
            check_format(path, marker.format)?;
        }
        let lock = take_lock(path)?;
        let (marker, key) = identity::load(path, choose_identity)?;
        let devices: Vec<PathBuf> = read_or_rebuild(&path.join(DEVICES), Vec::new())?.unwrap_or_default();
        // Any device may have been reported lost, so all of them are verified and reported as found.
        let all: BTreeSet<DeviceId> = (0..).map(DeviceId).take(devices.len()).collect();
        let lost = read_or_rebuild(&path.join(LOST), all)?.unwrap_or_default();
        Ok(Self {
            path: path.to_owned(),
            marker,
            key,
            devices,
            first_unused_id: 0,
            lost,
            verified: read_or_rebuild(&path.join(VERIFIED), BTreeMap::new())?.unwrap_or_default(),
            lock,
        })
    }

    /// Whether [`DataDir::open`] would initialize `path`. That function reports an unreadable directory.
    #[must_use]
    pub fn is_uninitialized(path: &Path) -> bool {
        !path.join(AGENT_MARKER).exists() && is_fresh(path).is_ok_and(|is_fresh| is_fresh)
    }

    /// Opens an existing data directory.
    ///
    /// # Errors
    /// The same as [`DataDir::open`], and also if `path` is not a data directory.
    pub(crate) fn open_existing(path: &Path) -> Result<Self, AgentError> {
        if !path.join(AGENT_MARKER).exists() {
            return Err(AgentError::Foreign {
                path: path.to_owned(),
                reason: "it is not a vendor agent's data directory".to_owned(),
            });
        }
        Self::open(path, |existing_key| {
            existing_key
                .map(Identity::from)
                .ok_or_else(|| AgentError::Foreign {
                    path: path.to_owned(),
                    reason: "its key file is missing".to_owned(),
                })
        })
    }

    /// Returns the saved state of scrubs, if any.
    pub(crate) fn scrubs<T: serde::de::DeserializeOwned>(&self) -> Result<Option<T>, AgentError> {
        read_json(&self.path.join(SCRUBS))
    }

    /// Durably saves the state of scrubs.
    pub(crate) fn save_scrubs(&self, state: &impl Serialize) -> Result<(), AgentError> {
        write_json(&self.path.join(SCRUBS), state)
    }

    /// Returns the saved traffic totals for the month, if any.
    pub(crate) fn traffic<T: serde::de::DeserializeOwned>(&self) -> Result<Option<T>, AgentError> {
        Self::read_traffic(&self.path)
    }

    /// Like [`DataDir::traffic`], without locking the directory.
    pub(crate) fn read_traffic<T: serde::de::DeserializeOwned>(
        directory: &Path,
    ) -> Result<Option<T>, AgentError> {
        read_json(&directory.join(TRAFFIC))
    }

    /// Durably saves the traffic totals for the month.
    pub(crate) fn save_traffic(&self, usage: &impl Serialize) -> Result<(), AgentError> {
        write_json(&self.path.join(TRAFFIC), usage)
    }

    /// Returns the saved download totals, if any, without locking the directory.
    pub(crate) fn read_downloads<T: serde::de::DeserializeOwned>(
        directory: &Path,
    ) -> Result<Option<T>, AgentError> {
        read_json(&directory.join(DOWNLOADS))
    }

    pub(crate) fn save_downloads(&self, record: &impl Serialize) -> Result<(), AgentError> {
        write_json(&self.path.join(DOWNLOADS), record)
    }

    pub(crate) fn witness(&self) -> Result<Option<WitnessRecord>, AgentError> {
        read_json(&self.path.join(WITNESS))
    }

    pub(crate) fn save_witness(&self, seen: &WitnessRecord) -> Result<(), AgentError> {
        write_json(&self.path.join(WITNESS), seen)
    }

    /// Returns the vendor's credentials, or `None` if it has not enrolled.
    pub(crate) fn credentials(&self) -> Result<Option<StoredCredentials>, AgentError> {
        Self::read_credentials(&self.path)
    }

    /// Reads the credentials in the data directory `directory`, which another process may have locked.
    pub(crate) fn read_credentials(directory: &Path) -> Result<Option<StoredCredentials>, AgentError> {
        let path = directory.join(CREDENTIALS);
        let file = read_essential::<CredentialsFile>(&path, RECOVER_IDENTITY)?;
        file.as_ref()
            .map(StoredCredentials::try_from)
            .transpose()
            .map_err(|error| damaged(&path, &error.to_string(), RECOVER_IDENTITY))
    }

    /// Durably saves the vendor's credentials.
    pub(crate) fn save_credentials(&self, credentials: &StoredCredentials) -> Result<(), AgentError> {
        write_json(&self.path.join(CREDENTIALS), &CredentialsFile::from(credentials))
    }

    /// Durably saves the current addresses of the metadata nodes.
    pub(crate) fn save_addresses(&self, metad: Vec<String>) -> Result<(), AgentError> {
        match self.credentials()? {
            Some(stored) if stored.metad != metad => {
                self.save_credentials(&StoredCredentials { metad, ..stored })
            }
            _ => Ok(()),
        }
    }

    #[must_use]
    pub fn index_path(&self) -> PathBuf {
        self.path.join(INDEX)
    }
}

/// Binds a non-blocking socket at `path` that only the owner of the data directory can open. A stale socket
/// at that path is replaced.
pub(crate) fn private_socket(path: &Path) -> io::Result<UnixListener> {
    // Bind under a temporary name, and rename the socket only after its permissions are restricted.
    let temporary = path.with_extension("tmp");
    Os.remove_if_present(&temporary)?;
    let listener = UnixListener::bind(&temporary)?;
    std::fs::set_permissions(&temporary, std::fs::Permissions::from_mode(0o600))?;
    std::fs::rename(&temporary, path)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

pub(super) fn check_format(path: &Path, format: u32) -> Result<(), AgentError> {
    if format > FORMAT {
        return Err(AgentError::Foreign {
            path: path.to_owned(),
            reason: format!("it has format {format}, but this build only supports formats up to {FORMAT}"),
        });
    }
    Ok(())
}
