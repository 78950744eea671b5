//! Reads a file or a stream into memory, up to a size limit.
//!
//! A mistyped path can name a disk image, a device or an endless pipe. Input above the limit is an error and
//! is never truncated, because the start of a list of keys or certificates would pass for the whole list.
//! Errors do not name the path, as in [`std::fs::read`]: the caller knows what the file is for.

use std::fs::File;
use std::io::{Error, ErrorKind, Read, Result};
use std::path::Path;
use ullage_model::text;
use zeroize::Zeroizing;

/// The limit for settings, policies, CA bundles and the small records that services store.
pub const SMALL: u64 = 4 << 20;
/// The limit for documents that grow with the store, such as exports, plans and lists of receipts.
pub const LARGE: u64 = 1 << 30;
/// Keys fit without a reallocation, which would leave a copy of them in memory.
const INITIAL_CAPACITY: usize = 8 << 10;

/// Reads the bytes in `path`.
///
/// # Errors
/// The file cannot be read, or has more than `bytes_max` bytes ([`ErrorKind::FileTooLarge`]).
pub fn read(path: &Path, bytes_max: u64) -> Result<Vec<u8>> {
    read_from(&mut open(path, bytes_max)?, bytes_max)
}

/// Reads a file that a person may have saved, in any encoding and with any line endings that [`text::decode`] accepts.
///
/// # Errors
/// As for [`read`], and if the encoding is unsupported. The error then names the encoding.
pub fn read_text(path: &Path, bytes_max: u64) -> Result<String> {
    read_text_from(&mut open(path, bytes_max)?, bytes_max)
}

/// Like [`read`], for an open file or a stream.
///
/// # Errors
/// As for [`read`].
pub fn read_from(input: &mut dyn Read, bytes_max: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    input.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    check_size(bytes.len() as u64, bytes_max)?;
    Ok(bytes)
}

/// Like [`read_text`], for an open file or a stream.
///
/// # Errors
/// As for [`read_text`].
pub fn read_text_from(input: &mut dyn Read, bytes_max: u64) -> Result<String> {
    let bytes = Zeroizing::new(read_from(input, bytes_max)?);
    let text = text::decode(&bytes).map_err(|error| Error::new(ErrorKind::InvalidData, error))?;
    Ok(text.into_owned())
}

/// Rejects a large regular file before any of it is read. Pipes and devices report no size.
fn open(path: &Path, bytes_max: u64) -> Result<File> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_file() {
        check_size(metadata.len(), bytes_max)?;
    }
    Ok(file)
}

fn check_size(bytes: u64, bytes_max: u64) -> Result<()> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let message =
        format!("it is larger than the limit of {bytes_max} bytes. Check that it is the right file");
    Err(Error::new(ErrorKind::FileTooLarge, message))
}

#[cfg(test)]
mod tests {
    use super::{ErrorKind, read, read_from, read_text};

    #[test]
    fn rejects_input_above_the_limit_instead_of_truncating_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff}a\rb").unwrap();
        assert_eq!(read_text(file.path(), 6).unwrap(), "a\nb");
        for result in [read(file.path(), 5), read_from(&mut std::io::repeat(b'a'), 5)] {
            let error = result.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::FileTooLarge);
            assert!(error.to_string().contains("limit of 5 bytes"), "{error}");
        }
    }
}
