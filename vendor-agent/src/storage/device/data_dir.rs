//! The agent's data directory and the marker files of its devices. The markers record which vendor owns a
//! directory, and a lock keeps other processes out. The contents of devices are handled elsewhere.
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
//! | `scrubs` | JSON: each device's unfinished scrub and the date of its last one, and the result of the last one that the operator requested |
//! | `traffic` | JSON: the bytes sent and received in the current calendar month |
//! | `witness` | JSON: the last position in the metadata's history that a leader has signed |
//! | `cloned` | text: why the agent was rejected as a clone; it does not start while this file exists |
//! | `show` | socket, mode 0600, on which a running agent lists its local FAT |
//! | `lock` | locked (flock) while an agent is running |
//! | `index/` | the local FAT's index; may be deleted while no agent is running |
//!
//! Every file is replaced atomically and durably ([`super::files`]).

use super::credentials::{CredentialsFile, StoredCredentials};
use super::files::{
    create_directories, damaged, hex_of, read_essential, read_json, read_or_rebuild, replace, sync_directory,
    write_json,
};
use super::key_copy::Identity;
use crate::error::AgentError;
use ed25519_dalek::SigningKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use ullage_model::ids::{ClusterId, ClusterIncarnation, DeviceId, Epoch, VendorId};
use ullage_model::limits::DEVICES_PER_VENDOR;
use ullage_protocol::witness::SignedPosition;

/// The format level that this build writes. Higher levels are rejected.
pub const FORMAT: u32 = 1;
/// The name of the marker file in a device's directory.
pub const DEVICE_MARKER: &str = "ullage-device";
const AGENT_MARKER: &str = "ullage-vendor-agent";
const CREDENTIALS: &str = "credentials";
const KEY: &str = "key";
const DEVICES: &str = "devices";
const LOST: &str = "lost";
const SCRUBS: &str = "scrubs";
const TRAFFIC: &str = "traffic";
const WITNESS: &str = "witness";
const INDEX: &str = "index";
/// The next step when a file with the vendor's identity is damaged.
const RECOVER_IDENTITY: &str = "Move the directory with this file aside and start again: the vendor then recovers \
    its identity and its copies from its devices";
/// The next step when a device's marker is damaged.
const RECOVER_MARKER: &str = "Restart the vendor, which restores the marker if the device has a copy of it. \
    Otherwise correct the file, or remove the device from the settings";

#[derive(Clone, Debug, Serialize, Deserialize)]
struct AgentMarker {
    format: u32,
    /// 32 hex digits.
    cluster: Option<String>,
    vendor: Option<u64>,
    /// The epoch and founding time of the metadata incarnation that this vendor follows.
    #[serde(default)]
    epoch: u16,
    #[serde(default)]
    founded: u64,
    /// See [`AgentMarker::checksum_with`]. Absent before registration, and if an earlier release wrote the file.
    #[serde(default)]
    checksum: Option<u32>,
}

impl AgentMarker {
    /// Returns a checksum of the identity, in which a flipped bit would otherwise yield another valid value.
    fn checksum_with(&self, key: &SigningKey) -> Option<u32> {
        let public_key = hex_of(key.verifying_key().as_bytes());
        let text = format!(
            "{} {} {} {} {public_key}",
            self.cluster.as_ref()?,
            self.vendor?,
            self.epoch,
            self.founded
        );
        Some(super::record::crc32c(text.as_bytes()))
    }
}

/// The contents of a device's marker file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceMarker {
    pub format: u32,
    /// The device's id within its vendor.
    pub device: DeviceId,
    /// The vendor's public key, as hex.
    pub vendor_key: String,
}

/// The open data directory. It holds the lock until it is dropped.
pub struct DataDir {
    path: PathBuf,
    marker: AgentMarker,
    key: SigningKey,
    devices: Vec<PathBuf>,
    /// The lowest id that a new device may get. See [`DataDir::reserve_device_ids`].
    first_unused_id: usize,
    lost: BTreeSet<DeviceId>,
    lock: Lock,
}

