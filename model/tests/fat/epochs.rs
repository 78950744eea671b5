//! Restores and recoveries: what a new epoch keeps and what it ends. Two clusters restored from the same
//! backup must never generate the same id.

use crate::fixture::raise_to;
use crate::support::{STANDARD, World, blob, chunk, class};
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::decide::decide;
use ullage_model::fat::epoch::begin;
use ullage_model::fat::query;
use ullage_model::fat::query::{CopyVerdict, CopyVerdictRequest};
use ullage_model::ids::{
    AccountId, ClusterIncarnation, CopyId, Epoch, KekId, LeaseId, TargetId, UserId, VendorId,
};
use ullage_model::levels::FEATURES_LEVEL;
use ullage_model::namespace::bucket;
use ullage_model::namespace::identity::{IdentityCommand, NewKey};
use ullage_model::namespace::outbox::{
    self, Configuration, ENTRIES_PER_PAGE, Endpoint, Event, NotificationRule, OutboxCommand, OutboxQuery,
    OutboxResponse, Rules, TargetRow, Work,
};
use ullage_model::namespace::request::{Actor, Body, BucketRef, Conditions, FinalizeObject};
use ullage_model::namespace::rows::{BucketAccess, Metadata, ROOT_USER, UserPolicy, WrappedKey};
use ullage_model::query::{Query, QueryResponse, evaluate};
use ullage_model::rejection::Rejection;
use ullage_model::reply::{IdentityReply, Reply};
use ullage_model::step::LogPosition;

/// 2026-12-22.
pub const NOW: WallTime = WallTime(1_797_897_600_000);
const BUCKET: &str = "bucket";
const ROOT: Actor = Actor {
    user: ROOT_USER,
    settings_version: 0,
};

/// Returns a cluster at a format level that supports restores.
fn world() -> World {
    let mut world = World::with_class(class(1, 0));
    raise_to(&mut world, FORMAT_LEVEL);
    world
}

/// Returns the state of `world` after a restore at `now`.
pub fn restored(world: &World, now: WallTime) -> World {
    let mut restored = world.clone();
    let begun = begin(&restored.rows, restored.index, now).unwrap();
    assert!(
        begun.index > restored.index,
        "versions created after the restore must be newer than all earlier ones"
    );
    restored.rows.apply(begun.changes);
    restored.index = begun.index;
    restored
}

pub fn verdict(world: &World, vendor: VendorId, copy: CopyId) -> CopyVerdict {
    let copies = vec![copy];
    let reply = query::evaluate_copies(&world.rows, &CopyVerdictRequest { vendor, copies }).unwrap();
    assert_eq!(reply.incarnation, Some(query::incarnation(&world.rows).unwrap()));
    reply.verdicts[0]
}

#[test]
fn copies_unknown_to_a_restored_fat_are_kept_until_the_quarantine_ends() {
    let mut before = world();
    let vendor = before.vendor("a", "x", 64 << 20);
    let session = before.session();
    let lease = before.lease(session, &[vendor], 4 << 20);
    let kept = chunk(lease, 0, 1000, &[vendor]);
    let named = CopyId {
        chunk: kept.chunk,
        lease,
    };
    let mut later = named;
    later.chunk.counter = 99;
    let slice = before.slice(blob(session, 0), 0, vec![kept]);
    assert_eq!(before.submit(session, slice), Reply::Done);
    before.submit(session, SessionCommand::ReturnLease { lease });
    assert_eq!(verdict(&before, vendor, later), CopyVerdict::Delete);

    let mut world = restored(&before, NOW);
    assert_eq!(
        query::incarnation(&world.rows).unwrap(),
        ClusterIncarnation {
            founded: NOW.0,
            epoch: Epoch(1)
        }
    );
    assert_eq!(verdict(&world, vendor, named), CopyVerdict::Keep);
    assert_eq!(verdict(&world, vendor, later), CopyVerdict::Undecided);
    assert!(
        query::live_sessions(&world.rows).unwrap() == 0,
        "a restore must end all sessions"
    );
    assert!(
        query::members(&world.rows).unwrap().is_empty() && query::issuers(&world.rows).unwrap().is_empty()
    );

    assert_eq!(
        world.decide(&Command::EndQuarantine { forced: false }),
        Reply::Done
    );
    assert_eq!(verdict(&world, vendor, named), CopyVerdict::Keep);
    assert_eq!(verdict(&world, vendor, later), CopyVerdict::Delete);
    let current_lease = LeaseId(Epoch(1).id((1 << 48) - 1));
    assert_eq!(
        verdict(
            &world,
            vendor,
            CopyId {
                lease: current_lease,
                ..later
            }
        ),
        CopyVerdict::Undecided
    );
}

