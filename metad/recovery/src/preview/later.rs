//! Finds the latest readable state that a restore would discard: the node's own replica or mirror, or the end of a backup.

use super::{Candidate, Restore};
use crate::backup::vendors::FromVendors;
use crate::backup::{BackupSource, LOG_TARGET};
use crate::recover;
use std::sync::Arc;
use tokio::runtime::Handle;
use ullage_metad_store::{Error, Seed, run_blocking};
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::{query, restore};
use ullage_model::preview::{self, Comparison};
use ullage_model::store::Read;

/// An incarnation and a log index.
type Position = (WallTime, u64);

impl Restore {
    /// Also returns where the later state was read, if there is one.
    pub(super) async fn compare_with_later(
        &self,
        candidate: &Candidate,
    ) -> Result<(Option<&'static str>, Comparison), Error> {
        let Candidate {
            cluster,
            seed,
            header,
            ..
        } = candidate;
        let (reached, blocks) = ((header.founded_ms, header.log_index), self.states.blocks());
        let mut found = None;
        // A simulated disk cannot be salvaged.
        if blocks {
            let (data, site, seed, runtime) = (
                self.data.clone(),
                self.site.clone(),
                Arc::clone(seed),
                Handle::current(),
            );
            let read = move || {
                runtime.block_on(recover::with_survivor(&data, &site, |survivor| {
                    // One that was rolled back belongs to another history.
                    match survivor.summary.rollback_witness {
                        Some(_) => Ok(None),
                        None => compare(&seed, reached, &**survivor.state, survivor.summary.last_index),
                    }
                }))
            };
            found = match run_blocking(blocks, read).await? {
                Ok(compared) => compared?,
                // There is none, or nothing of it is usable.
                Err(
                    Error::Recovery { .. }
                    | Error::Database {
                        action: "recover", ..
                    },
                ) => None,
                Err(error) => Some((
                    reached,
                    incomparable(format!("It cannot be compared with the backup: {error}")),
                )),
            }
            .map(|(position, comparison)| ("this node's own metadata or its mirror", position, comparison));
        }
        let known = found.as_ref().map_or(reached, |(_, position, _)| *position);
        let vendors = query::vendor_rows(seed.rows(), query::Kinds::All)?;
        let source: Option<Arc<dyn BackupSource>> = match self.later_backup(*cluster, header, &vendors) {
            Some((end, true)) if end.position > known => Some(Arc::new(FromVendors::default())),
            // The node's own replica may be older than the end of an external backup, and only reading that shows it.
            _ => self
                .source
                .until()
                .filter(|_| found.is_none() || self.source.vendors().is_none())
                .map(|_| self.source.newest()),
        };
        let newest = match &source {
            Some(source) => Box::pin(self.replay(source)).await.unwrap_or_else(|error| {
                tracing::warn!(target: LOG_TARGET, %error, "cannot read the newest backup to compare the restored one with");
                None
            }),
            None => None,
        };
        let seed = Arc::clone(seed);
        run_blocking(blocks, move || {
            if let Some(newest) = newest.filter(|it| (it.header.founded_ms, it.header.log_index) > known)
                && let Some((_, comparison)) =
                    compare(&seed, reached, newest.seed.rows(), newest.header.log_index)?
            {
                return Ok((Some("the newest backup"), comparison));
            }
            Ok(match found {
                Some((place, _, comparison)) => (Some(place), comparison),
                None => (None, preview::compare(seed.rows(), reached.1, None, false)?),
            })
        })
        .await?
    }
}

/// Returns `None` if the restored state includes `other`, which is at `index`.
fn compare(
    seed: &Seed,
    reached: Position,
    other: &dyn Read,
    index: u64,
) -> Result<Option<(Position, Comparison)>, Error> {
    let cluster = |rows: &dyn Read| Ok::<_, Error>(query::cluster(rows)?.map(|row| row.cluster));
    if cluster(other)? != cluster(seed.rows())? {
        return Ok(Some((
            reached,
            incomparable("It belongs to another store, all of which would be replaced.".to_owned()),
        )));
    }
    let descends = |rows: &dyn Read, at: Position, from: Position| {
        let origin = restore::last(rows)?.map(|row| (row.origin.founded, row.origin.index));
        Ok::<_, Error>(at >= from && (at.0 == from.0 || origin >= Some(from)))
    };
    let position = (WallTime(query::incarnation(other)?.founded), index);
    if descends(seed.rows(), reached, position)? {
        return Ok(None);
    }
    let is_descendant = descends(other, position, reached)?;
    let comparison = preview::compare(seed.rows(), reached.1, Some(other), is_descendant)?;
    Ok(Some((position.max(reached), comparison)))
}

fn incomparable(sentence: String) -> Comparison {
    Comparison {
        later: vec![sentence],
        access: vec!["Ullage cannot know which keys and permissions were revoked since.".to_owned()],
        widens_access: true,
        changes: Vec::new(),
    }
}
