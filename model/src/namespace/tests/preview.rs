//! What the preview of a restore reports, and which revocations it keeps.

use super::lost::lose;
use super::world::{CHUNK, ROOT, World, key};
use crate::admin::AdminCommand;
use crate::cluster_time::WallTime;
use crate::codec::FORMAT_LEVEL;
use crate::command::{Command, SessionCommand};
use crate::ids::{AccountId, KekId, UserId, VendorId, VersionName};
use crate::invariants;
use crate::namespace::grants::{self, GrantsCommand};
use crate::namespace::identity::{
    self, AdminRights, Change, Detail, EntityRow, EntityUpdate, IdentityCommand, KeyUseRow, NewKey,
    PolicyName, RoleDetail, SetAdminRights, SignOutsRow, key_use, sign_outs,
};
use crate::namespace::lock::{BucketLock, ChangeLock, LockChange, LockCommand, Removal, Retention};
use crate::namespace::rows::{
    AccessKeyRow, BucketAccess, BucketDocumentKind, CannedAcl, PublicAccessBlock, ROOT_USER, UserPolicy,
    Versioning, WrappedKey,
};
use crate::namespace::{bucket, keys};
use crate::preview::{Comparison, ObjectCounts, compare, count_objects};
use crate::reply::{IdentityReply, Reply};
use crate::retention::Mode;
use crate::store::{Column, Memory};
use bytes::Bytes;
use std::collections::BTreeSet;

const ALLOW: &str = r#"{"Statement":[{"Effect":"Allow"}]}"#;
const DENY: &str = r#"{"Statement":[{"Effect":"Deny"}]}"#;
const BLOCK_ACLS: PublicAccessBlock = PublicAccessBlock {
    block_public_acls: true,
    ignore_public_acls: false,
    block_public_policy: false,
    restrict_public_buckets: false,
};

/// Compares `restored` with the current state, and writes the resulting changes to it.
fn accept(restored: &mut Memory, world: &World) -> Comparison {
    let comparison = compare(&*restored, 1, Some(&world.rows), true).unwrap();
    restored.apply(comparison.changes.clone());
    invariants::check(&*restored).unwrap();
    comparison
}

#[track_caller]
fn assert_mentions(sentences: &[String], text: &str) {
    assert!(
        sentences.iter().any(|sentence| sentence.contains(text)),
        "{text:?} is not in {sentences:#?}"
    );
}

#[track_caller]
fn assert_widens(world: &mut World, text: &str, change: impl FnOnce(&mut World)) {
    let mut restored = world.rows.clone();
    change(world);
    let comparison = accept(&mut restored, world);
    assert!(comparison.widens_access, "{comparison:#?}");
    assert_mentions(&comparison.access, text);
}

#[track_caller]
fn assert_harmless(world: &mut World, change: impl FnOnce(&mut World)) {
    let mut restored = world.rows.clone();
    change(world);
    let comparison = accept(&mut restored, world);
    assert!(
        !comparison.widens_access && comparison.access.is_empty(),
        "{comparison:#?}"
    );
    assert_eq!(comparison.changes, []);
}

fn works(rows: &Memory, access_key: &str) -> bool {
    identity::signer(rows, access_key).unwrap().is_some()
}

fn create_user(world: &mut World, name: &str) -> UserId {
    let create = SessionCommand::CreateUser {
        name: name.to_owned(),
        policy: UserPolicy::ReadWrite,
        access_key: format!("AK-{name}"),
        sealed_secret: key(),
    };
    match world.submit(create) {
        Reply::User(user) => user,
        other => panic!("{other:?}"),
    }
}

fn create(world: &mut World, command: IdentityCommand) -> UserId {
    let reply = world.submit(SessionCommand::Identity(Box::new(command)));
    if let Reply::Identity(reply) = &reply
        && let IdentityReply::Created(id) = **reply
    {
        return id;
    }
    panic!("{reply:?}")
}

fn create_entity(world: &mut World, name: &str, detail: Detail) -> UserId {
    let row = EntityRow::new(UserId(1), name, WallTime(1), detail);
    create(world, IdentityCommand::Create(ROOT, row))
}

fn create_role(world: &mut World, name: &str) -> UserId {
    let role = RoleDetail {
        trust: ALLOW.to_owned(),
        session_seconds_max: 3600,
    };
    create_entity(world, name, Detail::Role(role))
}

fn administer(world: &mut World, command: AdminCommand) {
    world.done(SessionCommand::Admin(Box::new(command)));
}

