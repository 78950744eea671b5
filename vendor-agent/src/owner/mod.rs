//! Support for `ullage vendor` that does not need a running agent: enrolment as a separate step, the owner's
//! requests to the metadata service, the reachability check, and the size of the stored data.

mod client;
mod connectivity;

pub use crate::storage::device::usage::segment_bytes;
pub use client::OwnerClient;
pub use connectivity::{AddressProbe, ProbeResult};

use crate::config::Config;
use crate::environment::RunEnvironment;
use crate::error::AgentError;
use crate::membership::enrol::EnrolmentState;
use crate::storage::device::data_dir::DataDir;
use crate::storage::device::mounts::Mounts;
use crate::storage::opening;
use futures::future::BoxFuture;
use std::path::Path;
use std::sync::Arc;
use ullage_model::fat::cluster_ca::Fingerprint;
use ullage_protocol::enrol::JoinToken;
use ullage_protocol::metad::MetadError;

/// An error from a vendor owner's request.
#[derive(Debug, thiserror::Error)]
pub enum OwnerError {
    /// The cause is on this machine.
    #[error(transparent)]
    Local(#[from] AgentError),
    /// The metadata service rejected the request or did not respond.
    #[error(transparent)]
    Metad(#[from] MetadError),
    /// The data directory has no credentials.
    #[error("this vendor has not joined a cluster yet; run `ullage vendor join TOKEN DIRECTORY`")]
    NotJoined,
    /// The agent has not run for longer than a certificate is valid.
    #[error("this vendor's certificate has expired; start the agent, which renews it")]
    CertificateExpired,
}

/// Returns whether the vendor with the data directory `data` has joined a cluster.
///
/// # Errors
/// Fails if its credentials cannot be read.
pub fn has_joined(data: &Path) -> Result<bool, AgentError> {
    Ok(DataDir::read_credentials(data)?.is_some())
}

/// Returns the CAs that the vendor with the data directory `data` trusts. There are none before it has joined.
///
/// # Errors
/// Fails if its credentials cannot be read.
pub fn trusted_cas(data: &Path) -> Result<Vec<Fingerprint>, AgentError> {
    Ok(DataDir::read_credentials(data)?
        .map(|stored| stored.cas())
        .unwrap_or_default())
}

/// Makes one attempt to obtain a valid certificate for the vendor in `config`, unless it already has one. A
/// new vendor needs `token`.
///
/// The vendor is registered as outbound-only and without devices, so that nothing is sent to it before its
/// agent starts.
///
/// # Errors
/// Fails if a directory cannot be used, the token belongs to another cluster, or the metadata service rejects
/// the request or does not respond. A rejection does not consume the token.
pub fn enrol(
    mut config: Config,
    token: Option<JoinToken>,
    environment: RunEnvironment,
) -> BoxFuture<'static, Result<(), OwnerError>> {
    let RunEnvironment {
        network,
        wall,
        random,
        workers,
        ..
    } = environment;
    Box::pin(async move {
        config.outbound_only = true;
        let (local, seed) = (config.clone(), random());
        let mut data_dir = workers.blocking(move || open(&local, seed)).await??;
        let stored = data_dir.credentials()?;
        if stored.is_none() && token.is_none() {
            return Err(OwnerError::NotJoined);
        }
        let secret = token
            .as_ref()
            .filter(|_| stored.is_none())
            .map(|token| token.secret);
        let entry = EnrolmentState::new(&config, stored, token, None)?;
        if entry.valid_credentials(&wall).is_some() {
            return Ok(());
        }
        let key = data_dir.key().clone();
        let enroller = entry.enroller(&config, key, Arc::clone(&network), &wall, &random)?;
        let enrolled = enroller.enrol(secret, Vec::new()).await?;
        let save = move || {
            let registered = &enrolled.reply.registered;
            data_dir.bind(registered.cluster, registered.vendor)?;
            data_dir.update_credentials(enrolled.stored).map(drop)
        };
        Ok(workers.blocking(save).await??)
    })
}

/// Opens the data directory. A new vendor's devices are created too, so that an unsuitable disk is detected
/// before the token is consumed.
fn open(config: &Config, seed: [u8; 32]) -> Result<DataDir, AgentError> {
    let mut data_dir = DataDir::open(&config.data, |known| {
        opening::choose_identity(config, known, || seed)
    })?;
    if data_dir.identity()?.is_none() {
        opening::open_devices(config, &mut data_dir, &Mounts::default())?;
    }
    Ok(data_dir)
}

/// Returns the address of the cluster that the vendor in `config` belongs to, or `None` before it has joined.
///
/// # Errors
/// Fails if its credentials cannot be read.
pub fn cluster_address(config: &Config) -> Result<Option<String>, AgentError> {
    let stored = DataDir::read_credentials(&config.data)?;
    Ok(stored.and_then(|stored| config.cluster_address.as_ref().or(stored.metad.first()).cloned()))
}
