//! `ullage admin backup PLACE --follow`: keeps a place current.
//!
//! Three loops run side by side. One stores the log. One takes a full backup when one is due, or when the stored log does not
//! connect to any. One deletes expired files. They do not wait for each other, because a full backup or a deletion can take longer
//! than the cluster keeps its log.
//!
//! The place is the only persistent state. At the start, and whenever the log does not continue where it left off, the follower
//! lists the place to find the end of the newest chain. If that chain cannot be continued, it stores the log from its current end.
//!
//! When the store gets a new KEK or cluster secret, the log continues, and a new full backup follows so that the new secret alone
//! restores the place. The same happens to an unencrypted chain of an earlier release.
//!
//! If the cluster's metadata was rolled back, its log reuses stored indexes for other entries. The follower then writes and deletes
//! nothing until a restore or recovery starts a new timeline, because the place may have the only copy of the lost writes.

use super::Backup;
use super::download::Download;
use super::full::IncomingBackup;
use super::keys::{Gateway, new_encryptor};
use crate::admin::client::Client;
use crate::admin::interrupt::Interrupts;
use crate::{BadConfiguration, format_error_chain};
use anyhow::{Context as _, anyhow, bail, ensure};
use std::cell::{Cell, RefCell};
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use ullage_admin_api::Request as _;
use ullage_admin_api::backups::{
    BackupProgress, CompletedBackup, GetBackupLog, RecordBackup, RecordBackupProgress,
};
use ullage_metad::backup::{BackupError, HistoryMark, LOG_TARGET, LogSegment};
use ullage_model::cluster_time::WallTime;
use ullage_node::backups::catalog::{ChainFile, Timeline};
use ullage_node::backups::encryption::{BackupKey, Encryptor, Keys, is_missing_key, secrets_of};
use ullage_node::backups::place::{IDLE_TIMEOUT, Place};
use ullage_node::backups::source::Files;
use ullage_node::backups::store_keys::{SecretId, StoreKeys};
use ullage_protocol::backoff::Backoff;
use ullage_protocol::backup::SEGMENT_BYTES_MAX;

/// Leaves time for a retry within the promised lag of 10 seconds.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The delay after a failed full backup grows, because each attempt may read all metadata.
const FULL_BACKOFF: Backoff = Backoff {
    first: RETRY_DELAY,
    max: Duration::from_secs(300),
};
/// The same for deleting expired files, where each attempt lists the whole place.
const PRUNE_BACKOFF: Backoff = Backoff {
    first: RETRY_DELAY,
    max: Duration::from_secs(3600),
};
/// How long the loop that stores the log waits for a gateway or a place that makes no progress.
const LOG_TIMEOUT: Duration = Duration::from_secs(20);
/// A report of progress must not hold up the next segment for long.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The log of an idle cluster is stored once it has this many entries, long before the cluster would purge them.
const IDLE_ENTRIES: usize = 4096;
/// How often the follower checks that the ends of its chain are still in the place.
const PRESENCE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// An error that persists is logged this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
const KEEP_DEFAULT: u32 = 14;

/// The part of the log that is stored without a gap.
#[derive(Clone, Copy)]
struct StoredLog {
    timeline: Timeline,
    /// The index that precedes the first entry.
    after: u64,
    last: u64,
    /// When the log was last read, by the cluster's clock.
    read_at: WallTime,
}

enum ChainEnd {
    Continues(HistoryMark),
    /// Damage, another key or a gap in the log makes a new full backup necessary.
    Broken(String),
    /// The chain has entries that the cluster has lost.
    RolledBack,
}

