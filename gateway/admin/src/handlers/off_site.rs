//! Shows, configures and checks the off-site copy.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use tracing::info;
use ullage_admin_api::moves::parse_limit;
use ullage_admin_api::off_site::{
    AbandonOffSitePoint, AtHome, CheckOffSite, GetOffSite, OffSite, OffSiteCheck, SetOffSiteLimit,
    SetOffSiteRole,
};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::fat::off_site::OffSiteCommand;
use ullage_model::namespace::off_site_check::SAMPLES_MAX;
use ullage_model::units::count;
use ullage_protocol::off_site::{CheckRequest, CheckResponse, OffSiteStatus};
use ullage_protocol::recovery::Preparation;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(GetOffSite => show),
    handler!(SetOffSiteLimit => set_limit),
    handler!(AbandonOffSitePoint => abandon),
    handler!(CheckOffSite => check),
    handler!(SetOffSiteRole => set_role),
];

async fn show(call: &Call, _: GetOffSite) -> Result<OffSite> {
    match call.store.repair_status().await?.off_site {
        Some(status) => describe(call, status).await,
        None => Ok(OffSite::unused()),
    }
}

/// Adds what stays at home to the leader's status.
pub(super) async fn describe(call: &Call, status: OffSiteStatus) -> Result<OffSite> {
    let mut classes = Vec::from_iter(call.store.classes().await?.into_iter().map(|class| class.name));
    classes.retain(|name| !status.row.classes.contains(name));
    let bytes = match classes.is_empty() {
        true => Some(0),
        false => call.store.bytes_at_home().await?,
    };
    Ok(OffSite::new(status, AtHome { classes, bytes }))
}

async fn set_limit(call: &Call, request: SetOffSiteLimit) -> Result<OffSite> {
    change(call, OffSiteCommand::SetLimit(parse_limit(&request.body.limit)?)).await?;
    show(call, GetOffSite {}).await
}

async fn abandon(call: &Call, _: AbandonOffSitePoint) -> Result<OffSite> {
    change(call, OffSiteCommand::Abandon).await?;
    show(call, GetOffSite {}).await
}

async fn set_role(call: &Call, SetOffSiteRole { vendor, body }: SetOffSiteRole) -> Result<OffSite> {
    change(call, OffSiteCommand::SetRole(vendor, body.off_site)).await?;
    show(call, GetOffSite {}).await
}

/// Applies `command`, and records it in the audit log.
pub(super) async fn change(call: &Call, command: OffSiteCommand) -> Result<()> {
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, change = ?command, outcome, "off-site copy changed");
    });
    let changed = async { Ok(call.store.change_off_site(command.clone()).await?) };
    line.during(changed, |error: &AdminError| error.code).await
}

async fn check(call: &Call, CheckOffSite { body: step }: CheckOffSite) -> Result<OffSiteCheck> {
    if step.samples > SAMPLES_MAX {
        return Err(AdminError::invalid(format!(
            "a check reads at most {SAMPLES_MAX} samples"
        )));
    }
    let request = CheckRequest {
        seed: step.seed,
        samples: step.samples,
        next: step.next,
    };
    let mut check = OffSiteCheck {
        next: step.next,
        ..OffSiteCheck::default()
    };
    match call.store.check_off_site(request).await? {
        CheckResponse::Failed(message) => return Err(AdminError::conflict(message)),
        CheckResponse::NotReady(Preparation::Waiting) => check.metadata_bytes = Some(0),
        CheckResponse::NotReady(
            Preparation::Loading { bytes, .. } | Preparation::Estimated { bytes, .. },
        ) => {
            check.metadata_bytes = Some(bytes);
        }
        CheckResponse::Checked {
            time,
            totals,
            samples,
            sample,
        } => {
            if let Some(sample) = sample {
                check.next += 1;
                if let Err(error) = call.store.read_off_site_sample(&sample).await {
                    check
                        .problems
                        .push(format!("cannot read {} from the friends: {error}", sample.object));
                }
            }
            (check.samples, check.done, check.time_ms) = (samples, check.next >= samples, time.0);
            (check.objects, check.bytes, check.excluded_objects) =
                (totals.objects, totals.bytes, totals.excluded_objects);
            if let Some(first) = totals.first_incomplete.filter(|_| check.done) {
                let objects = count(totals.incomplete_objects, "object");
                check
                    .problems
                    .push(format!("the friends lack chunks of {objects}, such as {first}"));
            }
        }
    }
    Ok(check)
}
