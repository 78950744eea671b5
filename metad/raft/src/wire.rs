//! The messages that members of a group exchange, and their routes. Every message names the cluster, group,
//! sender and recipient, and is rejected unless all four match. The routes are not in [`ullage_protocol::calls`], because
//! their messages contain openraft's types, and that crate must not depend on openraft.
//!
//! Entries are sent in their on-disk encoding. An append request is a `u32` length and a request header of
//! that length, followed for each entry by a `u32` length and the entry's header and payload as in the log.
//! All numbers are big-endian.
//!
//! Other releases read these bytes during an upgrade. `golden.rs` pins the encoding of each openraft type among them.

use super::digest::Digest;
use super::rounds::ReadIndexError;
use super::types::{
    Entry, HEADER_BYTES, LogId, TypeConfig, Vote, decode, decode_entry, encode, encode_entry,
};
use bytes::{BufMut, Bytes, BytesMut};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteResponse,
};
use serde::{Deserialize, Serialize};
use std::io;
use ullage_model::codec::versioned;
use ullage_model::fat::lineage::HistoryPosition;
use ullage_model::limits::COMMAND_BYTES_MAX;
use ullage_protocol::route_table;

/// Maximum size of a message without entries.
const SMALL_BYTES_MAX: usize = 64 * 1024;
/// Maximum size of an append request: one batch from the log reader plus one more entry.
pub(super) const APPEND_BYTES_MAX: usize = 4 * 1024 * 1024 + 2 * COMMAND_BYTES_MAX;
/// Maximum size of a snapshot offer.
pub(super) const OFFER_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Maximum size of a response within a stream.
pub(super) const RESPONSE_BYTES_MAX: usize = OFFER_BYTES_MAX;

route_table! {
    /// The routes between members.
    ROUTES = pub(super) rows {
        // NAME path: callers, size limit;

        /// `Addressed<VoteRequest>` → `PeerResponse<VoteResponse>`.
        VOTE "/v1/raft/vote": METAD, SMALL_BYTES_MAX;
        /// Like [`VOTE`], but only checks whether the vote would be granted.
        PRE_VOTE "/v1/raft/pre-vote": METAD, SMALL_BYTES_MAX;
        /// `Addressed<AppendBytes>` → `PeerResponse<StreamAppendResult>`: heartbeats, one at a time.
        HEARTBEAT "/v1/raft/heartbeat": METAD, APPEND_BYTES_MAX;
        /// Like [`HEARTBEAT`], but confirms the leadership for a read without waiting for a sync; see [`super::quorum`].
        CONFIRM "/v1/raft/confirm": METAD, SMALL_BYTES_MAX;
        /// A stream of append requests; see [`StreamHead`] and [`AppendStreamResult`].
        APPEND "/v1/raft/append": METAD, 0;
        /// A snapshot transfer; see [`SnapshotOffer`] and [`SnapshotReceiverMessage`].
        SNAPSHOT "/v1/raft/snapshot": METAD, 0;
        /// `Addressed<TransferLeaderRequest>` → `PeerResponse<TransferLeaderResponse>`.
        TRANSFER "/v1/raft/transfer": METAD, SMALL_BYTES_MAX;
        /// `IdentifyRequest` → `PeerInfo`. The request does not name its recipient.
        IDENTIFY "/v1/raft/who": METAD, SMALL_BYTES_MAX;
        /// `Addressed<JoinAnnouncement>` → `PeerResponse<()>`: a node announces its address, and the leader adds it
        /// as a learner or updates the address.
        JOIN "/v1/raft/join": METAD, SMALL_BYTES_MAX;
        /// `Addressed<ReadIndexRequest>` → `PeerResponse<u64>`: the index that must be applied before a read that
        /// starts now is served.
        READ_INDEX "/v1/raft/read-index": METAD, SMALL_BYTES_MAX;
        /// `Addressed<DigestsRequest>` → `PeerResponse<Vec<(u64, Digest)>>`.
        DIGESTS "/v1/raft/digests": METAD, SMALL_BYTES_MAX;
        /// `Addressed<DigestMismatch>` → `PeerResponse<()>`: the leader notifies a replica that its digest differs
        /// from the majority's.
        DIGEST_MISMATCH "/v1/raft/odd": METAD, SMALL_BYTES_MAX;
        /// `Addressed<CommittedRequest>` → `PeerResponse<Committed>`; see [`super::divergence`].
        COMMITTED "/v1/raft/committed": METAD, SMALL_BYTES_MAX;
        /// `Addressed<ConditionRequest>` → `PeerResponse<Condition>`; see [`super::condition`].
        CONDITION "/v1/raft/condition": METAD, SMALL_BYTES_MAX;
    }
}

