//! Listing, inviting and revoking vendors.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use crate::invitation;
use futures::StreamExt as _;
use ullage_admin_api::vendors::{
    Invitation, InviteVendor, ListVendors, RevokeVendor, RevokedVendor, Vendor, VendorReports,
};
use ullage_model::fat::off_site::OffSiteCommand;
use ullage_model::fat::rows::{Terms, VendorState};
use ullage_model::limits::{INVITE_MS_MAX, VENDORS_LISTED_IN_FULL};
use ullage_protocol::enrol::{INVITE_MS_DEFAULT, JoinToken};

/// Maximum number of vendors that are queried concurrently for their device paths.
const CONCURRENT_VENDOR_QUERIES: usize = 32;
const NOT_OFF_SITE: &str = "This vendor will be used like one more of your own disks. It gets single shards, which are no second copy, reads \
    and writes wait for its link, and the store tolerates fewer failures while it is off. For a copy that survives the loss of \
    this server, create an invitation with `--off-site` instead.";

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListVendors => list),
    handler!(RevokeVendor => revoke),
    handler!(InviteVendor => invite),
];

async fn list(call: &Call, request: ListVendors) -> Result<Vec<Vendor>> {
    let rows = call.store.vendors().await?;
    let reports = &VendorReports {
        repair: call.store.repair_status().await.ok(),
        now: call.store.status().await?.cluster_time,
        increases: call.store.prices().await?.increases,
        trust: call.store.vendors_trust().await?,
    };
    let admitted = rows
        .iter()
        .filter(|(row, _)| row.state != VendorState::Revoked)
        .count();
    let with_paths = request
        .device_paths
        .unwrap_or(admitted as u64 <= VENDORS_LISTED_IN_FULL);
    let vendors = rows.into_iter().map(|(row, spaces)| async move {
        let paths = match with_paths {
            true => call.local_fats.device_paths(row.vendor).await,
            false => Vec::new(),
        };
        Vendor::new(row, spaces, &paths, reports)
    });
    Ok(futures::stream::iter(vendors)
        .buffered(CONCURRENT_VENDOR_QUERIES)
        .collect()
        .await)
}

async fn revoke(call: &Call, RevokeVendor { vendor }: RevokeVendor) -> Result<RevokedVendor> {
    call.store.revoke_vendor(vendor).await?;
    Ok(RevokedVendor { revoked: vendor.0 })
}

async fn invite(call: &Call, InviteVendor { body: new }: InviteVendor) -> Result<Invitation> {
    let ttl_ms = new.life_ms.unwrap_or(INVITE_MS_DEFAULT);
    if !(1..=INVITE_MS_MAX).contains(&ttl_ms) {
        let days = INVITE_MS_MAX / (24 * 3_600_000);
        return Err(AdminError::invalid(format!(
            "an invitation's lifetime must be greater than zero and at most {days} days"
        )));
    }
    let terms = Terms {
        owner: new.owner,
        probation_audits: new.probation_audits,
    };
    let reply = Box::pin(call.store.invite_with(ttl_ms, terms.clone())).await?;
    let view = call.store.view();
    let mut warnings = invitation::warnings(&reply);
    // The token is returned only after this, so that no vendor can join without the role.
    if new.off_site {
        let digest = JoinToken::digest_of(&reply.token.secret);
        call.store.change_off_site(OffSiteCommand::Invite(digest)).await?;
    } else if terms.owner.is_some()
        && view
            .vendors
            .values()
            .any(|it| it.row.characteristics.disk().is_some())
    {
        warnings.push(NOT_OFF_SITE.to_owned());
    }
    Ok(Invitation {
        token: reply.token.to_text(),
        addresses: invitation::addresses(&reply),
        warnings,
        life_ms: ttl_ms,
        owner: terms.owner,
        probation_audits: terms.probation_audits,
    })
}
