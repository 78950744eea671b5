//! The data directory of a standalone store: its layout, its lock, and its initialization on the first start.
//!
//! ```text
//! DIR/lock            held while a process serves the store
//! DIR/store.toml      vendors, devices and capacity, recorded by the first start
//! DIR/credentials     root keys (AWS credentials-file format, profile default), mode 0600
//! DIR/endpoint.toml   admin address and region of the last start, for `ullage admin --data`
//! DIR/first-start     empty; only until the first start has created the metadata
//! DIR/kek             key-encryption key, 64 hexadecimal digits, mode 0600
//! DIR/metad/          the metadata service
//! DIR/metad-high-water  how far its log was synced, which reveals an older copy of DIR/metad
//! DIR/vendors/vN/     vendor N: its agent's data, and its devices in dM/
//! DIR/preview-vendors/  only during the preview of a restore: temporary data of the agents
//! ```

use super::settings::{DEVICE_BYTES_MIN, DEVICES_PER_VENDOR, Settings, StoreSettings, VENDORS};
use super::topology::StoreTopology;
use crate::credentials::{CREDENTIALS_FILE, Credentials};
use crate::data_directory::{
    FIRST_START_FILE, create_directories, lock, reject_foreign_files, remove, replace, revoke_group_access,
};
use crate::secrets::write_secret;
use crate::{BadConfiguration, text_file, toml_file};
use anyhow::Context;
use std::fs;
use std::path::{Path, PathBuf};
use ullage_files::directory_lock::DirectoryLock;
use ullage_model::{parse_error, text};

/// The percentage of the file system's free space that a store created without `--device-capacity` leaves for
/// other uses, including the metadata service.
const KEEP_FREE_PERCENT: u64 = 10;
/// With less, a device's half of this share would not hold a few chunks.
const TRIAL_DEVICE_BYTES_MIN: u64 = 24 << 20;

/// An open data directory, with the settings of this start.
#[derive(Debug)]
pub struct Layout {
    pub root: PathBuf,
    /// Whether this start created the store.
    pub is_new: bool,
    /// Whether this start continues from existing metadata, instead of creating, restoring or recovering it.
    pub resumes_metadata: bool,
    pub topology: StoreTopology,
    pub credentials: Credentials,
}

impl Layout {
    /// Checks the root keys and the directory, without writing anything.
    ///
    /// # Errors
    /// The root key variables are invalid, or the directory is in use or contains unrelated files.
    pub fn check(settings: &Settings) -> anyhow::Result<()> {
        let source = crate::backups::source::from_settings(&settings.metad)?;
        let settings = &settings.store;
        crate::ownership::check(&settings.data, None, Vec::new())?;
        if let Some(given) = Credentials::from_variables(secret)?
            && !Credentials::read(&settings.data.join(CREDENTIALS_FILE)).is_ok_and(|stored| stored == given)
        {
            given.check_new_variables()?;
        }
        // A store that is already running also holds its ports, but the directory is the cause to report.
        if settings.data.join("lock").exists() {
            lock(&settings.data)?;
        }
        if settings.data.join("gateway").is_dir() && !settings.data.join("store.toml").exists() {
            anyhow::bail!(BadConfiguration(format!(
                "--data {}: the directory belongs to a node of a cluster; start it with `ullage node`",
                settings.data.display()
            )));
        }
        let root = &settings.data;
        if root.join("store.toml").exists() {
            return Ok(());
        }
        match source {
            Some(_) if StoreTopology::discover(root).is_some() => {
                anyhow::ensure!(
                    root.join("kek").exists(),
                    BadConfiguration(format!(
                        "{}/kek is missing, and a new key cannot decrypt the data\nWhat to do: put your copy of the file there, with mode 600",
                        root.display()
                    ))
                );
                return Ok(());
            }
            Some(source) if source.vendors().is_some() => anyhow::bail!(BadConfiguration(format!(
                "--restore-from vendors: {}/vendors contains no vendor\nWhat to do: mount or move the store's directories v1, v2 and so on there",
                root.display()
            ))),
            _ => super::damage::reject_lost_store(root)?,
        }
        reject_foreign_files(root, &[])
    }