fn update(world: &mut World, entity: UserId, changes: Vec<Change>, secrets: Vec<NewKey>) {
    let update = EntityUpdate {
        entity,
        changes,
        policy: None,
        secrets,
    };
    administer(world, AdminCommand::UpdateEntity(Box::new(update)));
}

fn change(world: &mut World, entity: UserId, change: Change) {
    update(world, entity, vec![change], Vec::new());
}

fn inline(name: &str, document: &str) -> Change {
    Change::PutInline {
        name: name.to_owned(),
        document: document.to_owned(),
    }
}

fn new_key(access_key: &str) -> NewKey {
    NewKey {
        access_key: access_key.to_owned(),
        sealed_secret: WrappedKey {
            bytes: Bytes::from_static(&[8; 60]),
            ..key()
        },
        now: WallTime(1),
    }
}

fn delete_key(world: &mut World, access_key: &str) {
    world.done(SessionCommand::DeleteAccessKey {
        access_key: access_key.to_owned(),
    });
}

fn configure_bucket(world: &mut World, command: SessionCommand) {
    world.done(command);
    world.bucket = world.bucket_named("first").0;
}

fn set_document(world: &mut World, kind: BucketDocumentKind, text: Option<&str>) {
    let command = world.document(kind, text);
    configure_bucket(world, command);
}

fn set_access(world: &mut World, acl: CannedAcl, block: Option<PublicAccessBlock>) {
    let access = BucketAccess {
        acl,
        block,
        ..BucketAccess::default()
    };
    let bucket = world.bucket;
    configure_bucket(
        world,
        SessionCommand::SetBucketAccess {
            actor: ROOT,
            bucket,
            access,
        },
    );
}

fn set_object_acl(world: &mut World, key: &str, acl: CannedAcl) {
    let command = SessionCommand::SetObjectAcl {
        actor: ROOT,
        bucket: world.bucket,
        key: key.to_owned(),
        version: None,
        seen: None,
        acl,
    };
    assert!(matches!(world.submit(command), Reply::Changed { .. }));
}

fn block_account(world: &mut World) {
    let command = GrantsCommand::SetAccountBlock {
        actor: ROOT,
        account: AccountId::FIRST,
        block: Some(BLOCK_ACLS),
    };
    world.done(SessionCommand::Grants(Box::new(command)));
}

#[test]
fn counts_versions_whose_chunks_are_not_at_the_present_vendors() {
    let mut world = World::upgraded();
    world.set_versioning(Versioning::Enabled);
    // These chunks are on vendors 2 and 3, on 3 and 1, and on 1 and 2.
    world.put("a", 1, CHUNK);
    let upload = world.upload("parts");
    let part = world.part("parts", upload, 1, 1, 2 * CHUNK);
    world.complete("parts", upload, &[part], 2);
    world.put("inline", 3, 10);
    world.delete("a");
    let unreadable = |world: &World, present: &[u64]| {
        let present = BTreeSet::from_iter(present.iter().copied().map(VendorId));
        let ObjectCounts { total, unreadable } = count_objects(&world.rows, &present).unwrap();
        assert_eq!(total, 3);
        unreadable
    };
    assert_eq!(unreadable(&world, &[]), 2);
    assert_eq!(unreadable(&world, &[1]), 1);
    assert_eq!(unreadable(&world, &[3]), 1);
    assert_eq!(unreadable(&world, &[1, 3]), 0);
    lose(&mut world, 1, 0);
    assert_eq!(unreadable(&world, &[1, 2, 3]), 1);
}

#[test]
fn lists_what_was_written_deleted_and_created_since() {
    let mut world = World::upgraded();
    for key in ["deleted", "hidden", "overwritten", "same"] {
        world.put(key, 1, 10);
    }
    let mut restored = world.rows.clone();
    world.delete("deleted");
    world.put("overwritten", 2, 10);
    world.set_versioning(Versioning::Enabled);
    world.delete("hidden");
    world.put("new\n{count}", 3, 10);
    world.put("new\n{count}", 4, 10);
    world.make_bucket("second");
    create_user(&mut world, "alice");
    assert_eq!(
        world.run(&Command::RevokeVendor { vendor: VendorId(3) }),
        Reply::Done
    );
    let comparison = accept(&mut restored, &world);
    assert_eq!(
        comparison.later[..5],
        [
            "Accepting brings back 2 objects deleted since: first/deleted, first/hidden.",
            "Accepting discards the later writes to 2 objects: first/new\\n{count}, first/overwritten.",
            "Accepting discards 1 bucket created since: second.",
            "Accepting discards 1 access key created since: AK-alice (alice).",
            "Accepting discards 1 user created since: alice.",
        ]
    );
    assert_mentions(&comparison.later[5..], "1 vendor removed since: vendor3.");
    assert!(!comparison.widens_access);
    assert_eq!(comparison.changes, []);
}

