//! The table of the calls between services, apart from Raft's. Clients and servers take each call's types, limits and policies from
//! its row, so a new call of the metadata service needs only a row and a handler. Raft's routes are declared in the same way as an
//! agent's, but in `metad/raft/src/wire.rs`, because their messages contain openraft's types and this crate must not depend on openraft.
//!
//! On the network, a call is a `POST` request over HTTP/2 with mutual TLS. A unary call has `codec` bytes in both bodies, and a
//! service's error is returned with status 409.

mod spec;

pub use spec::{ByteStream, Call, CallSpec, Callers, Route, ServedBy};

use crate::address_check::{
    AddressCheck, AddressCheckOrders, AddressCheckReport, AddressCheckResult, ObservedAddress,
};
use crate::agent::{Heartbeat, HeartbeatReply, RegisterReply};
use crate::alerts::AlertLease;
use crate::backup::BackupLogRequest;
use crate::cluster_ca::{CaReply, CaReport, RotationRequest, RotationStatus};
use crate::enrol::{
    EnrolReply, EnrolRequest, InviteReply, InviteRequest, JoinReply, JoinRequest, VendorCertificates,
};
use crate::leader::RetryPolicy;
use crate::machine::{DiskList, Indexing, MachineReport};
use crate::members::{HasDisks, MemberSpace, MembersReply, MembersRequest};
use crate::metad::{
    AllocateRequest, AllocateReservedRequest, EmptyMessage, EndSessionRequest, OpenSessionReply,
    OpenSessionRequest, ProvisionalFat, QueryManyReply, QueryManyRequest, QueryReply, RenewSessionReply,
    RenewSessionRequest, ReportDamagedRequest, ReserveRequest, ResolveRequest, StatusReply, SubmitManyReply,
    SubmitManyRequest, SubmitReply, SubmitRequest,
};
use crate::owner::{DepartureRequest, EarningsRequest, OwnStatus};
use crate::reachability::ReachabilityReport;
use crate::recovery::{RecoveryRequest, RecoveryResponse};
use crate::registration::Registration;
use crate::repair::{OfferReply, OfferRequest, RepairStatusReply};
use crate::scrub::{ScrubRequest, ScrubResponse};
use crate::trace::{BATCH_BYTES_MAX, OpenTraces, TRACES_MAX, TraceReport, TraceRequest, TraceResponse};
use crate::upgrade::OlderServices;
use crate::vendor_backup::{BackupPoll, BackupPollReply, TRANSFER_BYTES_MAX};
use std::time::Duration;
use ullage_model::command::Command;
use ullage_model::fat::ledger::EarningsPage;
use ullage_model::fat::query::{CompareReply, CompareRequest, CopyVerdictReply, CopyVerdictRequest};
use ullage_model::limits::COMMAND_BYTES_MAX;
use ullage_model::query::Query;
use ullage_model::reply::Reply;

const METAD: Callers = Callers::METAD;
const GATEWAY: Callers = Callers::GATEWAY;
const VENDOR: Callers = Callers::VENDOR;
const ANYONE: Callers = Callers::ANYONE;

/// The size limit of a request that contains only a few numbers and names.
const SMALL_BYTES: usize = 64 * 1024;
/// The size limit of a request that contains a command.
const COMMAND_BYTES: usize = COMMAND_BYTES_MAX + SMALL_BYTES;
/// The size limit of a request that can list the ids of `limits::VENDORS_MAX` vendors.
const VENDOR_LIST_BYTES: usize = 512 * 1024;
/// The size limit of a request in which a vendor describes itself.
const VENDOR_BYTES: usize = 256 * 1024;
/// The size limit of a vendor's heartbeat, which has up to `limits::COPIES_PER_REPORT` copies of each kind.
const HEARTBEAT_BYTES: usize = 12 * 1024 * 1024;
/// The size limit of a vendor's poll, which can contain a part of a backup file.
const BACKUP_POLL_BYTES: usize = TRANSFER_BYTES_MAX as usize + SMALL_BYTES;
/// The size limit of a gateway's records for all traces.
const TRACE_REPORT_BYTES: usize = TRACES_MAX * BATCH_BYTES_MAX + SMALL_BYTES;