impl DataDir {
    /// Returns the last known path of each device, ordered by id.
    pub(crate) fn device_paths(&self) -> Vec<(DeviceId, PathBuf)> {
        (0..).map(DeviceId).zip(self.devices.iter().cloned()).collect()
    }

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
                     directory, move it aside and start again: the vendor then recovers from its devices"
                ),
            });
        }
        if let Some(marker) = read_essential::<AgentMarker>(&marker_path, RECOVER_IDENTITY)? {
            check_format(path, marker.format)?;
        }
        let lock = take_lock(path)?;
        let marker = read_json::<AgentMarker>(&marker_path)?;
        let is_bound = marker.as_ref().is_some_and(|marker| marker.vendor.is_some());
        let key_path = path.join(KEY);
        let existing_key = read_key(&key_path)?;
        if is_bound && existing_key.is_none() {
            return Err(damaged(&key_path, "the file is missing", RECOVER_IDENTITY));
        }
        if let (Some(marker), Some(key)) = (&marker, &existing_key)
            && marker.checksum.is_some()
            && marker.checksum != marker.checksum_with(key)
        {
            let cause = format!(
                "its checksum does not match its contents and {}",
                key_path.display()
            );
            return Err(damaged(&marker_path, &cause, RECOVER_IDENTITY));
        }
        let key = match existing_key {
            Some(key) if is_bound => key,
            existing_key => {
                let vendor = choose_identity(existing_key.clone())?;
                if existing_key.as_ref() != Some(&vendor.key) {
                    initialize_identity(path, &vendor)?;
                }
                vendor.key
            }
        };
        let marker = match marker {
            Some(marker) => marker,
            None => {
                let marker = AgentMarker {
                    format: FORMAT,
                    cluster: None,
                    vendor: None,
                    epoch: 0,
                    founded: 0,
                    checksum: None,
                };
                write_json(&marker_path, &marker)?;
                marker
            }
        };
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
            lock,
        })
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

    /// Returns a value that distinguishes this directory from its copies.
    pub(crate) fn lock_id(&self) -> Result<u64, AgentError> {
        ullage_transport::lock_id::of(&self.lock.0).map_err(AgentError::file("read", self.path.join("lock")))
    }

    #[must_use]
    pub fn key(&self) -> &SigningKey {
        &self.key
    }

    /// Returns the cluster and vendor ids, or `None` before the vendor is registered.
    ///
    /// # Errors
    /// Fails if the marker is damaged.
    pub fn identity(&self) -> Result<Option<(ClusterId, VendorId)>, AgentError> {
        let (Some(cluster), Some(vendor)) = (&self.marker.cluster, self.marker.vendor) else {
            return Ok(None);
        };
        let cluster = u128::from_str_radix(cluster, 16).map_err(|error| AgentError::Foreign {
            path: self.path.join(AGENT_MARKER),
            reason: format!("the cluster id is not a hex number: {error}"),
        })?;
        Ok(Some((ClusterId(cluster), VendorId(vendor))))
    }

    /// Binds the directory to a cluster and a vendor id.
    ///
    /// # Errors
    /// Fails if it is bound to different ones, or if the marker cannot be written.
    pub fn bind(&mut self, cluster: ClusterId, vendor: VendorId) -> Result<(), AgentError> {
        match self.identity()? {
            Some((ours, _)) if ours != cluster => Err(AgentError::OtherCluster {
                ours,
                theirs: cluster,
            }),
            // The metadata was restored to a state without this vendor, which has enrolled again with a new
            // id.
            Some((_, ours)) if Epoch::of(vendor.0) > Epoch::of(ours.0) => self.write_binding(cluster, vendor),
            Some((_, ours)) if ours != vendor => Err(AgentError::Foreign {
                path: self.path.clone(),
                reason: format!(
                    "it belongs to {ours}, but the metadata service identifies this vendor as {vendor}"
                ),
            }),
            Some(_) => Ok(()),
            None => self.write_binding(cluster, vendor),
        }
    }

    /// Like [`DataDir::bind`], but accepts any vendor id. It is for a vendor that the metadata service did
    /// not know and has readmitted.
    ///
    /// # Errors
    /// Fails if the directory is bound to another cluster, or if the marker cannot be written.
    pub(crate) fn rebind(&mut self, cluster: ClusterId, vendor: VendorId) -> Result<(), AgentError> {
        match self.identity()? {
            Some((ours, _)) if ours != cluster => self.bind(cluster, vendor),
            _ => self.write_binding(cluster, vendor),
        }
    }

    fn write_binding(&mut self, cluster: ClusterId, vendor: VendorId) -> Result<(), AgentError> {
        self.marker.cluster = Some(cluster.to_string());
        self.marker.vendor = Some(vendor.0);
        self.marker.checksum = self.marker.checksum_with(&self.key);
        write_json(&self.path.join(AGENT_MARKER), &self.marker)
    }

    /// Returns the incarnation of the metadata that this vendor follows.
    #[must_use]
    pub(crate) fn incarnation(&self) -> ClusterIncarnation {
        ClusterIncarnation {
            founded: self.marker.founded,
            epoch: Epoch(self.marker.epoch),
        }
    }

    /// Durably records the incarnation to follow from now on.
    pub(crate) fn save_incarnation(&mut self, incarnation: ClusterIncarnation) -> Result<(), AgentError> {
        let mut updated = AgentMarker {
            epoch: incarnation.epoch.0,
            founded: incarnation.founded,
            ..self.marker.clone()
        };
        updated.checksum = updated.checksum_with(&self.key);
        write_json(&self.path.join(AGENT_MARKER), &updated)?;
        self.marker = updated;
        Ok(())
    }

    /// Keeps new devices from getting any of `ids`, which a lost or outdated device list may lack.
    pub(crate) fn reserve_device_ids(&mut self, ids: impl IntoIterator<Item = DeviceId>) {
        let following = ids
            .into_iter()
            .map(|id| id.0 as usize + 1)
            .filter(|next| *next <= DEVICES_PER_VENDOR);
        self.first_unused_id = following.fold(self.first_unused_id, usize::max);
    }

    /// Returns the id of the device at `path`, and whether the device is new. The id comes from its `marker`,
    /// because the directory may have been moved. Otherwise it is the id last seen at that path, or else the
    /// next unused one.
    ///
    /// # Errors
    /// Fails if the marker's id is out of range, or has changed to one that this vendor never assigned.
    pub fn device_id(
        &mut self,
        path: &Path,
        marker: Option<&DeviceMarker>,
    ) -> Result<(DeviceId, bool), AgentError> {
        let vendor_key = hex_of(self.key.verifying_key().as_bytes());
        if let Some(marker) = marker
            && marker.vendor_key == vendor_key
        {
            let index = marker.device.0 as usize;
            if index >= DEVICES_PER_VENDOR {
                return Err(AgentError::Foreign {
                    path: path.to_owned(),
                    reason: format!("the device id {} in its marker is out of range", marker.device),
                });
            }
            if let Some(known) = self.known_device(path).filter(|_| index >= self.devices.len()) {
                let cause = format!(
                    "it names the unknown {}, but this path was {known}",
                    marker.device
                );
                let next_step = format!(
                    "Correct the id, or delete {} if that list is out of date",
                    self.path.join(DEVICES).display()
                );
                return Err(damaged(&path.join(DEVICE_MARKER), &cause, &next_step));
            }
            while self.devices.len() <= index {
                self.devices.push(PathBuf::new());
            }
            path.clone_into(&mut self.devices[index]);
            return Ok((marker.device, false));
        }
        if let Some(id) = self.known_device(path) {
            return Ok((id, false));
        }
        let index = self.devices.len().max(self.first_unused_id);
        self.devices.resize(index, PathBuf::new());
        self.devices.push(path.to_owned());
        Ok((DeviceId(u32::try_from(index).unwrap_or(u32::MAX)), true))
    }

    /// Returns the id of the device that was last seen at `path`.
    pub(crate) fn known_device(&self, path: &Path) -> Option<DeviceId> {
        let mut known = (0..).map(DeviceId).zip(&self.devices);
        known.find(|(_, known)| *known == path).map(|(id, _)| id)
    }

    /// Persists the list of devices. Call this after new devices have been created, so that a failed creation
    /// is retried.
    pub fn save_devices(&self) -> Result<(), AgentError> {
        let path = self.path.join(DEVICES);
        // A normal startup writes nothing, so that it succeeds on a full disk.
        if read_json::<Vec<PathBuf>>(&path).is_ok_and(|saved| saved.as_ref() == Some(&self.devices)) {
            return Ok(());
        }
        write_json(&path, &self.devices)
    }

    /// Returns the devices whose copies were reported lost and have not been reported found since.
    pub(crate) fn lost_devices(&self) -> BTreeSet<DeviceId> {
        self.lost.clone()
    }

    /// Durably records the devices whose copies were reported `lost`, and those whose copies were `found`
    /// again.
    pub(crate) fn save_lost(
        &mut self,
        lost: &BTreeSet<DeviceId>,
        found: &BTreeSet<DeviceId>,
    ) -> Result<(), AgentError> {
        let all: BTreeSet<DeviceId> = self.lost.union(lost).copied().collect();
        let all: BTreeSet<DeviceId> = all.difference(found).copied().collect();
        if all != self.lost {
            write_json(&self.path.join(LOST), &all)?;
        }
        self.lost = all;
        Ok(())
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
        read_json(&self.path.join(TRAFFIC))
    }

    /// Durably saves the traffic totals for the month.
    pub(crate) fn save_traffic(&self, usage: &impl Serialize) -> Result<(), AgentError> {
        write_json(&self.path.join(TRAFFIC), usage)
    }

    pub(crate) fn witness(&self) -> Result<Option<SignedPosition>, AgentError> {
        read_json(&self.path.join(WITNESS))
    }

    pub(crate) fn save_witness(&self, seen: &SignedPosition) -> Result<(), AgentError> {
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
    match std::fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(&temporary)?;
    std::fs::set_permissions(&temporary, std::fs::Permissions::from_mode(0o600))?;
    std::fs::rename(&temporary, path)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Creates a device's directory and marker.
pub(crate) fn create_device(path: &Path, marker: &DeviceMarker) -> Result<(), AgentError> {
    create_directories(path)?;
    let marker_path = path.join(DEVICE_MARKER);
    match read_json::<DeviceMarker>(&marker_path)? {
        Some(found) => check_marker(path, &found, marker),
        None if has_entries(path)? => Err(AgentError::Foreign {
            path: path.to_owned(),
            reason: "a new device must be an empty directory".to_owned(),
        }),
        None => {
            write_json(&marker_path, marker)?;
            path.parent().map_or(Ok(()), sync_directory)
        }
    }
}

/// Reads the marker of the device at `path`, if it has one.
pub(crate) fn read_marker(path: &Path) -> Result<Option<DeviceMarker>, AgentError> {
    read_essential(&path.join(DEVICE_MARKER), RECOVER_MARKER)
}

/// Checks that a device's directory exists and belongs to this vendor, and that its disk can be read.
pub(crate) fn check_device(path: &Path, marker: &DeviceMarker) -> Result<(), AgentError> {
    match read_marker(path)? {
        Some(found) => {
            check_marker(path, &found, marker)?;
            let file = path.join(DEVICE_MARKER);
            super::marker_copy::read_either(path, super::probe::read_medium)
                .map_err(AgentError::file("read", &file))
        }
        None => Err(crate::error::DeviceError::Gone {
            device: marker.device,
            reason: format!(
                "{} has no {DEVICE_MARKER} marker file; check that it is mounted",
                path.display()
            ),
        }
        .into()),
    }
}

fn check_marker(path: &Path, found: &DeviceMarker, expected: &DeviceMarker) -> Result<(), AgentError> {
    check_format(path, found.format)?;
    if found.vendor_key != expected.vendor_key || found.device != expected.device {
        return Err(AgentError::Foreign {
            path: path.to_owned(),
            reason: format!(
                "it is {} of the vendor with key {}, but {} of the vendor with key {} was expected",
                found.device, found.vendor_key, expected.device, expected.vendor_key
            ),
        });
    }
    Ok(())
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

/// A locked file that is explicitly unlocked on drop. Closing it is not enough, because a child process that
/// any thread is spawning shares the lock until it calls `exec`.
#[derive(Debug)]
struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        if let Err(error) = self.0.unlock() {
            tracing::debug!(%error, "cannot unlock the data directory; it stays locked until its lock file is closed");
        }
    }
}