/// Identifies a message's sender and recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PeerHeader {
    pub(super) cluster: u128,
    pub(super) group: u64,
    pub(super) from: u64,
    pub(super) to: u64,
}

/// A message with its header.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Addressed<T> {
    pub(super) head: PeerHeader,
    pub(super) body: T,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PeerResponse<T>(pub(super) T);

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct VoteRequest {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// Whether the leader of the preceding term requested this election, so that voters need not wait for its lease.
    is_transfer: bool,
}

impl From<openraft::raft::VoteRequest<TypeConfig>> for VoteRequest {
    fn from(request: openraft::raft::VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote,
            last_log_id: request.last_log_id,
            is_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl VoteRequest {
    /// Converts the request for a voter whose vote is `own`. openraft needs the leader that requested a transfer, which
    /// is inferred from the term. A wrong inference can only cost an election, because no read relies on a lease.
    pub(super) fn for_voter(self, own: Vote) -> openraft::raft::VoteRequest<TypeConfig> {
        let is_next_term = own.leader_id.term.checked_add(1) == Some(self.vote.leader_id.term);
        openraft::raft::VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: (self.is_transfer && is_next_term).then_some(own),
        }
    }
}

/// Why a member rejected or failed a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PeerError {
    #[error("this node belongs to cluster {0:032x}")]
    OtherCluster(u128),
    #[error("this node serves group {0}")]
    OtherGroup(u64),
    #[error("this is node {0:016x}")]
    OtherNode(u64),
    /// The authenticated sender differs from the one in the header.
    #[error("the sender's certificate does not match the node id in the message")]
    OtherSender,
    /// A read or a membership change was rejected.
    #[error("{0}")]
    Refused(ReadIndexError),
    #[error("{0}")]
    Failed(String),
}

/// Identifies the node that listens at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct IdentifyRequest {
    /// The group of the requesting node.
    pub(super) group: u64,
}

impl PeerInfo {
    /// A preview looks like a node that has lost its metadata, so that no peer joins it or founds a new cluster with it.
    pub(super) fn of_preview(node: u64, group: u64, start: crate::config::PreviewStart) -> Self {
        Self {
            node,
            cluster: ullage_metad_store::NO_CLUSTER,
            group,
            initialised: false,
            leader: None,
            members: Vec::new(),
            origin: LOST_ORIGIN,
            founded: match start.hides_metadata {
                true => PREVIEW_OVER_METADATA,
                false => PREVIEW,
            },
        }
    }

    /// Whether the node was started for the preview of a restore.
    pub fn is_preview(&self) -> bool {
        self.origin == LOST_ORIGIN && matches!(self.founded, PREVIEW | PREVIEW_OVER_METADATA)
    }

    /// See [`crate::config::PreviewStart::hides_metadata`].
    pub fn hides_metadata(&self) -> bool {
        self.is_preview() && self.founded == PREVIEW_OVER_METADATA
    }
}

/// The values of [`PeerInfo::founded`] for a preview. Release 0.4.0 reads that message, so it cannot get another field.
const PREVIEW: u64 = u64::MAX;
const PREVIEW_OVER_METADATA: u64 = u64::MAX - 1;

/// The origin of a node that has lost its metadata, and with it the cluster's id.
pub(super) const LOST_ORIGIN: u128 = u128::MAX;

/// A node's description of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerInfo {
    pub node: u64,
    /// 0 until a cluster has adopted the node.
    pub cluster: u128,
    pub group: u64,
    /// Whether it has a vote, a log or a state. An empty node has none of them.
    pub initialised: bool,
    /// The id and address of the leader, if it knows one.
    pub leader: Option<(u64, String)>,
    /// The ids and addresses of the members that it knows.
    pub members: Vec<(u64, String)>,
    /// The cluster's permanent id, or 0 if unknown. It equals `cluster` until the first restore or recovery.
    /// An empty node reports [`LOST_ORIGIN`] if its machine holds other data of a cluster.
    pub origin: u128,
    /// When the cluster was last restored or recovered; see `ids::ClusterIncarnation`.
    pub founded: u64,
}

