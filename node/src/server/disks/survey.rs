//! Reads all `--disk` paths before the services start.
//!
//! An empty data directory means either a new node or a lost system disk, and only the disks show which. Mistaking the second for the
//! first would create another store, with another secret and name, to which the real disks are foreign.

use super::admission::{Observation, Unusable, admit_directories};
use super::roster::{INDEXES, Record};
use crate::BadConfiguration;
use crate::data_directory::has_files;
use crate::disk::identity::StoreRecord;
use crate::disk::{self, Contents};
use crate::server::address::METAD;
use crate::server::settings::NodeConfig;
use crate::server::{disk_setting, layout, lost_secret};
use crate::services::metad::new_store;
use crate::services::signals;
use anyhow::bail;
use std::path::{Path, PathBuf};
use ullage_files::detached::{self, TICK};
use ullage_transport::cluster_cas::ClusterCas;

pub(in crate::server) struct Survey {
    /// One entry for each `--disk`.
    pub(super) found: Vec<Result<Observation, Unusable>>,
    pub(super) record: Option<Record>,
    /// The fingerprints of the secret file's CAs. Empty if it does not exist yet.
    cas: Vec<String>,
    /// Whether the node would create a store or restore it, and has nothing but its disks to decide which.
    pub(super) may_bootstrap: bool,
}

impl Survey {
    /// Reads the paths for a command that initialises no disk, and rejects settings that contradict them.
    pub(in crate::server) fn read(config: &NodeConfig, cas: Option<&ClusterCas>) -> anyhow::Result<Self> {
        let mut survey = Self::inspect(config, cas)?;
        survey.admit_none();
        Ok(survey)
    }

    fn inspect(config: &NodeConfig, cas: Option<&ClusterCas>) -> anyhow::Result<Self> {
        let paths = config
            .disks
            .iter()
            .map(|it| (it.path.clone(), config.is_device(&it.path)));
        let found = detached::run_all(paths.collect(), |(path, is_device)| {
            Observation::read(path, is_device)
        })?;
        let is_empty_peer = config.metad.as_ref().is_some_and(|it| !has_files(&it.data));
        // These restores do not depend on the disks, which may all be new.
        let restores_without_disks =
            config.restores && (!config.restores_from_vendors || config.data.join("vendors").exists());
        let survey = Self {
            found: or_hung(found),
            record: Record::read(&config.data)?,
            cas: cas.map(fingerprints).unwrap_or_default(),
            may_bootstrap: is_empty_peer
                && !restores_without_disks
                && config.cluster_peers().is_empty()
                && config.agent.device.is_empty(),
        };
        survey.check_spelling()?;
        survey.check_unused(config)?;
        survey.check_secret(config)?;
        survey.check_peers(config)?;
        Ok(survey)
    }

    /// Like [`Self::read`], but also initialises the new disks.
    fn initialize(config: &NodeConfig, cas: Option<&ClusterCas>) -> anyhow::Result<Self> {
        let mut survey = Self::inspect(config, cas)?;
        let has_lost_store = survey.may_bootstrap && secret_objection(config)?.is_some();
        let is_first_start = !Record::exists(&config.data);
        if !has_lost_store && is_first_start && !config.disks.iter().any(|it| config.is_device(&it.path)) {
            admit_directories(&mut survey.found);
        }
        // A blank disk may be a replacement in a store whose other disks are unmounted or unreadable.
        let required = match has_lost_store {
            true => survey.found.len(),
            false => survey.found.len() / 2 + 1,
        };
        if survey.lacks_disks()
            && survey.found.iter().flatten().filter(|it| it.is_admitted).count() < required
        {
            survey.admit_none();
        }
        survey.found = or_hung(detached::run_all(survey.found, |found| found?.initialize())?);
        Ok(survey)
    }

