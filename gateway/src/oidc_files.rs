//! The files that the gateway needs to reach a private OpenID Connect issuer, such as the API server of
//! Kubernetes: extra CA certificates and a bearer token. Both are read again for every fetch, because
//! Kubernetes replaces them while the process runs.

use serde::Deserialize;
use std::path::{Path, PathBuf};
use ullage_files::whole_file;
use ullage_transport::trusted_cas::TrustedCas;
use zeroize::Zeroizing;

/// The settings `oidc_ca_file` and `oidc_token_file`.
#[derive(Clone, Debug, Default)]
pub struct OidcFiles {
    /// CA certificates in PEM form that are trusted in addition to the system's.
    pub ca: Option<PathBuf>,
    /// A JWT that authenticates the gateway to the issuer of that JWT.
    pub token: Option<PathBuf>,
}

/// The content of `oidc_token_file`.
pub(crate) struct BearerToken {
    /// The token's `iss` claim without a trailing slash. The token must not be sent to any other issuer,
    /// which could use it to impersonate the gateway.
    pub(crate) issuer: String,
    pub(crate) text: Zeroizing<String>,
}

impl OidcFiles {
    pub(crate) fn certificates(&self) -> Result<TrustedCas, String> {
        let Some(path) = &self.ca else {
            return Ok(TrustedCas::SYSTEM);
        };
        let invalid = |cause: &str| format!("oidc_ca_file {}: {cause}", path.display());
        let pem = read(path).map_err(|cause| invalid(&cause))?;
        TrustedCas::parse(&pem)
            .map(TrustedCas::and_system)
            .map_err(invalid)
    }

    pub(crate) fn bearer_token(&self) -> Result<Option<BearerToken>, String> {
        #[derive(Deserialize)]
        struct Claims {
            iss: String,
        }

        let Some(path) = &self.token else {
            return Ok(None);
        };
        let invalid = |cause: &str| format!("oidc_token_file {}: {cause}", path.display());
        let text = read(path).map_err(|cause| invalid(&cause))?;
        let claims: Claims = jsonwebtoken::dangerous::insecure_decode_claims(text.as_str())
            .map_err(|_| invalid("expected a JWT with an iss claim, such as a service account token"))?;
        if !claims.iss.starts_with("https://") {
            return Err(invalid(&format!(
                "the token's issuer is {:?}, and a token is sent only to an https:// issuer",
                claims.iss
            )));
        }
        let issuer = claims.iss.trim_end_matches('/').to_owned();
        Ok(Some(BearerToken { issuer, text }))
    }
}

/// The file's mode is not checked: Kubernetes mounts tokens readable by every user of the container.
fn read(path: &Path) -> Result<Zeroizing<String>, String> {
    let text = whole_file::read_text(path, whole_file::SMALL)
        .map(Zeroizing::new)
        .map_err(|error| error.to_string())?;
    Ok(Zeroizing::new(text.trim().to_owned()))
}
