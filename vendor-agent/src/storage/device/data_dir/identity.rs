//! The vendor's identity: its key, and the marker that binds it to a cluster, a vendor id and an incarnation.

use super::{
    AGENT_MARKER, CREDENTIALS, DEVICES, DataDir, FORMAT, INDEX, KEY, LOST, RECOVER_IDENTITY, VERIFIED,
};
use crate::error::AgentError;
use crate::storage::device::credentials::CredentialsFile;
use crate::storage::device::files::{damaged, read_json, replace, write_json};
use crate::storage::device::key_copy::Identity;
use crate::storage::device::marker::DEVICE_MARKER;
use crate::storage::device::record::crc32c;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use ullage_files::file_system::is_system_entry;
use ullage_files::whole_file;
use ullage_model::ids::{ClusterId, ClusterIncarnation, Epoch, VendorId};
use ullage_protocol::ed25519::SigningKey;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct AgentMarker {
    pub(super) format: u32,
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
        let public_key = hex::encode(key.public_key().0);
        let text = format!(
            "{} {} {} {} {public_key}",
            self.cluster.as_ref()?,
            self.vendor?,
            self.epoch,
            self.founded
        );
        Some(crc32c(text.as_bytes()))
    }
}

impl DataDir {
    /// Whether the directory at `path` has never been bound to a vendor id. [`DataDir::open`] reports an unreadable marker.
    #[must_use]
    pub fn is_unbound(path: &Path) -> bool {
        read_json::<AgentMarker>(&path.join(AGENT_MARKER))
            .is_ok_and(|marker| marker.is_none_or(|marker| marker.vendor.is_none()))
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
}

/// Reads or creates the identity in the locked directory `path`.
pub(super) fn load(
    path: &Path,
    choose_identity: impl FnOnce(Option<SigningKey>) -> Result<Identity, AgentError>,
) -> Result<(AgentMarker, SigningKey), AgentError> {
    let marker_path = path.join(AGENT_MARKER);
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
                ..AgentMarker::default()
            };
            write_json(&marker_path, &marker)?;
            marker
        }
    };
    Ok((marker, key))
}

/// Initializes the data directory at `path`, which has never been bound to a vendor id, with the identity of
/// `vendor`.
fn initialize_identity(path: &Path, vendor: &Identity) -> Result<(), AgentError> {
    // Delete the old key first and write the new one last. If this is interrupted, there is no key, and the
    // next startup repeats it.
    for name in [KEY, CREDENTIALS, DEVICES, LOST, VERIFIED] {
        let file = path.join(name);
        ignore_not_found(std::fs::remove_file(&file)).map_err(AgentError::file("delete", file))?;
    }
    let index = path.join(INDEX);
    ignore_not_found(std::fs::remove_dir_all(&index)).map_err(AgentError::file("delete", index))?;
    if let Some(credentials) = &vendor.credentials {
        write_json(&path.join(CREDENTIALS), &CredentialsFile::from(credentials))?;
    }
    replace(&path.join(KEY), hex::encode(vendor.key.seed()).as_bytes())
}

/// Treats deleting a missing file as success.
pub(super) fn ignore_not_found(deleted: io::Result<()>) -> io::Result<()> {
    match deleted {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        deleted => deleted,
    }
}

/// Returns whether the directory is empty except for devices and the leftovers of an interrupted first startup.
pub(super) fn is_fresh(path: &Path) -> Result<bool, AgentError> {
    for entry in std::fs::read_dir(path).map_err(AgentError::file("list", path))? {
        let name = entry.map_err(AgentError::file("list", path))?.file_name();
        let ours = ["lock", KEY, CREDENTIALS];
        // Initialization deletes the index's directory, so a device with that name must prevent it.
        let is_device = name != INDEX && path.join(&name).join(DEVICE_MARKER).exists();
        if !is_system_entry(&name)
            && !is_device
            && !ours.iter().any(|known| name == *known)
            && !name.to_string_lossy().ends_with(".tmp")
        {
            return Ok(false);
        }
    }
    Ok(read_key(&path.join(KEY)).is_ok())
}

fn read_key(path: &Path) -> Result<Option<SigningKey>, AgentError> {
    match whole_file::read(path, whole_file::SMALL) {
        Ok(bytes) => parse_key(path, &String::from_utf8_lossy(&bytes))
            .map(Some)
            .map_err(|_| damaged(path, "the key is not 64 hex digits", RECOVER_IDENTITY)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(AgentError::file("read", path)(error)),
    }
}

pub(crate) fn parse_key(path: &Path, text: &str) -> Result<SigningKey, AgentError> {
    let text = text.trim();
    let mut key = [0; 32];
    if hex::decode_to_slice(text, &mut key).is_ok() {
        Ok(SigningKey::from_seed(&key))
    } else {
        Err(AgentError::Foreign {
            path: path.to_owned(),
            reason: "the key is not 64 hex digits".to_owned(),
        })
    }
}
