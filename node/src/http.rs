//! HTTP client setup for `ullage admin` and for backups.

use crate::{BadConfiguration, text_file};
use reqwest::{ClientBuilder, Url};
use std::fmt::Display;
use std::path::Path;
use ullage_transport::trusted_cas::TrustedCas;

/// Returns a client builder for `url` that trusts the CA certificates in the file `ca`, or the system's if
/// there is no file.
///
/// # Errors
/// `BadConfiguration` if `ca` cannot be read or contains no certificates.
pub fn client(url: &Url, ca: Option<&Path>) -> anyhow::Result<ClientBuilder> {
    let trusted = ca.map(|file| read_cas("--ca", file)).transpose()?;
    client_trusting(url, trusted.as_ref())
}

/// Like [`client`], for certificates that have been read already.
pub fn client_trusting(url: &Url, trusted: Option<&TrustedCas>) -> anyhow::Result<ClientBuilder> {
    let http = reqwest::Client::builder();
    Ok(match trusted {
        Some(trusted) => http.tls_backend_preconfigured(trusted.client_config()?),
        // Minimal systems have no CA certificates, and plain HTTP needs none.
        None if url.scheme() == "http" => http.tls_certs_only([]),
        None => match TrustedCas::SYSTEM.client_config() {
            Ok(tls) => http.tls_backend_preconfigured(tls),
            // `build` then reports that the system has no certificates, which the doctor turns into a finding.
            Err(_) => http,
        },
    })
}

/// Reads the certificates in `file`, which the flag or setting `name` refers to.
pub fn read_cas(name: &str, file: &Path) -> Result<TrustedCas, BadConfiguration> {
    let invalid = |error: &dyn Display| BadConfiguration(format!("{name} {}: {error}", file.display()));
    let pem = text_file::read(file).map_err(|error| invalid(&error))?;
    TrustedCas::parse(&pem).map_err(|error| invalid(&error))
}
