//! Enrolment: how the agent obtains its certificate.
//!
//! The first enrolment needs a join token, which either the operator provides or the agent obtains with the
//! join key ([`crate::membership::joining`]). Later enrolments are authenticated by the vendor's registered
//! key. The credentials are stored in the data directory, so neither the token nor the join key is needed
//! again.

use crate::config::Config;
use crate::environment::{Randomness, random_u64};
use crate::error::{AgentError, join_paths};
use crate::membership::joining::JoinKeyClient;
use crate::network::NetworkMetad;
use crate::storage::device::credentials::StoredCredentials;
use crate::storage::device::data_dir::DataDir;
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use ullage_files::whole_file;
use ullage_model::fat::names;
use ullage_model::fat::rows::{Characteristics, DeviceReport};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::rejection::Rejection;
use ullage_model::text;
use ullage_protocol::calls;
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::enrol::{EnrolReply, EnrolRequest, JoinToken};
use ullage_protocol::metad::MetadError;
use ullage_transport::certificate_authority::Fingerprint;
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::{Chain, Credentials, TlsKey, WallClock};
use ullage_transport::network::Network;
use zeroize::Zeroizing;

/// The delay between enrolment attempts.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Requests certificates, at startup and for every renewal.
#[derive(Clone)]
pub(crate) struct Enroller {
    name: String,
    characteristics: Characteristics,
    key: SigningKey,
    /// The credentials of `metad`, which determine the trusted CAs.
    anonymous: Credentials,
    pub(super) metad: Arc<NetworkMetad>,
    /// Generates the TLS keys.
    random: Randomness,
    /// A metadata client that authenticates with the vendor's certificate, once there is one.
    authenticated_metad: Option<Arc<NetworkMetad>>,
    /// See [`Config::directories`].
    folders: Vec<PathBuf>,
}

pub(crate) struct EnrolmentResult {
    pub(crate) credentials: Credentials,
    pub(crate) reply: EnrolReply,
    /// The credentials to persist in the data directory.
    pub(crate) stored: StoredCredentials,
}

/// The agent's local knowledge of its cluster, before it has sent an enrolment request.
pub(crate) struct EnrolmentState {
    /// The credentials from an earlier enrolment.
    credentials: Option<Credentials>,
    token: Option<JoinToken>,
    /// Requests a new token, if the first one was obtained with the join key.
    join_key_client: Option<JoinKeyClient>,
    /// The trusted CAs.
    cas: Vec<Fingerprint>,
    /// Possible addresses of the metadata nodes.
    pub(crate) addresses: Vec<String>,
}

impl EnrolmentState {
    /// Reads the stored credentials and the join token. If there is neither, requests a token with the join
    /// key, retrying until a metadata node responds.
    ///
    /// # Errors
    /// Fails if there are no credentials, token or join key, if one of them is invalid, if the credentials
    /// and the token belong to different clusters, or if the join key is rejected.
    pub(crate) async fn read(
        config: &Config,
        data_dir: &DataDir,
        network: Arc<dyn Network>,
        wall: &WallClock,
    ) -> Result<Self, AgentError> {
        let stored = data_dir.credentials()?;
        let join_key_client = match (&stored, &config.join_token_file) {
            (None, None) => JoinKeyClient::from_config(config, network, wall)?,
            _ => None,
        };
        let token = match &config.join_token_file {
            Some(path) if stored.is_none() => Some(read_token(path)?),
            // After the first enrolment, the token file may be missing or contain anything except a token for
            // another cluster.
            Some(path) => read_token(path).ok(),
            None => match &join_key_client {
                Some(client) => Some(client.request_token().await?),
                None => None,
            },
        };
        Self::new(config, stored, token, join_key_client)
    }

