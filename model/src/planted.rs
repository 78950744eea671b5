//! Defects that tests inject, one at a time, to verify that another test detects each of them. They exist
//! only with the `planted-defects` feature, which no binary enables.

/// A defect that can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// A copy is retired before its replacement exists.
    RetiredTooEarly,
    /// A new copy is created from a damaged one.
    CopiedFromDamaged,
    /// A copy is accepted although its lease is closed, so its vendor deletes it.
    UnderClosedLease,
    /// A copy is added to a garbage chunk, and is never deleted.
    AddedToGarbage,
    /// A vendor gets two copies of a chunk.
    TwiceAtVendor,
    /// A surplus copy is deleted although it was the only one in its zone.
    ZoneIgnored,
    /// A damaged copy is dropped although no other copy is readable.
    LastCopyDropped,
    /// A vendor is declared lost during its maintenance window.
    MaintenanceIgnored,
    /// An under-replicated chunk is not queued, so it is never repaired.
    NotQueued,
    /// A damaged copy counts as good when its vendor returns.
    DamageIgnored,
    /// A forced drain leaves a chunk with fewer copies than its class's write quorum.
    BelowWriteQuorum,
    /// Two copies of one shard count as two shards.
    DuplicateShardCounted,
    /// The only copy of a shard is deleted as surplus because its vendor is draining.
    LastShardTrimmed,
    /// A zone may hold more shards than the chunk can lose.
    ZoneLimitIgnored,
    /// A conversion is accepted with only a write quorum of its shards.
    IncompleteConversion,
    /// A conversion is accepted although it has another digest than the chunk.
    OtherBytesConverted,
    /// A superseded copy is recorded under the chunk's new id, so its deletion never completes.
    SupersededUnderNewId,
}

#[cfg(feature = "planted-defects")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Defect>> = const { std::cell::Cell::new(None) };
}

/// Whether `defect` is injected in this thread.
#[cfg(feature = "planted-defects")]
#[must_use]
pub fn is_planted(defect: Defect) -> bool {
    PLANTED.get() == Some(defect)
}

/// Always false without the `planted-defects` feature.
#[cfg(not(feature = "planted-defects"))]
#[must_use]
#[inline(always)]
pub const fn is_planted(_: Defect) -> bool {
    false
}

/// Runs `test` with `defect` injected, and returns whether it failed, as it should.
#[cfg(feature = "planted-defects")]
#[must_use]
pub fn is_detected(defect: Defect, test: fn()) -> bool {
    PLANTED.set(Some(defect));
    let outcome = std::panic::catch_unwind(test);
    PLANTED.set(None);
    outcome.is_err()
}
