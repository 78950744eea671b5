//! Recovers the objects that a bucket had at an earlier time, one step per request.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use tracing::info;
use ullage_admin_api::recovery::{RecoverBucket, RecoverableObject, RecoveryStep, SkippedObject};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_gateway_core::data::store::recovery::RecoveryProgress;
use ullage_gateway_core::error::Error;
use ullage_model::cluster_time::WallTime;
use ullage_model::limits::KEY_BYTES_MAX;
use ullage_model::namespace::recovery::Cursor;
use ullage_model::rejection::Rejection;
use ullage_protocol::recovery::{Preparation, RecoveryRequest};
use ullage_s3_protocol::names::{check_bucket_name, check_new_bucket_name};
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::time::human::parse_time_span;

pub(super) const HANDLERS: &[Handler] = &[handler!(RecoverBucket => recover)];

async fn recover(call: &Call, request: RecoverBucket) -> Result<RecoveryStep> {
    let request = parse(request, call.now)?;
    let line = AuditLine::new(|outcome| {
        info!(
            target: AUDIT, user = call.name, bucket = request.bucket, at_ms = request.at.0, prefix = request.prefix, to = request.to,
            dry_run = request.dry_run, overwrite = request.overwrite, outcome, "bucket recovery step"
        );
    });
    let step = async {
        match call.store.recover_step(request.clone()).await {
            Ok(progress) => Ok(view(&request, progress)),
            Err(Error::Rejected(Rejection::Invalid(message))) => Err(AdminError::conflict(message)),
            // The outcome does not matter, because the step can be repeated.
            Err(Error::OutcomeUnknown(reason)) => Err(Error::Unavailable(reason).into()),
            Err(error) => Err(error.into()),
        }
    };
    line.during(step, |error: &AdminError| error.code).await
}

fn parse(RecoverBucket { bucket, body }: RecoverBucket, now: UnixMs) -> Result<RecoveryRequest> {
    check_bucket_name(&bucket).map_err(|_| invalid_name(&bucket))?;
    if let Some(to) = &body.to {
        check_bucket_name(to)
            .and_then(|()| check_new_bucket_name(to))
            .map_err(|_| invalid_name(to))?;
    }
    if body.prefix.len() > KEY_BYTES_MAX {
        return Err(AdminError::invalid(format!(
            "the prefix is longer than {KEY_BYTES_MAX} bytes"
        )));
    }
    let (at, cursor) = match &body.cursor {
        Some(text) => parse_cursor(text)
            .ok_or_else(|| AdminError::invalid("invalid `cursor`: use the `next` of the previous step"))?,
        None => (parse_time(&body.at, now)?, Cursor::default()),
    };
    Ok(RecoveryRequest {
        bucket,
        at,
        prefix: body.prefix,
        to: body.to,
        dry_run: body.dry_run,
        overwrite: body.overwrite,
        cursor,
    })
}

fn invalid_name(name: &str) -> AdminError {
    AdminError::invalid(format!(
        "{name:?} is not a valid bucket name: use 3 to 63 lowercase letters, digits, dots and hyphens, without s3://. To select keys, use --prefix"
    ))
}

fn parse_time(text: &str, now: UnixMs) -> Result<WallTime> {
    let at = parse_time_span(text, now).map_err(AdminError::invalid)?.first;
    if at > now {
        return Err(AdminError::invalid(format!(
            "{} is in the future: the current time is {}",
            at.iso8601(),
            now.iso8601()
        )));
    }
    Ok(WallTime(at.0))
}

fn parse_cursor(text: &str) -> Option<(WallTime, Cursor)> {
    let mut fields = text.splitn(3, '-');
    let at = WallTime(fields.next()?.parse().ok()?);
    let checked_bytes = fields.next()?.parse().ok()?;
    let after = hex::decode(fields.next()?).ok()?.into();
    Some((at, Cursor { after, checked_bytes }))
}

fn view(request: &RecoveryRequest, progress: RecoveryProgress) -> RecoveryStep {
    let (state, loaded_bytes, loaded_segments) = match progress.preparation {
        Some(Preparation::Waiting) => ("waiting", 0, 0),
        Some(Preparation::Loading { bytes, segments } | Preparation::Estimated { bytes, segments, .. }) => {
            ("loading", bytes, segments)
        }
        None if progress.next.is_some() => ("recovering", 0, 0),
        None => ("done", 0, 0),
    };
    let report = progress.report;
    let recovered = report.recovered.len() as u64;
    let recoverable = report.recovered.into_iter().filter(|_| request.dry_run);
    let skipped = report
        .skipped
        .into_iter()
        .map(|(key, version, skip)| SkippedObject {
            key,
            version: version.to_string(),
            reason: skip.code().to_owned(),
            message: skip.to_string(),
        });
    RecoveryStep {
        state: state.to_owned(),
        at: UnixMs(request.at.0).iso8601(),
        next: progress.next.map(|next| {
            format!(
                "{}-{}-{}",
                request.at.0,
                next.checked_bytes,
                hex::encode(&next.after)
            )
        }),
        loaded_bytes,
        loaded_segments,
        loading_left_s: match progress.preparation {
            Some(Preparation::Estimated { left_s, .. }) => Some(left_s),
            _ => None,
        },
        bucket_versions: progress.bucket_versions,
        created_bucket: progress.created_bucket,
        recovered,
        recovered_bytes: report.recovered_bytes,
        unchanged: report.unchanged,
        recoverable: recoverable
            .map(|(key, version)| RecoverableObject {
                key,
                version: version.to_string(),
            })
            .collect(),
        skipped: skipped.collect(),
    }
}
