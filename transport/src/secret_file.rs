//! Reads files that contain secrets, provided that other users have no access to them.
//!
//! A file holds either one secret, or several as lines of `NAME = VALUE`. Every setting that names the file of one of the
//! [`NAMES`] accepts both forms, so one file can serve a whole node. It also accepts a directory with a file for each name,
//! because Kubernetes can mount several Secrets in one directory, but cannot join them into one file.
//!
//! A root key may contain `#` and spaces. A line in which a comment cannot be told from the key is rejected, because a
//! wrong guess would silently change the key. Only double quotes are removed from it. Other quotes remain part of the key, because
//! clients of an existing store may use it that way. A node refuses them in a new key.
//!
//! Docker mounts secrets read-only with mode 444, which the container cannot change. Such a file is accepted with a warning. A read-only
//! file system alone is not enough, because a systemd sandbox makes `/etc` read-only for the service but not private.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use ullage_files::mounts::Mount;
use ullage_files::{file_system, whole_file};
use ullage_model::{parse_error, text};
use zeroize::Zeroizing;

/// The size limit of a file. Keys and tokens are much shorter.
const BYTES_MAX: u64 = 64 * 1024;
/// The entries that a combined file may hold. `origin` is ignored, but files of release 0.4.0 have it.
pub const NAMES: [&str; 6] = [
    "cluster_secret",
    "kek",
    "join_key",
    "root_access_key",
    "root_secret_key",
    "origin",
];
/// The next step for a file that exists, but is invalid. It may hold the only copy of a store's keys.
pub const REPAIR_ADVICE: &str = "Correct the path or the file, or restore the file from your copy. Keep its keys, because an existing store works only with them";
/// The values that cannot contain `#`, which therefore always begins a comment.
const FIXED_FORMAT: [&str; 5] = ["backup_key", "cluster_secret", "kek", "join_key", "origin"];
/// The directory in which container runtimes mount secrets.
const CONTAINER_SECRETS: &str = "/run/secrets";
/// Includes those that word processors substitute.
const QUOTES: [char; 7] = ['"', '\'', '`', '‘', '’', '“', '”'];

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
        let problem = format!("permissions {mode:03o} are too open: only the owner may have access");
        if !is_container_secret(path) {
            return Err(file_error(&format!(
                "{problem}; run `chmod 600` on the file. In a container, you can also mount it read-only in {CONTAINER_SECRETS}"
            )));
        }
        warn_once(file_error(&format!(
            "{problem}. The file is accepted because it is a container's read-only secret; set the secret's mode to 0400"
        )));
    }
    let text = whole_file::read_text_from(&mut &file, BYTES_MAX);
    text.map(Zeroizing::new).map_err(|error| file_error(&error))
}

/// Reads the secret `name`: its values in a combined file, or else the whole text. In a directory, it reads the file `name`.
///
/// # Errors
/// As for [`read`], and if a combined file has an invalid line or lacks `name`.
pub fn read_named(path: &Path, name: &str) -> Result<Zeroizing<String>, String> {
    let path = &locate(path, name);
    let text = read(path)?;
    let secret = match is_combined(&text) && NAMES.contains(&name) {
        true => values(&text, name),
        false => single_value(text, name),
    };
    secret.map_err(|reason| format!("{}: {reason}", path.display()))
}

/// Whether `value` begins and ends with quotation marks of any kind.
#[must_use]
pub fn is_quoted(value: &str) -> bool {
    value.starts_with(QUOTES) && value.ends_with(QUOTES)
}

/// Some files are read repeatedly, to detect changes.
fn warn_once(message: String) {
    static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut logged = LOGGED.lock();
    if !logged.contains(&message) {
        tracing::warn!("{message}");
        logged.insert(message);
    }
}

fn is_container_secret(path: &Path) -> bool {
    let mount = path.canonicalize().ok().and_then(|it| Mount::containing(&it));
    mount.is_some_and(|it| it.point.starts_with(CONTAINER_SECRETS))
        && file_system::space(path).is_ok_and(|it| it.is_read_only)
}

/// Returns the file that holds the secret `name`, which is `path` unless that is a directory.
#[must_use]
pub fn locate(path: &Path, name: &str) -> PathBuf {
    match NAMES.contains(&name) && path.is_dir() {
        true => path.join(name),
        false => path.to_owned(),
    }
}

/// Whether `text` has named secrets.
#[must_use]
pub fn is_combined(text: &str) -> bool {
    text.lines().any(|line| entry(line).is_some())
}

fn entry(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=')?;
    let (name, value) = (text::trimmed(name), text::trimmed(value));
    NAMES.contains(&name).then_some((name, value))
}

/// Returns the secret in a file that holds nothing else. Such a file has no quoting, so a password is taken literally.
fn single_value(text: Zeroizing<String>, name: &str) -> Result<Zeroizing<String>, String> {
    if FIXED_FORMAT.contains(&name) {
        let lines: Vec<&str> = text.lines().map(before_comment).collect();
        return Ok(Zeroizing::new(lines.join("\n")));
    }
    let mut lines = text::trimmed(&text).lines();
    if lines.clone().count() > 1 && lines.any(|line| line.trim_start().starts_with('#')) {
        return Err(format!(
            "a comment line would become part of {name}; remove the comment"
        ));
    }
    Ok(text)
}

