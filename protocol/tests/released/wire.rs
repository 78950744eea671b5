//! The messages and constants that services exchange, and their comparison with a recording.
//!
//! Postcard stores no names, so bytes that survive decoding and encoding prove little: two fields of the same type could
//! have swapped places. A sample therefore also holds the decoded value as JSON, and today's value must contain it.

use crate::generator::Generator;
use crate::recording::{Sample, json};
use serde_json::Value;
use std::collections::BTreeMap;
use ullage_model::codec::{DecodeError, OLDEST_SERVED_LEVEL, Versioned, decode, encode_at};
use ullage_model::command::Command;
use ullage_model::fat::ledger::EarningsPage;
use ullage_model::fat::query::{CompareReply, CompareRequest, copies_digest};
use ullage_model::fat::query::{CopyVerdictReply, CopyVerdictRequest};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::{ChunkId, CopyId, LeaseId};
use ullage_model::namespace::recovery::RecoveryRequest;
use ullage_model::query::Query;
use ullage_model::reply::Reply;
use ullage_protocol::address_check::{
    AddressCheck, AddressCheckOrders, AddressCheckReport, AddressCheckResult, ObservedAddress,
};
use ullage_protocol::agent::{
    DELETION_CONTEXT, DeletedCopies, Directory, Heartbeat, HeartbeatReply, RegisterReply,
};
use ullage_protocol::alerts::AlertLease;
use ullage_protocol::backup::BackupLogRequest;
use ullage_protocol::chunk::{
    ACCESS_TOKEN_CONTEXT, AccessToken, AccessTokenBody, ChunkHeader, ChunkRejection, DownloadConfirmation,
    HopReport, ListCopiesReply, ListCopiesRequest, RECEIPTS_CONTEXT, ReadRequest, ReceiptList,
    SignedReceipts,
};
use ullage_protocol::cluster_ca::{CaReply, CaReport, RotationRequest, RotationStatus};
use ullage_protocol::enrol::{
    EnrolReply, EnrolRequest, InviteReply, InviteRequest, JoinReply, JoinRequest, JoinToken,
    VendorCertificates,
};
use ullage_protocol::machine::{DiskList, Indexing, MachineReport};
use ullage_protocol::members::{HasDisks, MemberSpace, MembersReply, MembersRequest};
use ullage_protocol::metad::{
    AllocateRequest, AllocateReservedRequest, EmptyMessage, EndSessionRequest, MetadError, OpenSessionReply,
    OpenSessionRequest, ProvisionalFat, QueryManyReply, QueryManyRequest, QueryReply, RenewSessionReply,
    RenewSessionRequest, ReportDamagedRequest, ReserveRequest, ResolveRequest, StatusReply, SubmitManyReply,
    SubmitManyRequest, SubmitReply, SubmitRequest,
};
use ullage_protocol::off_site::{CheckRequest, CheckResponse};
use ullage_protocol::owner::{DepartureRequest, EarningsRequest, OwnStatus};
use ullage_protocol::probe::{Probe, ProbeCookie};
use ullage_protocol::proof::{ProveReply, ProveRequest, STORAGE_CONTEXT, StorageList};
use ullage_protocol::reachability::ReachabilityReport;
use ullage_protocol::rebuild::ShardReadRequest;
use ullage_protocol::recovery::RecoveryResponse;
use ullage_protocol::registration::Registration;
use ullage_protocol::repair::{OfferReply, OfferRequest, RepairStatusReply};
use ullage_protocol::routes;
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};
use ullage_protocol::trace::{OpenTraces, TraceReport, TraceRequest, TraceResponse};
use ullage_protocol::upgrade::OlderServices;
use ullage_protocol::vendor_backup::{BackupMark, BackupPoll, BackupPollReply, KeptMarks};

/// Pairs of a name in a recording and today's name, for fields and variants that were renamed in the source. Another
/// type may still use the recorded name.
const RENAMED: &[(&str, &str)] = &[];

/// The recorded constants that the previous release uses only at levels which this one does not serve.
const RETIRED_CONSTANTS: &[&str] = &["MEMBER_DISK"];

/// The same for the variants of queries and their responses.
const RETIRED_QUERIES: &str = "Upload Vendors UsersNamed Moves Selections WhatIf LostObjects";

/// Decodes a message and returns its value and its encodings for the given format levels.
type Transcode = fn(&[u8], &[u32]) -> Result<(Value, Vec<String>), DecodeError>;