fn take_lock(path: &Path) -> Result<Lock, AgentError> {
    let lock_path = path.join("lock");
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&lock_path)
        .map_err(AgentError::file("open", &lock_path))?;
    match file.try_lock() {
        Ok(()) => Ok(Lock(file)),
        Err(TryLockError::WouldBlock) => Err(AgentError::Locked(path.to_owned())),
        Err(TryLockError::Error(error)) => Err(AgentError::file("lock", lock_path)(error)),
    }
}

/// Initializes the data directory at `path`, which has never been bound to a vendor id, with the identity of
/// `vendor`.
fn initialize_identity(path: &Path, vendor: &Identity) -> Result<(), AgentError> {
    // Delete the old key first and write the new one last. If this is interrupted, there is no key, and the
    // next startup repeats it.
    for name in [KEY, CREDENTIALS, DEVICES, LOST] {
        let file = path.join(name);
        ignore_not_found(std::fs::remove_file(&file)).map_err(AgentError::file("delete", file))?;
    }
    let index = path.join(INDEX);
    ignore_not_found(std::fs::remove_dir_all(&index)).map_err(AgentError::file("delete", index))?;
    if let Some(credentials) = &vendor.credentials {
        write_json(&path.join(CREDENTIALS), &CredentialsFile::from(credentials))?;
    }
    replace(&path.join(KEY), hex_of(vendor.key.as_bytes()).as_bytes())
}

