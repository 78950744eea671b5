//! Tests of a directory device in isolation: the order of segments, and mixes of large and small records.

use super::super::record::{HEADER_BYTES, PieceHeader, Record, RecordBody};
use super::super::scan::{PayloadCheck, ScannedRecord};
use super::super::summary::Summary;
use super::*;
use crate::storage::device::{Device, Location, Position, Wait, WritePurpose, data_dir, marker};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};
use ullage_model::ids::{ChunkId, CopyId, Digest, Epoch, LeaseId, SessionId};

pub(in crate::storage::device) fn new_device(temp_dir: &Path) -> DirectoryDevice {
    let marker = DeviceMarker {
        format: data_dir::FORMAT,
        device: DeviceId(0),
        vendor_key: String::new(),
    };
    let mut options = DirectoryOptions::new(temp_dir.join("device"), marker, true, 1 << 30);
    options.segment_bytes = SEGMENT_BYTES_MIN;
    DirectoryDevice::open(options).unwrap()
}

/// Returns a record of about 25 bytes per copy.
fn record(copies: usize) -> Record {
    let chunk = ChunkId {
        lease: LeaseId(u64::MAX),
        counter: u32::MAX,
    };
    let lease = chunk.lease;
    Record {
        epoch: Epoch::default(),
        body: RecordBody::Kept(vec![CopyId { chunk, lease }; copies]),
    }
}