/// The operations on one message type, with the type erased.
pub struct Message {
    pub name: &'static str,
    pub transcode: Transcode,
    /// Generates a random value in its newest layout.
    pub generate: fn(&mut Generator) -> Option<Vec<u8>>,
}

macro_rules! messages {
    ($($type:ident)*) => {
        &[$(Message {
            name: stringify!($type),
            transcode: transcode::<$type>,
            generate: Generator::encoded::<$type>,
        }),*]
    };
}

pub const MESSAGES: &[Message] = messages! {
    AllocateRequest AllocateReservedRequest ChunkHeader ChunkRejection Command CompareReply CompareRequest Directory
    EmptyMessage EndSessionRequest EnrolReply EnrolRequest DeletedCopies AccessToken AccessTokenBody Heartbeat HeartbeatReply HopReport
    InviteReply InviteRequest JoinReply JoinRequest JoinToken CopyVerdictReply CopyVerdictRequest ListCopiesReply
    ListCopiesRequest MembersReply MembersRequest MetadError OfferReply OfferRequest OpenSessionReply
    OpenSessionRequest ProbeCookie ProveReply ProveRequest ProvisionalFat Query QueryManyReply QueryManyRequest
    QueryReply ReadRequest ReceiptList RegisterReply RegisterRequest RenewSessionReply RenewSessionRequest Reply
    ReportDamagedRequest ReserveRequest ResolveRequest SignedReceipts StatusReply StorageList SubmitManyReply
    SubmitManyRequest SubmitReply SubmitRequest RepairStatusReply
    AddressCheck AddressCheckOrders AddressCheckReport AddressCheckResult BackupLogRequest CaReply CaReport DepartureRequest
    EarningsPage EarningsRequest ObservedAddress OwnStatus ReachabilityReport RotationRequest RotationStatus ScrubRequest
    ScrubResponse ShardReadRequest
    BackupMark BackupPoll BackupPollReply DiskList DownloadConfirmation KeptMarks MachineReport OlderServices OpenTraces
    RecoveryRequest RecoveryResponse Registration TraceReport TraceRequest TraceResponse VendorCertificates
    AlertLease CheckRequest CheckResponse HasDisks Indexing MemberSpace
};

macro_rules! routes {
    ($($name:ident)*) => { [$((stringify!($name), routes::$name.to_owned())),*] };
}

/// Returns the paths, the headers, the signing contexts, and one example of each format that is not postcard.
pub fn constants() -> Vec<(&'static str, String)> {
    let paths_and_headers = routes! {
        ALLOCATE ALLOCATE_RESERVED BACKUP CHUNK_PROVE CHUNK_PUT CHUNK_READ COMPARE COPIES DEADLINE_MS ENROL
        FORMAT_LEVEL FORWARDED_FOR HEARTBEAT INVITE JOIN EVALUATE_COPIES MEMBERS OFFER OPERATE PROBE_COOKIE QUERY QUERY_MANY
        REGISTER REPORT_DAMAGED REQUEST_ID RESERVE RESOLVE SESSION_END SESSION_OPEN SESSION_RENEW STATUS SUBMIT
        SUBMIT_MANY REPAIR_STATUS ADDRESS_CHECKS BACKUP_LOG CA_REPORT CA_ROTATION CHECK_ADDRESSES DEPARTURE OBSERVED_ADDRESS
        OWN_EARNINGS OWN_STATUS REACHABILITY SCRUB SHARD_READ BACKUP_POLL CONFIRM_DOWNLOADS EXTEND_CERTIFICATE FORWARDED_LEVEL
        LIST_DISKS MACHINE_REPORT OFF_SITE_CHECK OLDER_SERVICES RECOVERY_PAGE SEQUENCE TRACE_READ TRACE_REPORT
        ALERT_LEASE INDEXING LOCAL_REPLICA MEMBER_CAS MEMBER_FINISH_BACKUP MEMBER_HAS_DISKS MEMBER_PUBLISH MEMBER_SPACE
    };
    let token = JoinToken {
        authority: [1; 32],
        metad: vec!["metad:9310".to_owned()],
        secret: [2; 32],
    };
    let probe = Probe {
        reply: true,
        ttl_left: 3,
        nonce: 4,
        cookie: ProbeCookie([5; 16]),
    };
    let copy = CopyId {
        chunk: ChunkId {
            lease: LeaseId(6),
            counter: 7,
        },
        lease: LeaseId(8),
    };
    let others = [
        ("erased context", hex::encode(DELETION_CONTEXT)),
        ("grant context", hex::encode(ACCESS_TOKEN_CONTEXT)),
        ("receipts context", hex::encode(RECEIPTS_CONTEXT)),
        ("storage context", hex::encode(STORAGE_CONTEXT)),
        (
            "signed enrolment",
            hex::encode(EnrolRequest::signed_bytes(&[9; 32], b"key")),
        ),
        ("join token", token.to_text()),
        ("probe", hex::encode(probe.encode())),
        ("digest of copies", hex::encode(copies_digest([&copy]).0)),
    ];
    paths_and_headers.into_iter().chain(others).collect()
}

