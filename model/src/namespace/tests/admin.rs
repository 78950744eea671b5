//! Deleting users and classes, and updating classes.

use super::world::{CHUNK, ROOT, World, class, key};
use crate::admin::AdminCommand;
use crate::admin::class_deletion::ROWS_PER_STEP;
use crate::admin::class_update::ClassChange;
use crate::cluster_time::WallTime;
use crate::command::{Command, SessionCommand};
use crate::fat::query;
use crate::fat::reservation::NewReservation;
use crate::fat::rows::{ClassRow, PlacementConstraints};
use crate::ids::{UserId, VendorId};
use crate::namespace::lifecycle::{ActionTime, BucketLifecycle, LifecycleCommand, Rule};
use crate::namespace::request::{Actor, Body};
use crate::namespace::rows::{BucketAccess, Metadata, ROOT_USER, UserPolicy, Versioning};
use crate::query::{Query, QueryResponse};
use crate::rejection::{AdminProblem, ClassUse, Rejection};
use crate::reply::Reply;
use crate::store::Column;

const COLD: &str = "COLD";
const DELETED: Reply = Reply::Progress { more: false };
const SCANNING: Reply = Reply::Progress { more: true };

fn admin(command: AdminCommand) -> SessionCommand {
    SessionCommand::Admin(Box::new(command))
}

fn refusal(problem: AdminProblem) -> Reply {
    Reply::Refused(Rejection::Admin(problem))
}

fn with_class(name: &str) -> World {
    let mut world = World::upgraded();
    let row = ClassRow {
        name: name.to_owned(),
        ..class()
    };
    assert_eq!(world.run(&Command::SetClassBounds((&row).into())), Reply::Done);
    world
}

fn delete_class(world: &mut World, name: &str) -> Reply {
    world.submit(admin(AdminCommand::DeleteClass(name.to_owned())))
}

fn assert_in_use(world: &mut World, by: ClassUse) {
    assert_eq!(
        delete_class(world, COLD),
        refusal(AdminProblem::ClassInUse(COLD.to_owned(), by))
    );
}

fn put_cold(world: &mut World, key: &str) -> Reply {
    let mut finalize = world.finalize(key, 1, Body::Empty);
    finalize.class = COLD.to_owned();
    world.submit(SessionCommand::FinalizeObject(finalize))
}

fn object(key: &str) -> ClassUse {
    ClassUse::Object("first".to_owned(), key.to_owned())
}

fn space() -> Vec<(VendorId, String, u64)> {
    (1..=2)
        .map(|vendor| (VendorId(vendor), "hdd".to_owned(), 8 * CHUNK))
        .collect()
}

fn reserve(owner: UserId, class: &str) -> SessionCommand {
    let new = NewReservation {
        owner,
        class: class.to_owned(),
        bytes: 1000,
        max_price: None,
        ttl_ms: 60_000,
        now: WallTime(1),
        avoid: Vec::new(),
    };
    SessionCommand::Reserve { new, rows: space() }
}

#[test]
fn deletes_user_only_if_it_owns_nothing_and_rejects_its_late_requests() {
    let mut world = World::upgraded();
    let rows_before = world.keys(Column::Users);
    let create = SessionCommand::CreateUser {
        name: "ann".to_owned(),
        policy: UserPolicy::ReadWrite,
        access_key: "AKIA1".to_owned(),
        sealed_secret: key(),
    };
    world.submit(create.clone());
    let QueryResponse::AccessKey(Some((_, row))) = world.query(&Query::AccessKey("AKIA1".to_owned())) else {
        panic!("the access key should resolve to a user")
    };
    let user = row.user;
    let create_bucket = SessionCommand::CreateBucket {
        actor: Actor {
            user,
            settings_version: row.settings_version,
        },
        name: "hers".to_owned(),
        region: String::new(),
        access: BucketAccess::default(),
        now: WallTime(1),
    };
    let delete = admin(AdminCommand::DeleteUser(user));
    world.submit(create_bucket.clone());
    let Reply::Reservation(reservation) = world.submit(reserve(user, "STANDARD")) else {
        panic!("expected a Reservation reply")
    };

    let example = "hers".to_owned();
    assert_eq!(
        world.submit(delete.clone()),
        refusal(AdminProblem::UserOwnsBuckets { count: 1, example })
    );
    let (bucket, _) = world.bucket_named("hers");
    world.done(SessionCommand::DeleteBucket { actor: ROOT, bucket });
    assert_eq!(
        world.submit(delete.clone()),
        refusal(AdminProblem::UserOwnsReservations(1))
    );
    world.done(SessionCommand::ReturnReservation { user, reservation });
    world.done(delete.clone());

    let mut rows_after = world.keys(Column::Users);
    // The counter of name stamps remains.
    rows_after.retain(|key| key[..] != b"Ig"[..]);
    assert_eq!(rows_after, rows_before);
    assert_eq!(world.rejected(create_bucket), Rejection::StaleSettings);
    assert_eq!(world.rejected(reserve(user, "STANDARD")), Rejection::NoSuchUser);
    assert_eq!(world.rejected(delete), Rejection::NoSuchUser);
    assert!(matches!(world.submit(create), Reply::User(new) if new != user));
    let root = admin(AdminCommand::DeleteUser(ROOT_USER));
    assert_eq!(world.submit(root), refusal(AdminProblem::RootUser));
}