#[test]
fn compares_many_pages_and_names_only_ten_objects() {
    let mut world = World::new();
    world.checks_invariants = false;
    for number in 0..600 {
        world.put(&format!("{number:03}"), 1, 0);
    }
    let mut restored = world.rows.clone();
    for number in (0..600).step_by(50) {
        world.delete(&format!("{number:03}"));
    }
    world.put("599", 2, 0);
    let later = accept(&mut restored, &world).later;
    assert_eq!(later.len(), 2, "{later:#?}");
    assert_mentions(&later, "12 objects deleted since: first/000, first/050,");
    assert_mentions(&later, "first/450 and 2 more.");
    assert_mentions(&later, "writes to 1 object: first/599.");
}

#[test]
fn lists_later_locks_without_repeating_them() {
    let mut world = World::upgraded();
    world.set_versioning(Versioning::Enabled);
    let version = world.put("deed", 1, 10);
    let mut restored = world.rows.clone();
    let enable = LockCommand::Configure {
        actor: ROOT,
        bucket: world.bucket,
        lock: BucketLock::default(),
    };
    configure_bucket(&mut world, SessionCommand::Lock(enable));
    let retention = Retention::new(Mode::Compliance, WallTime(1_000_000));
    for change in [
        LockChange::LegalHold(true),
        LockChange::Retention(Some(retention), Removal::at(WallTime(2))),
    ] {
        let request = ChangeLock {
            actor: ROOT,
            bucket: world.bucket,
            key: "deed".to_owned(),
            version: Some(VersionName::Id(version)),
            seen: None,
            change,
        };
        let reply = world.submit(SessionCommand::Lock(LockCommand::Change(request)));
        assert!(matches!(reply, Reply::Changed { .. }), "{reply:?}");
    }
    let comparison = accept(&mut restored, &world);
    assert_eq!(comparison.later.len(), 3, "{comparison:#?}");
    assert_mentions(
        &comparison.later,
        "retention added or extended since on 1 object: first/deed.",
    );
    assert_mentions(
        &comparison.later,
        "legal hold placed since on 1 object: first/deed.",
    );
    assert_mentions(
        &comparison.later,
        "lock configuration set since on 1 bucket: first.",
    );
    assert_eq!(comparison.changes, []);
}

#[test]
fn revoked_keys_users_and_accounts_stay_revoked() {
    let mut world = World::upgraded();
    create_user(&mut world, "kept");
    create_user(&mut world, "stolen");
    let inactive = create_user(&mut world, "inactive");
    let replaced = create_user(&mut world, "replaced");
    let deleted = create_user(&mut world, "deleted");
    let account = IdentityCommand::CreateAccount {
        name: "tenant".to_owned(),
        email: None,
        key: new_key("AK-tenant"),
    };
    let account = AccountId::of(create(&mut world, account));
    let mut restored = world.rows.clone();
    delete_key(&mut world, "AK-stolen");
    change(
        &mut world,
        inactive,
        Change::SetKeyActive("AK-inactive".to_owned(), false),
    );
    update(&mut world, replaced, Vec::new(), vec![new_key("AK-replaced")]);
    administer(&mut world, AdminCommand::DeleteUser(deleted));
    world.submit(SessionCommand::Identity(Box::new(
        IdentityCommand::DeleteAccount(account),
    )));

    let comparison = accept(&mut restored, &world);
    assert!(!comparison.widens_access, "{comparison:#?}");
    assert_mentions(&comparison.access, "keeps the later revocation of 5 access keys");
    assert_mentions(
        &comparison.access,
        "secret was replaced since: AK-replaced (replaced).",
    );
    assert!(works(&restored, "AK-kept"));
    for access_key in [
        "AK-stolen",
        "AK-inactive",
        "AK-replaced",
        "AK-deleted",
        "AK-tenant",
    ] {
        assert!(!works(&restored, access_key), "{access_key}");
    }
    assert_eq!(key_use::owner(&restored, "AK-inactive").unwrap(), Some(inactive));
    assert!(identity::exists(&restored, deleted).unwrap());
}

