//! Golden tests for the bytes that Raft itself writes: log entries, log markers, and the rows stored
//! alongside the state. Most of these encodings come from openraft, whose next release could change them.
//! Each sample must encode to the bytes in `tests/golden/`, and those bytes must decode to the sample for as
//! long as any disk may hold them, so the files there are never changed or deleted.
//!
//! `ULLAGE_WRITE_GOLDEN=1` writes only the files that are missing.

use super::log_store::PurgeMark;
use super::state_machine::Position;
use super::types::{
    CommandBytes, Entry, StoredMembership, Vote, decode, decode_entry, decode_header, encode, encode_entry,
    log_id,
};
use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::impls::BasicNode;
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
