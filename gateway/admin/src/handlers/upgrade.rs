//! Reports the progress of an upgrade, and finalizes it once the metadata nodes, gateways and vendors are ready.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use http::StatusCode;
use std::time::Duration;
use tokio::time::Instant;
use tracing::info;
use ullage_admin_api::upgrade::{FinalizeUpgrade, GetUpgrade, Upgrade};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::fat::retained::raised_delay_ms;
use ullage_protocol::members::{MembersReply, MembersRequest};

/// If a metadata node has been unresponsive for longer than this, the release that it runs is treated as
/// unknown.
const UNRESPONSIVE_AFTER_MS: u64 = 10_000;
/// How long finalization waits for services to contact a new leader, or to count as offline.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How many services an error names.
const NAMES_MAX: usize = 10;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(GetUpgrade => status),
    handler!(FinalizeUpgrade => finalize),
];

async fn status(call: &Call, _: GetUpgrade) -> Result<Upgrade> {
    let members = call.store.members(MembersRequest::List).await?;
    // Any node can list the members, but only a leader knows the other services.
    if members.members.iter().any(|member| member.leads) {
        with_services(call, members).await
    } else {
        Ok(members.into())
    }
}

async fn finalize(call: &Call, request: FinalizeUpgrade) -> Result<Upgrade> {
    let force = request.body.force;
    let deadline = Instant::now() + CONTACT_TIMEOUT;
    let mut upgrade = loop {
        let members = call.store.members(MembersRequest::List).await?;
        let responsive = check_members(&members);
        let upgrade = with_services(call, members).await?;
        if !upgrade.is_pending() {
            return Ok(upgrade);
        }
        responsive?;
        if force || upgrade.blocking().next().is_none() {
            break upgrade;
        }
        if upgrade.blocking().any(|service| service.format_level.is_some()) || Instant::now() >= deadline {
            return Err(not_upgraded(&upgrade));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let to = upgrade.known_by_all;
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, format_level = to, force, outcome, "upgrade finalization");
    });
    let raised = async {
        call.store.raise_format(to).await?;
        upgrade.format_level = to;
        for service in &mut upgrade.older_services {
            service.blocks = false;
        }
        Ok(upgrade)
    };
    line.during(raised, |error: &AdminError| error.code).await
}

async fn with_services(call: &Call, members: MembersReply) -> Result<Upgrade> {
    let mut upgrade = Upgrade::from(members);
    for service in call.store.older_services().await?.services {
        upgrade.add_service(service);
    }
    if upgrade.is_pending() {
        let delay_ms = call.store.deletion_delay().await?.delay_ms;
        upgrade.raised_deletion_delay_ms =
            raised_delay_ms(delay_ms, upgrade.format_level, upgrade.known_by_all);
    }
    Ok(upgrade)
}

/// An unresponsive node may be down for a rollback to the previous release, which could not run at the higher format level.
fn check_members(reply: &MembersReply) -> Result<()> {
    let unresponsive: Vec<&str> = reply
        .members
        .iter()
        .filter(|member| {
            member
                .silent_ms
                .is_none_or(|unresponsive| unresponsive > UNRESPONSIVE_AFTER_MS)
        })
        .map(|member| member.address.as_str())
        .collect();
    if unresponsive.is_empty() {
        return Ok(());
    }
    let message = format!(
        "unresponsive metadata nodes: {}. Start each one with the new release or remove it from the cluster, then finalize again",
        unresponsive.join(", ")
    );
    Err(AdminError::new(StatusCode::CONFLICT, "NodeSilent", message))
}

fn not_upgraded(upgrade: &Upgrade) -> AdminError {
    let mut blocking = upgrade.blocking();
    let names = blocking
        .by_ref()
        .take(NAMES_MAX)
        .map(|service| match service.format_level {
            Some(level) => format!("{} {} (level {level})", service.kind, service.name),
            None => format!("{} {} (no contact with the leader)", service.kind, service.name),
        });
    let names = names.collect::<Vec<_>>().join(", ");
    let more = match blocking.count() {
        0 => String::new(),
        count => format!(" and {count} more, which `ullage admin upgrade status` lists"),
    };
    let message = format!(
        "these services have not reported support for format level {}: {names}{more}. Upgrade them and finalize again, or use \
         --force to finalize without them. A crashed gateway is listed for up to a minute",
        upgrade.known_by_all
    );
    AdminError::new(StatusCode::CONFLICT, "ServicesNotUpgraded", message)
}
