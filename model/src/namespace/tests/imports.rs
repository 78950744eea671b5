//! Imports: which commands are fenced off, and how imported version IDs behave.

use super::world::{World, key};
use crate::cluster_time::WallTime;
use crate::command::SessionCommand;
use crate::ids::{ImportedVersionId, VersionName};
use crate::namespace::bucket;
use crate::namespace::import::{
    self, Control, ImportCommand, ImportRow, JobRow, JobState, PassKind, Progress, ReportEntry, Run,
};
use crate::namespace::lookup::ObjectLookup;
use crate::namespace::rows::Versioning;
use crate::origin::SourceVersion;
use crate::rejection::{ImportProblem, Rejection};
use crate::reply::Reply;
use crate::store::Column;

const UUID: &str = "9a921521-bda0-4d2f-902f-d8212e778bb1";

fn command(command: ImportCommand) -> SessionCommand {
    SessionCommand::Import(Box::new(command))
}

fn job(world: &World) -> JobRow {
    import::all(&world.rows).unwrap().remove(0).job
}

fn claim(world: &mut World) -> Run {
    world.done(command(ImportCommand::Claim(job(world).run)));
    job(world).run
}

/// Starts an import, and returns the command that adopts the world's bucket.
pub(super) fn start(world: &mut World) -> (Run, SessionCommand) {
    world.set_versioning(Versioning::Enabled);
    world.done(command(ImportCommand::Start(ImportRow {
        name: "old".into(),
        url: "http://source".into(),
        region: "r".into(),
        access_key: "k".into(),
        secret: key(),
        ca: None,
        buckets: Vec::new(),
        limit_bytes_per_second: None,
    })));
    let run = claim(world);
    let name = bucket::by_index(&world.rows, &world.bucket.bucket.0.to_be_bytes())
        .unwrap()
        .name;
    (
        run,
        command(ImportCommand::AdoptBucket {
            run,
            name,
            region: String::new(),
            created: WallTime(1),
        }),
    )
}

fn importing() -> (World, Run) {
    let mut world = World::upgraded();
    let (run, adopt) = start(&mut world);
    world.done(adopt);
    (world, run)
}

fn put(world: &mut World) -> SessionCommand {
    let body = world.body(10);
    SessionCommand::FinalizeObject(world.finalize("key", 1, body))
}

fn import_version(world: &mut World, run: Run, id: &str) -> Reply {
    let version = SourceVersion {
        id: Some(ImportedVersionId::new(id)),
        modified: WallTime(7),
    };
    let write = put(world).for_import(run, Some(version), None);
    world.submit(write)
}

fn refused(problem: ImportProblem) -> Reply {
    Reply::Refused(Rejection::Import(problem))
}

#[test]
fn imported_ids_of_any_format_find_their_version_until_it_is_deleted() {
    let (mut world, run) = importing();
    let overlong = "4_z".repeat(30);
    for id in [
        UUID,
        "0000000000000001ffffffffffffffff",
        "fe1d000000000001ffffffffffffffff",
        &overlong,
    ] {
        assert!(matches!(
            import_version(&mut world, run, id),
            Reply::Stored { .. }
        ));
        assert_eq!(
            import_version(&mut world, run, id),
            refused(ImportProblem::DuplicateVersion)
        );
        let name = VersionName::parse(id).unwrap();
        let ObjectLookup::Object(found) = world.lookup("key", Some(name)) else {
            panic!("{id} was not found")
        };
        let shown = found.version.name().to_string();
        assert_eq!(
            (shown == id, found.version.modified),
            (id != overlong, WallTime(7))
        );
        assert_eq!(VersionName::parse(&shown), Some(name));
        assert_eq!(world.lookup("other", Some(name)), ObjectLookup::Nothing);
        let delete = SessionCommand::DeleteObject(world.deletion("key", Some(name)));
        world.submit(delete.for_import(run, None, None));
        assert_eq!(world.lookup("key", Some(name)), ObjectLookup::Nothing);
    }
    assert_eq!(world.count(Column::Uploads), 0);
}

