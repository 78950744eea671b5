//! Handles the calls that concern the preview of a restore: the operator's, and the polls of its vendors.

use super::gateway_calls::invalid;
use crate::node::Metad;
use std::time::Duration;
use tokio::time::timeout;
use ullage_model::fat::{query, restore};
use ullage_protocol::metad::MetadError;
use ullage_protocol::restore::{PreviewAccess, RestoreRequest, RestoreStatus};
use ullage_protocol::vendor_backup::{BackupPoll, BackupPollReply};

/// How long a poll waits for an order. The vendor renews its access with every response.
const POLL_HOLD: Duration = Duration::from_millis(500);

impl Metad {
    /// Returns the status of the restore, after starting an acceptance if that is requested.
    pub(crate) async fn restore(&self, request: RestoreRequest) -> Result<RestoreStatus, MetadError> {
        if !self.is_preview() {
            let accepted = restore::accepted(&**self.reads.linearizable().await?)?.map(|row| row.id);
            return match request {
                RestoreRequest::Accept { id, .. } if accepted.as_ref() != Some(&id) => Err(invalid(
                    "no restore is waiting to be accepted, because the store serves its own metadata",
                )),
                _ => Ok(RestoreStatus::None { accepted }),
            };
        }
        let mut preview = self.preview.lock();
        if !preview.is_running {
            return Err(MetadError::Unavailable(self.describe_loading()));
        }
        if let RestoreRequest::Accept { id, consent } = request {
            let report = preview.report.as_mut().filter(|report| report.id == id);
            let report = report.ok_or_else(|| {
                invalid(&format!("{id} is not the current preview, which may have changed; run `ullage admin restore status` again"))
            })?;
            if report.lacks_disks {
                return Err(invalid(
                    "this node has no disks, so it cannot take the store and its friends over; to do that, stop it, and start it again with --disk",
                ));
            }
            if let Some(refusal) = report.needs.refusal(consent) {
                return Err(invalid(&refusal));
            }
            report.failure = None;
            preview.consent = Some(consent);
        }
        Ok(match &preview.report {
            _ if preview.consent.is_some() => RestoreStatus::Accepting,
            Some(report) => RestoreStatus::Preview(Box::new(report.clone())),
            None => RestoreStatus::Loading(self.describe_loading()),
        })
    }

    /// Returns an order to list or read backups, or else the access with which the vendor serves the preview's reads.
    pub(super) async fn poll_preview(&self, poll: BackupPoll) -> Result<BackupPollReply, MetadError> {
        if !self.preview.lock().is_running {
            return Ok(BackupPollReply::NotNeeded);
        }
        let (vendor, can_serve) = (poll.vendor, poll.address.is_some());
        let polled = timeout(POLL_HOLD, self.backup_exchange().poll(poll, None)).await;
        let reply = polled.unwrap_or(BackupPollReply::Idle);
        let leadership = self
            .active_leadership()
            .filter(|_| can_serve && self.admitted_vendor(vendor).is_ok());
        Ok(match leadership {
            Some(leadership) if !matches!(reply, BackupPollReply::Order { .. }) => {
                BackupPollReply::Preview(PreviewAccess {
                    cluster: self.cluster(),
                    issuer: self.token_signer().issuer(),
                    cluster_time: query::cluster_time(&**self.stale())?,
                    metad: vec![self.config().advertise.clone()],
                    gateways: leadership.soft.reachability.gateway_ports(self.clock().now()),
                })
            }
            _ => reply,
        })
    }
}
