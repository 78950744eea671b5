//! Keeps a copy of the vendor's key on each of its devices, so that an agent that has lost its data directory
//! can rejoin as the same vendor, with all the copies on those devices.
//!
//! The file `ullage-vendor-key` (JSON, mode 0600) is stored next to the device's marker. It contains the
//! vendor's name, and the data directory's `key` and `credentials` as of the last time the device was opened
//! or the cluster's CAs changed. A disk of a node is its vendor's only device, so `ullage-vendor-key-copy` repeats the file in
//! case of a bad sector.

use super::credentials::{CredentialsFile, StoredCredentials};
use super::data_dir::identity::parse_key;
use super::data_dir::{DataDir, FORMAT, check_format};
use super::files::{read_json, write_json};
use super::marker::{DEVICE_MARKER, DeviceMarker};
use super::marker_copy;
use crate::error::AgentError;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use ullage_model::signature::PublicKey;
use ullage_protocol::ed25519::SigningKey;
use zeroize::Zeroize as _;

const KEY_COPY: &str = "ullage-vendor-key";
const SECOND_COPY: &str = "ullage-vendor-key-copy";

/// A vendor's identity, with which a data directory is initialized.
pub struct Identity {
    pub key: SigningKey,
    /// `None` if the vendor has not enrolled.
    pub(crate) credentials: Option<StoredCredentials>,
}

impl Identity {
    /// Creates the identity of a new vendor.
    #[must_use]
    pub fn new(seed: &[u8; 32]) -> Self {
        Self::from(SigningKey::from_seed(seed))
    }
}

impl From<SigningKey> for Identity {
    fn from(key: SigningKey) -> Self {
        Self {
            key,
            credentials: None,
        }
    }
}

/// The contents of the file.
#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct KeyCopy {
    format: u32,
    /// The vendor's name. It prevents an agent from accidentally assuming the identity on another vendor's
    /// disk.
    name: String,
    /// The Ed25519 secret key, as hex.
    key: String,
    credentials: Option<CredentialsFile>,
}

impl Drop for KeyCopy {
    fn drop(&mut self) {
        self.key.zeroize();
    }
}

impl KeyCopy {
    /// Builds the key copy for the devices of the vendor called `name`.
    ///
    /// # Errors
    /// Fails if the data directory cannot be read.
    pub(crate) fn of(name: &str, data_dir: &DataDir) -> Result<Self, AgentError> {
        Ok(Self {
            format: FORMAT,
            name: name.to_owned(),
            key: hex::encode(data_dir.key().seed()),
            credentials: data_dir.credentials()?.as_ref().map(CredentialsFile::from),
        })
    }

    /// Ensures that the device at `path`, which must belong to this vendor, has this key copy.
    ///
    /// # Errors
    /// Fails if the device cannot be written.
    pub(crate) fn store(&self, path: &Path) -> Result<(), AgentError> {
        for file in [KEY_COPY, SECOND_COPY].map(|name| path.join(name)) {
            // An unreadable copy is treated as missing.
            if read_json::<Self>(&file).ok().flatten().as_ref() != Some(self) {
                write_json(&file, self)?;
            }
        }
        Ok(())
    }

    fn read(device: &Path) -> Result<Option<Self>, AgentError> {
        let second = || read_json(&device.join(SECOND_COPY)).ok().flatten();
        read_json(&device.join(KEY_COPY)).or_else(|error| second().map(Some).ok_or(error))
    }

    /// Like [`KeyCopy::store`], but only if the device at `path` already has a copy of the same key. The path may be unmounted, or
    /// may belong to another vendor by now.
    pub(crate) fn update(&self, path: &Path) -> Result<(), AgentError> {
        match Self::read(path)? {
            Some(found) if found.key == self.key => self.store(path),
            _ => Ok(()),
        }
    }
}

/// Returns the name of the vendor that last opened the device at `path`, unless its key copy is missing or unreadable. Blocks.
#[must_use]
pub fn vendor_name_on(path: &Path) -> Option<String> {
    Some(KeyCopy::read(path).ok()??.name.clone())
}

/// Returns whether any of `paths` holds a device of a vendor other than the one with `key`. Unreadable
/// markers are ignored.
pub(crate) fn belongs_to_other_vendor<'a>(
    key: &PublicKey,
    mut paths: impl Iterator<Item = &'a Path>,
) -> bool {
    let key = hex::encode(key.0);
    paths.any(|path| {
        let marker = read_json::<DeviceMarker>(&path.join(DEVICE_MARKER));
        marker
            .ok()
            .flatten()
            .is_some_and(|marker| marker.vendor_key != key)
    })
}

