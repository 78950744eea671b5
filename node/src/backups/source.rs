//! Opens the chain that a restore or `ullage admin backup verify` replays. Reading must happen on one of the runtime's blocking threads.

use super::catalog::{ChainFile, Contents, FileName, Selection, restorable_until};
use super::encryption::{Keys, decrypt, read_up_to};
use super::place::{IDLE_TIMEOUT, Place};
use super::store_keys::{SecretFile, StoreKeys};
use crate::{BadConfiguration, format_error_chain};
use anyhow::{Context as _, anyhow, ensure};
use futures::StreamExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::runtime::Handle;
use ullage_metad::backup::vendors::FromVendors;
use ullage_metad::backup::{BackupError, BackupSource, Chain, Dated, FILE_EXTENSION, LOG_TARGET, LogSegment};
use ullage_metad::config::MetadFile;
use ullage_model::cluster_time::WallTime;
use ullage_protocol::backup::SEGMENT_BYTES_MAX;
use ullage_s3_client::signing::system_time;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::time::human::parse_time_span;

/// The number of segments that are read at once. Most are small, so the time of a request dominates.
const SEGMENTS_AHEAD: usize = 8;

/// A place or a single backup file, and the state to restore from it.
#[derive(Clone, Debug, derive_more::Display)]
#[display("{}", location.display())]
pub struct Source {
    pub location: PathBuf,
    pub until: Option<UnixMs>,
    pub key_file: Option<PathBuf>,
    /// Opens the files that need no `key_file`.
    pub store_keys: Option<Arc<dyn StoreKeys>>,
}

/// Returns the source that the `restore_` settings describe. Nothing is read yet, because a node that has data ignores them.
pub fn from_settings(settings: &MetadFile) -> Result<Option<Arc<dyn BackupSource>>, BadConfiguration> {
    let until = settings.restore_until.as_deref().map(parse_until).transpose();
    let until = until.map_err(|reason| BadConfiguration(format!("restore_until: {reason}")))?;
    let Some(location) = settings.restore_from.clone() else {
        return match until {
            Some(_) => Err(BadConfiguration("restore_until needs restore_from".to_owned())),
            None => Ok(None),
        };
    };
    // As paths, the directory `vendors/` would equal the keyword.
    let source: Arc<dyn BackupSource> = match location.to_str() {
        Some(name @ (FromVendors::NAME | FromVendors::OFF_SITE_NAME | "offsite")) => Arc::new(FromVendors {
            until: until.map(|until| WallTime(until.0)),
            is_off_site: name != FromVendors::NAME,
        }),
        _ => Arc::new(Source {
            location,
            until,
            key_file: settings.restore_key_file.clone(),
            store_keys: Some(Arc::new(SecretFile::new(&settings.cluster_secret_file))),
        }),
    };
    Ok(Some(source))
}

/// A relative time would be a new request at every start, also after it has been accepted.
fn parse_until(text: &str) -> Result<UnixMs, String> {
    let time = parse_time(text)?;
    match parse_time_span(text, UnixMs(0)).is_ok_and(|span| span.first.0 == time.0) {
        true => Ok(time),
        false => Err(format!("the time needs a date: use {}", time.iso8601())),
    }
}

pub fn parse_time(text: &str) -> Result<UnixMs, String> {
    Ok(parse_time_span(&crate::time_zone::unambiguous(text)?, system_time())?.first)
}

impl BackupSource for Source {
    fn until(&self) -> Option<WallTime> {
        self.until.map(|until| WallTime(until.0))
    }

    fn newest(&self) -> Arc<dyn BackupSource> {
        Arc::new(Self {
            until: None,
            ..self.clone()
        })
    }

    fn open(&self) -> Result<Option<Chain>, String> {
        if !self.is_s3() && !self.location.try_exists().map_err(|error| error.to_string())? {
            return Ok(None);
        }
        self.chain().map(Some).map_err(|error| format_error_chain(&error))
    }
}

impl Source {
    fn is_s3(&self) -> bool {
        self.location.starts_with("s3:")
    }

    /// Whether the location is one backup file rather than a place.
    pub fn is_file(&self) -> bool {
        if self.is_s3() {
            self.to_string().ends_with(FILE_EXTENSION)
        } else {
            !self.location.is_dir()
        }
    }

