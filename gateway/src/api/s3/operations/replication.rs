//! A bucket's replication configuration, the replication status of versions, and incoming requests from
//! another store's replication.

use super::notification::{BODY_BYTES_MAX, configure, load_document, targets};
use super::operation::Support::{Partly, Yes};
use super::operation::{OnBucket, Operation, Work, document, respond, respond_without_body};
use crate::api::s3::call::{Body, Call};
use crate::api::s3::route::Verb::{Delete, Get, Put};
use http::StatusCode;
use ullage_gateway_core::cluster::session::origin;
use ullage_model::namespace::outbox::{Configuration, ConfigurationKind, Rules};
use ullage_s3_policy::Action;
use ullage_s3_protocol::replication::{REPLICA, STATUS, parse_replication, replication_rules};
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::requests::needs::RequiredPermission;
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Partly(
            "see [replication.md](../using-s3/replication.md); replicates to targets that the operator has \
             configured; ReplicaModifications, ReplicationTime and ExistingObjectReplication are not \
             supported",
        ),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&OnBucket(
            Action::PutReplicationConfiguration,
            |call, body, it| respond(put(call, body, it)),
        )),
        ..Operation::new("PutBucketReplication", Put.bucket(&["replication"]))
    },
    Operation {
        support: Yes("returns ReplicationConfigurationNotFoundError if none is set"),
        work: Work::Handler(&OnBucket(
            Action::GetReplicationConfiguration,
            |call, body, it| respond_without_body(body, get(call, it)),
        )),
        ..Operation::new("GetBucketReplication", Get.bucket(&["replication"]))
    },
    Operation {
        support: Yes("pending changes are still replicated"),
        work: Work::Handler(&OnBucket(
            Action::PutReplicationConfiguration,
            |call, body, it| respond_without_body(body, delete(call, it)),
        )),
        ..Operation::new("DeleteBucketReplication", Delete.bucket(&["replication"]))
    },
];

/// Treats a request with the [`STATUS`] header as a replica write. This needs a separate permission, because
/// the change is not replicated any further.
pub(super) async fn admit_replica(call: &Call<'_>) -> Result<()> {
    let action = match call.operation {
        "PutObject" | "CreateMultipartUpload" | "CompleteMultipartUpload" => Action::ReplicateObject,
        "DeleteObject" => Action::ReplicateDelete,
        _ => return Ok(()),
    };
    let head = call.request.head;
    if let (Some(REPLICA), Some(name), Some(key)) = (head.amz(STATUS)?, head.bucket(), head.key()) {
        let bucket = call.bucket(name).await?;
        call.require(
            &call.caller,
            &bucket,
            &RequiredPermission::object(action, name, key),
        )?;
        origin::note_replica();
    }
    Ok(())
}

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let found = load_document(call, request, ConfigurationKind::Replication).await?;
    found.map(Reply::xml).ok_or_else(|| {
        S3Error::from(ErrorCode::ReplicationConfigurationNotFoundError).with("BucketName", &request.bucket)
    })
}

async fn delete(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let none = Configuration {
        rules: Rules::Replication(Vec::new()),
        document: String::new(),
    };
    configure(call, request, &none, None).await?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let mut root = parse_replication(&body.document().await?)?;
    let targets = targets(call, request, ConfigurationKind::Replication).await?;
    let rules = replication_rules(&mut root, &targets, &|| call.shared.random.number())?;
    // Without this check, a caller could read at the destination what it may not read here.
    for rule in rules.iter().filter(|rule| rule.is_enabled) {
        let need = RequiredPermission::all_under(Action::GetObject, &request.bucket, &rule.prefix);
        if !call.may(&need).await? {
            let message = format!(
                "Access Denied: a replication rule requires s3:GetObject on all of {}*. Narrow the rule's prefix, or \
                 use credentials that may read these objects.",
                need.resource()
            );
            return Err(S3Error::new(ErrorCode::AccessDenied, message));
        }
    }
    let configuration = Configuration {
        rules: Rules::Replication(rules),
        document: root.to_document(),
    };
    configure(call, request, &configuration, None).await?;
    Ok(Reply::empty(StatusCode::OK))
}
