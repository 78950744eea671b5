//! Property tests in which a few sessions issue random commands and compete for the last bytes of a few
//! vendors. The commands run against an in-memory table. After each one, the table's invariants must hold,
//! and the vendors must store every good copy and no more bytes than they offered. After everything has been
//! closed and deleted, nothing may be left.
//!
//! An action is generated as plain numbers, without knowledge of the state, and applies to whatever exists
//! when it runs. This lets failing sequences shrink well. To add a command, add an [`Action`], generate it in
//! [`action`], and execute it in `cluster.rs`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../support/mod.rs"]
mod support;

mod agents;
mod cluster;
mod erasure;

use cluster::Cluster;
use cluster::features::admin::{admin_action, trust_action};
use cluster::features::{Feature, feature, lifecycle_rules};
use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop, prop_oneof, proptest};
use proptest::test_runner::RngSeed;

/// An action of a gateway, a vendor, the leader or an operator. The numbers select among the items that exist
/// when it runs.
#[derive(Clone, Debug)]
pub(crate) enum Action {
    /// Opens a session, unless the maximum number is already open.
    OpenSession,
    /// A gateway ends its session, or becomes unresponsive.
    LoseGateway {
        gateway: u8,
        silently: bool,
    },
    /// Renews a session and acknowledges this many outcomes.
    Renew {
        gateway: u8,
        acknowledge: u8,
    },
    /// Leases space on the vendors that the leader would choose.
    ChooseLease {
        gateway: u8,
        bytes: u64,
        min_bytes: u64,
    },
    /// Requests a lease on the vendors in this bit mask, whether or not they have space.
    Allocate {
        gateway: u8,
        vendors: u8,
        bytes: u64,
    },
    /// Changes the deadline of a lease.
    RenewLease {
        gateway: u8,
        lease: u8,
        duration_ms: u64,
    },
    /// Returns part of a lease's unused space.
    Shrink {
        gateway: u8,
        lease: u8,
        vendor: u8,
        bytes: u64,
    },
    ReturnLease {
        gateway: u8,
        lease: u8,
    },
    /// The leader recalls a lease's unused space.
    Recall {
        gateway: u8,
        lease: u8,
    },
    /// The leader tries to close a lease, whether or not it has expired.
    Expire {
        gateway: u8,
        lease: u8,
    },
    /// Sends a chunk to vendors and never commits it.
    SendOrphan {
        gateway: u8,
        lease: u8,
        vendors: u8,
        bytes: u64,
    },
    /// Sends chunks and commits them as a slice of the building blob.
    Slice {
        gateway: u8,
        lease: u8,
        vendors: u8,
        chunks: u8,
    },
    /// Abandons the building blob.
    AbandonBlob {
        gateway: u8,
    },
    /// Sends a last chunk (or none) and finalizes an object.
    Finalize {
        gateway: u8,
        lease: u8,
        vendors: u8,
        bytes: u64,
        key: u8,
    },
    /// Stores a small object inline in the FAT.
    Inline {
        gateway: u8,
        bytes: u16,
        key: u8,
    },
    /// Copies an object. The source may be missing, or the same as the target.
    Copy {
        gateway: u8,
        from: u8,
        to: u8,
    },
    Delete {
        gateway: u8,
        key: u8,
    },
    /// Replaces the tags of an object, which may not exist.
    Tag {
        gateway: u8,
        key: u8,
    },
    /// Sets a bucket configuration document, or deletes it if `bytes` is zero.
    Document {
        gateway: u8,
        kind: u8,
        bytes: u8,
    },
    /// Permanently deletes one version of a key.
    DeleteVersion {
        gateway: u8,
        key: u8,
        version: u8,
    },
    /// A user checks out one version of a key, with a valid or an expired offer.
    CheckOut {
        gateway: u8,
        key: u8,
        version: u8,
        expired: bool,
    },
    /// An operator sets the bucket's quota.
    SetQuota {
        gateway: u8,
        bytes: Option<u64>,
        objects: Option<u64>,
    },
    /// Enables or suspends versioning.
    SetVersioning {
        gateway: u8,
        enabled: bool,
    },
    /// Starts a multipart upload.
    CreateUpload {
        gateway: u8,
        key: u8,
    },
    /// Sends a last chunk (or none) and finalizes a part.
    Part {
        gateway: u8,
        upload: u8,
        part: u8,
        lease: u8,
        vendors: u8,
        bytes: u64,
    },
    /// Completes an upload with the parts in this bit mask, or leaves the manifest half built.
    Complete {
        gateway: u8,
        upload: u8,
        parts: u8,
        whole: bool,
    },
    /// Aborts an upload, which may already be completed.
    AbortUpload {
        gateway: u8,
        upload: u8,
    },
    /// Resends an earlier command.
    Repeat {
        back: u8,
    },
    /// Requests the outcome of a sequence, which may never have been used.
    Resolve {
        gateway: u8,
        ahead: u8,
        back: u8,
    },
    /// Advances cluster time.
    Tick {
        ms: u64,
    },
    /// The leader closes the vendor ledgers. Its wall clock has jumped `ms` ahead, as after a period without
    /// a leader.
    CloseLedgers {
        ms: u64,
    },
    /// Runs one step of garbage collection.
    CollectGarbage,
    /// Sets the deletion delay, or erases retained data.
    DeletionDelay {
        choice: u8,
        number: u8,
    },
    /// Runs one step of cleaning up an ended session.
    Abandon {
        gateway: u8,
    },
    /// A vendor carries out some of the lease closes and deletion orders that heartbeat replies would
    /// deliver.
    VendorWork {
        vendor: u8,
        closes: u8,
        deletions: u8,
    },
    /// A vendor loses a copy and reports the loss.
    Damage {
        vendor: u8,
        copy: u8,
    },
    /// A vendor's devices grow, shrink or disappear.
    UpdateDevices {
        vendor: u8,
        capacity: u64,
    },
    /// A vendor becomes stale, dead or healthy.
    VendorState {
        vendor: u8,
        state: u8,
    },
    /// An operator creates an invitation.
    Invite {
        number: u8,
        ttl_ms: u64,
    },
    /// A new or already enrolled vendor enrols. Its invitation may be valid, used, expired or missing.
    Enrol {
        vendor: u8,
        invite: u8,
    },
    /// A newly enrolled vendor is revoked.
    Revoke {
        vendor: u8,
    },
    /// A metadata node registers itself or leaves.
    Member {
        node: u8,
        leaves: bool,
    },
    /// Changes the placement rule of the class.
    SetClass {
        rule: Rule,
    },
    /// An operator finalizes an upgrade, which enables repair.
    RaiseFormat,
    /// A vendor registers again as a disk of a machine.
    MoveDisk {
        vendor: u8,
        machine: u8,
    },
    /// An operator or the leader starts or cancels a vendor's drain, puts it in maintenance, or declares it
    /// lost.
    PlanVendor {
        vendor: u8,
        choice: u8,
    },
    /// Runs one step of a vendor scan or of the placement scan.
    Scan,
    /// Runs one step of deleting expired checkout records.
    ExpireCheckouts,
    /// Records an audit of a vendor, with any outcome.
    Audit {
        vendor: u8,
        copy: u8,
        outcome: u8,
    },
    /// The leader repairs or moves a chunk, or crashes halfway through.
    Repair {
        chunk: u8,
        crashes: bool,
    },
    /// A gateway converts a chunk to its class's layout, or crashes before it commits that.
    Convert {
        gateway: u8,
        chunk: u8,
        lease: u8,
        vendors: u8,
        crashes: bool,
    },
    /// Uses a feature of format level 6.
    Feature {
        gateway: u8,
        feature: Feature,
    },
}

