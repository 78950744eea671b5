//! Notification and replication targets, and resyncs. Responses never contain secrets.

use super::accounts;
use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use http::StatusCode;
use ullage_admin_api::targets::{
    AddTarget, GetReplication, ListTargets, RemoveTarget, Replication, Resync, StartResync,
    Target as TargetView, TestTarget, TestedTarget,
};
use ullage_gateway::workers::outbound;
use ullage_gateway::workers::outbox::sender::Sender;
use ullage_model::ids::AccountId;
use ullage_model::namespace::identity::AdminRights;
use ullage_model::namespace::outbox::{ConfigurationKind, OutboxCommand, Target, TargetRow};
use ullage_model::rejection::OutboxProblem;

/// Enough for almost three hours at 100 changes per second.
const QUEUE_LIMIT_DEFAULT: u64 = 1_000_000;
/// The part of a target's row that CA certificates may fill.
const CA_BYTES_MAX: usize = 11 * 1024;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListTargets => list),
    handler!(AddTarget => add),
    handler!(RemoveTarget => remove),
    handler!(TestTarget => send_test),
    handler!(GetReplication => replication),
    handler!(StartResync => resync),
];

async fn list(call: &Call, _: ListTargets) -> Result<Vec<TargetView>> {
    let targets = call.store.outbox().await?.targets;
    Ok(targets.iter().map(|target| view(call, target)).collect())
}

async fn add(call: &Call, AddTarget { name, body: new }: AddTarget) -> Result<TargetView> {
    let mut row = TargetRow {
        name: name.clone(),
        account: match &new.account {
            Some(name_or_id) => accounts::find(call, name_or_id).await?.account,
            None => AccountId::FIRST,
        },
        endpoint: new.endpoint()?,
        url: new.url,
        secret: None,
        authorities: None,
        queue_limit: new.queue_limit.unwrap_or(QUEUE_LIMIT_DEFAULT),
    };
    let url = outbound::url(&row).map_err(AdminError::invalid)?;
    row.authorities = outbound::cas_to_store(&url, new.ca.as_deref(), CA_BYTES_MAX)
        .await
        .map_err(AdminError::invalid)?;
    if let Some(secret) = &new.secret {
        check_secret(secret)?;
        row.secret = Some(call.store.seal_target_secret(&row, secret));
    }
    call.store
        .change_outbox(OutboxCommand::AddTarget {
            row,
            replace: new.replace,
        })
        .await?;
    Ok(view(call, &configured(call, &name).await?))
}

pub(super) fn check_secret(secret: &str) -> Result<()> {
    if secret.is_empty() || secret.contains(char::is_control) {
        return Err(AdminError::invalid("the secret must be a single non-empty line"));
    }
    Ok(())
}

async fn remove(call: &Call, RemoveTarget { name, force }: RemoveTarget) -> Result<TargetView> {
    let mut target = configured(call, &name).await?;
    call.store
        .change_outbox(OutboxCommand::RemoveTarget { name, force })
        .await?;
    target.queue.is_removed = true;
    Ok(view(call, &target))
}

async fn send_test(call: &Call, TestTarget { name }: TestTarget) -> Result<TestedTarget> {
    let target = configured(call, &name).await?;
    let failed = |failure| {
        AdminError::new(
            StatusCode::BAD_GATEWAY,
            "TargetFailed",
            format!("{name}: {failure}"),
        )
    };
    let sender = Sender::new(
        &call.shared.config.region,
        &call.shared.clock,
        &call.store,
        &target,
    );
    let sender = sender.map_err(failed)?;
    sender.test().await.map_err(failed)?;
    Ok(TestedTarget {
        name,
        test: "passed".to_owned(),
    })
}

async fn replication(call: &Call, GetReplication { bucket: name }: GetReplication) -> Result<Replication> {
    call.store.settings_cache().invalidate_bucket(&name);
    let bucket = call.store.settings_cache().bucket(&name).await?.bucket;
    let configuration = call
        .store
        .outbox_configuration(bucket, ConfigurationKind::Replication)
        .await?;
    let configured = configuration
        .ok_or_else(|| AdminError::not_found(OutboxProblem::NotReplicated.to_string()))?
        .rules
        .targets();
    let overview = call.store.outbox().await?;
    let resync = overview.resyncs.iter().find(|it| it.bucket == bucket);
    let targets = overview.targets.iter().filter(|it| configured.contains(&it.id));
    Ok(Replication {
        bucket: name,
        resync: resync.map(|it| Resync {
            all: it.row.all,
            seen: it.row.seen,
            queued: it.row.queued,
        }),
        targets: targets.map(|it| (it.row.name.clone(), view(call, it))).collect(),
    })
}

async fn resync(call: &Call, request: StartResync) -> Result<Replication> {
    let (name, all) = (request.bucket, request.body.all);
    call.store.outbox().await?;
    call.store.settings_cache().invalidate_bucket(&name);
    let bucket = call.store.settings_cache().bucket(&name).await?.bucket;
    call.store
        .change_outbox(OutboxCommand::StartResync { bucket, all })
        .await?;
    replication(call, GetReplication { bucket: name }).await
}

async fn configured(call: &Call, name: &str) -> Result<Target> {
    let mut targets = call.store.outbox().await?.targets.into_iter();
    targets
        .find(|it| it.row.name == name && !it.queue.is_removed)
        .ok_or_else(|| AdminError::not_found(format!("target {name:?} does not exist")))
}

fn view(call: &Call, target: &Target) -> TargetView {
    let mut view = TargetView::new(target, &call.shared.config.region);
    if call.rights != AdminRights::Full {
        // The path of a webhook is often its only credential.
        view.url = outbound::url(&target.row)
            .map(|url| format!("{}://{}", url.scheme(), url.authority()))
            .unwrap_or_default();
    }
    view
}