#[test]
fn keeps_class_used_by_noncurrent_version_or_lifecycle_rule() {
    let mut world = with_class(COLD);
    put_cold(&mut world, "kept");
    world.set_versioning(Versioning::Enabled);
    world.delete("kept");
    assert_in_use(&mut world, object("kept"));

    let rule = Rule {
        transitions: vec![(ActionTime::Days(1), COLD.to_owned())],
        ..Rule::default()
    };
    let configure = LifecycleCommand::Configure {
        actor: ROOT,
        bucket: world.bucket,
        rules: Some(BucketLifecycle {
            rules: vec![rule],
            ..BucketLifecycle::default()
        }),
        now: WallTime(1),
    };
    world.done(SessionCommand::Lifecycle(Box::new(configure)));
    assert_in_use(&mut world, ClassUse::LifecycleRule("first".to_owned()));
}

#[test]
fn keeps_class_while_it_is_the_default_of_a_bucket() {
    let kind = crate::namespace::rows::BucketDocumentKind::StorageClass;
    let mut world = with_class(COLD);
    world.done(world.document(kind, Some(COLD)));
    assert_in_use(&mut world, ClassUse::BucketDefault("first".to_owned()));
    world.bucket = world.bucket_named("first").0;
    world.done(world.document(kind, None));
    assert_eq!(delete_class(&mut world, COLD), Reply::Progress { more: false });
    world.bucket = world.bucket_named("first").0;
    assert_eq!(
        world.rejected(world.document(kind, Some(COLD))),
        Rejection::NoSuchClass(COLD.to_owned())
    );
}

#[test]
fn deletes_class_after_its_reservation_upload_and_lease_end() {
    let mut world = with_class(COLD);
    let create_upload = SessionCommand::CreateUpload {
        actor: ROOT,
        bucket: world.bucket,
        key: "large".to_owned(),
        random: 1,
        class: COLD.to_owned(),
        metadata: Metadata::default(),
        checksum: None,
        now: WallTime(1),
    };
    let allocate = SessionCommand::Allocate {
        class: COLD.to_owned(),
        rows: space(),
        duration_ms: 60_000,
    };
    let replies = [reserve(ROOT_USER, COLD), create_upload, allocate].map(|command| world.submit(command));
    let [
        Reply::Reservation(reservation),
        Reply::Upload(upload),
        Reply::Lease { lease, .. },
    ] = replies
    else {
        panic!("{replies:?}")
    };
    assert_in_use(&mut world, ClassUse::Reservation(reservation));
    world.done(SessionCommand::ReturnReservation {
        user: ROOT_USER,
        reservation,
    });
    assert_in_use(
        &mut world,
        ClassUse::Upload("first".to_owned(), "large".to_owned()),
    );
    world.done(world.abort("large", upload));
    assert_in_use(&mut world, ClassUse::Lease);
    world.done(SessionCommand::ReturnLease { lease });

    assert_eq!(delete_class(&mut world, COLD), DELETED);
    let missing = Reply::Refused(Rejection::NoSuchClass(COLD.to_owned()));
    assert_eq!(put_cold(&mut world, "late"), missing);
    assert_eq!(delete_class(&mut world, COLD), missing);
}

#[test]
fn write_behind_scan_cursor_prevents_class_deletion() {
    let mut world = with_class(COLD);
    world.checks_invariants = false;
    for number in 0..=ROWS_PER_STEP {
        world.put(&format!("m{number}"), 1, 0);
    }
    world.checks_invariants = true;
    let system_rows = world.keys(Column::System);
    assert_eq!(delete_class(&mut world, COLD), SCANNING);
    put_cold(&mut world, "a");
    assert_in_use(&mut world, object("a"));

    world.delete("a");
    assert_eq!(delete_class(&mut world, COLD), SCANNING);
    // A write in another class does not reset the cursor.
    world.put("b", 1, 0);
    assert_eq!(delete_class(&mut world, COLD), DELETED);
    assert_eq!(world.keys(Column::System), system_rows);
}

#[test]
fn rejects_deleting_default_and_built_in_classes() {
    let mut world = with_class("GLACIER");
    assert_eq!(
        delete_class(&mut world, "STANDARD"),
        refusal(AdminProblem::DefaultClass)
    );
    assert_eq!(delete_class(&mut world, "GLACIER"), DELETED);
    let built_in = AdminProblem::BuiltInClass("GLACIER".to_owned());
    assert_eq!(delete_class(&mut world, "GLACIER"), refusal(built_in));
}

#[test]
fn class_update_changes_only_specified_fields() {
    let mut world = with_class(COLD);
    let mut update = |changes: Vec<ClassChange>| {
        let reply = world.submit(admin(AdminCommand::UpdateClass(COLD.to_owned(), changes)));
        (
            reply,
            query::class(&world.rows, COLD)
                .expect("readable")
                .expect("defined"),
        )
    };
    let regions = vec!["eu-*".to_owned()];
    let (_, first) = update(vec![
        ClassChange::Regions(regions.clone()),
        ClassChange::MaxPrice(Some(5)),
    ]);
    let (_, second) = update(vec![ClassChange::Copies(5), ClassChange::MaxPrice(None)]);
    let expected = ClassRow {
        name: COLD.to_owned(),
        copies: 5,
        bounds: PlacementConstraints {
            regions,
            ..PlacementConstraints::default()
        },
        settings_version: first.settings_version + 1,
        ..class()
    };
    assert_eq!(second, expected);
    let (reply, unchanged) = update(vec![ClassChange::Copies(1)]);
    assert!(
        matches!(reply, Reply::Refused(Rejection::Invalid(_))),
        "fewer copies than the write quorum must be rejected: {reply:?}"
    );
    assert_eq!(unchanged, expected);
    assert_eq!(
        update(vec![ClassChange::WriteQuorum(None), ClassChange::Copies(7)])
            .1
            .write_quorum,
        4
    );
}
