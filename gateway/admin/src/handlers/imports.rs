//! Starts and controls imports from other stores. Gateways run them in the background (`ullage_gateway::workers::import`).

use super::targets::check_secret;
use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use http::StatusCode;
use std::time::Duration;
use ullage_admin_api::imports::{
    CancelImport, FinishImport, GetImport, Import as ImportView, ImportProblems, ListImportProblems,
    ListImports, PauseImport, RemoveImport, ResumeImport, StartImport, VerifyImport,
};
use ullage_gateway::workers::import::check_access;
use ullage_gateway::workers::outbound;
use ullage_gateway_core::data::store::SourceSecret;
use ullage_gateway_core::error::Error;
use ullage_model::namespace::import::{Control, Import, ImportCommand, ImportRow, PassKind, ReportList};
use ullage_model::namespace::rows::{BucketUsageRow, ROOT_USER, WrappedKey};
use ullage_model::rejection::{ImportProblem, Rejection};
use ullage_model::units::parse_rate;

const REGION_DEFAULT: &str = "us-east-1";
const SOURCE_CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// The part of an import's row that CA certificates may fill.
const CA_BYTES_MAX: usize = 14 * 1024;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListImports => list),
    handler!(GetImport => get),
    handler!(StartImport => start),
    handler!(RemoveImport => remove),
    handler!(PauseImport => pause),
    handler!(ResumeImport => resume),
    handler!(VerifyImport => verify),
    handler!(FinishImport => finish),
    handler!(CancelImport => cancel),
    handler!(ListImportProblems => problems),
];

async fn list(call: &Call, _: ListImports) -> Result<Vec<ImportView>> {
    Ok(call
        .store
        .imports()
        .await?
        .into_iter()
        .map(|import| view(call, import))
        .collect())
}

async fn get(call: &Call, GetImport { name }: GetImport) -> Result<ImportView> {
    Ok(view(call, find(call, &name).await?))
}

fn view(call: &Call, import: Import) -> ImportView {
    let is_restored = call.store.is_restored_import(import.job.run.import);
    ImportView::new(import, is_restored)
}

async fn start(call: &Call, StartImport { name, body: new }: StartImport) -> Result<ImportView> {
    if call
        .store
        .imports()
        .await?
        .iter()
        .any(|other| other.row.name == name)
    {
        return Err(AdminError::conflict(ImportProblem::Exists(name).to_string()));
    }
    let url = outbound::store_url(&new.url).map_err(AdminError::invalid)?;
    let ca = outbound::cas_to_store(&url, new.ca.as_deref(), CA_BYTES_MAX)
        .await
        .map_err(AdminError::invalid)?;
    let secret = SourceSecret {
        key: new.secret.into(),
        session_token: new.session_token.map(Into::into),
        opaque_etags: new.opaque_etags.unwrap_or_default(),
    };
    let mut row = ImportRow {
        secret: seal(call, &name, &new.url, &secret)?,
        name: name.clone(),
        url: new.url,
        region: new.region.unwrap_or_else(|| REGION_DEFAULT.to_owned()),
        access_key: new.access_key,
        ca,
        buckets: new.buckets,
        limit_bytes_per_second: new.limit.as_deref().map_or(Ok(None), parse_limit)?,
    };
    let buckets = check_source(call, &mut row).await?;
    if buckets.is_empty() {
        return Err(AdminError::invalid(
            "the source lists no buckets for this access key; use a key that can read them, or name the buckets",
        ));
    }
    for bucket in buckets {
        check_unused(call, bucket).await?;
    }
    call.store.change_import(ImportCommand::Start(row)).await?;
    get(call, GetImport { name }).await
}

fn seal(call: &Call, name: &str, url: &str, secret: &SourceSecret) -> Result<WrappedKey> {
    check_secret(&secret.key)?;
    if secret
        .session_token
        .as_ref()
        .is_some_and(|token| check_secret(token).is_err())
    {
        return Err(AdminError::invalid(
            "the session token must be a single non-empty line",
        ));
    }
    Ok(call.store.seal_import_secret(name, url, secret))
}

/// Reports the usual conflicts at once. The import itself checks each bucket atomically when it takes it over.
async fn check_unused(call: &Call, name: String) -> Result<()> {
    call.store.settings_cache().invalidate_bucket(&name);
    let bucket = match call.store.settings_cache().bucket(&name).await {
        Err(Error::Rejected(Rejection::NoSuchBucket)) => return Ok(()),
        bucket => bucket?,
    };
    let is_empty = call.store.usage(bucket.bucket).await? == BucketUsageRow::default();
    if is_empty && bucket.creator == ROOT_USER && bucket.features.lifecycle.is_none() {
        return Ok(());
    }
    Err(AdminError::conflict(format!(
        "{}. Select other buckets with --bucket; `ullage admin import status` shows whether it has an import",
        ImportProblem::BucketInUse(name)
    )))
}

