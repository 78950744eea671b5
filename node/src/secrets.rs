//! Creates and reads secrets: single keys, and the file with all secrets of a cluster.

use crate::BadConfiguration;
use crate::credentials::{CREDENTIALS_FILE, Credentials};
use crate::environment::variable;
use anyhow::Context as _;
use rand::TryRng;
use rand::rngs::SysRng;
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use ullage_files::fsync;
use ullage_files::vfs::{Backend as _, Open, Os};
use ullage_gateway_core::kek::Kek;
use ullage_model::text;
use ullage_transport::secret_file;

/// The `origin` of a file that a node has created for a new store.
const NODE_ORIGIN: &str = "node";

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
    write(file, &keks, &root, standalone.map(|_| "standalone"))
}

/// Creates the secret file of a new store of one machine.
pub fn create_for_node(file: &Path, root: Option<Credentials>) -> anyhow::Result<()> {
    let root = root.map_or_else(Credentials::generate, Ok)?;
    write(file, &[generate_secret()?], &root, Some(NODE_ORIGIN))
}

pub fn is_created_by_node(file: &Path) -> bool {
    secret_file::read_named(file, "origin").is_ok_and(|it| it.trim() == NODE_ORIGIN)
}

fn write(file: &Path, keks: &[String], root: &Credentials, origin: Option<&str>) -> anyhow::Result<()> {
    let origin = origin.map(|it| format!("origin = {it}\n")).unwrap_or_default();
    let text = format!(
        "# The secrets of an Ullage cluster. Every node needs this file. Without it, all stored data is lost.\n\
         cluster_secret = {}\nkek = {}\njoin_key = {}\nroot_access_key = {}\nroot_secret_key = {}\n{origin}",
        generate_secret()?,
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
    use super::write_secret;
    use std::os::unix::fs::PermissionsExt;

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
