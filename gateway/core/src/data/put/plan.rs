//! The first step of a write: look up the class, choose the session, allocate the blob, and reserve memory
//! for one chunk.

use crate::cluster::leases::{LeasePool, ReservationKey};
use crate::cluster::session::Session;
use crate::data::chunker::Chunker;
use crate::data::engine::Engine;
use crate::data::put::layout::parity_bytes;
use crate::error::Error;
use crate::kek::ObjectKey;
use crate::limits::{RUN_BYTES, SYNC_BYTES};
use crate::memory::MemoryPermit;
use crate::spare_cores::RunningUpload;
use bytes::Bytes;
use std::sync::Arc;
use ullage_model::fat::rows::{ChunkLocation, ClassRow};
use ullage_model::ids::{BlobId, Digest, KekId, VendorId};
use ullage_model::namespace::rows::WrappedKey;
use ullage_model::rejection::{Rejection, ReservationProblem};
use ullage_model::units::stored_bytes;
use ullage_protocol::sequence::WaitFor;

/// The parameters of a write that are known before its first byte.
#[derive(Clone, Debug)]
pub struct PutRequest {
    /// The name of the requested class.
    pub class: String,
    /// The declared plaintext size, if any.
    pub bytes: Option<u64>,
    /// The reservation to take space from, if any.
    pub reserved: Option<ReservationUse>,
    /// Identifies the upload in traces, and to vendors.
    pub request_id: u64,
}

/// The reservation that a body takes its space from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReservationUse {
    /// The reservation and its user.
    pub reserved: ReservationKey,
    /// Whether this request names the reservation itself. Otherwise it was named earlier, and the write falls
    /// back to general space if the reservation has become unusable.
    pub is_explicit: bool,
}

/// A write that is ready to start. Everything that it needs to make progress has been reserved.
#[derive(Clone, Debug)]
pub struct Plan {
    pub session: Arc<Session>,
    /// The leases that it takes space from.
    pub lease_pool: Arc<LeasePool>,
    /// Whether it may fall back to general space if the reservation is unusable.
    pub may_fall_back: bool,
    /// Replaced if the class changes during the upload.
    pub class: Arc<ClassRow>,
    pub blob: BlobId,
    /// The blob's key, wrapped as it will be stored.
    pub key: WrappedKey,
    /// The blob's key, wrapped only by the KEK.
    data_key: WrappedKey,
    /// The largest plaintext size that is stored inline; 0 disables inlining.
    pub inline_bytes: u64,
    pub request_id: u64,
    /// The index of the chunk that is being sent.
    pub index: u32,
    /// What that chunk may wait for, if the body has several.
    pub wait_for: Option<WaitFor>,
    /// The declared plaintext size.
    pub announced: Option<u64>,
    /// The part of each chunk's memory that is reserved for its parity.
    pub parity_bytes: u64,
    permit: Arc<MemoryPermit>,
    _upload: Arc<RunningUpload>,
}

impl Plan {
    /// Plans a write. `may_inline` says whether this kind of body can be stored inline in the FAT.
    ///
    /// # Errors
    /// If the class does not exist, no session can be opened, or no memory is available.
    pub async fn new(
        engine: &Engine,
        request: &PutRequest,
        may_inline: bool,
    ) -> Result<(Self, Chunker), Error> {
        let mut session = engine.keeper.live_session().await?;
        if !session.view().classes.contains_key(&request.class) {
            engine.keeper.refresh().await?;
            session = engine.keeper.session();
        }
        let view = session.view();
        let Some(class) = view.classes.get(&request.class) else {
            return Err(Rejection::NoSuchClass(request.class.clone()).into());
        };
        let inline_bytes = if may_inline {
            engine.inline_cap(&view.inline)
        } else {
            0
        };
        let needed = request.bytes.unwrap_or(u64::MAX).min(class.chunk_bytes);
        let parity_bytes = parity_bytes(class.stripe_shape_at(view.format_level, needed));
        let permit = Arc::new(engine.upload_memory.admit(needed + parity_bytes).await?);
        let (blob_key, key) = session.new_blob();
        let lease_pool = match request.reserved {
            Some(usage) => session.reserved.get_or_create(usage.reserved),
            None => Arc::clone(&session.lease_pool),
        };
        let plan = Self {
            lease_pool,
            may_fall_back: request.reserved.is_some_and(|usage| !usage.is_explicit),
            class: Arc::clone(class),
            blob: blob_key.blob(),
            data_key: key.clone(),
            key,
            inline_bytes,
            request_id: request.request_id,
            index: 0,
            wait_for: None,
            announced: request.bytes,
            parity_bytes,
            permit,
            _upload: Arc::new(RunningUpload::begin()),
            session,
        };
        let chunker = Chunker::new(blob_key, plan.class.chunk_bytes);
        Ok((plan, chunker))
    }