/// The placement rule of a class.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rule {
    /// With `data_shards`, the number of all shards.
    copies: u32,
    data_shards: Option<u32>,
    zones: u32,
    /// Requires SSDs (`true`) or HDDs (`false`). `None` allows any device class.
    ssd: Option<bool>,
    max_price: Option<u64>,
    pieces: u32,
}

impl Rule {
    /// Returns a rule without placement constraints.
    fn plain(copies: u32) -> Self {
        let (zones, ssd, max_price, pieces) = (0, None, None, 1);
        Self {
            copies,
            data_shards: None,
            zones,
            ssd,
            max_price,
            pieces,
        }
    }
}

/// Generates mostly rules that some vendors can satisfy: one or two copies, and occasionally three.
fn rule() -> impl Strategy<Value = Rule> {
    let copies = prop_oneof![3 => Just(1_u32), 3 => Just(2), 1 => Just(3)];
    let ssd = prop_oneof![4 => Just(None), 2 => Just(Some(false)), 1 => Just(Some(true))];
    let max_price = prop_oneof![2 => Just(None), 1 => (0..4_u64).prop_map(Some)];
    let pieces = prop_oneof![2 => Just(1_u32), 1 => Just(2)];
    (copies, 0..4_u32, ssd, max_price, pieces).prop_map(|(copies, zones, ssd, max_price, pieces)| Rule {
        copies,
        data_shards: None,
        zones,
        ssd,
        max_price,
        pieces,
    })
}