/// Announces the sender's address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JoinAnnouncement {
    pub(super) address: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReadIndexRequest {
    /// The requester's timeout, in milliseconds.
    pub(super) timeout_ms: u64,
}

/// Requests the digests that a replica has retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DigestsRequest;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CommittedRequest {
    /// The address that the leader advertises, which distinguishes it from its clones.
    pub(super) address: String,
    /// The IDs and addresses of the members that have accepted this leader's log. If it is a clone, they belong to its cluster.
    pub(super) followers: Vec<(u64, String)>,
}

/// What a member knows to be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Committed {
    pub(super) vote: Vote,
    /// Its last committed entry.
    pub(super) entry: Option<LogId>,
    /// The hash of that entry's payload, unless it is purged.
    pub(super) content: Option<[u8; 32]>,
    /// Its last applied entry.
    pub(super) position: Option<HistoryPosition>,
    /// Whether another process with the leader's ID runs at the address that the member has on record, or the leader is a
    /// known clone.
    pub(super) is_leader_cloned: bool,
}

/// The majority has `digest` at `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DigestMismatch {
    pub(super) index: u64,
    pub(super) digest: Digest,
}

/// An [`AppendEntriesRequest`] in the layout that the module comment describes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct AppendBytes(pub(super) Bytes);

/// The first message of a stream.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct StreamHead(pub(super) PeerHeader);

/// The response to one request in an append stream. Responses are in request order, and an error ends the
/// stream.
pub(super) type AppendStreamResult = Result<StreamAppendResult<TypeConfig>, PeerError>;

/// One file of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileOffer {
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) blake3: [u8; 32],
}

/// The first message of a snapshot transfer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SnapshotOffer {
    pub(super) head: PeerHeader,
    pub(super) vote: Vote,
    pub(super) meta: super::snapshot::SnapshotMeta,
    pub(super) files: Vec<FileOffer>,
}

/// The receiver's responses to a [`SnapshotOffer`], in this order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum SnapshotReceiverMessage {
    /// The missing data, as (position of the file in the offer, offset to start from). The sender must send
    /// it in this order.
    Wanted(Vec<(u32, u64)>),
    /// A keepalive, sent about once a second.
    Alive,
    /// The snapshot was installed, or rejected because of the higher vote in the response.
    Done(SnapshotResponse<TypeConfig>),
    /// The snapshot could not be received or installed.
    Failed(PeerError),
}

versioned!(
    PeerInfo = 2 as "who listens", Addressed<VoteRequest> as "a vote request",
    PeerResponse<VoteResponse<TypeConfig>> as "a vote",
    Addressed<AppendBytes> as "a heartbeat",
    PeerResponse<StreamAppendResult<TypeConfig>> as "a heartbeat's answer",
    Addressed<TransferLeaderRequest<TypeConfig>> as "a transfer of leadership",
    PeerResponse<TransferLeaderResponse<TypeConfig>> as "a transfer's answer",
    IdentifyRequest as "a question who listens",
    Addressed<JoinAnnouncement> as "a request to join",
    Addressed<ReadIndexRequest> as "a request for a read index",
    PeerResponse<u64> as "a read index",
    Addressed<DigestsRequest> as "a request for digests",
    PeerResponse<Vec<(u64,
    Digest)>> as "digests",
    Addressed<DigestMismatch> as "a judgement on a digest",
    Addressed<CommittedRequest> as "a request for the committed position",
    PeerResponse<Committed> as "a committed position",
    PeerResponse<()> as "an acknowledgement",
    PeerError as "a member's refusal",
);

#[derive(Serialize, Deserialize)]
struct AppendHead {
    vote: Vote,
    prev_log_id: Option<LogId>,
    leader_commit: Option<LogId>,
    entries: u32,
}

