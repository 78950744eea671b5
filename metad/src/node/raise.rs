//! Raises a new store, or one of a release before the previous one, to a format level at which this release serves.
//!
//! It is part of the takeover, so no call or task of a leader ever runs at a lower level. Each step is a command, so the next leader
//! continues an interrupted raise. The raise cannot be undone, and a store that has been used is therefore backed up first.

use super::Metad;
use crate::backup;
use crate::error::Error;
use crate::recovery::restore::backup_header;
use crate::store::BEFORE_UPGRADE;
use std::sync::Arc;
use std::{fs, io};
use ullage_files::atomic::AtomicFile;
use ullage_model::command::raise;
use ullage_model::fat::query;
use ullage_model::reply::Reply;

impl Metad {
    pub(super) async fn raise_to_served_level(&self) -> Result<(), Error> {
        let (own, first_level) = (self.own_row(), self.config.first_level);
        while let Some(command) = raise::next_step_to_serve(&**self.stale(), &own, first_level)? {
            if !query::is_unused(&**self.stale())? {
                self.save_before_raise().await?;
            }
            if let Reply::Refused(rejection) = self.propose(&command).await? {
                return Err(Error::Upgrade {
                    reason: rejection.to_string(),
                });
            }
        }
        Ok(())
    }

    /// A large backup outlasts the takeover that started it, and the next attempt waits for it.
    async fn save_before_raise(&self) -> Result<(), Error> {
        let mut is_saved = Arc::clone(&self.is_saved_before_raise).lock_owned().await;
        if *is_saved {
            return Ok(());
        }
        let (state, ca, path) = (self.stale(), self.backup_ca(), self.data().join(BEFORE_UPGRADE));
        tracing::info!(backup = %path.display(), "upgrading the metadata of an older release; saving a backup first");
        self.run_blocking(move || {
            let rows = state.snapshot();
            let header = backup_header(&rows, ca)?;
            let partial = path.with_extension("partial");
            let file = AtomicFile::new(&path, partial.clone()).private();
            let written = file
                .stage(&mut |file| {
                    backup::write(&header, &rows, &mut |block| file.write_all(&block))
                        .map_err(io::Error::other)
                })
                .and_then(|()| file.commit());
            if let Err(error) = written {
                // The disk may be full. The next attempt replaces a file that cannot be removed.
                drop(fs::remove_file(partial));
                let reason = format!("cannot save a backup as {}: {error}", path.display());
                // The takeover may have timed out, and then nothing receives the error.
                tracing::error!("{reason}; the store does not serve until it can");
                return Err(Error::Upgrade { reason });
            }
            *is_saved = true;
            Ok(())
        })
        .await?
    }

    /// Returns the CA that this node's backups name. A standalone store has none.
    pub(crate) fn backup_ca(&self) -> Option<[u8; 32]> {
        self.issuing().map(|issuing| issuing.ca.fingerprint().0)
    }
}