/// Checks that a recorded constant has the same value today.
pub fn check_constant((name, released): &(String, String)) -> Result<(), String> {
    let today = BTreeMap::from_iter(constants());
    let value = today.get(name.as_str());
    if value == Some(released) || RETIRED_CONSTANTS.contains(&name.as_str()) {
        Ok(())
    } else {
        Err(format!("{name} was {released:?} and is now {value:?}"))
    }
}

/// Checks that each layout of a served level decodes to the same value, and that it and the newest layout encode to the same bytes.
pub fn check(sample: &Sample) -> Result<(), String> {
    let name = sample.message.as_str();
    let message = MESSAGES.iter().find(|message| message.name == name);
    let message = message.ok_or_else(|| format!("{name} is missing from MESSAGES"))?;
    let newest = sample.encodings.last().unwrap();
    let is_retired = |variant| newest.value.to_string().contains(&format!("\"{variant}\""));
    if name.starts_with("Query")
        && RETIRED_QUERIES.split(' ').any(is_retired)
        && (message.transcode)(&hex::decode(&newest.bytes).unwrap(), &[]).is_err()
    {
        return Ok(());
    }
    for encoding in &sample.encodings {
        let levels = Vec::from_iter(
            encoding
                .levels
                .iter()
                .copied()
                .filter(|level| *level >= OLDEST_SERVED_LEVEL),
        );
        for source in [encoding, newest].into_iter().filter(|_| !levels.is_empty()) {
            let (value, encoded) = (message.transcode)(&hex::decode(&source.bytes).unwrap(), &levels)
                .map_err(|error| format!("{error}: {}", source.value))?;
            if !contains(&value, &source.value) {
                return Err(format!(
                    "{name} {} now decodes as {value}. If only a name has changed, add it to RENAMED.",
                    source.value
                ));
            }
            if let Some((level, bytes)) = levels
                .iter()
                .zip(&encoded)
                .find(|(_, bytes)| **bytes != encoding.bytes)
            {
                return Err(format!(
                    "{name} {value} at format level {level} was {} and is now {bytes}",
                    encoding.bytes
                ));
            }
        }
    }
    Ok(())
}

fn transcode<T: Versioned>(bytes: &[u8], levels: &[u32]) -> Result<(Value, Vec<String>), DecodeError> {
    let value: T = decode(bytes)?;
    let encoded = levels.iter().map(|level| hex::encode(encode_at(&value, *level)));
    Ok((json(&value), encoded.collect()))
}

/// Today's value may have fields that a later layout has added. A field is looked up by its new name only if the value
/// has no field with the recorded name.
fn contains(today: &Value, released: &Value) -> bool {
    match (today, released) {
        (Value::Object(today), Value::Object(released)) => released.iter().all(|(name, released)| {
            let field = today.get(name).or_else(|| today.get(current_name(name)));
            field.is_some_and(|today| contains(today, released))
        }),
        (Value::Array(today), Value::Array(released)) => {
            today.len() == released.len()
                && today
                    .iter()
                    .zip(released)
                    .all(|(today, released)| contains(today, released))
        }
        (Value::String(today), Value::String(released)) => {
            today == released || today == current_name(released)
        }
        // A 128-bit number is read as a float, and serde_json does not round that exactly.
        (Value::Number(today), Value::Number(released)) if released.is_f64() => {
            (today.as_f64().unwrap() / released.as_f64().unwrap() - 1.0).abs() < 1e-12
        }
        _ => today == released,
    }
}

fn current_name(released: &str) -> &str {
    RENAMED
        .iter()
        .find(|(old, _)| *old == released)
        .map_or(released, |(_, new)| *new)
}
