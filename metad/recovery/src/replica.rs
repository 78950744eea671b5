//! Connects the mirrors and the restores with the Raft group of a running replica.

use crate::MirrorSite;
use crate::backup::vendors::LocalMarks;
use crate::mirror::{MirrorMetrics, Mirrors};
use crate::restore;
use futures::future::BoxFuture;
use prometheus::Registry;
use std::sync::{Arc, OnceLock};
use ullage_metad_raft::recovery::{self, LogMirror, OpenedReplica};
use ullage_metad_raft::{Health, RestoredState};
use ullage_metad_store::{DataDirectory, Error, LogDatabase};
use ullage_protocol::machine::MirrorStatus;

#[derive(Debug)]
pub struct RecoveryConfig {
    pub site: MirrorSite,
    /// Whether the only voter mirrors its metadata, if it has disks.
    pub is_mirror_enabled: bool,
    /// The replica is the preview of a restore, which must leave the mirrors as they are.
    pub is_preview: bool,
    pub local_marks: LocalMarks,
    /// Whether reading the disks may block.
    pub blocks: bool,
}

#[derive(Debug)]
pub struct Recovery {
    pub(crate) config: RecoveryConfig,
    metrics: MirrorMetrics,
    /// Set when the group opens, unless the node has never had disks.
    mirrors: OnceLock<Arc<Mirrors>>,
}

impl Recovery {
    /// # Errors
    /// Fails if `registry` has the mirrors' metrics already.
    pub fn new(config: RecoveryConfig, registry: &Registry) -> Result<Self, Error> {
        Ok(Self {
            config,
            metrics: MirrorMetrics::register(registry)?,
            mirrors: OnceLock::new(),
        })
    }

    #[must_use]
    pub fn mirror_status(&self) -> MirrorStatus {
        self.mirrors
            .get()
            .map(|mirrors| mirrors.status())
            .unwrap_or_default()
    }

    /// Returns [`MirrorStatus::is_ambiguous`], cheaply enough for every request.
    #[must_use]
    pub fn is_mirror_ambiguous(&self) -> bool {
        self.mirrors.get().is_some_and(|mirrors| mirrors.is_ambiguous())
    }

    /// Whether the log had entries at the start that were never acknowledged, and that a rebuild from a mirror could still lose.
    #[must_use]
    pub fn has_unmirrored_start(&self) -> bool {
        self.mirrors
            .get()
            .is_some_and(|mirrors| mirrors.has_unmirrored_start())
    }
}

impl recovery::Recovery for Recovery {
    fn open_mirror(
        &self,
        data: &DataDirectory,
        log: &LogDatabase,
        health: Health,
    ) -> Result<Option<Arc<dyn LogMirror>>, Error> {
        if self.config.is_preview {
            return Ok(None);
        }
        let RecoveryConfig {
            site,
            is_mirror_enabled,
            ..
        } = &self.config;
        let opened = Mirrors::open(data, log, *is_mirror_enabled, site, self.metrics.clone(), health)?;
        Ok(opened.map(|mirrors| Arc::clone(self.mirrors.get_or_init(|| mirrors)) as Arc<dyn LogMirror>))
    }

    fn first_state<'a>(
        &'a self,
        opened: OpenedReplica<'a>,
    ) -> BoxFuture<'a, Result<Option<RestoredState>, Error>> {
        Box::pin(restore::first_state(&self.config.local_marks, opened))
    }
}