struct Follower<'a> {
    client: &'a Client,
    options: &'a Backup,
    /// The place, with the short timeout for segments.
    files: Files,
    /// The place, with the long timeout for full backups.
    place: Place,
    monitored_name: String,
    /// `None` while the follower has to find out where to continue.
    log: Cell<Option<StoredLog>>,
    /// Identifies the history at the last entry of `log`.
    history: RefCell<HistoryMark>,
    newest_full: Cell<Option<ChainFile>>,
    /// The store's secrets that open `newest_full`.
    full_secrets: RefCell<Vec<SecretId>>,
    /// Those that open new files.
    secrets: RefCell<Vec<SecretId>>,
    /// Identifies the history at the last full backup that this process has taken.
    full_history: RefCell<HistoryMark>,
    presence_checked: Cell<Instant>,
    /// The stored segments that are, or may become, the first or last after the base. Oldest first.
    segments: RefCell<Vec<ChainFile>>,
    /// The time of the newest state of this timeline that the place can restore, or 0.
    restorable_until: Cell<WallTime>,
    full_backup_failed: Cell<bool>,
    prune_failed: Cell<bool>,
    stop: CancellationToken,
}

/// Runs until it receives a signal, or finds that the place belongs to another cluster or needs a key.
pub(super) async fn run(client: &Client, options: &Backup) -> anyhow::Result<()> {
    let place = Place::new(options.target(), IDLE_TIMEOUT)?;
    let own = BackupKey::read(options.key_file.as_deref())?;
    let gateway: Arc<dyn StoreKeys> = Arc::new(Gateway(client.clone()));
    let keys = Keys {
        store: Vec::from_iter(own.is_none().then_some(gateway)),
        own,
    };
    let follower = Follower {
        client,
        options,
        files: Files {
            place: Place::new(options.target(), LOG_TIMEOUT)?,
            keys,
        },
        monitored_name: place
            .monitored_name()
            .with_context(|| format!("cannot resolve {place}"))?,
        place,
        log: Cell::new(None),
        history: RefCell::default(),
        newest_full: Cell::new(None),
        full_secrets: RefCell::default(),
        secrets: RefCell::default(),
        full_history: RefCell::default(),
        presence_checked: Cell::new(Instant::now()),
        segments: RefCell::default(),
        restorable_until: Cell::default(),
        full_backup_failed: Cell::new(false),
        prune_failed: Cell::new(false),
        stop: CancellationToken::new(),
    };
    let mut interrupts = Interrupts::listen()?;
    let mut full_backups = pin!(follower.keep_taking_full_backups());
    let result = tokio::select! {
        error = Box::pin(follower.keep_storing_log()) => Err(error),
        () = Box::pin(follower.keep_pruning()) => Ok(()),
        () = &mut full_backups => return Ok(()),
        () = interrupts.next() => Ok(()),
    };
    follower.stop.cancel();
    tokio::select! {
        () = full_backups => {}
        () = interrupts.next() => eprintln!("interrupted again: a partial backup may have been left behind"),
    }
    result
}