macro_rules! calls {
    (
        metad { $(
            $(#[$doc:meta])*
            $name:ident $path:literal: $request:ty => $response:ty,
                $($caller:ident)|+, $bytes:ident, $seconds:literal s, $retry:ident, $served_by:ident;
        )* }
        agent { $(
            $(#[$agent_doc:meta])*
            $agent_name:ident $agent_path:literal: $($agent_caller:ident)|+, $agent_bytes:ident;
        )* }
    ) => {
        $(
            $(#[$doc])*
            pub const $name: Call<$request, $response> = Call::new(CallSpec {
                route: Route { path: $path, callers: Callers::NONE$(.and($caller))+, body_bytes: $bytes },
                timeout: Duration::from_secs($seconds),
                retry: RetryPolicy::$retry,
                served_by: ServedBy::$served_by,
            });
        )*
        $crate::route_table! {
            /// All routes of a vendor agent.
            AGENT_ROUTES = pub rows { $(
                $(#[$agent_doc])*
                $agent_name $agent_path: $($agent_caller)|+, $agent_bytes;
            )* }
        }

        /// All calls of the metadata service.
        pub const METAD_CALLS: &[CallSpec] = &[$($name.spec),*];

        pub(crate) mod paths {
            $(pub const $name: &str = $path;)*
            $(pub const $agent_name: &str = $agent_path;)*
        }
    };
}

calls! {
    // NAME path: request => response,
    //     callers, size limit, timeout, retry policy, served by;
    //
    // A call that the leader serves must allow `METAD`, because other nodes forward it on behalf of the caller.
    metad {
        /// Opening a session twice ends the first one.
        SESSION_OPEN "/v1/session/open": OpenSessionRequest => OpenSessionReply,
            GATEWAY | METAD, SMALL_BYTES, 6 s, Idempotent, Leader;
        SESSION_RENEW "/v1/session/renew": RenewSessionRequest => RenewSessionReply,
            GATEWAY | METAD, VENDOR_LIST_BYTES, 6 s, Idempotent, Leader;
        SESSION_END "/v1/session/end": EndSessionRequest => EmptyMessage,
            GATEWAY | METAD, SMALL_BYTES, 6 s, Idempotent, Leader;
        /// The leader may have to recall leases first. An allocation is decided once per sequence.
        ALLOCATE "/v1/allocate": AllocateRequest => ProvisionalFat,
            GATEWAY | METAD, VENDOR_LIST_BYTES, 20 s, Slow, Leader;
        ALLOCATE_RESERVED "/v1/allocate-reserved": AllocateReservedRequest => ProvisionalFat,
            GATEWAY | METAD, VENDOR_LIST_BYTES, 20 s, Slow, Leader;
        RESERVE "/v1/reserve": ReserveRequest => SubmitReply,
            GATEWAY | METAD, SMALL_BYTES, 20 s, Never, Leader;
        SUBMIT "/v1/submit": SubmitRequest => SubmitReply,
            GATEWAY | METAD, COMMAND_BYTES, 6 s, Never, Leader;
        SUBMIT_MANY "/v1/submit-many": SubmitManyRequest => SubmitManyReply,
            GATEWAY | METAD, COMMAND_BYTES, 6 s, Never, Leader;
        RESOLVE "/v1/resolve": ResolveRequest => SubmitReply,
            GATEWAY | METAD, SMALL_BYTES, 6 s, Idempotent, Leader;
        QUERY "/v1/query": Query => QueryReply,
            GATEWAY | METAD, SMALL_BYTES, 6 s, ReadOnly, Receiver;
        QUERY_MANY "/v1/query-many": QueryManyRequest => QueryManyReply,
            GATEWAY, COMMAND_BYTES, 6 s, ReadOnly, Receiver;
        REPORT_DAMAGED "/v1/damaged": ReportDamagedRequest => EmptyMessage,
            GATEWAY | METAD, SMALL_BYTES, 6 s, Idempotent, Leader;
        OPERATE "/v1/operate": Command => Reply,
            GATEWAY | METAD, COMMAND_BYTES, 6 s, Never, Leader;
        STATUS "/v1/status": EmptyMessage => StatusReply,
            GATEWAY, SMALL_BYTES, 6 s, ReadOnly, Receiver;
        /// The timeout allows for a new member to catch up.
        MEMBERS "/v1/members": MembersRequest => MembersReply,
            GATEWAY | METAD, SMALL_BYTES, 300 s, Never, Leader;
        /// An invitation that was never received expires.
        INVITE "/v1/invite": InviteRequest => InviteReply,
            GATEWAY | METAD, SMALL_BYTES, 6 s, Idempotent, Leader;
        REPAIR_STATUS "/v1/upkeep": EmptyMessage => RepairStatusReply,
            GATEWAY | METAD, SMALL_BYTES, 6 s, ReadOnly, Leader;
        CA_ROTATION "/v1/ca/rotation": RotationRequest => RotationStatus,
            GATEWAY | METAD, SMALL_BYTES, 6 s, Idempotent, Leader;
        CA_REPORT "/v1/ca/report": CaReport => CaReply,
            GATEWAY | VENDOR | METAD, SMALL_BYTES, 3 s, Never, Leader;
        RECOVERY_PAGE "/v1/recovery-page": RecoveryRequest => RecoveryResponse,
            GATEWAY | METAD, SMALL_BYTES, 20 s, Slow, Leader;
        OFF_SITE_CHECK "/v1/off-site-check": crate::off_site::CheckRequest => crate::off_site::CheckResponse,
            GATEWAY | METAD, SMALL_BYTES, 20 s, Slow, Leader;
        /// A node responds if it runs the preview, or belongs to a group with a leader.
        RESTORE "/v1/restore": crate::restore::RestoreRequest => crate::restore::RestoreStatus,
            GATEWAY, SMALL_BYTES, 6 s, Idempotent, Receiver;
        /// The leader waits for the vendor's confirmation.
        SCRUB "/v1/scrub": ScrubRequest => ScrubResponse,
            GATEWAY | METAD, SMALL_BYTES, 20 s, Slow, Leader;
        REACHABILITY "/v1/reachability": ReachabilityReport => EmptyMessage,
            GATEWAY | METAD, COMMAND_BYTES, 6 s, Idempotent, Leader;
        /// It needs no session.
        MACHINE_REPORT "/v1/machine": MachineReport => EmptyMessage,
            GATEWAY | METAD, VENDOR_LIST_BYTES, 6 s, Idempotent, Leader;
        OLDER_SERVICES "/v1/older-services": EmptyMessage => OlderServices,
            GATEWAY | METAD, SMALL_BYTES, 6 s, ReadOnly, Leader;
        LIST_DISKS "/v1/disks": EmptyMessage => DiskList,
            GATEWAY | METAD, SMALL_BYTES, 6 s, ReadOnly, Leader;
        TRACE_REPORT "/v1/trace/report": TraceReport => OpenTraces,
            GATEWAY | METAD, TRACE_REPORT_BYTES, 6 s, Never, Leader;
        TRACE_READ "/v1/trace/read": TraceRequest => TraceResponse,
            GATEWAY | METAD, SMALL_BYTES, 6 s, Never, Leader;
        ALERT_LEASE "/v1/alert-lease": AlertLease => AlertLease,
            GATEWAY | METAD, SMALL_BYTES, 6 s, Idempotent, Leader;
        ADDRESS_CHECKS "/v1/address-checks": AddressCheckReport => AddressCheckOrders,
            GATEWAY | METAD, SMALL_BYTES, 6 s, Idempotent, Leader;
        /// Returns a backup in the format of docs/internals/formats.md. The timeout applies to the start of the response.
        BACKUP "/v1/backup": EmptyMessage => ByteStream,
            GATEWAY, SMALL_BYTES, 6 s, ReadOnly, Receiver;
        /// Returns a log segment, or no bytes if the node lacks the entries. The timeout applies to each part of the response.
        BACKUP_LOG "/v1/backup/log": BackupLogRequest => ByteStream,
            GATEWAY, SMALL_BYTES, 6 s, ReadOnly, Receiver;

        // These requests carry their own credentials.
        /// A vendor enrols and registers by its key, so it can repeat both.
        ENROL "/v1/enrol": EnrolRequest => EnrolReply,
            ANYONE, VENDOR_BYTES, 10 s, Idempotent, Leader;
        JOIN "/v1/join": JoinRequest => JoinReply,
            ANYONE, SMALL_BYTES, 10 s, Never, Leader;
        /// Only a node that is restoring from vendors accepts it.
        EXTEND_CERTIFICATE "/v1/extend-certificate": VendorCertificates => VendorCertificates,
            ANYONE, SMALL_BYTES, 9 s, Never, Receiver;

        // The timeouts of a running agent's calls are slightly shorter than the agent's own.
        REGISTER "/v1/vendor/register": Registration => RegisterReply,
            VENDOR | METAD, VENDOR_BYTES, 9 s, Idempotent, Leader;
        HEARTBEAT "/v1/vendor/heartbeat": Heartbeat => HeartbeatReply,
            VENDOR | METAD, HEARTBEAT_BYTES, 9 s, Idempotent, Leader;
        /// A vendor that is not a disk sends it until it can register.
        INDEXING "/v1/vendor/indexing": Indexing => EmptyMessage,
            VENDOR | METAD, SMALL_BYTES, 9 s, Idempotent, Leader;
        EVALUATE_COPIES "/v1/vendor/judge": CopyVerdictRequest => CopyVerdictReply,
            VENDOR, SMALL_BYTES, 9 s, ReadOnly, Receiver;
        COMPARE "/v1/vendor/compare": CompareRequest => CompareReply,
            VENDOR, SMALL_BYTES, 9 s, ReadOnly, Receiver;
        OFFER "/v1/vendor/offer": OfferRequest => OfferReply,
            VENDOR | METAD, VENDOR_BYTES, 9 s, Never, Leader;
        /// A node that is restoring serves it too. The timeout allows for a large order on a slow link; pings detect a dead
        /// connection much sooner.
        BACKUP_POLL "/v1/vendor/backup": BackupPoll => BackupPollReply,
            VENDOR, BACKUP_POLL_BYTES, 120 s, Never, Receiver;

        // The calls of `ullage vendor`.
        OWN_STATUS "/v1/vendor/status": EmptyMessage => OwnStatus,
            VENDOR | METAD, SMALL_BYTES, 8 s, ReadOnly, Leader;
        OWN_EARNINGS "/v1/vendor/earnings": EarningsRequest => EarningsPage,
            VENDOR, SMALL_BYTES, 8 s, ReadOnly, Receiver;
        DEPARTURE "/v1/vendor/departure": DepartureRequest => OwnStatus,
            VENDOR | METAD, SMALL_BYTES, 8 s, Idempotent, Leader;
        OBSERVED_ADDRESS "/v1/vendor/observed-address": EmptyMessage => ObservedAddress,
            VENDOR, SMALL_BYTES, 8 s, ReadOnly, Receiver;
        CHECK_ADDRESSES "/v1/vendor/check-addresses": AddressCheck => AddressCheckResult,
            VENDOR | METAD, SMALL_BYTES, 8 s, Idempotent, Leader;

        // A metadata node makes these calls on its own behalf.
        /// Requests that the leader commit the caller's member row.
        MEMBER_PUBLISH "/v1/member/publish": Command => EmptyMessage,
            METAD, SMALL_BYTES, 5 s, Never, Receiver;
        MEMBER_SPACE "/v1/member/space": EmptyMessage => MemberSpace,
            METAD, SMALL_BYTES, 2 s, Never, Receiver;
        MEMBER_HAS_DISKS "/v1/member/has-disks": EmptyMessage => HasDisks,
            METAD, SMALL_BYTES, 1 s, Never, Receiver;
        /// A follower that is shutting down waits for the leader's last backup, which needs the follower's vendors and its vote.
        MEMBER_FINISH_BACKUP "/v1/member/finish-backup": EmptyMessage => EmptyMessage,
            METAD, SMALL_BYTES, 3 s, Never, Receiver;
        MEMBER_CAS "/v1/member/cas": CaReport => CaReply,
            METAD, SMALL_BYTES, 3 s, Never, Receiver;
    }

    // NAME path: callers, size limit;
    //
    // An agent's error is a `ChunkRejection`. The data path chooses the timeouts and the retries, because they depend on the link and
    // on the other copies.
    agent {
        /// Stores a chunk. The request body is the `ChunkHeader` as one framed message (`ullage_transport::frame`), then the stored
        /// bytes (`units::stored_bytes` of the header's plaintext length), and finally their 32-byte BLAKE3 digest. The response body
        /// is a stream of framed `HopReport`s, unless the chunk is rejected before any data is accepted.
        ///
        /// A gateway's vendor port also serves this route for vendors, and relays the chunk to the first vendor on the header's route.
        CHUNK_PUT "/v1/chunk/put": GATEWAY | VENDOR, SMALL_BYTES;
        /// Takes a `ReadRequest`, and returns the stored bytes of the requested frames. A failure after the first byte resets the stream.
        CHUNK_READ "/v1/chunk/read": GATEWAY, SMALL_BYTES;
        /// Like [`CHUNK_READ`], for the `ShardReadRequest` of a vendor that rebuilds a shard. A gateway's vendor port relays it too.
        SHARD_READ "/v1/shard/read": GATEWAY | VENDOR, SMALL_BYTES;
        /// `ProveRequest` → `ProveReply`. The agent reads the copies in full before it responds.
        CHUNK_PROVE "/v1/chunk/prove": GATEWAY, SMALL_BYTES;
        /// `DownloadConfirmation` → `EmptyMessage`.
        CONFIRM_DOWNLOADS "/v1/downloads/confirm": GATEWAY, SMALL_BYTES;
        /// `ListCopiesRequest` → `ListCopiesReply`.
        COPIES "/v1/copies": GATEWAY, SMALL_BYTES;
        /// `EmptyMessage` → `ProbeCookie`.
        PROBE_COOKIE "/v1/probe/cookie": GATEWAY, SMALL_BYTES;
    }
}
