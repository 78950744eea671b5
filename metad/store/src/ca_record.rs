//! The file `cluster-ca`: the newest [`CaRow`] that this node has seen. The node needs it before its databases are open, to refuse
//! a wrong secret and to never trust a retired one, even while it replays an older part of the log.

use super::files::{read_text, replace, sync_directory};
use crate::error::Error;
use std::fs;
use std::path::Path;
use ullage_files::whole_file;
use ullage_model::codec;
use ullage_model::fat::cluster_ca::CaRow;
use ullage_transport::cluster_cas::{ClusterCas, WrongSecret};

const FILE: &str = "cluster-ca";
/// The BLAKE3 of [`FILE`]. It is a separate file, because earlier releases reject trailing bytes.
const CHECKSUM_FILE: &str = "cluster-ca.blake3";

/// Returns the record in the data directory `data`. A new directory, or one of an earlier release, has none.
pub fn read(data: &Path) -> Result<Option<CaRow>, Error> {
    let path = data.join(FILE);
    let damaged = |error| {
        Error::damaged(
            &path,
            format!("{error}; delete this file, and the node recreates it"),
        )
    };
    let checksum = read_text(&data.join(CHECKSUM_FILE))?;
    match whole_file::read(&path, whole_file::SMALL) {
        Ok(bytes) if checksum.is_some_and(|checksum| checksum != blake3::hash(&bytes).to_string()) => {
            tracing::warn!(file = %path.display(), "the file does not match its checksum; recreating it from the metadata");
            Ok(None)
        }
        Ok(bytes) => codec::decode(&bytes).map(Some).map_err(damaged),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io("read", &path)(error)),
    }
}

pub fn write(data: &Path, row: &CaRow) -> Result<(), Error> {
    let checksum_file = data.join(CHECKSUM_FILE);
    // A record without a checksum is accepted, so a crash between the steps leaves a valid one.
    if checksum_file.exists() {
        fs::remove_file(&checksum_file).map_err(Error::io("remove", &checksum_file))?;
        sync_directory(data)?;
    }
    let record = codec::encode(row);
    let checksum = blake3::hash(&record).to_string();
    for (path, content) in [
        (data.join(FILE), &record[..]),
        (checksum_file, checksum.as_bytes()),
    ] {
        replace(&path, content)?;
    }
    Ok(())
}

/// Makes `cas` follow the record in `data`, and returns the record.
///
/// # Errors
/// Fails if the record cannot be read, or none of the secrets is in use.
pub fn load_into(data: &Path, cas: &ClusterCas) -> Result<Option<CaRow>, Error> {
    let record = read(data)?;
    if let Some(row) = &record {
        if !cas.fits(row) {
            let mut error = mismatch(row, cas);
            if let Error::Setting { reason, .. } = &mut error
                && !row.retired.contains(&cas.fingerprint())
            {
                *reason = format!(
                    "{reason}. If the other metadata nodes are running with this secret, this node has missed a rotation: move \
                     {} away, and start the node again",
                    data.display()
                );
            }
            return Err(error);
        }
        cas.follow(row);
    }
    Ok(record)
}

/// Returns the error for secrets that do not fit `row`.
pub fn mismatch(row: &CaRow, cas: &ClusterCas) -> Error {
    let configured = cas.fingerprint();
    let witness = match row.retired.contains(&configured) {
        true => "that secret was retired, and the cluster",
        false => "this node's data directory",
    };
    WrongSecret {
        witness: witness.to_owned(),
        expected: row.current,
        configured,
    }
    .into()
}

impl From<WrongSecret> for Error {
    fn from(wrong: WrongSecret) -> Self {
        Self::Setting {
            key: "cluster_secret_file",
            reason: wrong.to_string(),
        }
    }
}