    /// Reads the paths for a start that serves. A store is not created until a disk is usable, because all may just be unmounted. Returns
    /// `None` if a signal ends that wait.
    pub(in crate::server) fn prepare(
        config: &NodeConfig,
        cas: Option<&ClusterCas>,
    ) -> anyhow::Result<Option<Self>> {
        // A restore creates no store and needs no disk. It admits no ordinary directory, even once it is accepted, because the fstab that
        // would reveal a mount point is often lost together with the metadata.
        if config.may_preview() {
            return Self::inspect(config, cas).map(Some);
        }
        let mut survey = Self::initialize(config, cas)?;
        if !survey.must_wait() {
            return Ok(Some(survey));
        }
        tracing::error!("--data has no metadata, and no --disk is usable; waiting for a disk");
        for (disk, found) in config.disks.iter().zip(&survey.found) {
            if let Err(unusable) = found.as_ref().map_err(Clone::clone).and_then(Observation::disk) {
                tracing::error!("--disk {}: {}", disk.path.display(), unusable.cause);
            }
        }
        if let Some(objection) = secret_objection(config)? {
            tracing::error!("{objection}");
        } else {
            tracing::warn!(
                "if this server had a store, make its disks available first; `disk init` would now create a new store"
            );
        }
        let mut ready = None;
        let result = &mut ready;
        signals::serve(|stop| async move {
            signals::log_hangups("the list of disks changes only with a restart")?;
            while stop.run_until_cancelled(tokio::time::sleep(TICK)).await.is_some() {
                // One more round finds the disks that were mounted or initialised together with the first.
                let previous = std::mem::replace(&mut survey, Self::initialize(config, cas)?);
                if !previous.must_wait() && !survey.must_wait() && !stop.is_cancelled() {
                    *result = Some(survey);
                    break;
                }
            }
            Ok(())
        })?;
        Ok(ready)
    }

    /// Returns the name that the node had before it lost its data directory. In a cluster, the disks may come from a machine that still has
    /// that name, so the address must match too.
    pub(in crate::server) fn previous_name(&self, config: &NodeConfig) -> Option<&str> {
        let is_same_node =
            |it: &&StoreRecord| config.cluster_peers().is_empty() || it.address == config.address.of(METAD);
        most_common(
            self.own_records()
                .filter(is_same_node)
                .map(|it| it.machine.as_str())
                .collect(),
        )
    }

    /// Returns a path with data of an existing store, beside which no new one may be created.
    pub(in crate::server) fn evidence(&self, config: &NodeConfig) -> Option<PathBuf> {
        let found = self
            .found
            .iter()
            .flatten()
            .find(|it| it.has_data() && (!self.has_other_secret(it) || self.is_mostly_foreign()));
        found
            .map(|it| it.path.clone())
            .or_else(|| self.cluster().map(|_| config.data.join(INDEXES)))
    }

    /// Returns the device directories of the readable disks that have data.
    pub(in crate::server) fn devices(&self) -> Vec<PathBuf> {
        let used = self.found.iter().flatten().filter(|it| it.has_data());
        used.map(|it| disk::device_directory(&it.path)).collect()
    }

    /// Returns the ID of the node's cluster, as far as it is known before a vendor has registered.
    pub(super) fn cluster(&self) -> Option<&str> {
        let on_disks = self
            .found
            .iter()
            .flatten()
            .filter(|it| !self.has_other_secret(it))
            .filter_map(store_of);
        let recorded = self.record.as_ref().and_then(|it| it.cluster.as_deref());
        recorded.or_else(|| most_common(on_disks.map(|it| it.cluster.as_str()).collect()))
    }

    fn admit_none(&mut self) {
        self.found
            .iter_mut()
            .flatten()
            .for_each(|it| it.is_admitted = false);
    }

    fn must_wait(&self) -> bool {
        self.lacks_disks() && !self.found.iter().flatten().any(Observation::is_new)
    }

    fn lacks_disks(&self) -> bool {
        self.may_bootstrap
            && self
                .found
                .iter()
                .flatten()
                .all(|it| it.is_blank() || self.has_other_secret(it))
    }

    fn own_records(&self) -> impl Iterator<Item = &StoreRecord> {
        let cluster = self.cluster();
        self.found
            .iter()
            .flatten()
            .filter_map(store_of)
            .filter(move |it| Some(it.cluster.as_str()) == cluster)
    }

    fn has_other_secret(&self, found: &Observation) -> bool {
        store_of(found).is_some_and(|store| !store.cas.iter().any(|ca| self.cas.contains(ca)))
    }

