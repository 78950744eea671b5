//! `ullage keygen --node`: writes all secrets of a cluster to one file.

use super::{generate_secret, write_private};
use crate::BadConfiguration;
use crate::admin::{CREDENTIALS_FILE, Credentials};
use std::path::Path;
use ullage_gateway_core::kek::Kek;
use ullage_transport::secret_file;

/// The `origin` of a file that a node has created for a new store.
const NODE_ORIGIN: &str = "node";

pub(super) fn run(file: &Path, standalone: Option<&Path>) -> anyhow::Result<()> {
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
    write(file, &keks, &root, standalone.map(|_| "standalone"))?;
    println!(
        "wrote the cluster's secrets to {}; copy the file to every node, and keep a copy in a safe place",
        file.display()
    );
    Ok(())
}

/// Creates the secret file of a new store of one machine.
pub fn create_for_node(file: &Path) -> anyhow::Result<()> {
    write(
        file,
        &[generate_secret()?],
        &Credentials::generate()?,
        Some(NODE_ORIGIN),
    )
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