fn before_comment(text: &str) -> &str {
    text.split_once('#').map_or(text, |(before, _)| before.trim_end())
}

/// Strips the quotes and the comment from what follows `NAME =`. Returns `None` if the comment could be part of the value.
fn value_of<'a>(name: &str, written: &'a str) -> Option<&'a str> {
    let unquoted = |text: &'a str| text.strip_prefix('"')?.strip_suffix('"');
    if FIXED_FORMAT.contains(&name) {
        return Some(before_comment(written).trim_matches(QUOTES));
    }
    // The text before each place where a comment may begin.
    let mut commented = written
        .match_indices(['#', ';'])
        .map(|(start, _)| &written[..start])
        .filter(|before| before.ends_with(char::is_whitespace));
    match unquoted(written) {
        Some(value) => commented
            .all(|before| unquoted(before.trim_end()).is_none())
            .then_some(value),
        None => (commented.next().is_none() && !written.starts_with("# ")).then_some(written),
    }
}

/// Returns the values of `name`. All other lines become empty, so that later errors have the file's line numbers.
fn values(text: &str, name: &str) -> Result<Zeroizing<String>, String> {
    let mut values = Zeroizing::new(String::with_capacity(text.len() + 1));
    for (number, line) in (1_u64..).zip(text.lines().map(text::trimmed)) {
        match entry(line) {
            // There are two KEKs or cluster secrets during a rotation.
            Some((found, _))
                if found == name
                    && !matches!(name, "kek" | "cluster_secret")
                    && !values.trim().is_empty() =>
            {
                return Err(format!("line {number} sets {name} a second time"));
            }
            Some((found, written)) if found == name => {
                values.push_str(value_of(name, written).ok_or_else(|| {
                    format!(
                        "line {number} may end in a comment, which would become part of {name}. Move the comment to its \
                         own line or, if it is part of the key, put the whole key in double quotes"
                    )
                })?);
            }
            None if !line.is_empty() && !line.starts_with('#') => {
                return Err(format!(
                    "line {number} is not NAME = VALUE with one of the lower-case names {}",
                    NAMES.join(", ")
                ));
            }
            _ => {}
        }
        values.push('\n');
    }
    if values.trim().is_empty() {
        return Err(format!("the file has no line `{name} = VALUE`"));
    }
    Ok(values)
}

/// Reads the 32-byte key `name` that `ullage keygen` wrote to `path`.
///
/// # Errors
/// As for [`read_named`], and if the value is anything else, such as a shorter key.
pub fn read_key(path: &Path, name: &str) -> Result<Zeroizing<[u8; 32]>, String> {
    let text = read_named(path, name)?;
    let mut bytes = Zeroizing::new([0; 32]);
    hex::decode_to_slice(text.trim(), bytes.as_mut_slice()).map_err(|_| {
        format!(
            "{}: expected 64 hexadecimal digits. {REPAIR_ADVICE}",
            path.display()
        )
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
    fn finds_named_secrets_and_never_quotes_an_invalid_line() {
        use super::{is_combined, values};
        let text = "# kek = old\r\n\r\n kek=one \r\nroot_secret_key = \"a=b#\"\r\nkek = two";
        assert_eq!(values(text, "kek").expect("keys").as_str(), "\n\none\n\ntwo\n");
        assert_eq!(values(text, "root_secret_key").expect("a key").trim(), "a=b#");
        assert!(is_combined(text) && !is_combined("c2VjcmV0==\n"));
        for (text, expected) in [
            ("kek = hush", "no line `join_key"),
            ("join_key = a\nhush", "line 2 is not"),
            ("join_key = a\njoin_key = hush", "line 2 sets join_key"),
        ] {
            let error = values(text, "join_key").expect_err(text);
            assert!(error.contains(expected) && !error.contains("hush"), "{error}");
        }
    }

    #[test]
    fn comment_never_becomes_part_of_a_key() {
        const ROOT: &str = "root_secret_key";
        let file = tempfile::NamedTempFile::new().expect("file");
        for (name, saved, expected) in [
            (ROOT, "root_secret_key = hush  # note", None),
            (ROOT, "root_secret_key = hush\t; note", None),
            (ROOT, "root_secret_key = # fill in", None),
            (ROOT, "root_secret_key = \"hush\" # from \"vault\"", None),
            (ROOT, "# note\nhush\n", None),
            (ROOT, "root_secret_key = \"a #b\"  # note", None),
            (ROOT, "root_secret_key = \"a # b\"", Some("a # b")),
            (ROOT, "root_secret_key = #a#b;c d", Some("#a#b;c d")),
            (ROOT, "# note\rroot_secret_key = a\rkek = 00\r", Some("a")),
            (ROOT, "#a # b\n", Some("#a # b")),
            ("kek", "kek = 00 # old\nkek = \"11\"# new", Some("00\n11")),
            ("kek", "kek = '00'\nkek = “11”", Some("00\n11")),
            (ROOT, "root_secret_key = 'a'", Some("'a'")),
            ("kek", "# note\n00 # old\n11\n", Some("00\n11")),
        ] {
            std::fs::write(&file, saved).expect("file");
            match super::read_named(file.path(), name) {
                Ok(key) => assert_eq!(Some(key.trim()), expected, "{saved}"),
                Err(error) => assert!(
                    expected.is_none() && error.contains("comment") && !error.contains("hush"),
                    "{saved}: {error}"
                ),
            }
        }
    }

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