    /// Combines the stored credentials and the token.
    ///
    /// # Errors
    /// Fails if both are missing, or if they belong to different clusters.
    pub(crate) fn new(
        config: &Config,
        stored: Option<StoredCredentials>,
        token: Option<JoinToken>,
        join_key_client: Option<JoinKeyClient>,
    ) -> Result<Self, AgentError> {
        let is_known = |ca: &Fingerprint| {
            stored
                .iter()
                .any(|stored| stored.cas().contains(ca) || stored.retired.contains(ca))
        };
        // The CA of a rotation that this vendor has missed. The stored credentials are replaced only once it has enrolled under it.
        let missed = config.configured_ca()?.filter(|ca| !is_known(ca));
        let cas = match (&stored, token.as_ref().map(|token| Fingerprint(token.authority))) {
            (Some(_), Some(pinned)) if !is_known(&pinned) && missed != Some(pinned) => {
                return Err(AgentError::Enrol(format!(
                    "the join token is for another cluster, not the one that the data directory belongs \
                     to; a vendor can only be in one cluster, so use a different data directory or \
                     remove the token. If it is the same cluster, and its secret was rotated while this \
                     vendor was offline, add --cluster-ca {pinned}. Do not delete this vendor's files: if \
                     its cluster was destroyed, they may be the only copy from which it can be restored"
                )));
            }
            (Some(stored), _) => missed.map_or_else(|| stored.cas(), |ca| vec![ca]),
            (None, Some(pinned)) => vec![pinned],
            (None, None) => {
                return Err(AgentError::Config {
                    key: "join_token_file",
                    reason:
                        "a vendor's first start needs either a join token (`ullage admin invite vendor`) or `join_key_file` with the join key of the metadata nodes"
                            .to_owned(),
                });
            }
        };
        let from_token = token.iter().flat_map(|token| &token.metad);
        let from_stored = stored.iter().flat_map(|stored| &stored.metad);
        let known = config.metad.iter().chain(from_stored).chain(from_token);
        let addresses = match &config.cluster_address {
            Some(chosen) => vec![chosen.clone()],
            // The stored addresses may lead to the original store, where another agent acts as this vendor.
            None if config.is_read_only => config.metad.clone(),
            None => known.cloned().collect(),
        };
        // A restored cluster may not know this vendor's key, so a token from the new CA is still needed.
        let token = token.filter(|token| stored.is_none() || missed.is_none_or(|ca| ca.0 == token.authority));
        let credentials = stored
            .filter(|_| missed.is_none())
            .map(|stored| stored.decode())
            .transpose()?;
        Ok(Self {
            credentials,
            token,
            join_key_client,
            cas,
            addresses,
        })
    }

    /// Returns the stored credentials, if they are valid now.
    pub(crate) fn valid_credentials(&self, wall: &WallClock) -> Option<Credentials> {
        let credentials = self.credentials.as_ref()?;
        let is_valid = credentials.is_valid_at(wall());
        is_valid.then(|| credentials.clone().with_wall_clock(Arc::clone(wall)))
    }

    /// Creates an [`Enroller`] for the vendor in `config`.
    ///
    /// # Errors
    /// Fails if TLS cannot be set up.
    pub(crate) fn enroller(
        &self,
        config: &Config,
        key: SigningKey,
        network: Arc<dyn Network>,
        wall: &WallClock,
        random: &Randomness,
    ) -> Result<Enroller, AgentError> {
        // Connect without a certificate, because an expired one would be rejected before the request reaches
        // the route.
        let anonymous = Credentials::anonymous_trusting(self.cas.clone())?.with_wall_clock(Arc::clone(wall));
        // A metadata node accepts few anonymous connections, so an idle one would block other enrolments.
        let limits = ClientLimits {
            idle: Duration::from_secs(2),
            ..ClientLimits::default()
        };
        let client = Client::new(network, anonymous.clone(), limits).for_slow_links();
        Ok(Enroller {
            name: config.name.clone(),
            characteristics: config.characteristics(),
            key,
            anonymous,
            metad: Arc::new(NetworkMetad::new(
                client,
                self.addresses.clone(),
                random_u64(random),
            )),
            random: Arc::clone(random),
            authenticated_metad: None,
            folders: config.directories(),
        })
    }

