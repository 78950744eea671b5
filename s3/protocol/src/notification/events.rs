//! S3's event names and message format. See "Event message structure" in the S3 user guide.

use crate::convert::time;
use crate::percent::{Slash, encode};
use serde_json::{Value, json};
use std::net::Ipv6Addr;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::AccountId;
use ullage_model::namespace::outbox::{Entry, Event, EventRecord};

/// The principal and source address of events caused by the store itself. Consumers recognize such events by
/// this value.
const SERVICE: &str = "s3.amazonaws.com";

/// All S3 event names, without the `s3:` prefix. Those mapped to `None` can be subscribed to but are never
/// emitted.
pub(crate) const NAMES: &[(&str, Option<Event>)] = &[
    ("ObjectCreated:Put", Some(Event::Put)),
    ("ObjectCreated:Post", Some(Event::Post)),
    ("ObjectCreated:Copy", Some(Event::Copy)),
    ("ObjectCreated:CompleteMultipartUpload", Some(Event::Complete)),
    ("ObjectRemoved:Delete", Some(Event::Delete)),
    (
        "ObjectRemoved:DeleteMarkerCreated",
        Some(Event::DeleteMarkerCreated),
    ),
    ("ObjectTagging:Put", Some(Event::TaggingPut)),
    ("ObjectTagging:Delete", Some(Event::TaggingDelete)),
    ("ObjectAcl:Put", Some(Event::AclPut)),
    ("ObjectRetention:Put", Some(Event::RetentionPut)),
    ("ObjectLegalHold:Put", Some(Event::LegalHoldPut)),
    ("LifecycleExpiration:Delete", Some(Event::Expired)),
    (
        "LifecycleExpiration:DeleteMarkerCreated",
        Some(Event::ExpiredMarkerCreated),
    ),
    ("LifecycleTransition", Some(Event::Transition)),
    (
        "Replication:OperationFailedReplication",
        Some(Event::ReplicationFailed),
    ),
    ("Replication:OperationMissedThreshold", None),
    ("Replication:OperationReplicatedAfterThreshold", None),
    ("Replication:OperationNotTracked", None),
    ("ObjectRestore:Post", None),
    ("ObjectRestore:Completed", None),
    ("ObjectRestore:Delete", None),
    ("ObjectAnnotation:Put", None),
    ("ObjectAnnotation:Delete", None),
    ("ReducedRedundancyLostObject", None),
    ("IntelligentTiering", None),
];

/// Builds the message for an event. Its timestamp is `now` if the command that caused it carried no time.
pub fn records(entry: &Entry, notice: &EventRecord, region: &str, now: WallTime) -> Value {
    let name = NAMES
        .iter()
        .find(|(_, event)| *event == Some(notice.event))
        .map_or("", |(name, _)| name);
    let mut object = json!({
        // Keys are form-encoded.
        "key": encode(&entry.key, Slash::Keep).replace("%20", "+"),
        "sequencer": format!("{:018X}", notice.sequencer),
    });
    if let Some((bytes, etag)) = notice.object {
        object["size"] = bytes.into();
        object["eTag"] = etag.to_string().into();
    }
    if let Some(version) = notice.version {
        object["versionId"] = version.to_string().into();
    }
    let version = match name.split(':').next() {
        Some("ObjectCreated" | "ObjectRemoved") => "2.1",
        Some("Replication") => "2.2",
        _ => "2.3",
    };
    let address = notice
        .origin
        .map(|it| Ipv6Addr::from(it.address).to_canonical().to_string());
    let request_id = format!(
        "{:016X}",
        notice.origin.map_or(notice.sequencer, |it| it.request_id)
    );
    let principal = notice.user.map(|user| format!("{:064x}", user.0));
    let bucket = json!({
        "name": entry.bucket_name,
        "ownerIdentity": {"principalId": AccountId::of(notice.bucket_creator).canonical_id()},
        "arn": format!("arn:aws:s3:::{}", entry.bucket_name),
    });
    json!({"Records": [{
        "eventVersion": version,
        "eventSource": "aws:s3",
        "awsRegion": region,
        "eventTime": time(notice.time.unwrap_or(now)).iso8601(),
        "eventName": name,
        "userIdentity": {"principalId": principal.as_deref().unwrap_or(SERVICE)},
        "requestParameters": {"sourceIPAddress": address.as_deref().unwrap_or(SERVICE)},
        "responseElements": {"x-amz-request-id": request_id, "x-amz-id-2": request_id},
        "s3": {"s3SchemaVersion": "1.0", "configurationId": notice.rule, "bucket": bucket, "object": object},
    }]})
}

/// Builds the test message that is sent to a target when a configuration refers to it.
pub fn test(bucket: &str, at: WallTime) -> Value {
    let id = format!("{:016X}", at.0);
    json!({"Service": "Amazon S3", "Event": "s3:TestEvent", "Time": time(at).iso8601(), "Bucket": bucket, "RequestId": id, "HostId": id})
}