    /// Opens and locks the directory, creating it if necessary. Call [`Self::check`] first.
    ///
    /// # Errors
    /// The directory is in use or damaged, or the store has more vendors or devices than the settings
    /// specify.
    pub fn open(settings: &StoreSettings, restores: bool) -> anyhow::Result<(Self, DirectoryLock)> {
        let root = settings.data.clone();
        let keys = Credentials::from_variables(secret)?;
        crate::ownership::warn_root(&root);
        create_directories(&root)?;
        let lock = lock(&root)?;
        let file = root.join("store.toml");
        let (is_new, topology) = match text_file::read(&file) {
            Ok(text) => (false, grow(&parse(&file, &text)?, settings)?),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                match restores.then(|| StoreTopology::discover(&root)).flatten() {
                    Some(found) => (false, grow(&found, settings)?),
                    None => (true, initial_topology(&root, settings)?),
                }
            }
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", file.display())),
        };
        let kek = root.join("kek");
        if is_new && !kek.exists() {
            if !restores {
                replace(&root.join(FIRST_START_FILE), "")?;
            }
            let temporary = kek.with_extension("new");
            remove(&temporary)?;
            write_secret(&temporary)?;
            fs::rename(&temporary, &kek).with_context(|| format!("cannot create {}", kek.display()))?;
        }
        revoke_group_access(&kek)?;
        revoke_group_access(&root.join(CREDENTIALS_FILE))?;
        let stored = root.join(CREDENTIALS_FILE);
        let stored = stored.exists().then(|| Credentials::read(&stored)).transpose()?;
        // This moves the replica aside that an accepted restore replaces, which would otherwise count as resumed.
        ullage_metad::store::preview::end(
            &root.join("metad"),
            ullage_metad::recovery::restore::verify_saved,
        )?;
        let layout = Self {
            resumes_metadata: ullage_metad::recover::has_replica(&root.join("metad")),
            root,
            is_new: is_new && !restores,
            topology,
            credentials: keys.or(stored).map_or_else(Credentials::generate, Ok)?,
        };
        // Metadata without this file would look like the remains of a store.
        if !file.exists() {
            layout.record()?;
        }
        Ok((layout, lock))
    }

    /// Writes the root keys and the topology. An existing store does that only once its metadata has accepted the settings.
    pub fn record(&self) -> anyhow::Result<()> {
        let file = self.root.join(CREDENTIALS_FILE);
        if !Credentials::read(&file).is_ok_and(|stored| stored == self.credentials) {
            replace(&file, &self.credentials.to_text())?;
        }
        self.topology.write(&self.root.join("store.toml"))
    }

    /// Returns the metadata service's directory.
    pub fn metad(&self) -> PathBuf {
        self.root.join("metad")
    }

    /// Returns the path of the key-encryption key.
    pub fn kek(&self) -> PathBuf {
        self.root.join("kek")
    }

    /// Returns a vendor's directory. Vendors are numbered from 1.
    pub fn vendor(&self, number: u32) -> PathBuf {
        self.root.join("vendors").join(format!("v{number}"))
    }

    /// Returns a device's directory. Vendors and devices are numbered from 1.
    pub fn device(&self, number: u32, device: u32) -> PathBuf {
        self.vendor(number).join(format!("d{device}"))
    }
}

/// Returns the value of the environment variable `name`, or the contents of the file that its `_FILE` variant
/// points to.
fn secret(name: &str) -> anyhow::Result<Option<String>> {
    let secret = match (std::env::var(name), std::env::var(format!("{name}_FILE"))) {
        (Ok(text), Err(_)) => text,
        (Err(_), Ok(path)) => text_file::read(Path::new(&path)).map_err(|error| {
            let path = parse_error::secret_path(Path::new(&path));
            BadConfiguration(format!("{name}_FILE: cannot read {path}: {error}"))
        })?,
        (Err(_), Err(_)) => return Ok(None),
        (Ok(_), Ok(_)) => {
            anyhow::bail!(BadConfiguration(format!(
                "{name} and {name}_FILE are both set: use only one"
            )))
        }
    };
    let secret = text::trimmed(&secret).to_owned();
    if secret.is_empty() {
        anyhow::bail!(BadConfiguration(format!("{name} is empty")));
    }
    Ok(Some(secret))
}

fn parse(file: &Path, text: &str) -> Result<StoreTopology, BadConfiguration> {
    toml::from_str(text).map_err(|error| {
        BadConfiguration(format!(
            "{}: {}",
            file.display(),
            toml_file::describe(&error, text)
        ))
    })
}

fn grow(topology: &StoreTopology, settings: &StoreSettings) -> anyhow::Result<StoreTopology> {
    let vendors = settings.vendors.unwrap_or(topology.vendors);
    let devices_per_vendor = settings.devices_per_vendor.unwrap_or(topology.devices_per_vendor);
    let counts = [
        ("--vendors", vendors, topology.vendors),
        (
            "--devices-per-vendor",
            devices_per_vendor,
            topology.devices_per_vendor,
        ),
    ];
    for (flag, requested, existing) in counts {
        if requested < existing {
            anyhow::bail!(BadConfiguration(format!(
                "{flag} {requested}: the store in {} already has {existing}, and the number cannot be reduced because each may contain data",
                settings.data.display()
            )));
        }
    }
    Ok(StoreTopology {
        vendors,
        devices_per_vendor,
        device_capacity: settings.device_capacity.unwrap_or(topology.device_capacity),
    })
}

fn initial_topology(root: &Path, settings: &StoreSettings) -> anyhow::Result<StoreTopology> {
    let vendors = settings.vendors.unwrap_or(VENDORS);
    let devices_per_vendor = settings.devices_per_vendor.unwrap_or(DEVICES_PER_VENDOR);
    let devices = u64::from(vendors) * u64::from(devices_per_vendor);
    let share = || -> anyhow::Result<u64> {
        let space = ullage_files::file_system::space(root)
            .with_context(|| format!("cannot determine the free space of {}", root.display()))?;
        let free = space.free_bytes;
        let share = free / 100 * (100 - KEEP_FREE_PERCENT) / devices;
        // The vendors divide a small file system themselves, if the store has most of it.
        let min_bytes = match free > space.capacity_bytes / 2 {
            true => TRIAL_DEVICE_BYTES_MIN,
            false => DEVICE_BYTES_MIN,
        };
        if share < min_bytes {
            anyhow::bail!(BadConfiguration(format!(
                "--data {}: only {free} bytes are free, which is not enough for {devices} devices of at \
                 least {min_bytes} bytes; use another directory, or reduce --vendors or --devices-per-vendor",
                root.display()
            )));
        }
        Ok(share.max(DEVICE_BYTES_MIN))
    };
    Ok(StoreTopology {
        vendors,
        devices_per_vendor,
        device_capacity: settings.device_capacity.map_or_else(share, Ok)?,
    })
}