fn names(device: &DirectoryDevice) -> Vec<String> {
    let entries = std::fs::read_dir(&device.segments_path).unwrap();
    let mut names: Vec<String> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

#[test]
fn next_segment_is_not_created_until_current_one_is_sealed() {
    let temp_dir = tempfile::tempdir().unwrap();
    let device = new_device(temp_dir.path());
    device.put_batch(&[record(1)], WritePurpose::Maintenance).unwrap();
    let first = segment::file_name(1);
    assert_eq!(names(&device), std::slice::from_ref(&first));
    // Make the first segment's file read-only, so that it cannot be sealed.
    let path = device.segments_path.join(&first);
    device.active.lock().as_mut().unwrap().output.file = Arc::new(File::open(path).unwrap());
    let batch: Vec<Record> = (0..8).map(|_| record(10_000)).collect();
    let failed = device.put_batch(&batch, WritePurpose::Maintenance);
    assert!(matches!(failed, Err(DeviceError::Poisoned { .. })), "{failed:?}");
    assert_eq!(names(&device), [first]);
}

#[test]
fn btrfs_device_above_capacity_can_still_be_compacted() {
    let temp_dir = tempfile::tempdir().unwrap();
    let mut device = new_device(temp_dir.path());
    device.reclaim = Reclaim::RewriteSegments;
    let batch: Vec<Record> = (0..12).map(|_| record(10_000)).collect();
    device.put_batch(&batch, WritePurpose::Store).unwrap();
    device.options.capacity = SEGMENT_BYTES_MIN;
    let rejected = device.put_batch(&batch, WritePurpose::Store);
    assert!(matches!(rejected, Err(DeviceError::Full { .. })), "{rejected:?}");
    device.put_batch(&batch, WritePurpose::Maintenance).unwrap();
}

#[test]
fn device_that_has_filled_its_share_of_a_small_file_system_can_still_delete() {
    let temp_dir = tempfile::tempdir().unwrap();
    let mut device = new_device(temp_dir.path());
    device.reclaim = Reclaim::PunchHoles;
    let batch: Vec<Record> = (0..12).map(|_| record(10_000)).collect();
    device.put_batch(&batch, WritePurpose::Store).unwrap();
    device.options.capacity = device.table.lock().allocated();
    // A configured capacity is never exceeded.
    let rejected = device.put_batch(&batch, WritePurpose::Maintenance);
    assert!(matches!(rejected, Err(DeviceError::Full { .. })), "{rejected:?}");
    device.has_share = true;
    let rejected = device.put_batch(&batch, WritePurpose::Store);
    assert!(matches!(rejected, Err(DeviceError::Full { .. })), "{rejected:?}");
    device.put_batch(&batch, WritePurpose::Maintenance).unwrap();
}

#[test]
fn reserve_on_zfs_is_incompressible_and_is_freed_before_use() {
    let temp_dir = tempfile::tempdir().unwrap();
    let mut device = new_device(temp_dir.path());
    // This reserve of zeros is what an earlier release left.
    device.replenish_reserve();
    device.file_system.preallocates = false;
    device.file_system.is_thin = true;
    device.replenish_reserve();
    let reserve = std::fs::read(device.path().join("ullage-reserve")).unwrap();
    assert_eq!(reserve.len() as u64, device.reserved_tail());
    assert!(reserve.chunks(64).all(|part| part != [0; 64]));
    let taken = device.take_reserve().unwrap().unwrap().active;
    assert_eq!(taken.bytes, device.reserved_tail());
    assert_eq!(taken.output.file.metadata().unwrap().len(), 0);
}

#[test]
fn batch_spans_segments_and_leaves_no_temporary_files() {
    let temp_dir = tempfile::tempdir().unwrap();
    let device = new_device(temp_dir.path());
    let batch: Vec<Record> = (0..12).map(|_| record(10_000)).collect();
    let durable = device.put_batch(&batch, WritePurpose::Maintenance).unwrap();
    assert!(durable.end.segment >= 3, "{durable:?}");
    let expected: Vec<String> = (1..=durable.end.segment).map(segment::file_name).collect();
    assert_eq!(names(&device), expected);
    let mut found = Vec::new();
    let each = &mut |scanned: ScannedRecord| {
        found.push(scanned.location);
        Ok(())
    };
    device.scan(None, each).unwrap();
    assert_eq!(found, durable.locations);
}

#[test]
fn does_not_reuse_segment_id_known_to_index() {
    let temp_dir = tempfile::tempdir().unwrap();
    let device = new_device(temp_dir.path());
    let indexed = Position {
        segment: 6,
        offset: 800,
    };
    device.scan(Some(indexed), &mut |_| Ok(())).unwrap();
    let durable = device.put_batch(&[record(0)], WritePurpose::Maintenance).unwrap();
    assert_eq!(durable.end.segment, 7);
}

/// Returns a piece of `bytes` pseudo-random bytes derived from `seed`. Its checksums are not valid, which
/// does not matter here.
fn piece(seed: u32, bytes: usize) -> (Record, Bytes) {
    let chunk = ChunkId {
        lease: LeaseId(1),
        counter: seed,
    };
    let header = PieceHeader {
        copy: CopyId {
            chunk,
            lease: LeaseId(1),
        },
        piece: 0,
        pieces: 1,
        first_frame: 0,
        frames: 1,
        plaintext_bytes: 1,
        digest: Digest::default(),
        session: SessionId::default(),
    };
    let mut state = seed;
    let content: Vec<u8> = (0..bytes)
        .map(|_| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            state.to_be_bytes()[0]
        })
        .collect();
    let content = Bytes::from(content);
    // Use slices of odd lengths, like those that arrive from the network.
    let slices = (0..bytes)
        .step_by(40_961)
        .map(|at| content.slice(at..bytes.min(at + 40_961)));
    let record = Record {
        epoch: Epoch::default(),
        body: RecordBody::Piece(header, slices.collect()),
    };
    (record, content)
}

