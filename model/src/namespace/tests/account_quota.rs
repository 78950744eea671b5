//! An account's quota, across its buckets and across the upgrade. The invariants check its total after every command.

use super::world::{MIB, World};
use crate::command::SessionCommand;
use crate::ids::AccountId;
use crate::levels::{FEATURES_LEVEL, LIMITS_LEVEL};
use crate::namespace::rows::Versioning;
use crate::namespace::tenant_limits::{LimitsCommand, LimitsQuery, LimitsResponse};
use crate::query::{Query, QueryResponse};
use crate::rejection::{IdentityProblem, LimitProblem, Rejection};

const EXCEEDED: Rejection = Rejection::Limit(LimitProblem::AccountQuota);

fn set_quota(account: AccountId, bytes: Option<u64>) -> SessionCommand {
    SessionCommand::Limits(Box::new(LimitsCommand::SetAccountQuota(account, bytes)))
}

fn put(world: &mut World, key: &str, bytes: u64) -> SessionCommand {
    let body = world.body(bytes);
    SessionCommand::FinalizeObject(world.finalize(key, 1, body))
}

#[test]
fn counts_data_stored_before_upgrade() {
    let mut world = World::new();
    world.raise_to(FEATURES_LEVEL);
    world.put("old", 1, 3000);
    world.bucket = world.make_bucket("second");
    let upload = world.upload("parts");
    world.part("parts", upload, 1, 1, 2000);
    let early = world.rejected(set_quota(AccountId::FIRST, Some(6000)));
    assert!(early.to_string().contains("upgrade finalize"), "{early}");

    world.raise_to(LIMITS_LEVEL);
    world.done(set_quota(AccountId::FIRST, Some(6000)));
    let usage = LimitsResponse::AccountUsage(vec![(AccountId::FIRST, 5000, Some(6000))]);
    assert_eq!(
        world.query(&Query::Limits(LimitsQuery::AccountUsage)),
        QueryResponse::Limits(Box::new(usage))
    );
    let too_large = put(&mut world, "new", 1001);
    assert_eq!(world.rejected(too_large), EXCEEDED);
    world.put("new", 1, 1000);
}

#[test]
fn rejects_every_write_that_adds_bytes_over_quota() {
    let mut world = World::upgraded();
    world.put("a", 1, MIB);
    let upload = world.upload("parts");
    let part = world.part("parts", upload, 1, 1, MIB);
    world.done(set_quota(AccountId::FIRST, Some(MIB)));

    let body = world.chunked(1);
    let writes = [
        put(&mut world, "inline", 1),
        put(&mut world, "a", MIB + 1),
        SessionCommand::CopyObject(world.copy("a", "b")),
        world.finalize_part("parts", upload, 2, 2, body),
        SessionCommand::CopyPart(world.copy_part(("a", 0, MIB), ("parts", upload), 2, 2)),
    ];
    for write in writes {
        assert_eq!(world.rejected(write), EXCEEDED);
    }

    // These writes add no bytes.
    world.put("a", 2, MIB);
    world.put("empty", 3, 0);
    world.complete("parts", upload, &[part], 4);

    // An overwritten version still counts.
    world.set_versioning(Versioning::Enabled);
    let overwrite = put(&mut world, "a", 1);
    assert_eq!(world.rejected(overwrite), EXCEEDED);
    world.done(set_quota(AccountId::FIRST, None));
    world.put("a", 5, 1);
}

#[test]
fn deletes_and_aborted_uploads_free_quota() {
    let mut world = World::upgraded();
    world.done(set_quota(AccountId::FIRST, Some(2 * MIB)));
    world.put("a", 1, MIB);
    let upload = world.upload("parts");
    world.part("parts", upload, 1, 1, MIB);
    world.delete("a");
    world.done(world.abort("parts", upload));
    world.put("b", 2, 2 * MIB);
}

#[test]
fn rejects_quota_for_unknown_account() {
    let rejection = World::upgraded().rejected(set_quota(AccountId(9), Some(1)));
    assert!(
        matches!(rejection, Rejection::Identity(IdentityProblem::Missing(_))),
        "{rejection}"
    );
}
