//! Loads the certificates and the metrics token that the gateway's settings refer to.

use super::GatewayConfig;
use std::path::Path;
use ullage_gateway_core::error::Error;
use ullage_transport::metrics_token::MetricsToken;
use ullage_transport::public_tls::{PemFiles, PublicTls};

/// A listener without a certificate serves plain HTTP.
#[derive(Clone, Debug)]
pub struct ListenerFiles {
    pub s3_tls: Option<PublicTls>,
    pub admin_tls: Option<PublicTls>,
    pub metrics_token: MetricsToken,
}

impl GatewayConfig {
    /// Checks the TLS, token and OpenID Connect files.
    ///
    /// # Errors
    /// `Error::Config`, naming the file.
    pub fn check_files(&self) -> Result<(), Error> {
        self.listener_files()?;
        self.oidc_files().map(drop)
    }

    pub(crate) fn listener_files(&self) -> Result<ListenerFiles, Error> {
        Ok(ListenerFiles {
            s3_tls: tls("S3", self.tls_cert_file.as_deref(), self.tls_key_file.as_deref())?,
            admin_tls: tls(
                "admin",
                self.admin_tls_cert_file.as_deref(),
                self.admin_tls_key_file.as_deref(),
            )?,
            metrics_token: MetricsToken::read(self.metrics_token_file.as_deref())
                .map_err(|reason| Error::Config(format!("metrics_token_file {reason}")))?,
        })
    }
}

fn tls(port: &str, certificate: Option<&Path>, key: Option<&Path>) -> Result<Option<PublicTls>, Error> {
    let (Some(certificate), Some(key)) = (certificate, key) else {
        return Ok(None);
    };
    let files = PemFiles {
        certificate: certificate.to_owned(),
        key: key.to_owned(),
    };
    PublicTls::open(files)
        .map(Some)
        .map_err(|error| Error::Config(format!("cannot set up TLS for the {port} port: {error}")))
}
