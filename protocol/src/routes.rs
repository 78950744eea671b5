//! The paths of the calls between services. All calls are `POST` requests over HTTP/2 with mutual TLS. A
//! unary call has `codec` bytes in both bodies. A service error is returned with status 409 and the error's
//! `codec` bytes.

/// The header in which a metadata node passes on the identity URI of the caller whose call it forwards. It is
/// trusted only from metadata nodes. A forwarded call is never forwarded again.
pub const FORWARDED_FOR: &str = "x-ullage-forwarded-for";
/// Accompanies [`FORWARDED_FOR`] with the original caller's [`FORMAT_LEVEL`]. Releases before level 8 omit it.
pub const FORWARDED_LEVEL: &str = "x-ullage-forwarded-level";
/// The header with the caller's timeout in ms. The server stops working on the call by that time.
pub const DEADLINE_MS: &str = "x-ullage-deadline-ms";
/// The header, in every request and response, with the highest format level (`codec::FORMAT_LEVEL`) that the
/// sender supports. Its peer never sends it a newer layout. A missing header means level 1.
pub const FORMAT_LEVEL: &str = "x-ullage-format-level";
/// The header with the IDs of the S3 requests that a call serves, for logs only: 16 hexadecimal digits each, separated by
/// commas.
pub const REQUEST_ID: &str = "x-ullage-request-id";
/// The header with which a node's gateway names the metadata replica in its process, so that a clone's gateway can be rejected.
pub const LOCAL_REPLICA: &str = "x-ullage-local-replica";
/// The optional header of [`CHUNK_PUT`] with the chunk's [`crate::sequence::Sequence`].
pub const SEQUENCE: &str = "x-ullage-sequence";

/// Served by the metadata service for gateways: `OpenSessionRequest` → `OpenSessionReply`.
pub const SESSION_OPEN: &str = "/v1/session/open";
/// `RenewSessionRequest` → `RenewSessionReply`.
pub const SESSION_RENEW: &str = "/v1/session/renew";
/// `EndSessionRequest` → `EmptyMessage`.
pub const SESSION_END: &str = "/v1/session/end";
/// `AllocateRequest` → `ProvisionalFat`.
pub const ALLOCATE: &str = "/v1/allocate";
/// `AllocateReservedRequest` → `ProvisionalFat`.
pub const ALLOCATE_RESERVED: &str = "/v1/allocate-reserved";
/// `ReserveRequest` → `SubmitReply`.
pub const RESERVE: &str = "/v1/reserve";
/// `SubmitRequest` → `SubmitReply`.
pub const SUBMIT: &str = "/v1/submit";
/// `SubmitManyRequest` → `SubmitManyReply`.
pub const SUBMIT_MANY: &str = "/v1/submit-many";
/// `ResolveRequest` → `SubmitReply`.
pub const RESOLVE: &str = "/v1/resolve";
/// `Query` → `QueryReply`.
pub const QUERY: &str = "/v1/query";
/// `QueryManyRequest` → `QueryManyReply`.
pub const QUERY_MANY: &str = "/v1/query-many";
/// `ReportDamagedRequest` → `EmptyMessage`.
pub const REPORT_DAMAGED: &str = "/v1/damaged";
/// `Command` → `Reply`.
pub const OPERATE: &str = "/v1/operate";
/// `EmptyMessage` → `StatusReply`.
pub const STATUS: &str = "/v1/status";
/// `MembersRequest` → `MembersReply`.
pub const MEMBERS: &str = "/v1/members";
/// `InviteRequest` → `InviteReply`.
pub const INVITE: &str = "/v1/invite";
/// `EmptyMessage` → `RepairStatusReply`. Served by the leader.
pub const REPAIR_STATUS: &str = "/v1/upkeep";
/// `RotationRequest` → `RotationStatus`.
pub const CA_ROTATION: &str = "/v1/ca/rotation";
/// `CaReport` → `CaReply`. Vendors call it too.
pub const CA_REPORT: &str = "/v1/ca/report";
/// `RecoveryRequest` → `RecoveryResponse`.
pub const RECOVERY_PAGE: &str = "/v1/recovery-page";
/// `ScrubRequest` → `ScrubResponse`.
pub const SCRUB: &str = "/v1/scrub";
/// `ReachabilityReport` → `EmptyMessage`.
pub const REACHABILITY: &str = "/v1/reachability";
/// `MachineReport` → `EmptyMessage`.
pub const MACHINE_REPORT: &str = "/v1/machine";
/// `EmptyMessage` → `OlderServices`.
pub const OLDER_SERVICES: &str = "/v1/older-services";
/// `EmptyMessage` → `DiskList`.
pub const LIST_DISKS: &str = "/v1/disks";
/// `TraceReport` → `OpenTraces`.
pub const TRACE_REPORT: &str = "/v1/trace/report";
/// `TraceRequest` → `TraceResponse`.
pub const TRACE_READ: &str = "/v1/trace/read";
/// `AddressCheckReport` → `AddressCheckOrders`.
pub const ADDRESS_CHECKS: &str = "/v1/address-checks";
/// `EmptyMessage` → a streamed backup of the metadata, in the format described in docs/internals/formats.md.
pub const BACKUP: &str = "/v1/backup";
/// `BackupLogRequest` → a streamed log segment, or an empty body if the node does not have the requested entries.
pub const BACKUP_LOG: &str = "/v1/backup/log";

