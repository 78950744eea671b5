//! Golden tests for the bytes that Raft itself writes: log entries, log markers, the rows stored alongside the state, and
//! messages. Most of these encodings come from openraft, whose next release could change them.
//! Each sample must encode to the bytes in `tests/golden/`, and those bytes must decode to the sample for as
//! long as a disk may hold or a peer may send them, so the files there are never changed or deleted.
//!
//! `ULLAGE_WRITE_GOLDEN=1` writes only the files that are missing.

use super::log_store::PurgeMark;
use super::snapshot::SnapshotMeta;
use super::state_machine::Position;
use super::types::{
    CommandBytes, Entry, StoredMembership, TypeConfig, Vote, decode, decode_entry, decode_header, encode,
    encode_entry, log_id,
};
use super::wire::{
    self, Addressed, AppendStreamResult, PeerHeader, PeerResponse, SnapshotOffer, SnapshotReceiverMessage,
};
use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::impls::BasicNode;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendError, TransferLeaderError, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, Membership};
use serde::{Serialize, de::DeserializeOwned};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::path::Path;

/// Asserts that the sample's golden file contains these bytes.
fn check(sample: &str, encoded: &[u8]) {
    let path = Path::new("tests/golden").join(format!("{sample}.hex"));
    let hex: String = encoded.iter().map(|byte| format!("{byte:02x}")).collect();
    if !path.exists() && std::env::var_os("ULLAGE_WRITE_GOLDEN").is_some() {
        std::fs::write(&path, format!("{hex}\n")).unwrap();
    }
    let golden = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{sample}: {error}"));
    assert_eq!(hex, golden.trim_end(), "{sample}: the layout has changed");
}

fn check_row<T: Serialize + DeserializeOwned + PartialEq + Debug>(sample: &str, row: &T) {
    let encoded = encode(row).unwrap();
    check(sample, &encoded);
    assert_eq!(&decode::<T>(&encoded).unwrap(), row, "{sample}");
}

fn check_message<T: Serialize + DeserializeOwned>(sample: &str, message: &T) {
    let encoded = encode(message).unwrap();
    check(sample, &encoded);
    check(sample, &encode(&decode::<T>(&encoded).unwrap()).unwrap());
}

const HEAD: PeerHeader = PeerHeader {
    cluster: 1 << 100,
    group: 1,
    from: 300,
    to: 2,
};

/// Returns a joint configuration with two voter sets and one learner.
fn membership() -> Membership<u64, BasicNode> {
    let voters = vec![BTreeSet::from([1, 300]), BTreeSet::from([300])];
    let nodes = [1, 300, 1 << 50].map(|node| (node, BasicNode::new(format!("metad-{node}:9310"))));
    Membership::new(voters, BTreeMap::from(nodes)).unwrap()
}

#[test]
fn log_entries_match_golden_files() {
    let payloads = [
        ("entry-1-blank", EntryPayload::Blank),
        (
            "entry-1-command",
            EntryPayload::Normal(CommandBytes(Bytes::from_static(b"command"))),
        ),
        ("entry-1-membership", EntryPayload::Membership(membership())),
    ];
    for (sample, payload) in payloads {
        let entry = Entry::new(log_id(3, 1 << 50, 300), payload);
        let encoded = encode_entry(&entry, 70_000).unwrap();
        let stored = Bytes::from([&encoded.header[..], &encoded.payload].concat());
        check(sample, &stored);
        assert_eq!(decode_entry(300, &stored).unwrap(), entry, "{sample}");
        let header = decode_header(300, &stored).unwrap();
        assert_eq!(header.length, 70_000 + encoded.len(), "{sample}");
    }
}

#[test]
fn log_markers_and_state_rows_match_golden_files() {
    let at = log_id(3, 1 << 50, 300);
    check_row("vote-1-asked", &Vote::new(4, 300));
    check_row("vote-1-leads", &Vote::new_committed(4, 300));
    check_row("committed-1-none", &None::<super::types::LogId>);
    check_row("committed-1-some", &Some(at));
    let mark = PurgeMark {
        log_id: at,
        length: 70_000,
    };
    check_row("purged-1", &mark);
    let position = Position {
        log_id: at,
        digest: [7; 32],
    };
    check_row("applied-1", &position);
    check_row("membership-1", &StoredMembership::new(Some(at), membership()));
}

#[test]
fn election_messages_match_golden_files() {
    let (leader, vote) = (Vote::new_committed(3, 1 << 50), Vote::new(4, 300));
    let last_log_id = Some(log_id(3, 1 << 50, 300));
    let requests = [None, Some(leader)].map(|leadership_transfer_from| Addressed {
        head: HEAD,
        body: wire::VoteRequest::from(VoteRequest {
            vote,
            last_log_id,
            leadership_transfer_from,
        }),
    });
    check_message("vote-requests-1", &requests);
    let response = VoteResponse::<TypeConfig>::new(vote, last_log_id, true);
    check_message("vote-response-1", &PeerResponse(response));
    let body = TransferLeaderRequest::<TypeConfig>::new(leader, 300, last_log_id);
    check_message("transfer-request-1", &Addressed { head: HEAD, body });
    let responses = [
        Ok(()),
        Err(TransferLeaderError::<TypeConfig>::VoteChanged {
            expected: leader,
            actual: vote,
        }),
        Err(TransferLeaderError::LogNotFlushed {
            expected: last_log_id,
            actual: None,
        }),
    ];
    check_message("transfer-responses-1", &responses.map(PeerResponse));
}

#[test]
fn replication_messages_match_golden_files() {
    let (vote, at) = (Vote::new_committed(4, 300), log_id(3, 1 << 50, 300));
    let request = AppendEntriesRequest {
        vote,
        prev_log_id: Some(at),
        leader_commit: None,
        entries: vec![Entry::new(log_id(4, 300, 301), EntryPayload::Blank)],
    };
    check("append-request-1", &wire::encode_append(&request).unwrap());
    let responses = [
        Ok(Some(at)),
        Err(StreamAppendError::Conflict(at)),
        Err(StreamAppendError::HigherVote(vote)),
    ];
    check_message("append-responses-1", &responses.map(AppendStreamResult::Ok));
    let meta = SnapshotMeta {
        last_log_id: Some(at),
        last_membership: StoredMembership::new(Some(at), membership()),
    };
    check_message(
        "snapshot-offer-1",
        &SnapshotOffer {
            head: HEAD,
            vote,
            meta,
            files: Vec::new(),
        },
    );
    check_message(
        "snapshot-done-1",
        &SnapshotReceiverMessage::Done(SnapshotResponse::new(vote)),
    );
}
