//! Vendor enrolment. An operator creates an invitation, and the vendor's first registration consumes it.

use crate::cluster_time::ClusterTime;
use crate::fat::rows::{InviteRow, Terms};
use crate::fat::vendor::RegisterRequest;
use crate::fat::{cluster, keys, off_site, query, trust, vendor};
use crate::ids::Digest;
use crate::limits::{INVITE_MS_MAX, INVITES_MAX, ROWS_PER_TICK};
use crate::rejection::{Rejection, VendorReason};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::Column;

/// Stores an invitation under the digest of its secret.
///
/// # Errors
/// Rejected if the TTL is zero or too long, the invitation already exists, there are too many invitations, or
/// the cluster is not initialised.
pub fn invite(step: &mut Step<'_>, secret: &Digest, ttl_ms: u64) -> Result<Reply, TransitionError> {
    cluster::epoch(step)?;
    if !(1..=INVITE_MS_MAX).contains(&ttl_ms) {
        return Err(VendorReason::InvitationTtl { ttl_ms }.into());
    }
    if query::invite(step, secret)?.is_some() {
        return Err(VendorReason::InvitationExists.into());
    }
    if query::invites(step, |_| true, INVITES_MAX)?.len() >= INVITES_MAX {
        return Err(VendorReason::TooManyInvitations.into());
    }
    let row = InviteRow {
        expires: step.at.cluster_time.plus(ttl_ms),
        terms: Terms::default(),
        is_off_site: false,
    };
    step.put(Column::System, keys::invite(secret), &row);
    Ok(Reply::Done)
}

/// Registers a vendor and consumes its invitation, whose terms then apply to the vendor. A vendor whose key
/// is already registered needs no invitation and consumes none.
///
/// # Errors
/// Rejected without a valid invitation, if the vendor is revoked, or for the same reasons as
/// [`vendor::register`].
pub fn enrol(
    step: &mut Step<'_>,
    request: &RegisterRequest,
    secret: Option<&Digest>,
) -> Result<Reply, TransitionError> {
    if query::vendor_by_key(step, &request.public_key)?.is_some() {
        return vendor::register(step, request);
    }
    let secret = secret.ok_or(Rejection::NotInvited)?;
    let is_valid = |row: &InviteRow| row.expires > step.at.cluster_time;
    let InviteRow {
        terms, is_off_site, ..
    } = query::invite(step, secret)?
        .filter(is_valid)
        .ok_or(Rejection::NotInvited)?;
    step.delete(Column::System, keys::invite(secret));
    let mut request = request.clone();
    if let Some(owner) = &terms.owner {
        request.characteristics.owner.clone_from(owner);
    }
    let reply = vendor::register(step, &request)?;
    if let Reply::Vendor(vendor) = reply {
        trust::accept_terms(step, vendor, &terms)?;
        off_site::set_role(step, vendor, is_off_site)?;
    }
    Ok(reply)
}

/// Deletes a bounded number of invitations that have expired at `now`.
pub(crate) fn prune_expired(step: &mut Step<'_>, now: ClusterTime) -> Result<(), TransitionError> {
    for (key, _) in query::invites(step, |row| row.expires <= now, ROWS_PER_TICK)? {
        step.delete(Column::System, key);
    }
    Ok(())
}