/// Encodes an append request for the wire.
pub(super) fn encode_append(request: &AppendEntriesRequest<TypeConfig>) -> io::Result<Bytes> {
    let head = encode(&AppendHead {
        vote: request.vote,
        prev_log_id: request.prev_log_id,
        leader_commit: request.leader_commit,
        entries: length(request.entries.len())?,
    })?;
    let encoded: Vec<_> = request
        .entries
        .iter()
        .map(|entry| encode_entry(entry, 0))
        .collect::<io::Result<_>>()?;
    let entries: u64 = encoded.iter().map(|entry| 4 + entry.len()).sum();
    let total = 4 + head.len() + usize::try_from(entries).map_err(io::Error::other)?;
    let mut bytes = BytesMut::with_capacity(total);
    bytes.put_u32(length(head.len())?);
    bytes.put_slice(&head);
    for entry in &encoded {
        bytes.put_u32(length(HEADER_BYTES + entry.payload.len())?);
        bytes.put_slice(&entry.header);
        bytes.put_slice(&entry.payload);
    }
    Ok(bytes.freeze())
}

fn length(length: usize) -> io::Result<u32> {
    u32::try_from(length).map_err(io::Error::other)
}

/// The inverse of [`encode_append`].
pub(super) fn decode_append(mut bytes: Bytes) -> io::Result<AppendEntriesRequest<TypeConfig>> {
    let head: AppendHead = decode(&part(&mut bytes)?)?;
    let mut next = head
        .prev_log_id
        .map_or(0, |log_id| log_id.index.saturating_add(1));
    let mut entries: Vec<Entry> = Vec::new();
    for _ in 0..head.entries {
        entries.push(decode_entry(next, &part(&mut bytes)?)?);
        next = next.saturating_add(1);
    }
    if !bytes.is_empty() {
        return Err(io::Error::other(
            "the append request has trailing bytes after its entries",
        ));
    }
    Ok(AppendEntriesRequest {
        vote: head.vote,
        prev_log_id: head.prev_log_id,
        leader_commit: head.leader_commit,
        entries,
    })
}

fn part(bytes: &mut Bytes) -> io::Result<Bytes> {
    let short = || io::Error::other("the append request is truncated");
    let (length, _) = bytes.split_first_chunk::<4>().ok_or_else(short)?;
    let length = u32::from_be_bytes(*length) as usize;
    if bytes.len() - 4 < length {
        return Err(short());
    }
    drop(bytes.split_to(4));
    Ok(bytes.split_to(length))
}

#[cfg(test)]
mod tests {
    use super::super::types::{CommandBytes, log_id};
    use super::{decode_append, encode_append};
    use bytes::Bytes;
    use openraft::EntryPayload;
    use openraft::entry::RaftEntry;
    use openraft::raft::AppendEntriesRequest;

    #[test]
    fn transfer_overrides_only_the_lease_of_the_preceding_term() {
        for (is_transfer, term, overrides) in [(true, 3, true), (true, 4, false), (false, 3, false)] {
            let request = super::VoteRequest {
                vote: super::Vote::new(4, 9),
                last_log_id: None,
                is_transfer,
            };
            let own = super::Vote::new_committed(term, 7);
            assert_eq!(
                request.for_voter(own).leadership_transfer_from,
                overrides.then_some(own)
            );
        }
    }

    #[test]
    fn append_request_round_trips_and_rejects_wrong_length() {
        let entry = |index, payload| super::Entry::new(log_id(3, 7, index), payload);
        let request = AppendEntriesRequest {
            vote: super::Vote::new_committed(3, 7),
            prev_log_id: Some(log_id(2, 7, 10)),
            leader_commit: Some(log_id(2, 7, 9)),
            entries: vec![
                entry(11, EntryPayload::Blank),
                entry(12, EntryPayload::Normal(CommandBytes(Bytes::from("a command")))),
                entry(13, EntryPayload::Normal(CommandBytes(Bytes::new()))),
            ],
        };
        let sent = encode_append(&request).unwrap();
        let got = decode_append(sent.clone()).unwrap();
        assert_eq!(got.vote, request.vote);
        assert_eq!(got.prev_log_id, request.prev_log_id);
        assert_eq!(got.leader_commit, request.leader_commit);
        assert_eq!(got.entries, request.entries);
        for cut in 0..sent.len() {
            assert!(decode_append(sent.slice(..cut)).is_err(), "truncated at {cut}");
        }
        let longer = Bytes::from([&sent[..], &[0]].concat());
        assert!(decode_append(longer).is_err());
    }
}
