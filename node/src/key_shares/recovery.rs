//! Recovers a lost secret file from the shares on the data disks.

use super::FoundSet;
use crate::BadConfiguration;
use crate::disk::{self, Contents, share_file};
use crate::secrets::write_private;
use anyhow::bail;
use std::path::{Path, PathBuf};
use ullage_files::detached;
use ullage_model::shell;
use zeroize::Zeroizing;

/// What the disks have of a secret file.
pub(crate) enum Shares {
    None,
    TooFew { found: usize, threshold: usize },
    Enough(Zeroizing<Vec<u8>>),
}

/// Creates `file` from the shares on the disks at `paths`. Fails if the file already exists.
pub fn recover(file: &Path, paths: &[PathBuf]) -> anyhow::Result<()> {
    let found = match Shares::read(paths)? {
        Shares::Enough(text) => return write_private(file, &text),
        Shares::TooFew { found, threshold } => format!("only {found} of the {threshold} shares that recover"),
        Shares::None => "no readable share of".to_owned(),
    };
    bail!(BadConfiguration(format!(
        "the disks have {found} the secret file\nWhat to do: mount all data disks of the server, list each in --from-disks, and run the \
         command as a user who can read them. Otherwise restore the file from your copy"
    )))
}

impl Shares {
    /// Ignores the disks of any store other than the one that has the most.
    pub(crate) fn read(paths: &[PathBuf]) -> std::io::Result<Self> {
        let disks = detached::run_all(paths.to_vec(), |path| {
            let store = match disk::inspect(&path) {
                Ok(Contents::Disk(disk)) => disk.identity.store.map(|store| store.cluster),
                _ => None,
            };
            (store, share_file::read(&path))
        })?;
        let stores = Vec::from_iter(disks.iter().flatten().filter_map(|(store, _)| store.as_ref()));
        let count = |store: &&String| stores.iter().filter(|other| *other == store).count();
        let own = stores.iter().copied().max_by_key(count);
        let disks = disks.iter().flatten();
        let disks = disks.filter(|(store, _)| store.is_none() || store.as_ref() == own);
        let shares = Vec::from_iter(disks.flat_map(|(_, files)| files).flatten());
        let Some(best) = FoundSet::best(&shares) else {
            return Ok(Self::None);
        };
        let too_few = Self::TooFew {
            found: best.values.len(),
            threshold: best.set.threshold,
        };
        Ok(best.combine().map_or(too_few, Self::Enough))
    }

    /// Returns the next step for an operator whose secret `file` is missing, damaged or wrong, if the disks can help.
    pub(crate) fn advice(file: &Path, paths: &[PathBuf]) -> Option<String> {
        let word = |path: &Path| shell::word(&path.to_string_lossy());
        match Self::read(paths).ok()? {
            Self::None => None,
            Self::TooFew { found, threshold } => Some(format!(
                "The disks have {found} of the {threshold} shares that recover the store's secret file, so mount the other disks"
            )),
            Self::Enough(_) => Some(format!(
                "If you have no copy, {}recover the store's secret file from the disks with `ullage keygen --node {} --from-disks {}`, and \
                 make the node's user its owner",
                if file.exists() { "rename the file, " } else { "" },
                word(file),
                Vec::from_iter(paths.iter().map(|path| word(path))).join(" ")
            )),
        }
    }
}