async fn check_source(call: &Call, row: &mut ImportRow) -> Result<Vec<String>> {
    let check = Box::pin(check_access(row, &call.store, &call.shared.clock));
    let result = tokio::time::timeout(SOURCE_CHECK_TIMEOUT, check).await;
    let result = result.unwrap_or_else(|_| {
        Err("the source did not respond in time. Check that the gateways can reach it".to_owned())
    });
    result.map_err(|reason| AdminError::new(StatusCode::BAD_GATEWAY, "SourceFailed", reason))
}

fn parse_limit(text: &str) -> Result<Option<u64>> {
    if text.trim().eq_ignore_ascii_case("none") {
        return Ok(None);
    }
    match parse_rate(text).map_err(AdminError::invalid)? {
        0 => Err(AdminError::invalid(
            "the rate limit must not be 0; use `none` for no limit, or pause the import",
        )),
        rate => Ok(Some(rate)),
    }
}

async fn resume(call: &Call, ResumeImport { name, body: change }: ResumeImport) -> Result<ImportView> {
    let mut row = find(call, &name).await?.row;
    if let Some(limit) = &change.limit {
        row.limit_bytes_per_second = parse_limit(limit)?;
    }
    let changes_secret = change.secret.is_some() || change.session_token.is_some();
    if changes_secret || change.opaque_etags.is_some() {
        let mut secret = match call.store.import_secret(&row) {
            // A new secret also replaces one whose key-encryption key is gone.
            Err(_) if change.secret.is_some() => SourceSecret::default(),
            stored => stored?,
        };
        if changes_secret {
            secret.key = change.secret.map_or(secret.key, Into::into);
            secret.session_token = change.session_token.map(Into::into);
        }
        secret.opaque_etags = change.opaque_etags.unwrap_or(secret.opaque_etags);
        row.secret = seal(call, &name, &row.url, &secret)?;
    }
    if change.access_key.is_some() || changes_secret {
        row.access_key = change.access_key.unwrap_or(row.access_key);
        check_source(call, &mut row).await?;
    }
    control(call, name, Control::Resume(Box::new(row))).await
}

async fn pause(call: &Call, PauseImport { name }: PauseImport) -> Result<ImportView> {
    control(call, name, Control::Pause).await
}

async fn verify(call: &Call, VerifyImport { name }: VerifyImport) -> Result<ImportView> {
    control(call, name, Control::StartPass(PassKind::Verify)).await
}

async fn finish(call: &Call, request: FinishImport) -> Result<ImportView> {
    let accept_problems = request.accept_problems;
    let kind = if request.allow_deletions {
        PassKind::FinalWithDeletions { accept_problems }
    } else {
        PassKind::Final { accept_problems }
    };
    control(call, request.name, Control::StartPass(kind)).await
}

async fn cancel(call: &Call, CancelImport { name }: CancelImport) -> Result<ImportView> {
    control(call, name, Control::StartPass(PassKind::Cancel)).await
}

async fn control(call: &Call, name: String, control: Control) -> Result<ImportView> {
    let import = find(call, &name).await?.job.run.import;
    call.store
        .change_import(ImportCommand::Control(import, control))
        .await?;
    get(call, GetImport { name }).await
}

async fn remove(call: &Call, RemoveImport { name }: RemoveImport) -> Result<ImportView> {
    let import = find(call, &name).await?;
    let command = ImportCommand::Remove(import.job.run.import);
    while call.store.change_import(command.clone()).await? {}
    Ok(view(call, import))
}

/// The cursor names the pass as well as the position, so that all pages belong to one pass.
async fn problems(call: &Call, request: ListImportProblems) -> Result<ImportProblems> {
    let job = find(call, &request.name).await?.job;
    let [current, last_copy, last_check] =
        [job.pass, job.last_copy, job.last_check].map(|pass| pass.map(|it| it.number));
    let (pass, from) = match &request.after {
        Some(cursor) => {
            let parsed = cursor
                .split_once('-')
                .and_then(|(pass, from)| Some((Some(pass.parse().ok()?), from.parse().ok()?)));
            parsed.ok_or_else(|| AdminError::invalid("`after` is not the `next` field of a page"))?
        }
        None => (request.pass.or(last_copy.max(last_check)).or(current), 0),
    };
    let list = match pass {
        _ if request.warnings => ReportList::Warnings,
        None => return Ok(ImportProblems::default()),
        Some(number) if [current, last_copy, last_check].contains(&pass) => ReportList::Problems(number),
        Some(number) => {
            return Err(AdminError::not_found(format!(
                "pass {number} is not one of the import's latest passes; request the list again, and pause the import if it is long"
            )));
        }
    };
    let (entries, length) = call.store.import_report(job.run.import, list, from).await?;
    let end = from + entries.len() as u64;
    Ok(ImportProblems {
        next: (!entries.is_empty() && end < length).then(|| format!("{}-{end}", pass.unwrap_or_default())),
        problems: entries.into_iter().map(Into::into).collect(),
    })
}

async fn find(call: &Call, name: &str) -> Result<Import> {
    let found = call
        .store
        .imports()
        .await?
        .into_iter()
        .find(|it| it.row.name == name);
    found.ok_or_else(|| AdminError::not_found(format!("import {name:?} does not exist")))
}
