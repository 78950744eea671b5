//! `ullage keygen`: generates 32 random bytes as 64 hexadecimal digits, and stores them in a Kubernetes
//! Secret or in a new file that only its owner can read.

mod api_server;
mod kubernetes;
pub mod node;

use crate::BadConfiguration;
use anyhow::Context;
use rand::TryRngCore;
use rand::rngs::OsRng;
use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use ullage_files::fsync;

/// Options of `ullage keygen`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// The file to create. An existing file is never overwritten.
    file: Option<PathBuf>,
    /// Write all secrets of a new cluster to the file, for `ullage node --secret-file`.
    #[arg(long, requires = "file", conflicts_with = "kubernetes")]
    node: bool,
    /// With --node: keep the key-encryption key and the root keys of the standalone store in this directory, so that it can become
    /// a cluster [default: none].
    #[arg(long, value_name = "DIR", requires = "node")]
    from_standalone: Option<PathBuf>,
    #[command(flatten)]
    kubernetes: kubernetes::Options,
}

/// Runs `ullage keygen`.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let Some(file) = &options.file else {
        return kubernetes::run(&options.kubernetes);
    };
    if options.node {
        return node::run(file, options.from_standalone.as_deref());
    }
    write_secret(file)?;
    println!(
        "wrote a new secret to {}; keep a copy in a safe place",
        file.display()
    );
    Ok(())
}

/// Generates a secret and writes it durably to a new file. Fails if the file already exists.
pub fn write_secret(path: &Path) -> anyhow::Result<()> {
    write_private(path, format!("{}\n", generate_secret()?).as_bytes())
}

/// Returns 32 random bytes, hex-encoded.
fn generate_secret() -> anyhow::Result<String> {
    let mut secret = [0; 32];
    OsRng
        .try_fill_bytes(&mut secret)
        .context("cannot get random bytes from the system")?;
    Ok(hex::encode(secret))
}

/// Durably writes a new file that only its owner can read. Fails if the file already exists.
pub fn write_private(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    let mut file = match file {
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