    /// Whether a wrong secret file explains the disks better than a stray disk does.
    fn is_mostly_foreign(&self) -> bool {
        let foreign = self.found.iter().flatten().filter(|it| self.has_other_secret(it));
        self.own_records().next().is_none() && 2 * foreign.count() >= self.found.len()
    }

    /// A first start would create a mistyped path on the system disk. A later start creates nothing and only warns, because the path may
    /// be that of an unmounted disk.
    fn check_spelling(&self) -> Result<(), BadConfiguration> {
        let is_new = self.record.is_none() && !self.found.iter().flatten().any(Observation::has_data);
        let is_recorded = |path: &Path| self.record.as_ref().is_some_and(|it| it.lists(path));
        for found in self.found.iter().flatten() {
            if found.contents == Contents::Missing && !is_recorded(&found.path) {
                match disk_setting::check_new_path(&found.path) {
                    Err(error) if !is_new => tracing::warn!("{error}"),
                    result => result?,
                }
            }
        }
        Ok(())
    }

    /// A new node must not wait for another node's disk, because it would take the disk over when that node restarts.
    fn check_unused(&self, config: &NodeConfig) -> anyhow::Result<()> {
        let in_use = Unusable::in_use();
        for (disk, found) in config.disks.iter().zip(&self.found) {
            if self.record.is_none() && found.as_ref().err() == Some(&in_use) {
                bail!(BadConfiguration(format!(
                    "--disk {}: {}",
                    disk.path.display(),
                    in_use.cause
                )));
            }
        }
        Ok(())
    }

    fn check_secret(&self, config: &NodeConfig) -> anyhow::Result<()> {
        let Some(found) = self.found.iter().flatten().find(|it| it.has_data()) else {
            return Ok(());
        };
        if self.cas.is_empty() {
            bail!(layout::secret_is_missing(config, &found.path));
        }
        if self.may_bootstrap && self.is_mostly_foreign() {
            bail!(BadConfiguration(format!(
                "--secret-file {}: the disks belong to a store with another secret\nWhat to do: put back your saved copy of that store's \
                 secret file{}. Only if you want to destroy all its objects for good, delete the directory ullage-disk on each disk",
                config.secret_file.display(),
                lost_secret::advice(&config.secret_file, &config.disk_paths())
            )));
        }
        Ok(())
    }

    /// Without its peers, an empty member would create a second store, and an intact one would announce a loopback address.
    fn check_peers(&self, config: &NodeConfig) -> anyhow::Result<()> {
        if config.has_peers {
            return Ok(());
        }
        let recorded = self.record.as_ref().map(|it| &it.peers);
        let peers = match recorded.or_else(|| self.own_records().map(|it| &it.peers).max()) {
            Some(peers) if peers.is_empty() => return Ok(()),
            Some(peers) => format!("--peers {}", peers.join(",")),
            None if layout::has_run_as_node(&config.data) && !Record::exists(&config.data) => {
                "--peers".to_owned()
            }
            None => return Ok(()),
        };
        bail!(BadConfiguration(format!(
            "--peers is missing, but this node last ran with {peers}\nWhat to do: give --address and --peers as before. If it is now the \
             only metadata node, list only its own address"
        )))
    }
}

pub(super) fn fingerprints(cas: &ClusterCas) -> Vec<String> {
    cas.configured().iter().map(ToString::to_string).collect()
}

fn secret_objection(config: &NodeConfig) -> Result<Option<BadConfiguration>, BadConfiguration> {
    config.metad.as_ref().map_or(Ok(None), new_store::objection)
}

fn store_of(found: &Observation) -> Option<&StoreRecord> {
    match &found.contents {
        Contents::Disk(disk) => disk.identity.store.as_ref(),
        _ => None,
    }
}

fn most_common(values: Vec<&str>) -> Option<&str> {
    values
        .iter()
        .copied()
        .max_by_key(|value| values.iter().filter(|it| *it == value).count())
}

fn or_hung(found: Vec<Option<Result<Observation, Unusable>>>) -> Vec<Result<Observation, Unusable>> {
    found
        .into_iter()
        .map(|it| it.unwrap_or_else(|| Err(Unusable::hung())))
        .collect()
}