#[test]
fn two_restores_of_one_backup_never_generate_the_same_id() {
    let before = world();
    let session = |world: &mut World| {
        let (gateway, instance) = ("g".to_owned(), 7);
        match world.decide(&Command::OpenSession { gateway, instance }) {
            Reply::Session(session) => session.0,
            other => panic!("{other:?}"),
        }
    };
    let (mut first, mut second) = (restored(&before, NOW), restored(&before, WallTime(NOW.0 + 1000)));
    let first_ids: Vec<u64> = (0..1000).map(|_| session(&mut first)).collect();
    let second_id = session(&mut second);
    assert_eq!(Epoch::of(second_id), Epoch::of(first_ids[0]));
    assert!(first_ids.iter().all(|id| *id < second_id));
    assert!(first.index < second.index);

    // Vendors already know the first incarnation's epoch, so the second one moves to a new epoch, exactly
    // once.
    for _ in 0..2 {
        assert_eq!(
            second.decide(&Command::RaiseEpoch { above: Epoch(1) }),
            Reply::Done
        );
        assert_eq!(query::incarnation(&second.rows).unwrap().epoch, Epoch(2));
    }
    assert_eq!(query::live_sessions(&second.rows).unwrap(), 0);
    assert_eq!(Epoch::of(session(&mut second)), Epoch(2));
}

#[test]
fn records_the_time_of_the_newest_backup() {
    let mut world = world();
    assert_eq!(query::backup_time(&world.rows).unwrap(), None);
    for (noted, newest) in [(5, 5), (9, 9), (7, 9)] {
        assert_eq!(
            world.decide(&Command::NoteBackup {
                time: WallTime(noted)
            }),
            Reply::Done
        );
        assert_eq!(query::backup_time(&world.rows).unwrap(), Some(WallTime(newest)));
    }
}

#[test]
fn vendors_can_join_after_a_restore() {
    let mut world = restored(&world(), NOW);
    let first = world.vendor("first", "x", 64 << 20);
    let second = world.vendor("second", "x", 64 << 20);
    assert_ne!(first, second);
}

#[test]
fn new_incarnation_is_newer_even_if_the_clock_is_behind() {
    let first = restored(&world(), NOW);
    let second = restored(&first, WallTime(NOW.0 - 3_600_000));
    let incarnation = |world: &World| query::incarnation(&world.rows).unwrap();
    assert!(
        incarnation(&second).founded > incarnation(&first).founded
            && incarnation(&second).epoch > incarnation(&first).epoch
    );
}

/// Creates a user in `account`, or a new account if it is `None`. Returns the id of the user, or of the new
/// account's root user.
pub(crate) fn create_identity(world: &mut World, account: Option<AccountId>, name: &str) -> UserId {
    let name = name.to_owned();
    let key = NewKey {
        access_key: name.clone(),
        sealed_secret: WrappedKey {
            kek: KekId(1),
            bytes: vec![1; 40].into(),
        },
        now: NOW,
    };
    let command = match account {
        Some(account) => IdentityCommand::CreateUser {
            account,
            name,
            policy: UserPolicy::None,
            key,
        },
        None => IdentityCommand::CreateAccount {
            name,
            email: None,
            key,
        },
    };
    let session = world.session();
    let reply = world.submit(session, SessionCommand::Identity(Box::new(command)));
    if let Reply::Identity(reply) = &reply
        && let IdentityReply::Created(id) = **reply
    {
        return id;
    }
    panic!("{reply:?}")
}

#[test]
fn users_created_after_a_restore_get_unique_ids_in_their_own_account() {
    let mut backup = world();
    let old = AccountId::of(create_identity(&mut backup, None, "old"));
    let mut seen = std::collections::BTreeSet::new();
    for mut incarnation in [
        restored(&backup, NOW),
        restored(&backup, WallTime(NOW.0 + 60_000)),
        backup,
    ] {
        let root = create_identity(&mut incarnation, None, "new");
        assert!(seen.insert(root));
        for (account, name) in [
            (AccountId::FIRST, "ann"),
            (old, "bob"),
            (AccountId::of(root), "eve"),
        ] {
            let user = create_identity(&mut incarnation, Some(account), name);
            assert_eq!(AccountId::of(user), account);
            assert!(seen.insert(user));
        }
    }
    // Any id that an earlier format level generated belongs to the first account.
    assert_eq!(
        AccountId::of(UserId(Epoch(300).id((1 << 48) - 1))),
        AccountId::FIRST
    );
}