/// Served by the metadata service for any client: `EnrolRequest` → `EnrolReply`. The request carries its own
/// credentials.
pub const ENROL: &str = "/v1/enrol";
/// Served by the metadata service for any client: `JoinRequest` → `JoinReply`. The request carries its own
/// credentials.
pub const JOIN: &str = "/v1/join";
/// Served for any client by a node that is restoring from vendors: `VendorCertificates` → `VendorCertificates`. The request
/// carries its own credentials.
pub const EXTEND_CERTIFICATE: &str = "/v1/extend-certificate";
/// Served by the metadata service for vendors: `Registration` → `RegisterReply`.
pub const REGISTER: &str = "/v1/vendor/register";
/// `Heartbeat` → `HeartbeatReply`.
pub const HEARTBEAT: &str = "/v1/vendor/heartbeat";
/// `CopyVerdictRequest` → `CopyVerdictReply`.
pub const EVALUATE_COPIES: &str = "/v1/vendor/judge";
/// `CompareRequest` → `CompareReply`.
pub const COMPARE: &str = "/v1/vendor/compare";
/// `OfferRequest` → `OfferReply`.
pub const OFFER: &str = "/v1/vendor/offer";
/// `BackupPoll` → `BackupPollReply`. It is never forwarded, and a node that is restoring serves it too.
pub const BACKUP_POLL: &str = "/v1/vendor/backup";
/// `EmptyMessage` → `OwnStatus`.
pub const OWN_STATUS: &str = "/v1/vendor/status";
/// `EarningsRequest` → `EarningsPage`.
pub const OWN_EARNINGS: &str = "/v1/vendor/earnings";
/// `DepartureRequest` → `OwnStatus`.
pub const DEPARTURE: &str = "/v1/vendor/departure";
/// `EmptyMessage` → `ObservedAddress`.
pub const OBSERVED_ADDRESS: &str = "/v1/vendor/observed-address";
/// `AddressCheck` → `AddressCheckResult`.
pub const CHECK_ADDRESSES: &str = "/v1/vendor/check-addresses";

/// Served by a vendor agent for gateways and vendors: stores a chunk. The request body is the `ChunkHeader`
/// as one framed message (`ullage_transport::frame`), then the stored bytes (`units::stored_bytes` of the
/// header's plaintext length), and finally their 32-byte BLAKE3 digest. The response body is a stream of
/// framed `HopReport`s. A rejection before any data is accepted is returned with status 409 and a
/// `ChunkRejection`.
///
/// A gateway's vendor port also serves this route for vendors, and relays the chunk to the first vendor on
/// the header's route.
pub const CHUNK_PUT: &str = "/v1/chunk/put";
/// Served by a vendor agent for gateways. The request body is a `ReadRequest`, and the response body is the
/// stored bytes of the requested frames. A rejection is returned with status 409 and a `ChunkRejection`. A
/// later failure resets the stream.
pub const CHUNK_READ: &str = "/v1/chunk/read";
/// Served by a vendor agent for vendors that rebuild a shard. The request body is a `ShardReadRequest`, and
/// the response is as for [`CHUNK_READ`]. A gateway's vendor port also serves this route, and relays the
/// request to its source.
pub const SHARD_READ: &str = "/v1/shard/read";
/// Served by a vendor agent for gateways: `ProveRequest` → `ProveReply`. The agent reads the copies in full
/// before it responds.
pub const CHUNK_PROVE: &str = "/v1/chunk/prove";
/// Served by a vendor agent for gateways: `DownloadConfirmation` → `EmptyMessage`. Releases before level 8 return 404.
pub const CONFIRM_DOWNLOADS: &str = "/v1/downloads/confirm";
/// Served by a vendor agent for gateways: `ListCopiesRequest` → `ListCopiesReply`.
pub const COPIES: &str = "/v1/copies";
/// Served by a vendor agent for gateways: `EmptyMessage` → `ProbeCookie`.
pub const PROBE_COOKIE: &str = "/v1/probe/cookie";
