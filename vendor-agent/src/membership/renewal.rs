//! Keeps the certificate and the addresses of the metadata nodes up to date in the data directory.

use super::Membership;
use super::enrol::Enroller;
use crate::storage::Storage;
use futures::FutureExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use ullage_transport::credentials::{Credentials, RenewalResult, WallClock, keep_renewed};
use ullage_transport::ticks;

/// How often the agent checks whether the addresses of the metadata nodes have changed.
const ADDRESS_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Renews the certificate halfway through its lifetime, authenticating with the registered key.
pub(crate) async fn renew_certificate_forever(
    credentials: Credentials,
    enroller: Enroller,
    storage: Arc<Storage>,
    wall: WallClock,
    stop: CancellationToken,
) {
    let running = credentials.clone();
    let renew = move || {
        let (enroller, storage, running) = (enroller.clone(), Arc::clone(&storage), running.clone());
        async move {
            let devices = storage.device_reports().await?;
            let (stored, renewed) = (enroller.enrol(None, devices).await?.stored, running.clone());
            storage
                .save(move |data_dir| enroller.install(data_dir, stored, &running))
                .await?;
            Ok(renewed)
        }
        .map(|renewed: RenewalResult| renewed)
        .boxed()
    };
    keep_renewed(credentials, wall, stop, renew).await;
}

/// Persists the addresses of the metadata nodes, so that a restarted agent finds them even if all have
/// changed since enrolment.
pub(crate) async fn persist_metad_addresses(membership: Arc<Membership>) {
    let mut saved = Vec::new();
    loop {
        ticks::pause(ADDRESS_POLL_INTERVAL).await;
        let current = membership.services.metad();
        if current.is_empty() || current == saved {
            continue;
        }
        let addresses = current.clone();
        let saving = membership
            .storage
            .save(move |data_dir| data_dir.save_addresses(addresses));
        match saving.await {
            Ok(()) => saved = current,
            Err(error) => tracing::warn!(%error, "cannot save the addresses of the metadata nodes"),
        }
    }
}
