//! Files that hold a secret: read only if nobody else can.

use std::fmt::Display;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use ullage_model::{parse_error, text};
use zeroize::Zeroizing;

/// Longest file read, in bytes: keys and tokens are much shorter.
const BYTES_MAX: u64 = 64 * 1024;

/// Reads the text in `path`, however an editor saved it. It may be read by its owner only; what root owns may be read by its group too, as
/// service managers hand secrets over.
///
/// # Errors
/// Which file, and that it cannot be read, is encoded otherwise, or may be read by others.
pub fn read(path: &Path) -> Result<Zeroizing<String>, String> {
    let refused = |reason: &dyn Display| format!("{}: {reason}", path.display());
    let file = File::open(path).map_err(|error| format!("{}: {error}", parse_error::secret_path(path)))?;
    let metadata = file.metadata().map_err(|error| refused(&error))?;
    let mode = metadata.mode() & 0o777;
    if !private(mode, metadata.uid()) {
        return Err(refused(&format!(
            "mode {mode:03o} lets others than its owner at it; make it 600"
        )));
    }
    let mut bytes = Zeroizing::new(Vec::new());
    let read = file.take(BYTES_MAX).read_to_end(&mut bytes);
    read.map_err(|error| refused(&error))?;
    let text = text::decode(&bytes).map_err(|error| refused(&error))?;
    Ok(Zeroizing::new(text.into_owned()))
}

/// Reads the 32 bytes that `ullage keygen` wrote to `path`, under the rules of [`read`].
///
/// # Errors
/// As [`read`], and when the file holds anything else: a shorter key, say.
pub fn read_key(path: &Path) -> Result<Zeroizing<[u8; 32]>, String> {
    let text = read(path)?;
    let mut bytes = Zeroizing::new([0; 32]);
    hex::decode_to_slice(text.trim(), bytes.as_mut_slice()).map_err(|_| {
        let reason = "not 64 hexadecimal digits, as `ullage keygen` writes them";
        format!("{}: {reason}", path.display())
    })?;
    Ok(bytes)
}

fn private(mode: u32, owner: u32) -> bool {
    // systemd passes a credential on by an access list, Kubernetes by a group: both show as 440 of root's.
    let others = if owner == 0 { 0o037 } else { 0o077 };
    mode & others == 0
}

#[cfg(test)]
mod tests {
    use super::{private, read};
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_secret_is_read_however_it_was_saved() {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("secret");
        let utf16 = "\u{feff}hush\r\n".encode_utf16();
        let utf16 = utf16.flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        for (saved, expected) in [
            (&b"hush\r\n"[..], Some("hush\r\n")),
            (b"\xef\xbb\xbfhush\r\n", Some("hush\r\n")),
            (&utf16, Some("hush\r\n")),
            (b"h\xfcsh", None),
        ] {
            std::fs::write(&path, saved).expect("file");
            std::fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("mode");
            match (read(&path), expected) {
                (Ok(text), Some(expected)) => assert_eq!(text.as_str(), expected),
                (Err(refused), None) => {
                    let name = path.to_string_lossy();
                    assert!(
                        refused.contains(&*name) && refused.contains("not UTF-8"),
                        "{refused}"
                    );
                }
                (read, _) => panic!("{saved:02x?}: {read:?}"),
            }
        }
    }

    #[test]
    fn a_secret_is_its_owners_and_roots_may_be_a_groups() {
        for (mode, owner, expected) in [
            (0o600, 1000, true),
            (0o400, 1000, true),
            (0o640, 1000, false),
            (0o604, 1000, false),
            (0o600, 0, true),
            (0o440, 0, true),
            (0o640, 0, true),
            (0o660, 0, false),
            (0o644, 0, false),
        ] {
            assert_eq!(private(mode, owner), expected, "{mode:o} of {owner}");
        }
    }
}