#[test]
fn restored_cluster_adds_targets_and_queues_events_with_greater_sequencers() {
    let mut original = world();
    let create = SessionCommand::CreateBucket {
        actor: ROOT,
        name: BUCKET.to_owned(),
        region: String::new(),
        access: BucketAccess::default(),
        now: NOW,
    };
    submit(&mut original, create);
    let old_target = add_webhook(&mut original, "old");
    notify_of_puts(&mut original, old_target);
    let in_backup = put_and_read_sequencer(&mut original, old_target);
    let mut world = restored(&original, NOW);
    // The restore loses this write, but the webhook may have received its event.
    let after_backup = put_and_read_sequencer(&mut original, old_target);

    let to_old_target = put_and_read_sequencer(&mut world, old_target);
    let new_target = add_webhook(&mut world, "new");
    assert_eq!(Epoch::of(new_target.0), Epoch(1));
    notify_of_puts(&mut world, new_target);
    let to_new_target = put_and_read_sequencer(&mut world, new_target);

    let sequencers = [in_backup, after_backup, to_old_target, to_new_target];
    assert!(sequencers.is_sorted_by(|a, b| a < b), "{sequencers:?}");
}

/// Replicas of earlier releases change no row for it, not even the outcome in the session, so all replicas must do the same.
#[test]
fn restored_cluster_below_level_7_cannot_add_a_target() {
    let mut world = World::with_class(class(1, 0));
    raise_to(&mut world, FEATURES_LEVEL);
    let mut world = restored(&world, NOW);
    let command = Command::InSession {
        session: world.session(),
        sequence: 1,
        command: webhook("new"),
    };
    let at = LogPosition {
        index: world.index + 1,
        cluster_time: world.now(),
    };
    let decision = decide(&world.rows, at, &command).unwrap();
    let rejection = Rejection::Invalid("the command cannot be decided".to_owned());
    assert_eq!(decision.reply, Reply::Refused(rejection));
    assert_eq!(decision.changes, []);
}

/// Submits a command that must succeed, in a new session.
#[track_caller]
fn submit(world: &mut World, command: SessionCommand) {
    let session = world.session();
    let reply = world.submit(session, command);
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
}

fn bucket_ref(world: &World) -> BucketRef {
    let row = bucket::by_name(&world.rows, BUCKET).unwrap().unwrap();
    BucketRef {
        bucket: row.bucket,
        settings_version: row.settings_version,
    }
}

fn webhook(name: &str) -> SessionCommand {
    let row = TargetRow {
        name: name.to_owned(),
        account: AccountId::FIRST,
        url: String::new(),
        endpoint: Endpoint::Webhook,
        secret: None,
        authorities: None,
        queue_limit: 10,
    };
    let add = OutboxCommand::AddTarget { row, replace: false };
    SessionCommand::Outbox(Box::new(add))
}

fn add_webhook(world: &mut World, name: &str) -> TargetId {
    submit(world, webhook(name));
    let targets = outbox::targets(&world.rows).unwrap();
    targets.iter().find(|it| it.row.name == name).unwrap().id
}

fn notify_of_puts(world: &mut World, target: TargetId) {
    let rule = NotificationRule {
        id: "puts".to_owned(),
        target,
        events: vec![Event::Put],
        prefix: String::new(),
        suffix: String::new(),
    };
    let configure = OutboxCommand::Configure {
        actor: ROOT,
        bucket: bucket_ref(world),
        configuration: Configuration {
            rules: Rules::Notification(vec![rule]),
            document: String::new(),
        },
        test: None,
    };
    submit(world, SessionCommand::Outbox(Box::new(configure)));
}

/// Writes an object, and returns the sequencer of the last event in the queue of `target`.
fn put_and_read_sequencer(world: &mut World, target: TargetId) -> u64 {
    let finalize = FinalizeObject {
        actor: ROOT,
        bucket: bucket_ref(world),
        key: "key".to_owned(),
        conditions: Conditions::default(),
        random: world.index,
        now: NOW,
        etag: Etag::Md5([1; 16]),
        checksum: None,
        class: STANDARD.to_owned(),
        metadata: Metadata::default(),
        body: Body::Empty,
    };
    submit(world, SessionCommand::FinalizeObject(finalize));
    let queued = Query::Outbox(OutboxQuery::Entries {
        target,
        from: 0,
        limit: ENTRIES_PER_PAGE,
    });
    let response = evaluate(&world.rows, &queued).unwrap();
    if let QueryResponse::Outbox(response) = &response
        && let OutboxResponse::Entries(entries) = &**response
        && let Some((_, entry)) = entries.last()
        && let Work::Notify(notice) = &entry.work
    {
        return notice.sequencer;
    }
    panic!("no event is queued: {response:?}")
}
