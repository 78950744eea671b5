//! Creates and reads secrets: single keys, and the file with all secrets of a cluster.
//!
//! A secret that has had a store must not create another by accident. A node therefore marks the file if it can write to it. That misses
//! read-only files, and copies that were saved before the first start, so a cluster secret also ends in the time of its generation.
//! Unlike a line of the file, those digits survive in a Kubernetes Secret, a systemd credential or a password manager.

use crate::BadConfiguration;
use crate::credentials::{CREDENTIALS_FILE, Credentials};
use crate::environment::variable;
use anyhow::Context as _;
use rand::TryRng;
use rand::rngs::SysRng;
use std::fs::File;
use std::io::{ErrorKind, Read as _, Write as _};
use std::ops::Range;
use std::path::Path;
use ullage_files::fsync;
use ullage_files::vfs::{Backend as _, Open, Os};
use ullage_gateway_core::kek::Kek;
use ullage_model::text;
use ullage_s3_client::signing::system_time;
use ullage_s3_protocol::time::UnixMs;
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::secret_file;
use zeroize::Zeroizing;

/// A comment, so that the file stays valid if it is appended twice or in part.
const USED_MARK: &str = "# A store has used this secret.\n";
/// A dated secret has this many random hexadecimal digits, which are 208 bits. The other 12 are its time in Unix seconds.
const RANDOM_DIGITS: usize = 52;
/// Other values in those digits show that a secret is random throughout.
const DATES_S: Range<u64> = 1_750_000_000..1 << 32;
/// How long after its generation a secret counts as new.
const NEW_SECRET_TTL_S: u64 = 24 * 60 * 60;

/// Creates the secret file of a cluster. It keeps the KEKs and the root keys of the `standalone` store that becomes the cluster.
pub fn create_for_cluster(file: &Path, standalone: Option<&Path>) -> anyhow::Result<()> {
    let (keks, root) = match standalone {
        Some(store) => (
            read_keks(&store.join("kek"))?,
            // After the loss of a store's system disk, only its KEK and its vendors remain.
            match store.join(CREDENTIALS_FILE).exists() || store.join("store.toml").exists() {
                true => Credentials::read(&store.join(CREDENTIALS_FILE))?,
                false => Credentials::generate()?,
            },
        ),
        None => (vec![generate_secret()?], Credentials::generate()?),
    };
    write(file, &keks, &root, standalone.is_some())
}

/// Creates the secret file of a new store of one machine.
pub fn create_for_node(file: &Path, root: Option<Credentials>) -> anyhow::Result<()> {
    let root = root.map_or_else(Credentials::generate, Ok)?;
    write(file, &[generate_secret()?], &root, false)
}

/// Returns why the cluster secret in `file` may have had a store, as a predicate. An invalid file is left for its reader to report.
pub(crate) fn earlier_use(file: &Path) -> Option<String> {
    let text = secret_file::read(&secret_file::locate(file, "cluster_secret")).ok()?;
    if text.contains(USED_MARK.trim_end()) {
        return Some("has had a store".to_owned());
    }
    ClusterCas::read(file).ok()?;
    let secrets = secret_file::read_named(file, "cluster_secret").ok()?;
    let generated_s = secrets
        .split_whitespace()
        .filter_map(|secret| u64::from_str_radix(secret.get(RANDOM_DIGITS..)?, 16).ok())
        .find(|generated_s| generated_s.abs_diff(system_time().seconds()) > NEW_SECRET_TTL_S)?;
    let age = match DATES_S.contains(&generated_s) {
        true => format!("was generated at {}", UnixMs::from_seconds(generated_s).iso8601()),
        false => "has an unknown age".to_owned(),
    };
    Some(format!("{age} and may have had a store"))
}

/// Records in `file` that its cluster secret has a store. The file is only appended to, because it may be the only copy of the keys.
pub(crate) fn mark_used(file: &Path) -> std::io::Result<()> {
    let path = secret_file::locate(file, "cluster_secret");
    let mut file = File::options().read(true).append(true).open(path)?;
    let mut text = Zeroizing::new(String::new());
    // This fails for UTF-16, which the mark would corrupt.
    file.read_to_string(&mut text)?;
    if !text.contains(USED_MARK.trim_end()) {
        let line_break = if text.ends_with('\n') { "" } else { "\n" };
        file.write_all([line_break, USED_MARK].concat().as_bytes())?;
    }
    file.sync_all()
}

fn write(file: &Path, keks: &[String], root: &Credentials, has_store: bool) -> anyhow::Result<()> {
    let mark = if has_store { USED_MARK } else { "" };
    let text = format!(
        "# The secrets of an Ullage cluster. Every node needs this file. Without it, all stored data is lost.\n\
         cluster_secret = {}\nkek = {}\njoin_key = {}\nroot_access_key = {}\nroot_secret_key = {}\n{mark}",
        generate_dated_secret()?,
        keks.join("\nkek = "),
        generate_secret()?,
        quoted(&root.access_key),
        quoted(&root.secret_key),
    );
    write_private(file, text.as_bytes())
}