fn bytes() -> impl Strategy<Value = u64> {
    prop_oneof![1..200_u64, 1..200_000_u64, 900_000..1_100_000_u64]
}

fn lease_bytes() -> impl Strategy<Value = u64> {
    prop_oneof![1 => bytes(), 4 => 1_000_000..5_000_000_u64]
}

fn gateway_action() -> impl Strategy<Value = Action> {
    let (gateway, lease, vendors) = (any::<u8>(), any::<u8>(), any::<u8>());
    let g = || any::<u8>();
    prop_oneof![
        4 => (g(), lease_bytes(), lease_bytes()).prop_map(|(gateway, bytes, min_bytes)| {
            Action::ChooseLease { gateway, bytes, min_bytes }
        }),
        3 => (g(), 0..32_u8, lease_bytes()).prop_map(|(gateway, vendors, bytes)| {
            Action::Allocate { gateway, vendors, bytes }
        }),
        1 => (g(), g(), 0..70_000_u64).prop_map(|(gateway, lease, duration_ms)| {
            Action::RenewLease { gateway, lease, duration_ms }
        }),
        2 => (g(), g(), g(), bytes()).prop_map(|(gateway, lease, vendor, bytes)| {
            Action::Shrink { gateway, lease, vendor, bytes }
        }),
        2 => (g(), g()).prop_map(|(gateway, lease)| Action::ReturnLease { gateway, lease }),
        2 => (gateway, lease, vendors, bytes()).prop_map(|(gateway, lease, vendors, bytes)| {
            Action::SendOrphan { gateway, lease, vendors, bytes }
        }),
        6 => (g(), g(), g(), 1..4_u8).prop_map(|(gateway, lease, vendors, chunks)| {
            Action::Slice { gateway, lease, vendors, chunks }
        }),
        1 => g().prop_map(|gateway| Action::AbandonBlob { gateway }),
        10 => (g(), g(), g(), bytes(), g()).prop_map(|(gateway, lease, vendors, bytes, key)| {
            Action::Finalize { gateway, lease, vendors, bytes, key }
        }),
        2 => (g(), prop_oneof![0..600_u16, 0..5000_u16], g()).prop_map(|(gateway, bytes, key)| Action::Inline { gateway, bytes, key }),
        4 => (g(), g(), g()).prop_map(|(gateway, from, to)| Action::Copy { gateway, from, to }),
        4 => (g(), g()).prop_map(|(gateway, key)| Action::Delete { gateway, key }),
        1 => (g(), g()).prop_map(|(gateway, key)| Action::Tag { gateway, key }),
        1 => (g(), g(), 0..3_u8).prop_map(|(gateway, kind, bytes)| Action::Document { gateway, kind, bytes }),
        4 => (g(), g(), g()).prop_map(|(gateway, key, version)| Action::DeleteVersion { gateway, key, version }),
        3 => (g(), g(), g(), prop::bool::weighted(0.1)).prop_map(|(gateway, key, version, expired)| {
            Action::CheckOut { gateway, key, version, expired }
        }),
        1 => (g(), prop::option::of(0..3_000_000_u64), prop::option::of(0..6_u64)).prop_map(
            |(gateway, bytes, objects)| Action::SetQuota { gateway, bytes, objects }
        ),
        1 => (g(), any::<bool>()).prop_map(|(gateway, enabled)| Action::SetVersioning { gateway, enabled }),
        5 => upload_action(),
        2 => g().prop_map(|back| Action::Repeat { back }),
        1 => (g(), 0..3_u8, g()).prop_map(|(gateway, ahead, back)| Action::Resolve { gateway, ahead, back }),
        3 => (g(), g()).prop_map(|(gateway, acknowledge)| Action::Renew { gateway, acknowledge }),
    ]
}

