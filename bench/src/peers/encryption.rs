//! The certificate of a setup with TLS, and the check that MinIO really encrypts what it stores.

use anyhow::{Context as _, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;
use ullage_integration::content::Content;
use ullage_integration::faults;
use ullage_integration::process::visit_files;
use ullage_transport::trusted_cas::TrustedCas;

pub(super) struct Certificate {
    pub(super) file: PathBuf,
    pub(super) key_file: PathBuf,
    pub(super) trusted: TrustedCas,
}

impl Certificate {
    /// Creates a self-signed certificate, with the file names and addresses that MinIO needs.
    pub(super) fn create(directory: &Path) -> anyhow::Result<Self> {
        std::fs::create_dir_all(directory)?;
        let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 365 -subj /CN=bench \
                         -addext subjectAltName=IP:0.0.0.0,IP:127.0.0.1 -keyout private.key -out public.crt";
        faults::run(
            Command::new("openssl")
                .args(arguments.split(' '))
                .current_dir(directory),
        )
        .context("cannot create a certificate with openssl")?;
        let file = directory.join("public.crt");
        let trusted = TrustedCas::parse(&std::fs::read_to_string(&file)?).map_err(anyhow::Error::msg)?;
        Ok(Self {
            file,
            key_file: directory.join("private.key"),
            trusted: trusted.pinned(),
        })
    }
}

/// Searches MinIO's files for the start of an object. Finding it in the other setups shows that the search works.
pub(super) fn check_minio_files(data: &Path, object: Content, must_encrypt: bool) -> anyhow::Result<()> {
    let start = object.slice(0, 32);
    let mut has_plaintext = false;
    visit_files(data, &mut |path| {
        has_plaintext |=
            std::fs::read(path).is_ok_and(|bytes| bytes.windows(start.len()).any(|it| it == start));
    });
    ensure!(
        !(must_encrypt && has_plaintext),
        "MinIO stored plaintext although SSE-S3 is on"
    );
    ensure!(
        must_encrypt || has_plaintext,
        "the object is not in MinIO's files"
    );
    Ok(())
}
