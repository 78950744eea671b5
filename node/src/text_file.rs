//! Reads hand-written files such as settings, policies and keys.

use std::io::Result;
use std::path::Path;
use ullage_files::whole_file;

/// Reads `path` as text, in any supported encoding.
///
/// # Errors
/// The file cannot be read, is too large, or its encoding is unsupported. The error then names the encoding.
pub fn read(path: &Path) -> Result<String> {
    whole_file::read_text(path, whole_file::SMALL)
}