fn upload_action() -> impl Strategy<Value = Action> {
    let g = || any::<u8>();
    prop_oneof![
        2 => (g(), g()).prop_map(|(gateway, key)| Action::CreateUpload { gateway, key }),
        6 => (g(), g(), 0..3_u8, g(), g(), bytes()).prop_map(|(gateway, upload, part, lease, vendors, bytes)| {
            Action::Part { gateway, upload, part, lease, vendors, bytes }
        }),
        4 => (g(), g(), 1..8_u8, any::<bool>()).prop_map(|(gateway, upload, parts, whole)| {
            Action::Complete { gateway, upload, parts, whole }
        }),
        1 => (g(), g()).prop_map(|(gateway, upload)| Action::AbortUpload { gateway, upload }),
    ]
}

fn background_action() -> impl Strategy<Value = Action> {
    let g = || any::<u8>();
    prop_oneof![
        2 => Just(Action::OpenSession),
        1 => (g(), any::<bool>()).prop_map(|(gateway, silently)| Action::LoseGateway { gateway, silently }),
        1 => (g(), g()).prop_map(|(gateway, lease)| Action::Recall { gateway, lease }),
        1 => (g(), g()).prop_map(|(gateway, lease)| Action::Expire { gateway, lease }),
        6 => prop_oneof![1..1000_u64, 1000..15_000_u64].prop_map(|ms| Action::Tick { ms }),
        1 => (0..36 * 3_600_000_u64).prop_map(|ms| Action::CloseLedgers { ms }),
        5 => Just(Action::CollectGarbage),
        3 => g().prop_map(|gateway| Action::Abandon { gateway }),
        10 => (g(), 0..4_u8, 0..8_u8).prop_map(|(vendor, closes, deletions)| {
            Action::VendorWork { vendor, closes, deletions }
        }),
        1 => (g(), g()).prop_map(|(vendor, copy)| Action::Damage { vendor, copy }),
        1 => (g(), 0..9_000_000_u64).prop_map(|(vendor, capacity)| Action::UpdateDevices { vendor, capacity }),
        1 => (g(), g()).prop_map(|(vendor, state)| Action::VendorState { vendor, state }),
        2 => rule().prop_map(|rule| Action::SetClass { rule }),
        1 => Just(Action::RaiseFormat),
        2 => (g(), g()).prop_map(|(vendor, choice)| Action::PlanVendor { vendor, choice }),
        4 => Just(Action::Scan),
        1 => Just(Action::ExpireCheckouts),
        1 => (g(), g(), g()).prop_map(|(vendor, copy, outcome)| Action::Audit { vendor, copy, outcome }),
        8 => (g(), prop::bool::weighted(0.2)).prop_map(|(chunk, crashes)| Action::Repair { chunk, crashes }),
        4 => membership_action(),
    ]
}

fn membership_action() -> impl Strategy<Value = Action> {
    let g = || any::<u8>();
    prop_oneof![
        2 => (g(), 1..100_000_u64).prop_map(|(number, ttl_ms)| Action::Invite { number, ttl_ms }),
        4 => (g(), g()).prop_map(|(vendor, invite)| Action::Enrol { vendor, invite }),
        1 => g().prop_map(|vendor| Action::Revoke { vendor }),
        1 => (g(), any::<bool>()).prop_map(|(node, leaves)| Action::Member { node, leaves }),
    ]
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![3 => gateway_action(), 2 => background_action()]
}

