//! Golden tests for the vendor's on-disk formats: segment records and index rows. Each sample must encode to
//! the bytes in `tests/golden/`, and those bytes must decode to the sample for as long as any disk may hold
//! them, so no file there is ever changed or deleted.
//!
//! `ULLAGE_WRITE_GOLDEN=1` writes the missing files, and only those.

use super::rows::{ClosedRow, PieceRow, PositionRow, SegmentRow, TombstoneRow};
use crate::storage::device::record::{
    ClosedState, HEADER_BYTES, Header, PieceHeader, Record, RecordBody, Tombstone, finish, frame_crc,
    parse_control, verify_payload,
};
use crate::storage::device::scan::{ScannedBody, ScannedRecord};
use crate::storage::device::summary::{Summary, trailer_start};
use bytes::Bytes;
use std::fmt::Debug;
use std::path::Path;
use ullage_model::codec::{Versioned, decode, encode};
use ullage_model::ids::{ChunkId, CopyId, DeviceId, Digest, Epoch, LeaseId, SessionId};

/// Asserts that the golden file of `sample` contains `encoded`.
fn check(sample: &str, encoded: &[u8]) {
    let path = Path::new("tests/golden").join(format!("{sample}.hex"));
    let hex: String = encoded.iter().map(|byte| format!("{byte:02x}")).collect();
    if !path.exists() && std::env::var_os("ULLAGE_WRITE_GOLDEN").is_some() {
        std::fs::write(&path, format!("{hex}\n")).unwrap();
    }
    let golden = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{sample}: {error}"));
    assert_eq!(hex, golden.trim_end(), "{sample}: the layout has changed");
}

fn check_row<T: Versioned + PartialEq + Debug>(sample: &str, row: &T) {
    let encoded = encode(row);
    check(sample, &encoded);
    assert_eq!(decode::<T>(&encoded).as_ref(), Ok(row), "{sample}");
}

const COPY: CopyId = CopyId {
    chunk: ChunkId {
        lease: LeaseId((1 << 48) + 300),
        counter: 5,
    },
    lease: LeaseId((2 << 48) + 70_000),
};
const KILLED: (DeviceId, u64) = (DeviceId(1), 300);

fn piece() -> PieceHeader {
    PieceHeader {
        copy: COPY,
        piece: 1,
        pieces: 2,
        first_frame: 1,
        frames: 1,
        plaintext_bytes: 32 * 1024 + 3,
        digest: Digest([7; 32]),
        session: SessionId(9),
    }
}

fn closed() -> ClosedState {
    ClosedState {
        mark: LeaseId(300),
        open: vec![LeaseId(4), LeaseId(299)],
        closed: vec![LeaseId(301)],
    }
}

/// Checks a complete record, and returns its payload.
fn check_record(sample: &str, body: RecordBody) -> Bytes {
    let record = Record {
        epoch: Epoch(2),
        body,
    };
    let payload = Bytes::from(record.payload().concat());
    let header = record.header(300, u32::try_from(payload.len()).unwrap());
    check(sample, &[&header[..], &payload].concat());
    let read = Header::parse(&header).unwrap();
    assert_eq!((read.segment, read.epoch), (300, record.epoch));
    assert_eq!(read.record_bytes(), (HEADER_BYTES + payload.len()) as u64);
    if let RecordBody::Piece(piece, _) = record.body {
        assert_eq!(read.piece, piece);
    }
    payload
}

#[test]
fn segment_records_match_golden_files() {
    let piece = piece();
    // The three bytes of plaintext that do not fit into the first frame, and their tag.
    let frame = [8; 3 + 16];
    let mut crc = frame_crc(COPY, piece.first_frame);
    crc.update(&frame);
    let payload = [&frame[..], &finish(&crc).to_le_bytes()].concat();
    let payload = check_record("record-1-piece", RecordBody::Piece(piece, vec![payload.into()]));
    assert!(verify_payload(&piece, &payload));

    let tombstones = vec![Tombstone {
        copy: COPY,
        killed: vec![KILLED],
    }];
    let payload = check_record("record-1-erased", RecordBody::Deleted(tombstones.clone()));
    assert_eq!(parse_control(&payload), Some(tombstones));
    let payload = check_record("record-1-kept", RecordBody::Kept(vec![COPY]));
    assert_eq!(parse_control(&payload), Some(vec![COPY]));
    let payload = check_record("record-1-closed", RecordBody::Closed(closed()));
    assert_eq!(parse_control(&payload), Some(closed()));
}

#[test]
fn index_rows_match_golden_files() {
    let header = piece();
    let piece = PieceRow {
        device: DeviceId(2),
        segment: 300,
        offset: 1 << 25,
        bytes: 135,
        piece: header.piece,
        pieces: header.pieces,
        frames: header.frames,
        plaintext_bytes: header.plaintext_bytes,
        digest: header.digest,
        session: header.session,
        stale: vec![KILLED],
    };
    check_row("PieceRow-1", &piece);
    let tombstone = TombstoneRow {
        segment: 300,
        offset: 4096,
        killed: vec![KILLED],
    };
    check_row("ErasedRow-1", &tombstone);
    let position = PositionRow {
        segment: 300,
        offset: 1 << 26,
    };
    check_row("PositionRow-1", &position);
    let segment = SegmentRow {
        live: 1 << 25,
        control: 300,
    };
    check_row("SegmentRow-1", &segment);
    let closed = ClosedRow {
        segment: 300,
        offset: 4096,
        state: closed(),
    };
    check_row("ClosedRow-1", &closed);
}

#[test]
fn summary_matches_golden_file() {
    let tombstone = Tombstone {
        copy: COPY,
        killed: vec![KILLED],
    };
    let bodies = [
        ScannedBody::Piece(piece()),
        ScannedBody::Deleted(vec![tombstone]),
        ScannedBody::Kept(vec![COPY]),
        ScannedBody::Closed(closed()),
    ];
    let record =
        |(index, body): (u64, ScannedBody)| ScannedRecord::after(300, index * 136, 135, body).unwrap();
    let summary = Summary::Records((0..).zip(bodies).map(record).collect());
    let trailer = summary.encode(300, 4096).unwrap();
    check("summary-1", &trailer);
    assert_eq!(trailer_start(4096 + trailer.len() as u64), Some(4096));
    assert!(
        (0..1 << 16)
            .step_by(8)
            .all(|length| trailer_start(length).is_none())
    );
    assert_eq!(Summary::decode(&trailer, 301, 4096), None);
    assert_eq!(Summary::decode(&trailer, 300, 8192), None);
    assert_eq!(Summary::decode(&trailer, 300, 4096), Some(summary));
}