impl Follower<'_> {
    async fn keep_storing_log(&self) -> anyhow::Error {
        let mut warned: Option<Instant> = None;
        loop {
            let started = Instant::now();
            let step = match self.log.get() {
                Some(log) => self.store_next_segment(log).await,
                None => self.find_position().await.map(|()| Duration::ZERO),
            };
            match step {
                Ok(interval) => {
                    if warned.take().is_some() {
                        tracing::info!(target: LOG_TARGET, "the backup of the log has resumed");
                    }
                    sleep_until(started + interval).await;
                }
                Err(error) if error.is::<BadConfiguration>() => return error,
                Err(error) => {
                    if warned.is_none_or(|at| at.elapsed() > WARNING_INTERVAL) {
                        warned = Some(Instant::now());
                        tracing::warn!(target: LOG_TARGET, error = format_error_chain(&error), "cannot back up the log; retrying");
                    }
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Returns the interval from this poll to the next.
    async fn store_next_segment(&self, mut log: StoredLog) -> anyhow::Result<Duration> {
        let next = self.read_next(log).await?;
        let (Some((segment, encoded)), false) = (next, self.has_lost_base().await?) else {
            self.log.set(None);
            return Ok(RETRY_DELAY);
        };
        if !segment.is_current() || segment.entries.len() >= IDLE_ENTRIES || !segment.is_idle() {
            let file = ChainFile::segment(&segment)?;
            self.write_segment(file, &encoded).await?;
            self.segments.borrow_mut().push(file);
            log.last = segment.last();
            self.history.replace(segment.header.history_at_end.clone());
        }
        log.read_at = segment.header.state.time_ms;
        self.log.set(Some(log));
        // Without a full backup, the log restores nothing.
        if self.base().is_some() {
            self.restorable_until.set(segment.header.time_ms);
            self.report_progress()
                .await
                .context("the log is stored, but the cluster could not record the progress")?;
        }
        Ok(if segment.is_current() {
            POLL_INTERVAL
        } else {
            Duration::ZERO
        })
    }

    /// Returns `None` unless the cluster's log continues both the stored log and the newest full backup.
    async fn read_next(&self, log: StoredLog) -> anyhow::Result<Option<(LogSegment, Vec<u8>)>> {
        let stored = self.history.borrow().clone();
        let next = self.read_after(log.timeline, log.last).await?;
        // An idle cluster's log is not stored, so a full backup can be ahead of it.
        if let Some(full) = self.base().filter(|full| full.last > log.last) {
            let stored = self.full_history.borrow().clone();
            let after_full = self.read_after(log.timeline, full.last).await?;
            if after_full.is_none_or(|(segment, _)| stored.contradicts(&segment.header.history_before)) {
                return Ok(None);
            }
        }
        Ok(next.filter(|(segment, _)| !stored.contradicts(&segment.header.history_before)))
    }

    async fn report_progress(&self) -> anyhow::Result<()> {
        let body = BackupProgress {
            time_ms: self.restorable_until.get(),
            failing: self.full_backup_failed.get() || self.prune_failed.get(),
        };
        let place = Some(self.monitored_name.clone());
        let request = RecordBackupProgress { place, body };
        timeout(REPORT_TIMEOUT, self.client.call(&request)).await??;
        Ok(())
    }

    async fn new_encryptor(&self) -> anyhow::Result<Encryptor> {
        let encryptor = timeout(
            LOG_TIMEOUT,
            new_encryptor(self.client, self.files.keys.own.as_ref()),
        )
        .await;
        let encryptor = encryptor.context("the gateway did not respond")??;
        self.secrets.replace(encryptor.secrets.clone());
        Ok(encryptor)
    }

    async fn write_segment(&self, file: ChainFile, encoded: &[u8]) -> anyhow::Result<()> {
        let mut encryptor = self.new_encryptor().await?;
        let mut bytes = encryptor.update(encoded)?;
        bytes.extend(encryptor.finish()?);
        let mut destination = self.files.place.create(&file.to_string(), bytes.len()).await?;
        let write = async {
            destination.write(&bytes).await?;
            destination.complete().await
        };
        let written = write.await;
        if written.is_err() {
            destination.abort().await;
        }
        written.map(drop)
    }

    /// Returns the newest full backup if the stored log continues it.
    fn base(&self) -> Option<ChainFile> {
        let log = self.log.get()?;
        self.newest_full
            .get()
            .filter(|full| full.timeline == log.timeline && full.last >= log.after)
    }

    /// Returns the first and the last segment after the base.
    fn outer_segments(&self) -> Vec<ChainFile> {
        let after = self.base().map_or(u64::MAX, |base| base.last);
        let segments = self.segments.borrow();
        let mut chain = segments.iter().copied().filter(|file| file.last > after);
        chain.next().into_iter().chain(chain.next_back()).collect()
    }

    /// Notices a place that was emptied or replaced, and one that is unreachable while the cluster is idle.
    async fn has_lost_base(&self) -> anyhow::Result<bool> {
        let is_due = self.presence_checked.get().elapsed() >= PRESENCE_CHECK_INTERVAL;
        let Some(base) = self.base().filter(|_| is_due) else {
            return Ok(false);
        };
        for file in std::iter::once(base).chain(self.outer_segments()) {
            let is_present = self.files.place.contains(&file.to_string()).await;
            if !is_present.with_context(|| format!("cannot read {}", self.place))? {
                tracing::warn!(target: LOG_TARGET, %file, "a file of the backup has been deleted");
                return Ok(true);
            }
        }
        self.presence_checked.set(Instant::now());
        Ok(false)
    }

    async fn find_position(&self) -> anyhow::Result<()> {
        let (end, _) = self
            .read_log(None)
            .await?
            .context("the gateway returned no log position")?;
        let timeline = Timeline::of(&end.header.state)?;
        let catalog = self
            .files
            .place
            .recent_catalog(timeline, end.header.time_ms)
            .await?;
        if let Some(other) = catalog.clusters.iter().find(|id| **id != timeline.cluster) {
            bail!(BadConfiguration(format!(
                "{} contains backups of another cluster ({other:032x}; this one is {:032x}). Use a separate directory or prefix for \
                 each cluster. If the metadata nodes were started empty by mistake, restore them from this backup",
                self.place, timeline.cluster
            )));
        }
        if let Some(full) = catalog.newest_full_of_any_timeline() {
            self.reject_missing_key(full).await?;
        }
        let mut log = StoredLog {
            timeline,
            after: end.last(),
            last: end.last(),
            read_at: end.header.time_ms,
        };
        let mut history = end.header.history_at_end;
        let (mut base, mut segments, mut restorable_until) = (None, Vec::new(), WallTime(0));
        if let Some(full) = catalog.newest_full(timeline) {
            segments = catalog.segments_after(full, u64::MAX).0;
            let last_segment = segments.last().copied();
            restorable_until = last_segment.unwrap_or(full).time_ms;
            match self.check_chain(full, last_segment).await? {
                ChainEnd::Continues(stored) => {
                    history = stored;
                    (base, log.after, log.last) = (Some(full), full.last, last_segment.unwrap_or(full).last)
                }
                ChainEnd::RolledBack => {
                    self.restorable_until.set(restorable_until);
                    self.full_backup_failed.set(true);
                    self.report_progress().await?;
                    bail!(
                        "the cluster's metadata was rolled back: {} has writes that the cluster has lost, and is left unchanged. \
                         Restore it, or accept the loss; see docs/operating/metadata-rollback.md",
                        self.place
                    );
                }
                ChainEnd::Broken(reason) => {
                    tracing::warn!(target: LOG_TARGET, reason, "the backup cannot be continued, and needs a new full backup")
                }
            }
        }
        if let Some(base) = base {
            self.compare_secrets(base).await?;
        }
        tracing::info!(target: LOG_TARGET, place = %self.place, log_index = log.last, "following the log");
        self.newest_full.set(base);
        self.history.replace(history);
        self.segments.replace(segments);
        self.restorable_until.set(restorable_until);
        self.log.set(Some(log));
        Ok(())
    }

    /// Finds out which secrets open `full`, and which ones the store has now.
    async fn compare_secrets(&self, full: ChainFile) -> anyhow::Result<()> {
        let place = self.files.place.clone();
        let read = move || secrets_of(&mut place.read(&full.to_string())?);
        let secrets = tokio::task::spawn_blocking(read).await?;
        self.full_secrets
            .replace(secrets.with_context(|| format!("cannot read {full}"))?);
        self.new_encryptor().await.map(drop)
    }

    fn has_new_secret(&self) -> bool {
        let known = self.full_secrets.borrow();
        self.secrets.borrow().iter().any(|secret| !known.contains(secret))
    }

    /// Keeps a forgotten `--key-file` from switching the place to the store's secrets.
    async fn reject_missing_key(&self, full: ChainFile) -> anyhow::Result<()> {
        if self.files.keys.own.is_some() {
            return Ok(());
        }
        let files = self.files.clone();
        match tokio::task::spawn_blocking(move || files.full(&full.to_string()).map(drop)).await? {
            Err(BackupError::Io(error)) if is_missing_key(&error) => bail!(BadConfiguration(format!(
                "the backups in {} are encrypted with their own key. Add --key-file, or use another place",
                self.place
            ))),
            Err(BackupError::Io(error)) if error.kind() != ErrorKind::InvalidData => {
                bail!("cannot read {full}: {error}")
            }
            // A damaged backup must not prevent a new one.
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Returns whether the chain with these two ends can be continued.
    async fn check_chain(
        &self,
        full: ChainFile,
        last_segment: Option<ChainFile>,
    ) -> anyhow::Result<ChainEnd> {
        let last = last_segment.unwrap_or(full).last;
        // This is read after the listing, because another process may be writing to the same place.
        if let Some((end, _)) = self.read_log(None).await?
            && Timeline::of(&end.header.state)? == full.timeline
            && end.last() < last
        {
            return Ok(ChainEnd::RolledBack);
        }
        let mut stored = HistoryMark::default();
        for file in std::iter::once(full).chain(last_segment) {
            let files = self.files.clone();
            let check = move || match file.first {
                None => files
                    .full(&file.to_string())
                    .map(|chain| chain.full.header().history.clone()),
                Some(_) => files.segment(file).map(|segment| segment.header.history_at_end),
            };
            match tokio::task::spawn_blocking(check).await? {
                Ok(history) => stored = history,
                Err(BackupError::Io(error)) if error.kind() != ErrorKind::InvalidData => {
                    bail!("cannot read {file}: {error}")
                }
                Err(error) => return Ok(ChainEnd::Broken(format!("{file}: {error}"))),
            }
        }
        Ok(match self.read_after(full.timeline, last).await? {
            None => ChainEnd::Broken(format!("the cluster has purged the log entries after {last}")),
            Some((next, _)) if stored.contradicts(&next.header.history_before) => ChainEnd::RolledBack,
            Some(_) => ChainEnd::Continues(stored),
        })
    }

    /// Returns `None` if the cluster has purged the entries, or is on another timeline.
    async fn read_after(
        &self,
        timeline: Timeline,
        after: u64,
    ) -> anyhow::Result<Option<(LogSegment, Vec<u8>)>> {
        let next = self.read_log(Some(after)).await?;
        Ok(next.filter(|(segment, _)| Timeline::of(&segment.header.state).is_ok_and(|it| it == timeline)))
    }

    /// Returns a segment, both decoded and encoded.
    async fn read_log(&self, after: Option<u64>) -> anyhow::Result<Option<(LogSegment, Vec<u8>)>> {
        let response = timeout(LOG_TIMEOUT, self.client.stream(GetBackupLog { after }.encode()?)).await;
        let mut download = Download::from_response(response.context("the gateway did not respond")??);
        let mut encoded = Vec::new();
        while let Some(bytes) = download.next().await? {
            encoded.extend_from_slice(&bytes);
            ensure!(
                encoded.len() <= SEGMENT_BYTES_MAX,
                "the gateway sent an oversized log segment"
            );
        }
        if encoded.is_empty() {
            return Ok(None);
        }
        let segment = LogSegment::decode(&encoded).context("the gateway sent an invalid log segment")?;
        Ok(Some((segment, encoded)))
    }

    async fn keep_taking_full_backups(&self) {
        let mut delay = RETRY_DELAY;
        while self.stop.run_until_cancelled(sleep(delay)).await.is_some() {
            let Some(log) = self.log.get() else { continue };
            let is_recent = |base: &ChainFile| {
                // The local clock is consulted too, because `read_at` stands still while the log cannot be stored.
                let now = log
                    .read_at
                    .max(WallTime(ullage_s3_client::signing::system_time().0));
                !base.time_ms.is_far_after(now)
                    && Duration::from_millis(log.read_at.since(base.time_ms)) < self.options.full_every
            };
            let mut result = Ok(());
            if !self.base().as_ref().is_some_and(is_recent) || self.has_new_secret() {
                result = Box::pin(self.take_full_backup(log.timeline))
                    .await
                    .context("cannot take a full backup");
            }
            self.full_backup_failed.set(result.is_err());
            delay = match result {
                Err(error) if !self.stop.is_cancelled() => {
                    tracing::warn!(target: LOG_TARGET, "{}; retrying", format_error_chain(&error));
                    // Without a base, the loop that stores the log reports nothing.
                    if self.base().is_none()
                        && let Err(error) = self.report_progress().await
                    {
                        tracing::warn!(target: LOG_TARGET, error = format_error_chain(&error), "the cluster could not record the failure");
                    }
                    FULL_BACKOFF.after(delay)
                }
                _ => RETRY_DELAY,
            };
        }
    }

    async fn take_full_backup(&self, timeline: Timeline) -> anyhow::Result<()> {
        // The new full backup will include every segment so far.
        self.segments.replace(self.outer_segments());
        self.place
            .delete_abandoned_files()
            .await
            .with_context(|| format!("cannot delete partial files in {}", self.place))?;
        let encryptor = self.unless_stopped(Box::pin(self.new_encryptor())).await?;
        let secrets = encryptor.secrets.clone();
        let request = async {
            timeout(IDLE_TIMEOUT, IncomingBackup::request(self.client))
                .await
                .context("the gateway did not respond")?
        };
        let incoming = self.unless_stopped(Box::pin(request)).await?;
        let file = ChainFile::full(&incoming.header)?;
        ensure!(
            file.timeline == timeline,
            "the cluster has just been restored or replaced, or a metadata node runs a release without --follow and must be upgraded"
        );
        // The loop that stores the log may not have noticed a rollback yet.
        let log = self.log.get().context("the stored log does not continue")?;
        let stored = self.history.borrow().clone();
        let is_same_history = match self.read_after(timeline, log.last).await? {
            Some((next, _)) => !stored.contradicts(&next.header.history_before),
            None => file.last >= log.last,
        };
        ensure!(is_same_history, "the cluster's metadata was rolled back");
        let history = incoming.header.history.clone();
        let mut destination = self
            .place
            .create(&file.to_string(), self.options.part_size)
            .await?;
        let saved = self
            .unless_stopped(Box::pin(incoming.save(&mut destination, encryptor)))
            .await;
        if saved.is_err() {
            destination.abort().await;
        }
        let (backup, bytes) = saved?;
        tracing::info!(target: LOG_TARGET, backup, bytes, "full backup complete");
        self.newest_full.set(Some(file));
        self.full_secrets.replace(secrets);
        self.full_history.replace(history);
        let body = CompletedBackup {
            time_ms: file.time_ms,
        };
        if let Err(error) = self.client.call(&RecordBackup { body }).await {
            tracing::warn!(target: LOG_TARGET, error = format_error_chain(&error), "the cluster could not record the time of the full backup");
        }
        Ok(())
    }

    /// Prunes after each full backup. It also prunes at the start, so that a lower --keep can free a place that is full.
    async fn keep_pruning(&self) {
        let (mut delay, mut pruned_for) = (RETRY_DELAY, None);
        while self.stop.run_until_cancelled(sleep(delay)).await.is_some() {
            let base = self.base();
            let Some(log) = self.log.get().filter(|_| pruned_for != Some(base)) else {
                continue;
            };
            let result = Box::pin(self.prune(log)).await;
            self.prune_failed.set(result.is_err());
            pruned_for = result.is_ok().then_some(base);
            delay = match result {
                Ok(()) => RETRY_DELAY,
                Err(error) => {
                    tracing::warn!(target: LOG_TARGET, error = format_error_chain(&error), "cannot delete expired backups; retrying");
                    PRUNE_BACKOFF.after(delay)
                }
            };
        }
    }

    async fn prune(&self, log: StoredLog) -> anyhow::Result<()> {
        let keep = self.options.keep.unwrap_or(KEEP_DEFAULT);
        let period_ms = u64::try_from(self.options.full_every.saturating_mul(keep).as_millis());
        let since = log.read_at.minus(period_ms.unwrap_or(u64::MAX));
        let catalog = self.place.catalog().await?;
        // The other loops continue despite this error, because this cluster may be the one in production.
        catalog.check_only_writer(log.timeline)?;
        let Some(rule) = catalog.retention(log.timeline, keep, since) else {
            return Ok(());
        };
        drop(catalog);
        let pruned = self.place.prune(&rule).await?;
        if let Some(reason) = pruned.denied {
            bail!(reason);
        }
        if let Some((first, reason)) = pruned.retained.first_key_value() {
            tracing::warn!(target: LOG_TARGET, files = pruned.retained.len(), first, reason, "expired backup files still use space");
        }
        Ok(())
    }

    async fn unless_stopped<T>(&self, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        self.stop
            .run_until_cancelled(work)
            .await
            .ok_or_else(|| anyhow!("interrupted"))?
    }
}