/// Writes batches of the given sizes, and reads everything back after each batch and again after a restart.
/// At least one batch must use direct I/O.
fn put_and_read(device: DirectoryDevice, batches: &[&[usize]]) {
    let mut stored: Vec<(Location, Bytes)> = Vec::new();
    let check = |device: &DirectoryDevice, stored: &[(Location, Bytes)]| {
        for (location, content) in stored {
            let at = u64::from(location.offset) + HEADER_BYTES as u64;
            let read = device.read(location.segment, at, content.len(), Wait::ForMedium);
            assert!(read.unwrap() == content, "{location}");
        }
    };
    for batch in batches {
        let first = u32::try_from(stored.len()).unwrap();
        let (records, contents): (Vec<Record>, Vec<Bytes>) = (first..)
            .zip(*batch)
            .map(|(seed, bytes)| piece(seed, *bytes))
            .unzip();
        let durable = device.put_batch(&records, WritePurpose::Store).unwrap();
        stored.extend(durable.locations.into_iter().zip(contents));
        check(&device, &stored);
    }
    let direct = crate::storage::device::direct::open(&device.path().join(marker::DEVICE_MARKER));
    assert!(device.staging.lock().was_used() || direct.unwrap().is_none());
    let mut options = device.options.clone();
    options.is_new = false;
    drop(device);
    let device = DirectoryDevice::open(options).unwrap();
    check(&device, &stored);
}

/// Small, aligned and large records, arranged so that every kind follows every other, some exceed the staging
/// buffer, and batches cross segment boundaries.
const SIZES: [&[usize]; 7] = [
    &[100],
    &[600_000, 70_000, 1_000_000],
    &[5_000, 5_000, 70_000, 700_000, 300],
    &[9_000_000],
    &[
        4_096 - HEADER_BYTES,
        1_048_576 - HEADER_BYTES,
        1_048_577 - HEADER_BYTES,
    ],
    &[5_000_000, 5_000_000, 5_000_000, 40],
    &[70_000, 600_000],
];

/// Returns a device that treats all writes as bulk writes, however slowly the test runs.
fn bulk_device(temp_dir: &Path) -> DirectoryDevice {
    let device = new_device(temp_dir);
    device
        .write_rate
        .lock()
        .count(u64::MAX, Instant::now() + Duration::from_secs(3600));
    device
}

#[test]
fn records_use_page_cache_until_write_rate_is_high() {
    let temp_dir = tempfile::tempdir().unwrap();
    let mut device = new_device(temp_dir.path());
    device.options.segment_bytes = 16 << 20;
    // Freeze the clock of the rate tracker.
    device
        .write_rate
        .lock()
        .count(0, Instant::now() + Duration::from_secs(3600));
    device
        .put_batch(&[piece(99, 9_000_000).0], WritePurpose::Store)
        .unwrap();
    assert!(!device.staging.lock().was_used());
    // Direct I/O starts in the middle of one of these batches.
    put_and_read(device, &SIZES);
}

#[test]
fn direct_writes_are_readable_through_page_cache() {
    let temp_dir = tempfile::tempdir().unwrap();
    let mut device = bulk_device(temp_dir.path());
    device.options.segment_bytes = 16 << 20;
    put_and_read(device, &SIZES);
}

#[test]
fn falls_back_to_page_cache_when_direct_io_is_rejected() {
    let temp_dir = tempfile::tempdir().unwrap();
    let mut device = bulk_device(temp_dir.path());
    device.options.segment_bytes = 16 << 20;
    // File systems that check alignment reject this buffer.
    *device.staging.lock() = StagingBuffer::misaligned();
    put_and_read(device, &SIZES);
}

#[test]
fn direct_writes_are_not_in_page_cache() {
    let temp_dir = tempfile::tempdir().unwrap();
    let device = bulk_device(temp_dir.path());
    let path = temp_dir.path().join("probe");
    let probe = File::create(&path).unwrap();
    probe.write_all_at(&[1; 4096], 0).unwrap();
    if !matches!(crate::storage::device::direct::open(&path), Ok(Some(_))) {
        eprintln!("SKIPPED: the file system does not support direct I/O");
        return;
    }
    let (record, content) = piece(1, 800_000);
    let durable = device.put_batch(&[record], WritePurpose::Store).unwrap();
    let location = durable.locations[0];
    let last = u64::from(location.offset) + u64::from(location.bytes) - 1;
    // `Wait::Never` would not show a miss reliably, because the read-ahead that it starts can finish before it returns.
    let disk_bytes = |name: &str| -> u64 {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        let value = counters.lines().find_map(|line| line.strip_prefix(name));
        value.unwrap().parse().unwrap()
    };
    let before = disk_bytes("read_bytes: ");
    let read = device.read(location.segment, last, 1, Wait::ForMedium).unwrap();
    let is_on_disk = disk_bytes("write_bytes: ") > 0;
    assert!(!is_on_disk || disk_bytes("read_bytes: ") > before);
    assert_eq!(read[0], content[content.len() - 1]);
}