/// Treats deleting a missing file as success.
fn ignore_not_found(deleted: io::Result<()>) -> io::Result<()> {
    match deleted {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        deleted => deleted,
    }
}

/// Returns whether the directory is empty except for the leftovers of an interrupted first startup.
fn is_fresh(path: &Path) -> Result<bool, AgentError> {
    for entry in std::fs::read_dir(path).map_err(AgentError::file("list", path))? {
        let name = entry.map_err(AgentError::file("list", path))?.file_name();
        let ours = ["lock", KEY, CREDENTIALS, "lost+found"];
        if !ours.iter().any(|known| name == *known) && !name.to_string_lossy().ends_with(".tmp") {
            return Ok(false);
        }
    }
    Ok(read_key(&path.join(KEY)).is_ok())
}

fn read_key(path: &Path) -> Result<Option<SigningKey>, AgentError> {
    match std::fs::read(path) {
        Ok(bytes) => parse_key(path, &String::from_utf8_lossy(&bytes))
            .map(Some)
            .map_err(|_| damaged(path, "the key is not 64 hex digits", RECOVER_IDENTITY)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(AgentError::file("read", path)(error)),
    }
}

fn has_entries(path: &Path) -> Result<bool, AgentError> {
    for entry in std::fs::read_dir(path).map_err(AgentError::file("list", path))? {
        let name = entry.map_err(AgentError::file("list", path))?.file_name();
        if name != "lost+found" && !name.to_string_lossy().ends_with(".tmp") {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn parse_key(path: &Path, text: &str) -> Result<SigningKey, AgentError> {
    let text = text.trim();
    let mut key = [0; 32];
    let is_valid = text.len() == 64
        && key.iter_mut().enumerate().all(|(index, byte)| {
            text.get(index * 2..index * 2 + 2)
                .and_then(|digits| u8::from_str_radix(digits, 16).ok())
                .is_some_and(|value| {
                    *byte = value;
                    true
                })
        });
    if is_valid {
        Ok(SigningKey::from_bytes(&key))
    } else {
        Err(AgentError::Foreign {
            path: path.to_owned(),
            reason: "the key is not 64 hex digits".to_owned(),
        })
    }
}