    /// Returns the credentials to start with: the stored ones if they are not due for renewal, otherwise new
    /// ones. Retries until the metadata service responds, unless the stored ones are still valid. The caller
    /// must persist a new enrolment.
    ///
    /// # Errors
    /// Fails if the metadata service rejects this vendor.
    pub(crate) async fn credentials(
        self,
        enroller: &Enroller,
        wall: &WallClock,
    ) -> Result<(Credentials, Option<EnrolmentResult>), AgentError> {
        let mut secret = self.token.map(|token| token.secret);
        let mut previous = self.credentials;
        if let Some(valid) = previous.take_if(|known| !known.needs_renewal(wall())) {
            return Ok((valid, None));
        }
        let mut last_error = None;
        loop {
            match enroller.enrol(secret, Vec::new()).await {
                Ok(enrolled) => return Ok((enrolled.credentials.clone(), Some(enrolled))),
                Err(MetadError::Refused(rejection)) => match &self.join_key_client {
                    // A token that was obtained with the join key expires quickly.
                    Some(client) if rejection == Rejection::NotInvited => {
                        sleep(RETRY_DELAY).await;
                        secret = Some(client.request_token().await?.secret);
                    }
                    _ => return Err(enroller.explain_rejection(&rejection)),
                },
                Err(error) => {
                    // If the old certificate is still valid, start with it. It is renewed in the background.
                    if let Some(old) = previous.take_if(|old| old.is_valid_at(wall())) {
                        tracing::warn!(%error, "cannot renew the certificate yet");
                        return Ok((old, None));
                    }
                    let error = error.to_string();
                    if last_error.as_ref() != Some(&error) {
                        tracing::warn!(error, "enrolment failed; retrying");
                        last_error = Some(error);
                    }
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}

impl Enroller {
    /// Adds `metad`, a client that authenticates with the vendor's certificate.
    pub(crate) fn with_certificate(self, metad: Arc<NetworkMetad>) -> Self {
        Self {
            authenticated_metad: Some(metad),
            ..self
        }
    }

    /// Returns the configured and learned addresses of the metadata nodes.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.authenticated_metad
            .as_ref()
            .unwrap_or(&self.metad)
            .addresses()
    }

    /// Makes later enrolments trust the same CAs as `credentials`.
    pub(crate) fn trust_cas_of(&self, credentials: &Credentials) -> Result<(), AgentError> {
        self.anonymous
            .replace(&Credentials::anonymous_trusting(credentials.cas())?);
        Ok(())
    }

    /// Saves `newer` and then replaces the `running` credentials. The caller's lock on `data_dir` keeps the two in step. Blocks.
    pub(crate) fn install(
        &self,
        data_dir: &DataDir,
        newer: StoredCredentials,
        running: &Credentials,
    ) -> Result<(), AgentError> {
        running.replace(&data_dir.update_credentials(newer)?.decode()?);
        self.trust_cas_of(running)
    }

    /// Enrols over a connection with the vendor's certificate. That readmits a vendor that the metadata service no longer knows,
    /// and does not count towards the limit on connections without a certificate.
    ///
    /// # Errors
    /// The same as [`Enroller::enrol`], with messages for the vendor's operator.
    pub(crate) async fn reenrol(&self, devices: Vec<DeviceReport>) -> Result<EnrolmentResult, AgentError> {
        let metad = self.authenticated_metad.as_ref().unwrap_or(&self.metad);
        let enrolled = self.enrol_at(metad, None, devices).await;
        enrolled.map_err(|error| match error {
            MetadError::Refused(rejection) => self.explain_rejection(&rejection),
            error => AgentError::Metad(error.to_string()),
        })
    }

    /// Converts a rejection into an error that the vendor's operator can act on.
    fn explain_rejection(&self, rejection: &Rejection) -> AgentError {
        match rejection {
            Rejection::VendorRevoked(vendor) => AgentError::Removed {
                vendor: *vendor,
                directories: self.folders.clone(),
            },
            Rejection::VendorNameTaken(name) => AgentError::Enrol(format!(
                "{rejection}. If that is a different vendor, choose another name for this one. If it is \
                 this vendor, its disks may not be mounted: mount them at {} and restart the agent, and \
                 it rejoins with all its copies. Only if the vendor and its disks are permanently lost, \
                 remove it first (`ullage admin vendor remove {}`)",
                // Skip the first entry, which is the data directory.
                join_paths(self.folders.get(1..).unwrap_or_default()),
                if names::is_plain(name) {
                    name.as_str()
                } else {
                    "id:NUMBER"
                },
            )),
            _ => AgentError::Enrol(rejection.to_string()),
        }
    }

    /// Requests a certificate for a new TLS key. A running agent must pass its devices, because the request
    /// replaces its previous registration.
    ///
    /// # Errors
    /// Fails if the metadata service rejects the request or does not respond.
    pub(crate) async fn enrol(
        &self,
        secret: Option<[u8; 32]>,
        devices: Vec<DeviceReport>,
    ) -> Result<EnrolmentResult, MetadError> {
        self.enrol_at(&self.metad, secret, devices).await
    }

    /// The request's signature covers one CA. Of two trusted CAs, the cluster may have dropped either, so each is tried.
    async fn enrol_at(
        &self,
        metad: &NetworkMetad,
        secret: Option<[u8; 32]>,
        devices: Vec<DeviceReport>,
    ) -> Result<EnrolmentResult, MetadError> {
        let mut result = Err(MetadError::Unavailable("this vendor trusts no CA".to_owned()));
        for ca in self.anonymous.cas().into_iter().rev() {
            result = self.enrol_under(ca, metad, secret, devices.clone()).await;
            if !matches!(result, Err(MetadError::Refused(Rejection::Invalid(_)))) {
                break;
            }
        }
        result
    }

    async fn enrol_under(
        &self,
        ca: Fingerprint,
        metad: &NetworkMetad,
        secret: Option<[u8; 32]>,
        devices: Vec<DeviceReport>,
    ) -> Result<EnrolmentResult, MetadError> {
        let unusable = |error: ullage_transport::certificate_authority::TrustError| {
            MetadError::Unavailable(format!("the issued certificate cannot be used: {error}"))
        };
        let tls_key = TlsKey::from_seed(&Zeroizing::new((self.random)())).map_err(unusable)?;
        let spki = tls_key.spki();
        let signed = EnrolRequest::signed_bytes(&ca.0, &spki);
        let request = EnrolRequest {
            secret,
            register: RegisterRequest {
                public_key: self.key.public_key(),
                name: self.name.clone(),
                characteristics: self.characteristics.clone(),
                devices,
            },
            tls_key: Bytes::from(spki),
            signature: self.key.sign(&signed),
        };
        let reply = metad.nodes().call(calls::ENROL, &request).await?;
        let chain = |leaf: &Bytes, ca: &Bytes| Chain {
            leaf: leaf.to_vec(),
            ca: ca.to_vec(),
        };
        let stored = StoredCredentials {
            chain: chain(&reply.certificate, &reply.authority),
            next: reply.next.as_ref().map(|(leaf, ca)| chain(leaf, ca)),
            retired: reply.retired.clone(),
            tls_key: tls_key.to_pkcs8(),
            metad: reply.metad.clone(),
        };
        if !self.anonymous.cas().iter().any(|ca| stored.cas().contains(ca)) {
            return Err(MetadError::Unavailable(
                "the issued certificate is not from a CA that this vendor trusts".to_owned(),
            ));
        }
        let credentials = stored.decode().map_err(unusable)?;
        Ok(EnrolmentResult {
            credentials,
            reply,
            stored,
        })
    }
}

fn read_token(path: &Path) -> Result<JoinToken, AgentError> {
    let redacted_path = ullage_model::parse_error::secret_path(path);
    let bytes = whole_file::read(path, whole_file::SMALL)
        .map_err(AgentError::file("read", Path::new(&redacted_path)))?;
    let invalid = |error: &dyn std::fmt::Display| AgentError::Config {
        key: "join_token_file",
        reason: format!("{}: {error}", path.display()),
    };
    let text = text::decode(&bytes).map_err(|error| invalid(&error))?;
    JoinToken::from_text(&text).map_err(|error| invalid(&error))
}

#[cfg(test)]
mod tests {
    use super::{JoinToken, read_token};

    #[test]
    fn reads_token_with_bom_crlf_or_utf16() -> std::io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("token");
        let token = JoinToken {
            authority: [1; 32],
            metad: vec!["m:9310".to_owned()],
            secret: [2; 32],
        };
        let text = format!("\u{feff}\r\n{}\r\n\r\n", token.to_text());
        let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [text.as_bytes().to_vec(), utf16] {
            std::fs::write(&path, &saved)?;
            assert_eq!(read_token(&path).ok().as_ref(), Some(&token), "{saved:02x?}");
        }
        std::fs::write(&path, b"ullage-join-\xfc")?;
        let message = read_token(&path)
            .expect_err("the file is not valid text")
            .to_string();
        let name = path.to_string_lossy();
        assert!(
            message.contains(&*name) && message.contains("not UTF-8"),
            "{message}"
        );
        Ok(())
    }
}
