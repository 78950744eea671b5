//! Returns the unused space of leases that the leader has recalled.
//!
//! The leader recalls leases when a request finds no free space, and waits only briefly before it reports that
//! the store is full. It cannot call gateways, and session renewals are too rare to deliver a recall in time.
//! A gateway therefore polls while it holds unused space. The poll is a lookup of no vendors, which lists the
//! session's leases without signing access tokens or writing to the Raft log.

use crate::cluster::session::{GatewayContext, Session};
use crate::error::Error;
use std::sync::Arc;
use ullage_model::command::SessionCommand;
use ullage_model::ids::LeaseId;
use ullage_model::rejection::Rejection;
use ullage_protocol::metad::{MetadError, RenewSessionRequest, VendorSelection};

/// Shrinks the recalled leases of `session`.
pub(super) async fn poll(context: &GatewayContext, session: &Arc<Session>) -> Result<(), MetadError> {
    let has_unused_space = session.lease_pools().iter().any(|pool| pool.totals().1 > 0);
    if !has_unused_space {
        return Ok(());
    }
    let request = RenewSessionRequest {
        session: session.id,
        acknowledged_below: 0,
        observed_index: 0,
        vendors: VendorSelection::Lookup(Vec::new()),
    };
    let reply = context.metad.renew_session(request).await?;
    for row in reply.leases.iter().filter(|row| row.recalled) {
        shrink(session, row.lease);
    }
    Ok(())
}

/// Stops placing copies under `lease`, and returns its unused space in the background.
pub(super) fn shrink(session: &Arc<Session>, lease: LeaseId) {
    let pools = session.lease_pools();
    let rows: Vec<_> = pools.iter().flat_map(|pool| pool.recall(lease)).collect();
    if rows.is_empty() {
        return;
    }
    let session = Arc::clone(session);
    tokio::spawn(async move {
        match session.submit(SessionCommand::ShrinkLease { lease, rows }).await {
            // The lease is now empty, so the maintenance loop may have returned it first.
            Ok(_) | Err(Error::Rejected(Rejection::LeaseClosed(_))) => {}
            Err(error) => tracing::warn!(%lease, %error, "cannot shrink a recalled lease"),
        }
    });
}