    /// Plans storing the existing chunk at `place` in the layout of `class`. The chunk is already encrypted, so the
    /// plan has no key. `permit` has the chunk's memory and that for its parity.
    pub fn for_conversion(
        session: Arc<Session>,
        class: Arc<ClassRow>,
        (place, plaintext_bytes): (ChunkLocation, u64),
        permit: MemoryPermit,
    ) -> Self {
        let shape = class.stripe_shape_at(session.view().format_level, plaintext_bytes);
        let parity_bytes = parity_bytes(shape).min(permit.bytes().saturating_sub(plaintext_bytes));
        let no_key = WrappedKey {
            kek: KekId(0),
            bytes: Bytes::new(),
        };
        Self {
            permit: Arc::new(permit),
            _upload: Arc::new(RunningUpload::begin()),
            lease_pool: Arc::clone(&session.lease_pool),
            may_fall_back: false,
            class,
            blob: place.blob,
            key: no_key.clone(),
            data_key: no_key,
            inline_bytes: 0,
            request_id: 0,
            index: place.index,
            wait_for: None,
            announced: None,
            parity_bytes,
            session,
        }
    }

    /// Returns the same plan under `rule`, which is that of its class for one layout.
    pub(super) fn with_rule(&self, rule: ClassRow) -> Self {
        Self {
            class: Arc::new(rule),
            ..self.clone()
        }
    }

    /// Returns the same plan under the class in the current view, if its write quorum has been lowered. Stripes are
    /// excluded, because the memory for parity was reserved under the old rule.
    pub(super) fn with_lowered_quorum(&self) -> Option<Self> {
        let view = self.session.view();
        let class = view.classes.get(&self.class.name)?;
        let applies = class.write_quorum < self.class.write_quorum
            && class.chunk_bytes == self.class.chunk_bytes
            && !class.is_stripe();
        applies.then(|| self.with_rule(ClassRow::clone(class)))
    }

    /// Wraps the blob's key for its object. This is done last, because the bucket's default encryption or the
    /// KEK may change during the upload.
    pub(super) fn wrap_key(&mut self, engine: &Engine, object: Option<&ObjectKey>) -> Result<(), Error> {
        let context = &engine.context;
        self.key = context
            .kek
            .wrap_for_object(self.blob, &self.data_key, object, &*context.random)?;
        Ok(())
    }

    /// Returns the same plan with general space, if `error` allows that fallback: the reservation has ended
    /// or belongs to another user. There is no fallback if the reservation is merely used up or too small,
    /// because its owner must be made aware of that.
    #[must_use]
    pub fn without_reservation(&self, error: &Error) -> Option<Self> {
        let Error::Rejected(Rejection::Reservation { problem, .. }) = error else {
            return None;
        };
        let must_stay = matches!(problem, ReservationProblem::UsedUp | ReservationProblem::Short);
        (self.may_fall_back && !must_stay).then(|| Self {
            lease_pool: Arc::clone(&self.session.lease_pool),
            may_fall_back: false,
            ..self.clone()
        })
    }

    /// Returns how many consecutive chunks form a run, which each of its disks can write with one sync and read with one seek.
    pub(super) fn chunks_per_run(&self) -> u32 {
        u32::try_from(run_bytes(&self.class) / self.class.chunk_bytes).map_or(1, |chunks| chunks.max(1))
    }

    /// Returns a random number for `vendor` that is the same for all chunks of a run.
    pub(super) fn run_sample(&self, vendor: VendorId) -> u64 {
        let run = self.index / self.chunks_per_run();
        let parts = [
            &self.blob.to_bytes()[..],
            &run.to_be_bytes(),
            &vendor.0.to_be_bytes(),
        ];
        let digest = Digest::of(&parts.concat());
        u64::from_be_bytes(std::array::from_fn(|at| digest.0[at]))
    }

    /// Returns the maximum plaintext size of the next chunk, after `sent` bytes of the body.
    #[must_use]
    pub fn next_chunk_bytes(&self, chunk_bytes: u64, sent: u64) -> u64 {
        self.announced.map_or(chunk_bytes, |announced| {
            chunk_bytes.min(announced.saturating_sub(sent))
        })
    }

    /// Fails with `Error::BodyLength` if the body is longer than declared.
    pub fn check_length(&self, bytes: u64) -> Result<(), Error> {
        match self.announced {
            Some(announced) if bytes > announced => Err(Error::BodyLength { declared: announced }),
            _ => Ok(()),
        }
    }

    /// Fails with `Error::BodyLength` if the complete body does not have the declared length.
    pub fn check_final_length(&self, bytes: u64) -> Result<(), Error> {
        match self.announced {
            Some(announced) if bytes != announced => Err(Error::BodyLength { declared: announced }),
            _ => Ok(()),
        }
    }

    /// Returns the buffer capacity for a chunk of `plaintext_bytes`.
    #[must_use]
    pub fn capacity(plaintext_bytes: u64) -> usize {
        usize::try_from(stored_bytes(plaintext_bytes)).unwrap_or(usize::MAX)
    }

    /// Hands over the memory that this body was admitted with.
    pub(super) fn take_permit(&self) -> Arc<MemoryPermit> {
        Arc::new(self.permit.split_shared(u64::MAX))
    }
}

/// Returns the plaintext bytes of a run of chunks in `class`.
pub(crate) fn run_bytes(class: &ClassRow) -> u64 {
    RUN_BYTES.min(SYNC_BYTES * u64::from(class.data_shards.unwrap_or(1)))
}
