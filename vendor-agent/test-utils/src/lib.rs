//! An in-memory device with fault injection, for tests and simulation. It stores the same records as the
//! directory device.

mod backups;

use backups::MemoryBackups;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::IoSliceMut;
use ullage_model::ids::DeviceId;
use ullage_model::limits::BLOCK_BYTES;
use ullage_vendor_agent::DeviceError;
use ullage_vendor_agent::storage::device::backup_files::BackupFiles;
use ullage_vendor_agent::storage::device::record::{HEADER_BYTES, Record, is_aligned, record_span};
use ullage_vendor_agent::storage::device::scan::{PayloadCheck, ScanSummary, ScannedRecord, Source, walk};
use ullage_vendor_agent::storage::device::{
    Device, DurableBatch, Fault, Location, OwnerSpace, Position, SegmentInfo, Space, Wait, WritePurpose,
};

/// The faults to inject.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    /// The next batch writes only this many bytes and then poisons the device.
    pub tear_after: Option<usize>,
    /// Batches of new pieces fail as if the device were full.
    pub full: bool,
    /// All batches fail as if the device were full, including those for deletion and compaction.
    pub completely_full: bool,
    /// The next batch fails without writing anything, and poisons the device.
    pub fail_write: bool,
    /// All operations fail as if the disk had been pulled.
    pub gone: bool,
}

struct Segment {
    bytes: Vec<u8>,
    released: u64,
}

struct State {
    segments: BTreeMap<u64, Segment>,
    active: Option<u64>,
    next: u64,
    poisoned: Option<String>,
    faults: Faults,
    backups: MemoryBackups,
}

pub struct MemoryDevice {
    id: DeviceId,
    capacity: u64,
    segment_bytes: u64,
    state: Mutex<State>,
}

impl MemoryDevice {
    #[must_use]
    pub fn new(id: DeviceId, capacity: u64, segment_bytes: u64) -> Self {
        let state = State {
            segments: BTreeMap::new(),
            active: None,
            next: 1,
            backups: MemoryBackups::default(),
            poisoned: None,
            faults: Faults::default(),
        };
        Self {
            id,
            capacity,
            segment_bytes,
            state: Mutex::new(state),
        }
    }

    pub fn set_faults(&self, faults: Faults) {
        self.state.lock().faults = faults;
    }

    /// Returns the device as it would be after a restart: without faults, not poisoned, and with no active
    /// segment.
    #[must_use]
    pub fn restarted(&self) -> Self {
        let state = self.state.lock();
        let segments = state
            .segments
            .iter()
            .map(|(id, segment)| {
                (
                    *id,
                    Segment {
                        bytes: segment.bytes.clone(),
                        released: segment.released,
                    },
                )
            })
            .collect();
        let fresh = State {
            segments,
            active: None,
            next: state.next,
            backups: state.backups.clone(),
            poisoned: None,
            faults: Faults::default(),
        };
        Self {
            id: self.id,
            capacity: self.capacity,
            segment_bytes: self.segment_bytes,
            state: Mutex::new(fresh),
        }
    }

    /// Corrupts one stored byte. Returns whether that byte exists.
    pub fn flip(&self, segment: u64, offset: usize) -> bool {
        let mut state = self.state.lock();
        let byte = state
            .segments
            .get_mut(&segment)
            .and_then(|segment| segment.bytes.get_mut(offset));
        byte.is_some_and(|byte| {
            *byte ^= 0x10;
            true
        })
    }

    /// Cuts a segment off after `bytes`.
    pub fn truncate(&self, segment: u64, bytes: usize) {
        if let Some(segment) = self.state.lock().segments.get_mut(&segment) {
            segment.bytes.truncate(bytes);
        }
    }