#[test]
fn hashed_lookup_id_is_not_a_second_name() {
    let name = VersionName::parse(UUID).unwrap();
    assert_ne!(VersionName::parse(&name.to_string()), Some(name));
}

#[test]
fn delayed_write_of_an_earlier_run_is_rejected() {
    let (mut world, first) = importing();
    let second = claim(&mut world);
    assert_eq!(
        import_version(&mut world, first, UUID),
        refused(ImportProblem::NotClaimed)
    );
    world.done(command(ImportCommand::Control(second.import, Control::Pause)));
    assert_eq!(
        import_version(&mut world, second, UUID),
        refused(ImportProblem::NotClaimed)
    );
}

#[test]
fn import_cannot_adopt_or_write_a_bucket_with_data() {
    let mut world = World::upgraded();
    world.put("existing", 1, 10);
    let (run, adopt) = start(&mut world);
    assert!(matches!(
        world.rejected(adopt),
        Rejection::Import(ImportProblem::BucketInUse(_))
    ));
    assert_eq!(
        import_version(&mut world, run, UUID),
        refused(ImportProblem::NotClaimed)
    );
}

#[test]
fn bucket_opens_only_when_problems_are_accepted_and_removal_deletes_the_report() {
    let (mut world, Run { import, .. }) = importing();
    for (accept_problems, state) in [(false, JobState::Active), (true, JobState::Finished)] {
        let write = put(&mut world);
        assert_eq!(world.submit(write), refused(ImportProblem::ReadOnly));
        assert_eq!(
            world.submit(command(ImportCommand::Remove(import))),
            refused(ImportProblem::NotEnded)
        );
        world.done(command(ImportCommand::Control(
            import,
            Control::StartPass(PassKind::Final { accept_problems }),
        )));
        let run = claim(&mut world);
        for _ in 0..3 {
            let problems = vec![ReportEntry::new("b", "k", "v", "r"); import::ENTRIES_PER_PAGE];
            world.done(command(ImportCommand::Checkpoint {
                run,
                progress: Progress::default(),
                problems,
                error: None,
            }));
        }
        world.done(command(ImportCommand::EndPass {
            run,
            now: WallTime(9),
        }));
        assert_eq!(job(&world).state, state);
    }
    world.put("key", 1, 10);
    // A verification runs under a valid claim, but must not be able to change the bucket.
    world.done(command(ImportCommand::Control(
        import,
        Control::StartPass(PassKind::Verify),
    )));
    let run = claim(&mut world);
    assert_eq!(
        import_version(&mut world, run, UUID),
        refused(ImportProblem::NotClaimed)
    );
    for more in [true, false] {
        assert_eq!(
            world.submit(command(ImportCommand::Remove(import))),
            Reply::Progress { more }
        );
    }
    assert_eq!(world.count(Column::Uploads), 0);
    assert_eq!(import::all(&world.rows).unwrap(), []);
}

#[test]
fn any_entry_can_be_made_the_newest() {
    const MARKER: &str = "delete-marker-0123456789";
    let (mut world, run) = importing();
    let source = |id: Option<&str>| {
        Some(SourceVersion {
            id: id.map(ImportedVersionId::new),
            modified: WallTime(7),
        })
    };
    let null = put(&mut world).for_import(run, source(None), None);
    world.stored(null);
    import_version(&mut world, run, UUID);
    let marker = SessionCommand::DeleteObject(world.deletion("key", None));
    world.submit(marker.for_import(run, source(Some(MARKER)), None));
    for id in ["null", UUID, UUID, MARKER, "null"] {
        let (bucket, version) = (world.bucket.bucket, VersionName::parse(id).unwrap());
        world.done(command(ImportCommand::MakeNewest {
            run,
            bucket,
            key: "key".into(),
            version,
        }));
        assert_eq!(world.lookup("key", None), world.lookup("key", Some(version)));
        assert_eq!(world.usage().objects, u64::from(id != MARKER));
    }
}