/// Recovers the identity of the vendor called `name` from its devices at `paths`. Returns `None` if none of
/// the paths holds a device yet. Without `name`, the vendor may have had any name.
///
/// # Errors
/// Fails if the devices belong to several vendors or to a vendor with a different name, or if none of them
/// has a copy of the key. Also fails if only some of the paths hold a device, because a new device created at
/// an empty path would take the id of the missing one.
pub(crate) fn recover_identity<'a>(
    name: Option<&str>,
    paths: impl Iterator<Item = &'a Path>,
) -> Result<Option<Identity>, AgentError> {
    let mut empty = None;
    let mut first: Option<(&Path, String)> = None;
    let mut found: Result<Option<KeyCopy>, AgentError> = Ok(None);
    for path in paths {
        let marker = read_json(&path.join(DEVICE_MARKER))
            .or_else(|error| marker_copy::read_copy(path).map(Some).ok_or(error));
        let Some(marker) = marker? else {
            empty = empty.or(Some(path));
            continue;
        };
        check_format(path, marker.format)?;
        match &first {
            Some((other, key)) if *key != marker.vendor_key => {
                return Err(foreign(
                    path,
                    format!(
                        "it belongs to a different vendor than {}; configure only the devices of one vendor, or empty directories",
                        other.display()
                    ),
                ));
            }
            Some(_) => {}
            None => first = Some((path, marker.vendor_key.clone())),
        }
        // A damaged copy is an error only if no other device has an intact one.
        if !matches!(found, Ok(Some(_)))
            && let Some(copy) = read_key_copy(path, &marker).transpose()
        {
            found = copy.map(Some);
        }
    }
    let Some((device, key)) = first else {
        return Ok(None);
    };
    let Some(copy) = found? else {
        return Err(foreign(
            device,
            format!(
                "it is a device of the vendor with key {key}, but has no copy of that key; set `data` \
                 to that vendor's data directory, or configure an empty directory for this device"
            ),
        ));
    };
    if let Some(name) = name.filter(|name| *name != copy.name) {
        return Err(foreign(
            device,
            format!(
                "it is a device of the vendor {:?}, but this vendor is named {name:?}; to recover that \
                 vendor after the loss of its data directory, use its name, or else configure an empty \
                 directory for this device",
                copy.name
            ),
        ));
    }
    if let Some(empty) = empty {
        return Err(missing_device(empty));
    }
    identity(device, &copy).map(Some)
}

/// Returns the error for a `path` without a device, while the vendor is being recovered from its other devices.
pub(crate) fn missing_device(path: &Path) -> AgentError {
    let reason = "it contains no device, but the other devices belong to a vendor whose data directory was lost; if \
        this path is not mounted, mount it, or else remove it from the settings until the vendor has been recovered";
    foreign(path, reason.to_owned())
}

/// Returns the key copy on the device at `path`, if it has one. Fails if the key does not match the device's
/// marker.
fn read_key_copy(path: &Path, marker: &DeviceMarker) -> Result<Option<KeyCopy>, AgentError> {
    let Some(copy) = KeyCopy::read(path)? else {
        return Ok(None);
    };
    check_format(path, copy.format)?;
    let key = parse_key(&path.join(KEY_COPY), &copy.key)?;
    if hex::encode(key.public_key().0) != marker.vendor_key {
        return Err(foreign(
            path,
            format!("its {KEY_COPY} and {DEVICE_MARKER} files belong to different vendors"),
        ));
    }
    Ok(Some(copy))
}

fn identity(path: &Path, copy: &KeyCopy) -> Result<Identity, AgentError> {
    let credentials = copy.credentials.as_ref().map(StoredCredentials::try_from);
    let credentials = credentials.transpose();
    Ok(Identity {
        key: parse_key(&path.join(KEY_COPY), &copy.key)?,
        credentials: credentials.map_err(|error| foreign(&path.join(KEY_COPY), error.to_string()))?,
    })
}

fn foreign(path: &Path, reason: String) -> AgentError {
    AgentError::Foreign {
        path: PathBuf::from(path),
        reason,
    }
}
