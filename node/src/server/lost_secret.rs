//! What a start does with the shares on the disks if the secret file is missing, damaged or wrong.

use crate::key_shares::recovery::Shares;
use crate::secrets::write_private;
use crate::{BadConfiguration, format_error_chain};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use ullage_files::mounts::{Kind, Location};

/// Recovers a missing `file` if the `disks` have enough shares. If it cannot be written, the start fails later with [`advice`].
pub(super) fn recover(file: &Path, data: &Path, disks: &[PathBuf]) -> anyhow::Result<()> {
    let is_missing = (file.symlink_metadata()).is_err_and(|error| error.kind() == ErrorKind::NotFound);
    // A file that belongs on an unmounted drive must not be written to the system disk instead.
    if !is_missing
        || matches!(
            Location::of(&std::path::absolute(file)?).kind,
            Kind::Unmounted(_) | Kind::Doubtful(_)
        )
    {
        return Ok(());
    }
    let Shares::Enough(text) = Shares::read(disks)? else {
        return Ok(());
    };
    if file.parent() == Some(data) {
        crate::data_directory::create_directories(data)?;
    }
    match write_private(file, &text) {
        Ok(()) => tracing::warn!(
            "{} was missing, and has been recovered from its shares on the data disks",
            file.display()
        ),
        Err(error) => tracing::warn!("cannot recover the secret file automatically: {error:#}"),
    }
    Ok(())
}

/// Adds the [`advice`] to an error about the secret file.
pub(super) fn explain(file: &Path, disks: &[PathBuf], error: anyhow::Error) -> anyhow::Error {
    match advice(file, disks) {
        advice if advice.is_empty() => error,
        advice => BadConfiguration(format_error_chain(&error) + &advice).into(),
    }
}

/// Returns a sentence to append to an error, or nothing if the disks have no shares.
pub(super) fn advice(file: &Path, disks: &[PathBuf]) -> String {
    Shares::advice(file, disks).map_or_else(String::new, |advice| format!(". {advice}"))
}