    fn write(&self, state: &mut State, records: &[Record]) -> Result<DurableBatch, DeviceError> {
        let mut locations = Vec::with_capacity(records.len());
        let mut remaining = state.faults.tear_after.take();
        let mut end = Position::default();
        for record in records {
            let payload = record.payload().concat();
            let bytes = (HEADER_BYTES + payload.len()) as u64;
            let used = state
                .active
                .and_then(|id| state.segments.get(&id))
                .map(|segment| segment.bytes.len() as u64);
            let fits = used.is_some_and(|used| {
                record_span(used, bytes).1 <= self.segment_bytes.max(bytes + BLOCK_BYTES)
            });
            if !fits {
                state.active = Some(state.next);
                state.segments.insert(
                    state.next,
                    Segment {
                        bytes: Vec::new(),
                        released: 0,
                    },
                );
                state.next += 1;
            }
            let Some(id) = state.active else { continue };
            let Some(segment) = state.segments.get_mut(&id) else {
                continue;
            };
            let (offset, finish) = record_span(segment.bytes.len() as u64, bytes);
            let mut written = vec![0; usize::try_from(offset).unwrap_or(0) - segment.bytes.len()];
            written.extend_from_slice(&record.header(id, u32::try_from(payload.len()).unwrap_or(u32::MAX)));
            written.extend_from_slice(&payload);
            written.resize(usize::try_from(finish).unwrap_or(0) - segment.bytes.len(), 0);
            if let Some(remaining) = &mut remaining {
                if *remaining < written.len() {
                    segment.bytes.extend_from_slice(&written[..*remaining]);
                    let reason = "torn".to_owned();
                    state.poisoned = Some(reason.clone());
                    return Err(DeviceError::Poisoned {
                        device: self.id,
                        reason,
                    });
                }
                *remaining -= written.len();
            }
            segment.bytes.extend_from_slice(&written);
            locations.push(Location {
                segment: id,
                offset: u32::try_from(offset).unwrap_or(u32::MAX),
                bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
            });
            end = Position {
                segment: id,
                offset: finish,
            };
        }
        Ok(DurableBatch { locations, end })
    }

    fn walk_segment(
        &self,
        segment: u64,
        from: u64,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError> {
        let bytes = self
            .state
            .lock()
            .segments
            .get(&segment)
            .map(|found| found.bytes.clone());
        let bytes = bytes.ok_or_else(|| self.missing(segment))?;
        walk(&MemorySource(&bytes), segment, from, PayloadCheck::Verified, each)
    }

    fn missing(&self, segment: u64) -> DeviceError {
        DeviceError::Read {
            device: self.id,
            segment,
            reason: "no such segment or offset".to_owned(),
        }
    }

    fn gone(&self) -> DeviceError {
        DeviceError::Gone {
            device: self.id,
            reason: "injected fault".to_owned(),
        }
    }
}

struct MemorySource<'a>(&'a [u8]);

impl Source for MemorySource<'_> {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, DeviceError> {
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(self.0.len());
        let bytes = buffer.len().min(self.0.len() - start);
        buffer[..bytes].copy_from_slice(&self.0[start..start + bytes]);
        Ok(bytes)
    }
}

impl Device for MemoryDevice {
    fn backups(&self) -> &dyn BackupFiles {
        self
    }

    fn id(&self) -> DeviceId {
        self.id
    }

    fn put_batch(&self, records: &[Record], purpose: WritePurpose) -> Result<DurableBatch, DeviceError> {
        let mut state = self.state.lock();
        if state.faults.gone {
            return Err(self.gone());
        }
        if let Some(reason) = &state.poisoned {
            return Err(DeviceError::Poisoned {
                device: self.id,
                reason: reason.clone(),
            });
        }
        if state.faults.fail_write {
            let reason = "injected write failure".to_owned();
            state.poisoned = Some(reason.clone());
            return Err(DeviceError::Poisoned {
                device: self.id,
                reason,
            });
        }
        if state.faults.completely_full {
            return Err(DeviceError::Full { device: self.id });
        }
        let used: u64 = state
            .segments
            .values()
            .map(|segment| segment.bytes.len() as u64)
            .sum();
        if purpose == WritePurpose::Store && (state.faults.full || used + self.segment_bytes > self.capacity)
        {
            return Err(DeviceError::Full { device: self.id });
        }
        self.write(&mut state, records)
    }

