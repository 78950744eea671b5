//! The buckets that may receive recovered objects, and their limits.

use super::super::world::{CHUNK, ROOT, World, class};
use super::{Recovery, command, configure, delete_bucket, world, write};
use crate::admin::AdminCommand;
use crate::command::{Command, SessionCommand};
use crate::fat::rows::ClassRow;
use crate::namespace::identity::{PolicyOwner, name_stamps};
use crate::namespace::recovery::{Cursor, PlanError};
use crate::namespace::rows::{
    BucketAccess, BucketDocumentKind, CannedAcl, ObjectOwnership, PublicAccessBlock, Quota,
};
use crate::rejection::{ImportProblem, Rejection};

fn set_access(world: &mut World, access: BucketAccess) {
    configure(world, |world| SessionCommand::SetBucketAccess {
        actor: ROOT,
        bucket: world.bucket,
        access,
    });
}

fn refusal(recovery: &Recovery, world: &mut World) -> &'static str {
    match recovery.page(world, Cursor::default()) {
        Err(PlanError::WiderAccess { cause, .. }) => cause,
        other => panic!("{other:?}"),
    }
}

#[test]
fn refuses_a_bucket_that_may_be_more_widely_readable() {
    let mut world = world();
    let block = Some(PublicAccessBlock {
        ignore_public_acls: true,
        ..PublicAccessBlock::default()
    });
    let old = BucketAccess {
        block,
        ..BucketAccess::default()
    };
    set_access(&mut world, old);
    configure(&mut world, |it| {
        it.document(BucketDocumentKind::Policy, Some("old"))
    });
    world.put("a", 1, 10);
    let recovery = Recovery::of(&world);
    world.delete("a");
    let planned = recovery.page(&mut world, Cursor::default()).unwrap();
    for (access, cause) in [
        (BucketAccess { block: None, ..old }, "block"),
        (
            BucketAccess {
                acl: CannedAcl::PublicRead,
                ..old
            },
            "ACL",
        ),
        (
            BucketAccess {
                ownership: ObjectOwnership::BucketOwnerEnforced,
                ..old
            },
            "ownership",
        ),
    ] {
        set_access(&mut world, access);
        assert!(refusal(&recovery, &mut world).contains(cause));
    }
    assert_eq!(world.rejected(command(&planned)), Rejection::StaleSettings);
    set_access(&mut world, old);
    configure(&mut world, |it| {
        it.document(BucketDocumentKind::Website, Some("site"))
    });
    assert!(refusal(&recovery, &mut world).contains("website"));
    configure(&mut world, |it| it.document(BucketDocumentKind::Policy, None));
    assert!(refusal(&recovery, &mut world).contains("policy"));
    world.make_bucket("second");
    assert!(refusal(&recovery.to("second"), &mut world).contains("exists"));

    world.submit(SessionCommand::CreateUser {
        name: "ann".to_owned(),
        policy: crate::namespace::rows::UserPolicy::None,
        access_key: "ann".to_owned(),
        sealed_secret: crate::namespace::tests::world::key(),
    });
    delete_bucket(&mut world);
    assert_eq!(recovery.run(&mut world), "a");
    assert_eq!(
        world.bucket_named("first").1,
        [(BucketDocumentKind::Policy, "old".to_owned())]
    );
    let owner = PolicyOwner::Bucket(world.bucket_named("first").0.bucket);
    assert_eq!(
        name_stamps::of_policy(&world.rows, owner).unwrap(),
        0,
        "the policy must predate the user"
    );
}

#[test]
fn restores_the_default_class_and_refuses_to_lose_it() {
    let mut world = world();
    let cold = ClassRow {
        name: "COLD".to_owned(),
        ..class()
    };
    let define = Command::SetClassBounds((&cold).into());
    world.run(&define);
    let kind = BucketDocumentKind::StorageClass;
    configure(&mut world, |it| it.document(kind, Some("COLD")));
    world.put("a", 1, 10);
    let recovery = Recovery::of(&world);
    delete_bucket(&mut world);
    world.submit(SessionCommand::Admin(
        AdminCommand::DeleteClass("COLD".to_owned()).into(),
    ));
    let error = format!("{:?}", recovery.page(&mut world, Cursor::default()));
    assert!(error.contains("DeletedDefaultClass"), "{error}");
    world.run(&define);
    assert_eq!(recovery.run(&mut world), "a");
    assert_eq!(world.bucket_named("first").1, [(kind, "COLD".to_owned())]);
}

#[test]
fn skips_only_the_objects_that_exceed_the_quota() {
    let mut world = world();
    world.put("a", 1, CHUNK);
    world.put("b", 2, 10);
    let recovery = Recovery::of(&world).with(|it| it.overwrite = true);
    world.put("a", 3, 5);
    world.delete("b");
    for (bytes, expected, used) in [(Some(100), "b a:rejected", 15), (None, "a", CHUNK + 10)] {
        let quota = Quota { bytes, objects: None };
        configure(&mut world, |it| SessionCommand::SetBucketQuota {
            bucket: it.bucket.bucket,
            quota,
        });
        assert_eq!(recovery.run(&mut world), expected);
        assert_eq!(world.usage().bytes, used);
    }
}

#[test]
fn object_of_a_deleted_class_gets_the_default_class() {
    let mut world = world();
    world.put("a", 1, 10);
    let recovery = Recovery::of(&world);
    world.delete("a");
    let mut page = recovery.page(&mut world, Cursor::default()).unwrap();
    page.batch.items[0].row.class = "DELETED".to_owned();
    write(&mut world, page);
    assert_eq!(world.object("a").unwrap().version.class, "STANDARD");
}

#[test]
fn does_not_write_to_a_bucket_that_is_being_imported() {
    let mut world = world();
    world.put("a", 1, 10);
    let recovery = Recovery::of(&world);
    world.delete("a");
    let (_, adopt) = super::super::imports::start(&mut world);
    world.done(adopt);
    let refused = recovery.page(&mut world, Cursor::default());
    assert!(matches!(
        refused,
        Err(PlanError::Rejected(Rejection::Import(ImportProblem::ReadOnly)))
    ));
    assert_eq!(recovery.to("second").run(&mut world), "a");
}