#[test]
fn ended_sessions_stay_ended() {
    let mut world = World::upgraded();
    let deleted = create_role(&mut world, "deleted");
    let revoked = create_role(&mut world, "revoked");
    let mut restored = world.rows.clone();
    change(&mut world, deleted, Change::Delete);
    let revocation = r#"{"Effect":"Deny","Condition":{"DateLessThan":{"aws:TokenIssueTime":"2030-01-01"}}}"#;
    change(&mut world, revoked, inline("revoke", revocation));
    let mut signed_out = SignOutsRow::default();
    signed_out.insert((WallTime(5), 7));
    world.done(SessionCommand::RecordSignOuts(ROOT_USER, signed_out.clone()));

    let comparison = accept(&mut restored, &world);
    assert!(!comparison.widens_access, "{comparison:#?}");
    assert!(!identity::exists(&restored, deleted).unwrap());
    let policies = identity::rights(&restored, revoked, &[])
        .unwrap()
        .unwrap()
        .policies;
    assert_eq!(policies, [identity::PolicyText::Document(revocation.to_owned())]);
    assert_eq!(sign_outs::load(&restored, ROOT_USER).unwrap(), Some(signed_out));
}

#[test]
fn public_access_blocks_only_tighten() {
    let mut world = World::upgraded();
    let policies = PublicAccessBlock {
        block_public_policy: true,
        ..PublicAccessBlock::default()
    };
    set_access(&mut world, CannedAcl::Private, Some(policies));
    let mut restored = world.rows.clone();
    set_access(&mut world, CannedAcl::Private, Some(BLOCK_ACLS));
    block_account(&mut world);

    assert!(!accept(&mut restored, &world).widens_access);
    let block = bucket::by_name(&restored, "first").unwrap().unwrap().access.block;
    assert_eq!(
        block,
        Some(PublicAccessBlock {
            block_public_acls: true,
            ..policies
        })
    );
    assert_eq!(
        grants::account_block(&restored, AccountId::FIRST).unwrap(),
        Some(BLOCK_ACLS)
    );
    assert_harmless(&mut world, |world| set_access(world, CannedAcl::Private, None));
}

#[test]
fn earlier_bucket_and_object_permissions_widen_access_only_if_they_may_allow_more() {
    let world = &mut World::upgraded();
    let policy = BucketDocumentKind::Policy;
    world.put("a", 1, 10);
    assert_harmless(world, |world| set_document(world, policy, Some(ALLOW)));
    assert_widens(world, "policy of 1 bucket: first.", |world| {
        set_document(world, policy, None)
    });
    assert_widens(world, "policy of 1 bucket: first.", |world| {
        set_document(world, policy, Some(DENY))
    });
    assert_harmless(world, |world| set_document(world, policy, None));
    assert_harmless(world, |world| {
        set_document(world, BucketDocumentKind::Website, Some("site"))
    });
    assert_widens(world, "website", |world| {
        set_document(world, BucketDocumentKind::Website, None)
    });
    assert_harmless(world, |world| set_access(world, CannedAcl::PublicRead, None));
    assert_widens(world, "ACL of 1 bucket", |world| {
        set_access(world, CannedAcl::Private, None)
    });
    assert_harmless(world, |world| set_object_acl(world, "a", CannedAcl::PublicRead));
    assert_widens(world, "ACL of 1 object: first/a.", |world| {
        set_object_acl(world, "a", CannedAcl::Private)
    });
    set_object_acl(world, "a", CannedAcl::PublicRead);
    assert_widens(world, "ACL of 1 object: first/a.", |world| {
        assert!(world.delete("a"))
    });
}