    fn read_into(
        &self,
        segment: u64,
        offset: u64,
        into: &mut [IoSliceMut<'_>],
        _: Wait,
    ) -> Result<(), DeviceError> {
        let state = self.state.lock();
        if state.faults.gone {
            return Err(self.gone());
        }
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        let bytes: usize = into.iter().map(|slice| slice.len()).sum();
        let found = state
            .segments
            .get(&segment)
            .and_then(|segment| segment.bytes.get(start..start.checked_add(bytes)?));
        let mut found = found.ok_or_else(|| self.missing(segment))?;
        for slice in into {
            let (bytes, rest) = found.split_at(slice.len());
            slice.copy_from_slice(bytes);
            found = rest;
        }
        Ok(())
    }

    fn release(&self, locations: &[Location]) -> Result<u64, DeviceError> {
        let mut state = self.state.lock();
        let mut released = 0;
        for location in locations
            .iter()
            .filter(|location| is_aligned(u64::from(location.bytes)))
        {
            let Some(segment) = state.segments.get_mut(&location.segment) else {
                continue;
            };
            let start = location.offset as usize + usize::try_from(BLOCK_BYTES).unwrap_or(4096);
            let end = (location.offset as usize + location.bytes as usize).min(segment.bytes.len());
            if start < end {
                segment.bytes[start..end].fill(0);
                released += (end - start) as u64;
                segment.released += (end - start) as u64;
            }
        }
        Ok(released)
    }

    fn scan(
        &self,
        from: Option<Position>,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError> {
        let from = from.unwrap_or_default();
        {
            // The index may know segments that a rolled-back device lacks. Their numbers must not be reused.
            let mut state = self.state.lock();
            state.next = state.next.max(from.segment.saturating_add(1));
        }
        let segments: Vec<u64> = self
            .state
            .lock()
            .segments
            .range(from.segment..)
            .map(|(id, _)| *id)
            .collect();
        let mut summary = ScanSummary::default();
        for segment in segments {
            let start = if segment == from.segment { from.offset } else { 0 };
            summary.add(self.walk_segment(segment, start, each)?);
        }
        Ok(summary)
    }

    fn scan_segment(
        &self,
        segment: u64,
        each: &mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>,
    ) -> Result<ScanSummary, DeviceError> {
        self.walk_segment(segment, 0, each)
    }

    fn remove_segment(&self, segment: u64) -> Result<(), DeviceError> {
        let mut state = self.state.lock();
        if state.faults.gone {
            return Err(self.gone());
        }
        state.segments.remove(&segment);
        Ok(())
    }

    fn segments(&self) -> Vec<SegmentInfo> {
        let state = self.state.lock();
        state
            .segments
            .iter()
            .map(|(&segment, found)| SegmentInfo {
                segment,
                allocated: found.bytes.len() as u64 - found.released.min(found.bytes.len() as u64),
                holes: found.released.min(found.bytes.len() as u64),
                sealed: state.active != Some(segment),
            })
            .collect()
    }

    fn has_segment(&self, segment: u64) -> bool {
        self.state.lock().segments.contains_key(&segment)
    }

    fn has_segment_of(&self, segment: u64, bytes: u64) -> bool {
        let state = self.state.lock();
        let found = state.segments.get(&segment);
        found.is_some_and(|found| found.bytes.len() as u64 >= bytes)
    }

    fn space(&self) -> Space {
        let allocated = self.segments().iter().map(|segment| segment.allocated).sum();
        let state = self.state.lock();
        let fault = if state.faults.gone {
            Some(Fault::Gone("injected fault".to_owned()))
        } else if let Some(reason) = &state.poisoned {
            Some(Fault::Poisoned(reason.clone()))
        } else {
            (state.faults.full || state.faults.completely_full).then_some(Fault::Full)
        };
        Space {
            capacity: self.capacity,
            uses_whole_file_system: false,
            file_system_free: self.capacity.saturating_sub(allocated + state.backups.bytes()),
            backup_bytes: state.backups.bytes(),
            allocated,
            share: u64::MAX - u64::from(self.id.0),
            owner: OwnerSpace::default(),
            fault,
        }
    }

    fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }
}
