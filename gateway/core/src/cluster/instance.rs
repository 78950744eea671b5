//! The gateway's instance id, which survives restarts and appears in its certificate. When a gateway opens a
//! session, the metadata service ends the previous session with that id. The space leased by a gateway that
//! was killed is therefore released as soon as it restarts, instead of when its session expires.
//!
//! Two processes with the same id would end each other's sessions. The file `instance`, which contains 16
//! hexadecimal digits and a newline, is therefore locked while the gateway runs, and the [ID of that
//! lock](lock_id) is mixed into the lower half. A gateway on a copy of the directory is thus another gateway,
//! which the leader recognizes by the upper half. After a reboot or a move, the previous session has to expire.

use crate::environment::Randomness;
use crate::error::Error;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::path::Path;
use ullage_files::lock_id;

const FILE: &str = "instance";
/// At most this many bytes of the file are read.
const BYTES_MAX: u64 = 64;

/// A gateway's instance id. If it is stored in a directory, the file stays locked until this value is
/// dropped.
#[derive(Debug)]
pub struct Instance {
    number: u64,
    _locked: Option<File>,
}

impl Instance {
    /// Creates an id that lasts only as long as this process.
    #[must_use]
    pub fn ephemeral(random: &dyn Randomness) -> Self {
        Self {
            number: random_id(random),
            _locked: None,
        }
    }

    /// Loads the id from the directory `data`, and creates the directory and the id if they do not exist.
    ///
    /// # Errors
    /// If another process holds the lock, the file does not contain a valid id, or the directory cannot be
    /// used.
    pub fn persistent(data: &Path, random: &dyn Randomness) -> Result<Self, Error> {
        let path = data.join(FILE);
        let unusable = |reason: &dyn std::fmt::Display| {
            Error::Config(format!("data: cannot use {}: {reason}", path.display()))
        };
        let mut file = open(data, &path).map_err(|error| unusable(&error))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(unusable(
                    &"another gateway is already running with this data directory",
                ));
            }
            Err(TryLockError::Error(error)) => return Err(unusable(&error)),
        }
        let mut text = String::new();
        let read = (&mut file).take(BYTES_MAX).read_to_string(&mut text);
        read.map_err(|error| unusable(&error))?;
        let number = if text.is_empty() {
            let number = random_id(random);
            persist(data, &mut file, number).map_err(|error| unusable(&error))?;
            number
        } else {
            parse_id(&text)
                .ok_or_else(|| unusable(&"the file does not contain a gateway id (16 hexadecimal digits)"))?
        };
        let lock_id = lock_id::of(&file).map_err(|error| unusable(&error))?;
        Ok(Self {
            number: (number ^ (lock_id >> 32)).max(1),
            _locked: Some(file),
        })
    }

    /// Returns the id, which is never 0.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }
}

fn random_id(random: &dyn Randomness) -> u64 {
    // The id 0 is reserved for a gateway that runs in the metadata service's own process.
    random.number().max(1)
}

fn open(data: &Path, path: &Path) -> io::Result<File> {
    fs::create_dir_all(data)?;
    OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)
}

fn persist(data: &Path, file: &mut File, number: u64) -> io::Result<()> {
    // A single write, so that a crash leaves the file either empty or complete.
    file.write_all(format!("{number:016x}\n").as_bytes())?;
    file.sync_all()?;
    ullage_files::fsync::directory(data)
}

fn parse_id(text: &str) -> Option<u64> {
    let digits = text.strip_suffix('\n')?;
    let well_formed = digits.len() == 16 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    well_formed
        .then(|| u64::from_str_radix(digits, 16).ok())?
        .filter(|number| *number != 0)
}

#[cfg(test)]
mod tests {
    use super::{FILE, Instance};
    use crate::environment::SystemRandomness;
    use std::fs;

    #[test]
    fn id_survives_restart_and_is_locked_by_one_process() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let data = dir.path().join("not/there/yet");
        let first = Instance::persistent(&data, &SystemRandomness)?;
        let second = Instance::persistent(&data, &SystemRandomness).map_err(|error| error.to_string());
        assert!(second.is_err_and(|error| error.contains("another gateway")));
        let number = first.number();
        drop(first);
        assert_eq!(Instance::persistent(&data, &SystemRandomness)?.number(), number);
        assert_ne!(Instance::ephemeral(&SystemRandomness).number(), number);
        Ok(())
    }

    #[test]
    fn rejects_invalid_id_file_without_modifying_it() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join(FILE);
        for text in [
            "12\n",
            "0000000000000000\n",
            "00000000000000zz\n",
            "0000000000000001",
        ] {
            fs::write(&path, text)?;
            let result =
                Instance::persistent(dir.path(), &SystemRandomness).map_err(|error| error.to_string());
            assert!(
                result.is_err_and(|error| error.contains("hexadecimal")),
                "{text:?}"
            );
            assert_eq!(fs::read_to_string(&path)?, text);
        }
        Ok(())
    }
}
