//! HTTP client setup for `ullage admin` and for backups.

use crate::BadConfiguration;
use reqwest::{Certificate, ClientBuilder, Url};
use std::fmt::Display;
use std::path::Path;

/// Returns a client builder for `url` that trusts the CA certificates in the file `ca`, or the system's if
/// there is no file.
///
/// # Errors
/// `BadConfiguration` if `ca` cannot be read or contains no certificates.
pub fn client(url: &Url, ca: Option<&Path>) -> anyhow::Result<ClientBuilder> {
    let http = reqwest::Client::builder();
    let Some(ca) = ca else {
        // Minimal systems have no CA certificates, and plain HTTP needs none.
        return Ok(match url.scheme() {
            "http" => http.tls_certs_only([]),
            _ => http,
        });
    };
    let invalid_ca = |error: &dyn Display| BadConfiguration(format!("--ca {}: {error}", ca.display()));
    let pem = std::fs::read(ca).map_err(|error| invalid_ca(&error))?;
    let certificates = Certificate::from_pem_bundle(&pem).map_err(|error| invalid_ca(&error))?;
    if certificates.is_empty() {
        anyhow::bail!(invalid_ca(&"the file contains no certificate"));
    }
    Ok(http.tls_certs_only(certificates))
}
