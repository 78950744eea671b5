//! Lets a vendor whose certificate has expired take part in a restore of the metadata from vendors.
//!
//! Enrolment needs the FAT, which is what is being restored, and the certificate in a device's key copy is usually old. A
//! restoring node therefore extends the certificate for a short time. The result is not saved, and is already due for renewal,
//! so the vendor enrols as soon as the cluster has a leader.

use super::enrol::Enroller;
use crate::storage::Storage;
use crate::storage::device::credentials::StoredCredentials;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use ullage_protocol::enrol::VendorCertificates;
use ullage_transport::credentials::{Chain, Credentials, TlsKey, WallClock};
use ullage_transport::ticks;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A running agent requests an extension this long before its certificate expires.
const MARGIN: Duration = Duration::from_secs(600);

/// Keeps the `running` credentials valid during a restore, until it is dropped.
pub(crate) async fn extend_when_expiring(
    running: Credentials,
    enroller: Enroller,
    storage: Arc<Storage>,
    wall: WallClock,
) {
    let is_expiring = || !running.is_valid_at(wall() + MARGIN);
    loop {
        ticks::pause(POLL_INTERVAL).await;
        if !is_expiring() {
            continue;
        }
        // The renewal task reports an unreadable file.
        let Ok(Ok(Some(stored))) = storage
            .blocking(|storage| storage.data_dir.lock().credentials())
            .await
        else {
            continue;
        };
        if let Some(extended) = request(&enroller, &stored).await.filter(|_| is_expiring()) {
            running.replace(&extended);
        }
    }
}

/// Returns valid credentials as soon as a node is restoring. The first pause lets an ordinary enrolment finish.
pub(crate) async fn wait_for_restore(enroller: &Enroller, stored: Option<StoredCredentials>) -> Credentials {
    let Some(stored) = stored else {
        return std::future::pending().await;
    };
    loop {
        sleep(POLL_INTERVAL).await;
        if let Some(extended) = request(enroller, &stored).await {
            return extended;
        }
    }
}

async fn request(enroller: &Enroller, stored: &StoredCredentials) -> Option<Credentials> {
    let chains = stored
        .chains()
        .map(|chain| (chain.leaf.clone(), chain.ca.clone()))
        .collect();
    let request = VendorCertificates { chains };
    let mut calls = FuturesUnordered::new();
    for address in enroller.addresses() {
        calls.push(enroller.metad.extend_certificate(address, &request));
    }
    while let Some(result) = calls.next().await {
        match result.and_then(|reply| decode(stored, reply)) {
            Ok(extended) => {
                tracing::warn!("a metadata node that is restoring has extended this vendor's certificate");
                return Some(extended);
            }
            Err(error) => tracing::debug!(error, "the certificate was not extended"),
        }
    }
    None
}

fn decode(stored: &StoredCredentials, reply: VendorCertificates) -> Result<Credentials, String> {
    let chains = reply.chains.into_iter().map(|(leaf, ca)| Chain { leaf, ca });
    let trusted: Vec<Chain> = chains
        .filter(|chain| stored.cas().contains(&chain.fingerprint()))
        .collect();
    TlsKey::from_pkcs8(&stored.tls_key)
        .and_then(|key| Credentials::from_chains(&key, &trusted))
        .map_err(|error| error.to_string())
}
