//! Settings of what only Amazon has around S3: CloudWatch, its console's analyses, archive tiers, edge locations. They are checked,
//! kept and answered, so that tools which describe whole buckets work, and do nothing. What would promise a file is refused.

use super::configurations::{self, BODY_BYTES_MAX, Family, Named, by_id};
use super::operation::Here::{Partly, Yes};
use super::operation::{Handler, Operation, Work, answer, answer_bodiless, document};
use crate::api::s3::Reply;
use crate::api::s3::call::authorize::Needs;
use crate::api::s3::call::{Body, Call};
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::requests::BucketRequest;
use crate::api::s3::route::Verb::{Get, Put};
use crate::api::s3::xml::{Element, XmlWriter};
use crate::policy::Action;
use http::StatusCode;
use ullage_model::namespace::FEATURES_LEVEL;
use ullage_model::namespace::reports::ConfigurationKind;

pub(super) const METRICS_OPERATIONS: &[Operation] = by_id!(
    METRICS,
    "MetricsConfiguration",
    "metrics",
    GetMetricsConfiguration,
    PutMetricsConfiguration,
    put_metrics,
    Partly("only kept: there is no CloudWatch, and no [metric](metrics.md) follows its filter")
);

pub(super) const ANALYTICS_OPERATIONS: &[Operation] = by_id!(
    ANALYTICS,
    "AnalyticsConfiguration",
    "analytics",
    GetAnalyticsConfiguration,
    PutAnalyticsConfiguration,
    put_analytics,
    Partly("only kept: nothing is analysed; `DataExport` is 501")
);

pub(super) const TIERING_OPERATIONS: &[Operation] = by_id!(
    TIERING,
    "IntelligentTieringConfiguration",
    "intelligent-tiering",
    GetIntelligentTieringConfiguration,
    PutIntelligentTieringConfiguration,
    put_tiering,
    Partly("only kept: nothing is archived, and every object stays readable at once")
);

pub(super) const ACCELERATE_OPERATIONS: &[Operation] = &[
    Operation {
        here: Partly("only kept: there is no other endpoint, and nothing gets faster"),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::PutAccelerateConfiguration, &it.bucket),
            perform: |call, body, it| answer(put_accelerate(call, body, it)),
        }),
        ..Operation::new("PutBucketAccelerateConfiguration", Put.bucket(&["accelerate"]))
    },
    Operation {
        here: Yes(""),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::GetAccelerateConfiguration, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, get_accelerate(call, it)),
        }),
        ..Operation::new("GetBucketAccelerateConfiguration", Get.bucket(&["accelerate"]))
    },
];

const METRICS: Family = Family {
    kind: ConfigurationKind::Metrics,
    root: "MetricsConfiguration",
    list_root: "ListMetricsConfigurationsResult",
};
const ANALYTICS: Family = Family {
    kind: ConfigurationKind::Analytics,
    root: "AnalyticsConfiguration",
    list_root: "ListBucketAnalyticsConfigurationResult",
};
const TIERING: Family = Family {
    kind: ConfigurationKind::IntelligentTiering,
    root: "IntelligentTieringConfiguration",
    list_root: "ListBucketIntelligentTieringConfigurationsOutput",
};
const ACCELERATE: &str = "AccelerateConfiguration";

/// Archive tiers with the fewest days before each, and the most before any (S3's API reference, "Tiering").
const TIERS: [(&str, u32); 2] = [("ARCHIVE_ACCESS", 90), ("DEEP_ARCHIVE_ACCESS", 180)];
const TIER_DAYS_MAX: u32 = 730;

async fn put_metrics(call: &Call<'_>, body: Body<'_>, request: &Named) -> Result<Reply> {
    let root = METRICS.sent(call, body, request).await?;
    check_filter(
        root.only(&["Id", "Filter"])?,
        &["Prefix", "Tag", "AccessPointArn"],
    )?;
    keep(call, request, METRICS, &root).await
}

async fn put_analytics(call: &Call<'_>, body: Body<'_>, request: &Named) -> Result<Reply> {
    let root = ANALYTICS.sent(call, body, request).await?;
    check_filter(
        root.only(&["Id", "Filter", "StorageClassAnalysis"])?,
        &["Prefix", "Tag"],
    )?;
    if !root
        .required("StorageClassAnalysis")?
        .only(&["DataExport"])?
        .children
        .is_empty()
    {
        let message = "DataExport is not implemented: storage classes are not analysed. An inventory lists each object's class.";
        return Err(S3Error::new(ErrorCode::NotImplemented, message));
    }
    keep(call, request, ANALYTICS, &root).await
}

async fn put_tiering(call: &Call<'_>, body: Body<'_>, request: &Named) -> Result<Reply> {
    let root = TIERING.sent(call, body, request).await?;
    check_filter(
        root.only(&["Id", "Filter", "Status", "Tiering"])?,
        &["Prefix", "Tag"],
    )?;
    root.required("Status")?
        .one_of(&[("Enabled", ()), ("Disabled", ())])?;
    if !(1..=TIERS.len()).contains(&root.all("Tiering").count()) {
        return Err(root.malformed("needs one Tiering or two"));
    }
    for tiering in root.all("Tiering") {
        let least = tiering
            .only(&["AccessTier", "Days"])?
            .required("AccessTier")?
            .one_of(&TIERS)?;
        let days: u32 = tiering.required("Days")?.value()?;
        if !(least..=TIER_DAYS_MAX).contains(&days) {
            let message = format!("This access tier takes {least} to {TIER_DAYS_MAX} days.");
            return Err(S3Error::argument("Days", &days.to_string(), message));
        }
    }
    keep(call, request, TIERING, &root).await
}

async fn keep(call: &Call<'_>, request: &Named, family: Family, root: &Element) -> Result<Reply> {
    configurations::set(call, request, family.kind, Some(root), None).await?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

/// A filter has one of the `known` predicates, or several in an `And`.
fn check_filter(root: &Element, known: &[&str]) -> Result<()> {
    let Some(filter) = root.child("Filter")? else {
        return Ok(());
    };
    if filter.children.len() > 1 {
        return Err(filter.malformed("needs an And around several predicates"));
    }
    let predicates = filter.child("And")?.unwrap_or(filter).only(known)?;
    predicates.text_of("Prefix")?;
    predicates.text_of("AccessPointArn")?;
    for tag in predicates.all("Tag") {
        tag.only(&["Key", "Value"])?.required("Key")?.as_str()?;
        tag.required("Value")?.as_str()?;
    }
    Ok(())
}

async fn put_accelerate(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    call.require_level(FEATURES_LEVEL, call.operation).await?;
    let root = Element::parse(&body.document().await?, ACCELERATE)?;
    root.only(&["Status"])?
        .required("Status")?
        .one_of(&[("Enabled", ()), ("Suspended", ())])?;
    if request.bucket.contains('.') {
        let message = "S3 Transfer Acceleration is not supported for buckets with periods (.) in their names";
        return Err(S3Error::new(ErrorCode::InvalidRequest, message));
    }
    let named = Named {
        bucket: request.bucket.clone(),
        id: ACCELERATE.to_owned(),
    };
    configurations::set(call, &named, ConfigurationKind::Accelerate, Some(&root), None).await?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn get_accelerate(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let mut found =
        configurations::stored(call, &request.bucket, ConfigurationKind::Accelerate, "", 1).await?;
    let never_set = || XmlWriter::document(ACCELERATE, |_| ());
    Ok(Reply::xml(
        found.pop().map_or_else(never_set, |(_, document)| document),
    ))
}
