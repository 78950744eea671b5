//! Readmits a vendor that the metadata service does not know, because the metadata was restored or recovered
//! to a state from before the vendor joined. The vendor's certificate proves that the cluster admitted it
//! once, so it rejoins automatically with all its copies.

use super::Membership;
use crate::error::AgentError;
use crate::membership::enrol::{Enroller, EnrolmentResult};
use crate::storage::Storage;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;
use ullage_model::ids::VendorId;
use ullage_transport::credentials::Credentials;

/// Whether the metadata service knows this vendor.
#[derive(Default)]
pub(crate) struct RegistrationStatus {
    unknown: AtomicBool,
    /// Notified by every heartbeat response that reports the vendor as unknown.
    reported_unknown: Notify,
}

impl RegistrationStatus {
    pub(crate) fn is_known(&self) -> bool {
        !self.unknown.load(Ordering::Acquire)
    }

    /// Records that the metadata service recognized the vendor in a heartbeat.
    pub(crate) fn mark_known(&self) {
        self.unknown.store(false, Ordering::Release);
    }

    /// Records that the metadata service rejected a heartbeat because the vendor is unknown.
    pub(crate) fn mark_unknown(&self, vendor: VendorId) {
        if !self.unknown.swap(true, Ordering::AcqRel) {
            tracing::warn!(
                %vendor,
                "the metadata service does not know this vendor because the metadata was restored or recovered without it; rejoining the cluster"
            );
        }
        self.reported_unknown.notify_one();
    }
}

/// Rejoins the cluster whenever the metadata service reports the vendor as unknown. `enroller` presents the
/// vendor's certificate, and `credentials` are replaced with the newly issued ones.
pub(crate) async fn rejoin_when_unknown(
    membership: Arc<Membership>,
    enroller: Enroller,
    credentials: Credentials,
) {
    let mut last_error = None;
    loop {
        membership.registration.reported_unknown.notified().await;
        match rejoin(&membership, enroller.clone(), credentials.clone()).await {
            Ok(enrolled) => {
                last_error = None;
                tracing::info!(vendor = %enrolled.reply.registered.vendor, "rejoined the cluster");
            }
            Err(error) => {
                let error = error.to_string();
                if last_error.as_ref() != Some(&error) {
                    tracing::error!(error, "cannot rejoin the cluster; retrying");
                    last_error = Some(error);
                }
            }
        }
    }
}

async fn rejoin(
    membership: &Arc<Membership>,
    enroller: Enroller,
    credentials: Credentials,
) -> Result<EnrolmentResult, Box<dyn Error + Send + Sync>> {
    let devices = membership.storage.device_reports().await?;
    let enrolled = enroller.reenrol(devices).await?;
    let (owned_membership, stored) = (Arc::clone(membership), enrolled.stored.clone());
    let registered = enrolled.reply.registered.clone();
    let persist = move |storage: &Storage| -> Result<(), AgentError> {
        let mut data_dir = storage.data_dir.lock();
        data_dir.rebind(registered.cluster, registered.vendor)?;
        enroller.install(&data_dir, stored, &credentials)?;
        drop(data_dir);
        owned_membership.set_identity(registered.cluster, registered.vendor);
        Ok(())
    };
    membership.storage.blocking(persist).await??;
    Ok(enrolled)
}