    pub fn chain(&self) -> anyhow::Result<Chain> {
        if let Some(until) = self.until {
            ensure!(
                until.seconds() <= system_time().seconds(),
                "{} is in the future; a time without a zone is in UTC",
                until.iso8601()
            );
        }
        let until = self.until.map_or(WallTime::MAX, |until| WallTime(until.0));
        let (files, selection, newest) = self.select(until)?;
        let Selection {
            full,
            segments,
            hole,
            plan,
        } = selection;
        let mut chain = files.full(&full).with_context(|| format!("cannot open {full}"))?;
        let base = ChainFile::full(chain.full.header())?;
        let start = base.time_ms;
        ensure!(
            plan.target.is_some() || start <= until,
            "{full} was taken at {}, after the requested time",
            UnixMs(start.0).iso8601()
        );
        let end = segments.last().unwrap_or(&base);
        plan.check_end(end.last, end.time_ms, hole)?;
        if let Some(warning) = plan.gap_warning() {
            tracing::warn!(target: LOG_TARGET, "{warning}");
        }
        // A name alone proves nothing, so the file is opened.
        let newer = newest.filter(|file| file.timeline > base.timeline);
        if let Some(file) = newer.and_then(|file| files.position(&file.to_string())) {
            chain.newest_founded = file.timeline.founded_ms;
        }
        let plan = Arc::new(plan);
        let read = move |(file, previous): (ChainFile, WallTime)| {
            let segment = files.segment(file);
            let mut segment =
                segment.map_err(|error| format!("{file}: {error}. {}", restorable_until(previous)))?;
            plan.cut(&mut segment);
            Ok::<_, String>((file.to_string(), segment))
        };
        let previous_times = std::iter::once(start).chain(segments.iter().map(|file| file.time_ms));
        let steps: Vec<_> = segments.iter().copied().zip(previous_times).collect();
        if let Some(last) = steps.last() {
            chain.last_header = read(*last).map_err(|reason| anyhow!(reason))?.1.header.state;
        }
        let tasks = steps.into_iter().map(move |step| {
            let read = read.clone();
            tokio::task::spawn_blocking(move || read(step))
        });
        let mut results = futures::stream::iter(tasks).buffered(SEGMENTS_AHEAD);
        chain.segments = Box::new(std::iter::from_fn(move || {
            let joined = Handle::current().block_on(results.next())?;
            Some(joined.unwrap_or_else(|error| Err(error.to_string())))
        }));
        Ok(chain)
    }

    /// Also returns the last full backup of the place's newest timeline.
    fn select(&self, until: WallTime) -> anyhow::Result<(Files, Selection, Option<ChainFile>)> {
        let mut keys = Keys {
            store: Vec::from_iter(self.store_keys.clone()),
            ..Keys::default()
        };
        if let Some(file) = &self.key_file {
            keys = keys.with_file(file)?;
        }
        if self.is_file() {
            let place = Place::new(self.location.parent().unwrap_or(Path::new("")), IDLE_TIMEOUT)?;
            let name = self.location.file_name().unwrap_or_default().to_string_lossy();
            return Ok((Files { place, keys }, Selection::single(&name), None));
        }
        let place = Place::new(&self.location, IDLE_TIMEOUT)?;
        let catalog = Handle::current().block_on(place.catalog())?;
        let files = Files { place, keys };
        let selection = catalog.select(until, &files)?;
        Ok((files, selection, catalog.newest_full_of_any_timeline()))
    }
}

/// Reads the files of a place, and checks that they are what their names say.
#[derive(Clone)]
pub struct Files {
    pub place: Place,
    pub keys: Keys,
}

impl Files {
    pub fn full(&self, name: &str) -> Result<Chain, BackupError> {
        let chain = Chain::open(name.to_owned(), decrypt(self.place.read(name)?, &self.keys)?)?;
        if let Some(FileName::Chain(file)) = FileName::parse(name) {
            check_name(file, ChainFile::full(chain.full.header()))?;
        }
        Ok(chain)
    }

    pub fn segment(&self, file: ChainFile) -> Result<LogSegment, BackupError> {
        let mut input = decrypt(self.place.read(&file.to_string())?, &self.keys)?;
        let segment = LogSegment::decode(&read_up_to(&mut input, SEGMENT_BYTES_MAX)?)?;
        check_name(file, ChainFile::segment(&segment))?;
        Ok(segment)
    }
}

impl Contents for Files {
    fn dates(&self, segment: ChainFile) -> Result<Vec<Dated>, BackupError> {
        Ok(self.segment(segment)?.dates())
    }

    fn position(&self, name: &str) -> Option<ChainFile> {
        let read = || ChainFile::full(self.full(name)?.full.header());
        read().inspect_err(|error| tracing::warn!(target: LOG_TARGET, name, %error, "cannot read the header of a backup")).ok()
    }
}

fn check_name(named: ChainFile, content: anyhow::Result<ChainFile>) -> Result<(), BackupError> {
    match content {
        Ok(content) if content == named => Ok(()),
        Ok(content) => Err(BackupError::Corrupt(format!(
            "the file has the content of {content}"
        ))),
        Err(error) => Err(BackupError::Corrupt(error.to_string())),
    }
}
