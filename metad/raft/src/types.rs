//! The types that openraft is instantiated with, and their on-disk encoding.
//!
//! A log entry is a header of [`HEADER_BYTES`] followed by a payload. The header holds the layout version,
//! the kind, the term, the node, and the cumulative length of the log up to and including the entry, all
//! big-endian. The payload is a command's bytes as proposed, or a membership in postcard. With the cumulative
//! length, the number of bytes between two entries takes only two reads.

use super::respond::PermitResponder;
use bytes::Bytes;
use openraft::alias::{EntryOf, LogIdOf, StoredMembershipOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::impls::{BasicNode, leader_id_adv};
use openraft::vote::RaftLeaderId;
use openraft::{EntryPayload, Membership, RaftTypeConfig};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::io;
use ullage_model::codec;

/// Held by everything that keeps a database open. Nothing is ever sent on it.
pub(super) type OpenGuard = tokio::sync::mpsc::Sender<std::convert::Infallible>;

/// A proposed command. It is encoded once and never changed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug, derive_more::Display)]
#[debug("{self}")]
#[display("command of {} bytes", _0.len())]
pub struct CommandBytes(pub Bytes);

/// The encoded reply to a command. Empty for entries that are not commands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplyBytes(pub Bytes);

/// The openraft type configuration of this crate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig {}

impl RaftTypeConfig for TypeConfig {
    type D = CommandBytes;
    type R = ReplyBytes;
    type NodeId = u64;
    type Node = BasicNode;
    type Term = u64;
    type LeaderId = leader_id_adv::LeaderId<u64, u64>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership<u64, BasicNode>;
    type MembershipEdit = openraft::ChangeMembers<u64, BasicNode>;
    type Payload = EntryPayload<CommandBytes, Self::Membership>;
    type Entry = openraft::Entry<<Self::LeaderId as RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = super::runtime::Runtime;
    type Responder<T>
        = PermitResponder<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub type Entry = EntryOf<TypeConfig>;
pub type LogId = LogIdOf<TypeConfig>;
pub type Vote = VoteOf<TypeConfig>;
pub type StoredMembership = StoredMembershipOf<TypeConfig>;
pub type CommittedLeaderId = openraft::alias::CommittedLeaderIdOf<TypeConfig>;

/// Size of the header that precedes an entry's payload.
pub const HEADER_BYTES: usize = 26;
const LAYOUT: u8 = 1;
const BLANK: u8 = 0;
const COMMAND: u8 = 1;
const MEMBERSHIP: u8 = 2;

/// An entry in its stored form.
pub struct EncodedEntry {
    pub index: u64,
    pub header: [u8; HEADER_BYTES],
    pub payload: Bytes,
}

impl EncodedEntry {
    pub fn len(&self) -> u64 {
        (HEADER_BYTES + self.payload.len()) as u64
    }
}

/// Encodes `entry`. `before` is the cumulative length of the log up to and including the previous entry.
pub fn encode_entry(entry: &Entry, before: u64) -> io::Result<EncodedEntry> {
    let (kind, payload) = match &entry.payload {
        EntryPayload::Blank => (BLANK, Bytes::new()),
        EntryPayload::Normal(command) => (COMMAND, command.0.clone()),
        EntryPayload::Membership(membership) => (MEMBERSHIP, encode(membership)?),
    };
    let log_id = entry.log_id();
    let mut encoded = EncodedEntry {
        index: log_id.index,
        header: [0; HEADER_BYTES],
        payload,
    };
    let length = before + encoded.len();
    encoded.header[0] = LAYOUT;
    encoded.header[1] = kind;
    encoded.header[2..10].copy_from_slice(&log_id.leader_id.term.to_be_bytes());
    encoded.header[10..18].copy_from_slice(&log_id.leader_id.node_id.to_be_bytes());
    encoded.header[18..26].copy_from_slice(&length.to_be_bytes());
    Ok(encoded)
}

/// The fixed-size part of a stored entry.
pub struct EntryHeader {
    kind: u8,
    pub log_id: LogId,
    /// Cumulative length of the log up to and including this entry, in bytes.
    pub length: u64,
}

pub fn decode_header(index: u64, stored: &[u8]) -> io::Result<EntryHeader> {
    let damaged = |what: &str| io::Error::other(format!("log entry {index} is damaged: {what}"));
    let header = stored
        .first_chunk::<HEADER_BYTES>()
        .ok_or_else(|| damaged("it is too short"))?;
    if header[0] != LAYOUT {
        return Err(damaged("its layout version is unknown"));
    }
    let number = |at: usize| {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&header[at..at + 8]);
        u64::from_be_bytes(bytes)
    };
    Ok(EntryHeader {
        kind: header[1],
        log_id: log_id(number(2), number(10), index),
        length: number(18),
    })
}

pub fn decode_entry(index: u64, stored: &Bytes) -> io::Result<Entry> {
    let header = decode_header(index, stored)?;
    let payload = stored.slice(HEADER_BYTES..);
    let payload = match header.kind {
        BLANK => EntryPayload::Blank,
        COMMAND => EntryPayload::Normal(CommandBytes(payload)),
        MEMBERSHIP => EntryPayload::Membership(decode::<Membership<u64, BasicNode>>(&payload)?),
        kind => {
            return Err(io::Error::other(format!(
                "log entry {index} is damaged: unknown entry kind {kind}"
            )));
        }
    };
    Ok(Entry::new(header.log_id, payload))
}

pub fn log_id(term: u64, node_id: u64, index: u64) -> LogId {
    LogId {
        leader_id: CommittedLeaderId { term, node_id },
        index,
    }
}

/// Encodes one of Raft's markers or rows: the layout version, followed by postcard.
pub fn encode<T: Serialize>(value: &T) -> io::Result<Bytes> {
    postcard::serialize_with_flavor(value, vec![LAYOUT])
        .map(Bytes::from)
        .map_err(io::Error::other)
}

/// The inverse of [`encode`].
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    match bytes.split_first() {
        Some((&LAYOUT, rest)) => {
            postcard::from_bytes(rest).map_err(|error| io::Error::other(codec::explain(&error)))
        }
        _ => Err(io::Error::other(
            "a Raft marker in the log or state has an unknown layout version",
        )),
    }
}

/// Wraps any error in the type that openraft expects.
pub fn fatal(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    let error = error.into();
    // Raft keeps only the text, which must reveal a full disk.
    match error.source().map(ToString::to_string) {
        Some(cause) => io::Error::other(format!("{error}: {cause}")),
        None => io::Error::other(error),
    }
}