/// Quotes a key of which a part could be read as a comment or as quotes.
fn quoted(key: &str) -> String {
    match key.contains(['#', ';', '"']) {
        true => format!("\"{key}\""),
        false => key.to_owned(),
    }
}

/// Returns the key-encryption keys in `file`, in lower-case hexadecimal.
pub fn read_keks(file: &Path) -> Result<Vec<String>, BadConfiguration> {
    Kek::read(file).map_err(|error| BadConfiguration(error.to_string()))?;
    let text = secret_file::read_named(file, "kek").map_err(BadConfiguration)?;
    let keys = text
        .split(|it: char| !it.is_ascii_hexdigit())
        .filter(|key| !key.is_empty());
    Ok(keys.map(str::to_ascii_lowercase).collect())
}

/// Returns a secret that is given either directly or in a file.
///
/// # Errors
/// `BadConfiguration` if both are given, if the file is unreadable or readable by other users, or if the
/// secret is empty.
pub fn secret(name: &str, direct: Option<&str>, file: Option<&Path>) -> anyhow::Result<Option<String>> {
    let secret = match (direct, file) {
        (None, None) => return Ok(None),
        (Some(_), Some(file)) => anyhow::bail!(BadConfiguration(format!(
            "{name} is set both directly and by the file {}; use only one",
            file.display()
        ))),
        (Some(text), None) => text.to_owned(),
        (None, Some(file)) => {
            let text = secret_file::read_named(file, &name.trim_start_matches("ULLAGE_").to_lowercase());
            let text = text.map_err(|error| BadConfiguration(format!("{name}_file: {error}")))?;
            text.to_string()
        }
    };
    let secret = text::trimmed(&secret).to_owned();
    if secret.is_empty() {
        anyhow::bail!(BadConfiguration(format!("{name} is empty")));
    }
    Ok(Some(secret))
}

/// Returns the secret in the environment variable `name`, or in the file that its `_FILE` variant names.
pub fn from_variable(name: &str) -> anyhow::Result<Option<String>> {
    let file = variable(&format!("{name}_FILE"));
    secret(name, variable(name).as_deref(), file.as_deref().map(Path::new))
}

/// Generates a secret and writes it durably to a new file. Fails if the file already exists.
pub fn write_secret(path: &Path) -> anyhow::Result<()> {
    write_private(path, format!("{}\n", generate_secret()?).as_bytes())
}

/// Returns 32 random bytes, hex-encoded.
pub fn generate_secret() -> anyhow::Result<String> {
    let mut secret = [0; 32];
    SysRng
        .try_fill_bytes(&mut secret)
        .context("cannot get random bytes from the system")?;
    Ok(hex::encode(secret))
}

/// Returns a secret that ends in the current time, so that it can create a store for a day.
pub fn generate_dated_secret() -> anyhow::Result<String> {
    let mut secret = generate_secret()?;
    secret.replace_range(RANDOM_DIGITS.., &format!("{:012x}", system_time().seconds()));
    Ok(secret)
}

/// Durably writes a new file that only its owner can read. Fails if the file already exists.
pub fn write_private(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let mut file = match Os.open(path, Open::CreatePrivate) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            let text = format!("{} already exists; it was not changed", path.display());
            return Err(BadConfiguration(text).into());
        }
        other => other.with_context(|| format!("cannot create {}", path.display()))?,
    };
    file.write_all(bytes)
        .and_then(|()| file.sync_all())
        .and_then(|()| fsync::parent_of(path))
        .with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::{earlier_use, generate_dated_secret, mark_used, write_private, write_secret};
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn mark_keeps_the_secret_readable_in_every_encoding() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let secret = generate_dated_secret()?;
        let utf16 = Vec::from_iter(
            format!("\u{feff}{secret}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes),
        );
        for (name, bytes, is_marked) in [("utf-8", secret.as_bytes(), true), ("utf-16", &utf16[..], false)] {
            let path = directory.path().join(name);
            write_private(&path, bytes)?;
            assert_eq!(earlier_use(&path), None);
            assert_eq!(mark_used(&path).is_ok(), is_marked);
            assert_eq!(earlier_use(&path).is_some(), is_marked);
            assert_eq!(
                super::secret_file::read_named(&path, "cluster_secret")
                    .expect(name)
                    .trim(),
                secret
            );
        }
        Ok(())
    }

    #[test]
    fn secret_file_is_private_hex_encoded_and_never_overwritten() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("kek");
        write_secret(&path)?;
        let text = std::fs::read_to_string(&path)?;
        assert_eq!(hex::decode(text.trim())?.len(), 32);
        assert_eq!(std::fs::metadata(&path)?.permissions().mode() & 0o777, 0o600);
        let error = write_secret(&path).expect_err("an existing file must not be replaced");
        assert!(error.to_string().contains("already exists"), "{error}");
        assert_eq!(std::fs::read_to_string(&path)?, text);
        Ok(())
    }
}