#[test]
fn summary_of_a_new_segment_needs_no_scan_and_equals_one() {
    let temp_dir = tempfile::tempdir().unwrap();
    let mut device = new_device(temp_dir.path());
    device.options.segment_bytes = 2 << 20;
    for (seed, frames) in (0..40).zip([1, 5, 1, 3].into_iter().cycle()) {
        let (mut valid, _) = piece(seed, 0);
        if let RecordBody::Piece(header, payload) = &mut valid.body {
            header.frames = frames;
            header.plaintext_bytes = u64::from(frames) * ullage_model::limits::FRAME_BYTES - 7;
            *payload = vec![vec![1; usize::try_from(header.payload_bytes()).unwrap()].into()];
        }
        device
            .put_batch(&[valid, record(1)], WritePurpose::Store)
            .unwrap();
    }
    assert_eq!(device.next_unsummarized(), Some(1));
    assert_eq!(device.summarize(1), Ok(0));
    assert_eq!(device.next_unsummarized(), None);
    // This is how earlier releases read the file.
    let mut records = Vec::new();
    let scanned = device.scan_file(1, 0..u64::MAX, PayloadCheck::Trusted, &mut |record| {
        records.push(record);
        Ok(())
    });
    assert_eq!(scanned.unwrap().damaged_bytes, 0);
    let file = std::fs::read(device.segments_path.join(segment::file_name(1))).unwrap();
    let start = trailer_start(file.len() as u64).unwrap();
    let summary = Summary::decode(&file[usize::try_from(start).unwrap()..], 1, start);
    assert_eq!(summary, Some(Summary::Records(records)));
}

#[test]
fn erasure_fails_while_a_bad_sector_may_hide_a_record_but_erases_the_others() {
    for punches in [true, false] {
        let temp_dir = tempfile::tempdir().unwrap();
        let device = new_device(temp_dir.path());
        let mut copies = BTreeSet::new();
        let mut records = [piece(1, 0).0, piece(2, 0).0];
        for record in &mut records {
            if let RecordBody::Piece(header, payload) = &mut record.body {
                header.frames = 3;
                header.plaintext_bytes = 3 * ullage_model::limits::FRAME_BYTES;
                *payload = vec![vec![1; usize::try_from(header.payload_bytes()).unwrap()].into()];
                copies.insert(header.copy);
            }
        }
        let written = device.put_batch(&records, WritePurpose::Store).unwrap().locations;
        // After a restart, only the headers in the segment locate its records.
        let mut options = device.options.clone();
        options.is_new = false;
        drop(device);
        let mut device = DirectoryDevice::open(options).unwrap();
        device.file_system.punches &= punches;
        let path = device.segments_path.join(segment::file_name(1));
        let is_erased = |record: Location| {
            let start = usize::try_from(u64::from(record.offset) + BLOCK_BYTES).unwrap();
            let end = (record.offset + record.bytes) as usize;
            !std::fs::read(&path).unwrap()[start..end].contains(&1)
        };
        let header = bad_sectors::Blocks::covering(1, 0..1);
        device.bad_sectors.record(header);

        let erased = device.erase(1, &copies);
        assert!(matches!(erased, Err(DeviceError::Read { .. })), "{erased:?}");
        assert_eq!((is_erased(written[0]), is_erased(written[1])), (false, true));

        device.bad_sectors.forget(header);
        device.erase(1, &copies).unwrap();
        assert!(is_erased(written[0]));
    }
}
