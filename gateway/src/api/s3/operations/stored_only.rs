//! Settings for features that exist only at AWS: CloudWatch metrics, storage class analysis, archive tiers
//! and edge locations. They are validated, stored and returned, so that tools that manage a bucket's whole
//! configuration work, but they have no effect. Settings that should produce a file are rejected.

use super::configurations::{self, BODY_BYTES_MAX, Family, by_id};
use super::operation::Support::{Partly, Yes};
use super::operation::{OnBucket, Operation, Work, document, respond, respond_without_body};
use crate::api::s3::call::{Body, Call};
use crate::api::s3::route::Verb::{Get, Put};
use http::StatusCode;
use ullage_model::namespace::reports::ConfigurationKind;
use ullage_s3_policy::Action;
use ullage_s3_protocol::configurations::{
    ConfigurationRequest, check_analytics, check_metrics, check_tiering,
};
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::xml::{Element, XmlWriter};
use ullage_s3_protocol::{Reply, Result, S3Error};

pub(super) const METRICS_OPERATIONS: &[Operation] = by_id!(
    METRICS,
    "MetricsConfiguration",
    "metrics",
    GetMetricsConfiguration,
    PutMetricsConfiguration,
    put_metrics,
    Partly("stored, but has no effect: there is no CloudWatch, and no [metric](metrics.md) uses its filter")
);

pub(super) const ANALYTICS_OPERATIONS: &[Operation] = by_id!(
    ANALYTICS,
    "AnalyticsConfiguration",
    "analytics",
    GetAnalyticsConfiguration,
    PutAnalyticsConfiguration,
    put_analytics,
    Partly("stored, but has no effect: no analysis is run; `DataExport` returns 501")
);

pub(super) const TIERING_OPERATIONS: &[Operation] = by_id!(
    TIERING,
    "IntelligentTieringConfiguration",
    "intelligent-tiering",
    GetIntelligentTieringConfiguration,
    PutIntelligentTieringConfiguration,
    put_tiering,
    Partly("stored, but has no effect: nothing is archived, and every object remains immediately readable")
);

pub(super) const ACCELERATE_OPERATIONS: &[Operation] = &[
    Operation {
        support: Partly("stored, but has no effect: there is no accelerated endpoint"),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&OnBucket(Action::PutAccelerateConfiguration, |call, body, it| {
            respond(put_accelerate(call, body, it))
        })),
        ..Operation::new("PutBucketAccelerateConfiguration", Put.bucket(&["accelerate"]))
    },
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::GetAccelerateConfiguration, |call, body, it| {
            respond_without_body(body, get_accelerate(call, it))
        })),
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

async fn put_metrics(call: &Call<'_>, body: Body<'_>, request: &ConfigurationRequest) -> Result<Reply> {
    let root = METRICS.parse_body(body, request).await?;
    check_metrics(&root)?;
    store_configuration(call, request, METRICS, &root).await
}

async fn put_analytics(call: &Call<'_>, body: Body<'_>, request: &ConfigurationRequest) -> Result<Reply> {
    let root = ANALYTICS.parse_body(body, request).await?;
    check_analytics(&root)?;
    store_configuration(call, request, ANALYTICS, &root).await
}

async fn put_tiering(call: &Call<'_>, body: Body<'_>, request: &ConfigurationRequest) -> Result<Reply> {
    let root = TIERING.parse_body(body, request).await?;
    check_tiering(&root)?;
    store_configuration(call, request, TIERING, &root).await
}

async fn store_configuration(
    call: &Call<'_>,
    request: &ConfigurationRequest,
    family: Family,
    root: &Element,
) -> Result<Reply> {
    configurations::set(call, request, family.kind, Some(root), None).await?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

async fn put_accelerate(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let root = Element::parse(&body.document().await?, ACCELERATE)?;
    root.only(&["Status"])?
        .required("Status")?
        .one_of(&[("Enabled", ()), ("Suspended", ())])?;
    if request.bucket.contains('.') {
        let message = "S3 Transfer Acceleration is not supported for buckets with periods (.) in their names";
        return Err(S3Error::invalid_request(message));
    }
    let named = ConfigurationRequest {
        bucket: request.bucket.clone(),
        id: ACCELERATE.to_owned(),
    };
    configurations::set(call, &named, ConfigurationKind::Accelerate, Some(&root), None).await?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn get_accelerate(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let mut found = configurations::load(call, &request.bucket, ConfigurationKind::Accelerate, "", 1).await?;
    let never_set = || XmlWriter::document(ACCELERATE, |_| ());
    Ok(Reply::xml(
        found.pop().map_or_else(never_set, |(_, document)| document),
    ))
}