#[test]
fn earlier_user_and_role_permissions_widen_access_only_if_they_may_allow_more() {
    let world = &mut World::upgraded();
    let user = create_user(world, "alice");
    let role = create_role(world, "builder");
    let group = create_entity(world, "staff", Detail::Group);
    change(world, group, inline("read", ALLOW));
    let policies = "policies or group memberships of 1 user: alice.";
    let set_policy = |policy| SessionCommand::SetUserPolicy { user, policy };
    assert_widens(world, policies, |world| {
        world.done(set_policy(UserPolicy::ReadOnly))
    });
    assert_harmless(world, |world| world.done(set_policy(UserPolicy::ReadWrite)));
    assert_harmless(world, |world| change(world, user, Change::Join(group)));
    assert_widens(world, policies, |world| {
        change(world, group, inline("forbid", DENY))
    });
    assert_widens(world, policies, |world| change(world, user, Change::Leave(group)));
    let deny_all = PolicyName::Builtin("AWSDenyAll".to_owned());
    assert_widens(world, policies, |world| {
        change(world, user, Change::Attach(deny_all.clone()))
    });
    assert_widens(world, "boundary", |world| {
        change(world, user, Change::SetBoundary(Some(deny_all)))
    });
    assert_widens(world, "trust policy of 1 role: builder.", |world| {
        change(world, role, Change::SetTrust(DENY.to_owned()));
    });

    let set_rights = |world: &mut World, rights| {
        let settings_version = identity::rights(&world.rows, user, &[])
            .unwrap()
            .unwrap()
            .user
            .settings_version;
        let command = SetAdminRights {
            caller: ROOT_USER,
            user,
            settings_version,
            rights,
        };
        administer(world, AdminCommand::SetAdminRights(command));
    };
    assert_harmless(world, |world| set_rights(world, AdminRights::Full));
    assert_widens(world, "admin rights", |world| {
        set_rights(world, AdminRights::ReadOnly)
    });

    let tag = |value: &str| Change::Tag(vec![("team".to_owned(), value.to_owned())]);
    assert_harmless(world, |world| change(world, user, tag("sales")));
    change(world, group, inline("by-tag", "Allow aws:PrincipalTag/team"));
    assert_widens(world, "tags of 1 user", |world| change(world, user, tag("none")));

    let used = KeyUseRow {
        user,
        time: WallTime(9),
        service: "s3".to_owned(),
        region: "here".to_owned(),
    };
    assert_harmless(world, |world| {
        world.done(SessionCommand::RecordKeyUses(vec![("AK-alice".to_owned(), used)]))
    });
}

#[test]
fn secret_under_another_kek_is_not_taken_as_replaced() {
    let mut world = World::upgraded();
    let user = create_user(&mut world, "alice");
    let mut rewrapped = new_key("AK-alice");
    rewrapped.sealed_secret.kek = KekId(2);
    assert_harmless(&mut world, |world| {
        let row = AccessKeyRow {
            user,
            sealed_secret: rewrapped.sealed_secret,
        };
        world.set_row(Column::Users, keys::access_key("AK-alice"), &row);
    });
    assert_widens(&mut world, "if it was replaced", |world| {
        update(world, user, Vec::new(), vec![new_key("AK-alice")]);
    });
}

#[test]
fn changes_are_valid_at_the_first_format_level() {
    let mut world = World::new();
    let user = create_user(&mut world, "alice");
    world.put("a", 1, CHUNK);
    let mut restored = world.rows.clone();
    assert_harmless(&mut world, |world| world.raise_to(FORMAT_LEVEL));
    while world.run(&Command::ScanPlacement) == (Reply::Progress { more: true }) {}
    change(
        &mut world,
        user,
        Change::SetKeyActive("AK-alice".to_owned(), false),
    );
    block_account(&mut world);

    let comparison = accept(&mut restored, &world);
    assert_eq!(comparison.later, Vec::<String>::new());
    assert_eq!(key_use::owner(&restored, "AK-alice").unwrap(), None);
    assert_eq!(grants::account_block(&restored, AccountId::FIRST).unwrap(), None);
    assert!(comparison.widens_access);
    assert_mentions(
        &comparison.access,
        "does not keep the later public access block of 1 account: root.",
    );
}

#[test]
fn state_of_another_restore_revokes_nothing() {
    let mut world = World::upgraded();
    create_user(&mut world, "alice");
    let restored = world.rows.clone();
    delete_key(&mut world, "AK-alice");
    let comparison = compare(&restored, 1, Some(&world.rows), false).unwrap();
    assert!(comparison.widens_access);
    assert_mentions(
        &comparison.access,
        "does not keep the later revocation of 1 access key: AK-alice (alice).",
    );
    assert_eq!(comparison.changes, []);
}

#[test]
fn without_a_later_state_lists_the_keys_that_work() {
    let mut world = World::upgraded();
    let access = |world: &World| compare(&world.rows, 1, None, true).unwrap().access;
    assert_mentions(&access(&world), "except the root keys");
    create_user(&mut world, "alice");
    let bob = create_user(&mut world, "bob");
    change(&mut world, bob, Change::SetKeyActive("AK-bob".to_owned(), false));
    assert_mentions(&access(&world), "cannot know");
    assert_mentions(&access(&world), "1 access key will work: AK-alice (alice).");
}
