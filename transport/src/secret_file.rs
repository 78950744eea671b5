//! Reads files that contain secrets, provided that other users have no access to them.

use std::fmt::Display;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use ullage_model::{parse_error, text};
use zeroize::Zeroizing;

/// The maximum number of bytes read. Keys and tokens are much shorter.
const BYTES_MAX: u64 = 64 * 1024;

/// Reads the text in `path`, in any of the encodings that editors commonly use. The file must be accessible
/// only to its owner. A file owned by root may also be group-readable, because service managers pass secrets
/// that way.
///
/// # Errors
/// A message that names the file and says that it cannot be read, has an unsupported encoding, or is
/// accessible to others.
pub fn read(path: &Path) -> Result<Zeroizing<String>, String> {
    let file_error = |reason: &dyn Display| format!("{}: {reason}", path.display());
    let file = File::open(path).map_err(|error| format!("{}: {error}", parse_error::secret_path(path)))?;
    let metadata = file.metadata().map_err(|error| file_error(&error))?;
    let mode = metadata.mode() & 0o777;
    if !is_private(mode, metadata.uid()) {
        return Err(file_error(&format!(
            "permissions {mode:03o} are too open: only the owner may have access; run `chmod 600` on the file"
        )));
    }
    let mut bytes = Zeroizing::new(Vec::new());
    let read = file.take(BYTES_MAX).read_to_end(&mut bytes);
    read.map_err(|error| file_error(&error))?;
    let text = text::decode(&bytes).map_err(|error| file_error(&error))?;
    Ok(Zeroizing::new(text.into_owned()))
}

/// Reads the 32-byte key that `ullage keygen` wrote to `path`, under the rules of [`read`].
///
/// # Errors
/// As for [`read`], and if the file contains anything else, such as a shorter key.
pub fn read_key(path: &Path) -> Result<Zeroizing<[u8; 32]>, String> {
    let text = read(path)?;
    let mut bytes = Zeroizing::new([0; 32]);
    hex::decode_to_slice(text.trim(), bytes.as_mut_slice()).map_err(|_| {
        let reason = "expected 64 hexadecimal digits, as written by `ullage keygen`";
        format!("{}: {reason}", path.display())
    })?;
    Ok(bytes)
}

fn is_private(mode: u32, owner: u32) -> bool {
    // systemd passes credentials with an ACL, and Kubernetes with a group. Both appear as mode 440, owned by
    // root.
    let others = if owner == 0 { 0o037 } else { 0o077 };
    mode & others == 0
}

#[cfg(test)]
mod tests {
    use super::{is_private, read};
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn reads_secret_in_utf8_or_utf16_with_bom() {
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
                (Err(message), None) => {
                    let name = path.to_string_lossy();
                    assert!(
                        message.contains(&*name) && message.contains("not UTF-8"),
                        "{message}"
                    );
                }
                (read, _) => panic!("{saved:02x?}: {read:?}"),
            }
        }
    }

    #[test]
    fn only_root_owned_secrets_may_be_group_readable() {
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
            assert_eq!(is_private(mode, owner), expected, "mode {mode:o}, owner {owner}");
        }
    }
}