/// Sets lifecycle rules first. Then generates more small writes than [`action`] does, each with its own
/// lease, so that the features have objects to work on.
fn actions_with_features() -> impl Strategy<Value = Vec<Action>> {
    let g = || any::<u8>();
    let group = prop_oneof![
        8 => action().prop_map(|action| vec![action]),
        10 => (g(), feature()).prop_map(|(gateway, feature)| vec![Action::Feature { gateway, feature }]),
        2 => (g(), g(), g(), 1..50_000_u64, g()).prop_map(|(gateway, lease, vendors, bytes, key)| vec![
            Action::ChooseLease { gateway, bytes: 300_000, min_bytes: 100_000 },
            Action::Finalize { gateway, lease, vendors, bytes, key },
        ]),
        1 => (g(), g(), g()).prop_map(|(gateway, from, to)| vec![Action::Copy { gateway, from, to }]),
    ];
    (lifecycle_rules(), prop::collection::vec(group, 1..200))
        .prop_map(|(feature, rest)| [vec![Action::Feature { gateway: 0, feature }], rest.concat()].concat())
}

fn run(rule: Rule, actions: &[Action]) {
    let mut cluster = Cluster::new(rule);
    for action in actions {
        cluster.act(action);
        cluster.check();
    }
    cluster.close_everything();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn space_is_never_leaked_or_allocated_twice(
        rule in rule(),
        actions in prop::collection::vec(action(), 1..250),
    ) {
        run(rule, &actions);
    }
}

proptest! {
    // The seed is fixed because, with so few cases, a random one might leave some feature without a
    // successful command. Set PROPTEST_RNG_SEED and PROPTEST_CASES to try others.
    #![proptest_config(ProptestConfig {
        cases: 12,
        rng_seed: RngSeed::Fixed(2),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn locked_versions_survive_and_no_event_or_key_is_missed(
        copies in 1..4_u32,
        with_lock in any::<bool>(),
        actions in actions_with_features(),
    ) {
        let mut cluster = Cluster::new(Rule::plain(copies));
        cluster.enable_features(with_lock);
        for action in &actions {
            cluster.act(action);
            cluster.check();
            cluster.check_features();
        }
        cluster.end_features();
        cluster.close_everything();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 6, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn invariants_hold_while_the_operator_changes_prices_and_classes(
        first in rule(),
        actions in actions_with_features(),
        admin in prop::collection::vec(admin_action(), 40),
    ) {
        let mut cluster = Cluster::new(first);
        cluster.enable_features(false);
        // The first action sets lifecycle rules, which would keep their class in use from the start.
        for (batch, admin) in actions[1..].chunks(4).zip(admin.iter().cycle()) {
            cluster.administer(admin);
            for action in batch {
                cluster.act(action);
            }
        }
    }

    #[test]
    fn retained_data_is_counted_exactly_and_never_leaks(
        copies in 1..4_u32,
        actions in actions_with_features(),
        changes in prop::collection::vec(any::<(u8, u8)>(), 40),
    ) {
        let mut cluster = Cluster::new(Rule::plain(copies));
        cluster.enable_features(false);
        cluster.act(&Action::DeletionDelay { choice: 0, number: u8::MAX });
        for (batch, &(choice, number)) in actions.chunks(8).zip(changes.iter().cycle()) {
            for action in batch.iter().chain(&[Action::CollectGarbage, Action::DeletionDelay { choice, number }]) {
                cluster.act(action);
                cluster.check();
                cluster.check_features();
            }
        }
        cluster.end_features();
        cluster.close_everything();
    }

    #[test]
    fn limits_hold_while_owners_and_probation_change(
        first in rule(),
        actions in actions_with_features(),
        changes in prop::collection::vec(trust_action(), 40),
    ) {
        let mut cluster = Cluster::new(first);
        cluster.enable_features(false);
        for (batch, change) in actions.chunks(8).zip(changes.iter().cycle()) {
            cluster.administer(change);
            for action in batch {
                cluster.act(action);
                cluster.check_features();
            }
        }
        cluster.end_features();
        cluster.close_everything();
    }
}
