//! Limits per owner, assigned owners and probation.

use crate::scene::{ROOM, Scene, raise_to};
use crate::support::{HDD, STANDARD, World, allocate, blob, chunk, class, device, registration};
use proptest::prelude::{Strategy, any, prop, proptest};
use std::collections::BTreeSet;
use ullage_model::admin::AdminCommand;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::choice::{self, SpaceRequest, VendorLoad};
use ullage_model::fat::moves::{self, Need, Obstacle, Vendors};
use ullage_model::fat::reservation::spread;
use ullage_model::fat::rows::{
    AuditOutcome, ChunkLocation, ClassRow, CopyState, Health, OUTBOUND_ONLY_ADDRESS, Probation, Terms,
    VendorState, Verdict,
};
use ullage_model::fat::shortage::Shortage;
use ullage_model::fat::site::Site;
use ullage_model::fat::trust::{Limit, Limits, TRUST_LEVEL, TrustCommand};
use ullage_model::fat::what_if::{WhatIf, WhatIf1};
use ullage_model::fat::{capacity, query, selection};
use ullage_model::ids::{Digest, VendorId};
use ullage_model::query::{Query, QueryResponse, TrustQuery, evaluate};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::traffic::TrafficReport;

/// Each vendor is written as `OWNER/ZONE`. An empty owner is not assigned.
fn scene(class: ClassRow, vendors: &[&str]) -> Scene {
    let parts: Vec<_> = vendors
        .iter()
        .map(|it| it.split_once('/').unwrap_or((it, "")))
        .collect();
    let zones: Vec<&str> = parts.iter().map(|(_, zone)| *zone).collect();
    let mut scene = Scene::new(class, &zones);
    raise_to(&mut scene.world, TRUST_LEVEL);
    for (at, (owner, _)) in parts.iter().enumerate().filter(|(_, it)| !it.0.is_empty()) {
        set_owner(&mut scene, at, owner);
    }
    scene
}

fn submit(scene: &mut Scene, command: AdminCommand) -> Reply {
    let reply = scene
        .world
        .submit(scene.session, SessionCommand::Admin(Box::new(command)));
    scene.survey();
    reply
}

fn set_owner(scene: &mut Scene, at: usize, owner: &str) {
    let command = TrustCommand::SetOwner(scene.vendors[at], Some(owner.to_owned()));
    assert_eq!(submit(scene, AdminCommand::Trust(command)), Reply::Done);
}

fn set_probation(scene: &mut Scene, at: usize, audits: Option<u32>) {
    let command = TrustCommand::SetProbation(scene.vendors[at], audits);
    assert_eq!(submit(scene, AdminCommand::Trust(command)), Reply::Done);
}

fn limit_change(most: Option<u32>) -> AdminCommand {
    AdminCommand::UpdateClass(STANDARD.to_owned(), vec![ClassChange::MaxCopiesPerOwner(most)])
}

fn set_limit(scene: &mut Scene, most: Option<u32>) {
    assert_eq!(submit(scene, limit_change(most)), Reply::Done);
}

fn standard(scene: &Scene) -> ClassRow {
    query::class(&scene.world.rows, STANDARD).unwrap().unwrap()
}

fn holders(scene: &Scene, place: ChunkLocation) -> Vec<usize> {
    let copies = scene.chunk(place).row.copies;
    let holds = |vendor| {
        copies
            .iter()
            .any(|it| it.vendor == vendor && it.state == CopyState::Good)
    };
    (0..scene.vendors.len())
        .filter(|at| holds(scene.vendors[*at]))
        .collect()
}

/// The reason why a chunk with copies at these vendors is not committed.
fn rejection(scene: &mut Scene, at: &[usize]) -> String {
    let lease = scene.world.lease(scene.session, &scene.vendors.clone(), ROOM);
    let vendors: Vec<VendorId> = at.iter().map(|at| scene.vendors[*at]).collect();
    let slice = scene
        .world
        .slice(blob(scene.session, 99), 0, vec![chunk(lease, 0, 1000, &vendors)]);
    match scene.world.submit_refused(scene.session, slice) {
        Rejection::Placement(why) => why,
        other => panic!("{other:?}"),
    }
}

fn lease(scene: &Scene) -> Result<Vec<VendorId>, Shortage> {
    let choice = SpaceRequest {
        class: STANDARD,
        bytes: ROOM,
        min_bytes: ROOM,
        avoid: &[],
        for_moves: false,
    };
    let rows = choice::choose_rows(&scene.world.rows, &choice, &|_| VendorLoad::default()).unwrap()?;
    Ok(rows.into_iter().map(|(vendor, ..)| vendor).collect())
}

#[test]
fn rejects_chunks_and_leases_beyond_the_owner_limit() {
    let mut scene = scene(class(2, 0), &["ann", "ann", "bob", "", ""]);
    set_limit(&mut scene, Some(1));
    assert!(rejection(&mut scene, &[0, 1]).contains("1 copy per owner"));
    assert!(rejection(&mut scene, &[3, 4]).contains("without an assigned owner"));
    let refused = scene
        .world
        .submit_refused(scene.session, allocate(&scene.vendors[..2], ROOM));
    assert!(matches!(refused, Rejection::Placement(_)), "{refused:?}");
    for at in [[0, 2], [1, 3]] {
        let place = scene.store(&at);
        assert_eq!(scene.health(place), Health::Full);
    }
    assert!(matches!(
        submit(&mut scene, limit_change(Some(0))),
        Reply::Refused(_)
    ));
}

#[test]
fn a_claimed_owner_does_not_escape_the_limit() {
    let mut scene = scene(class(2, 0), &["ann", "ann", "", "", "bob"]);
    set_limit(&mut scene, Some(1));
    for (name, claim) in [("v0", ""), ("v1", "somebody"), ("v2", "carol"), ("v3", "dave")] {
        let mut request = registration(name, "", vec![device(0, HDD, 64 << 20)]);
        request.characteristics.owner = claim.to_owned();
        scene.world.decide(&Command::RegisterVendor(request));
    }
    let rows = query::vendor_rows(&scene.world.rows).unwrap();
    let owners: Vec<&str> = rows
        .iter()
        .map(|row| row.characteristics.owner.as_str())
        .collect();
    assert_eq!(owners, ["ann", "ann", "carol", "dave", "bob"]);
    rejection(&mut scene, &[0, 1]);
    rejection(&mut scene, &[2, 3]);
}

#[test]
fn an_invitation_assigns_the_owner_and_starts_the_probation() {
    let mut scene = scene(class(1, 0), &[]);
    let secret = Digest::of(b"secret");
    let set_terms = |owner: &str, audits| {
        let (owner, probation_audits) = (Some(owner.to_owned()), Some(audits));
        AdminCommand::Trust(TrustCommand::SetTerms(
            secret,
            Terms {
                owner,
                probation_audits,
            },
        ))
    };
    assert_eq!(
        submit(&mut scene, set_terms("ann", 5)),
        Reply::Refused(Rejection::NotInvited)
    );
    scene.world.decide(&Command::Invite {
        secret,
        life_ms: 1000,
    });
    for (owner, audits) in [("", 5), (" ann", 5), ("a\nb", 5), ("ann", 0)] {
        let reply = submit(&mut scene, set_terms(owner, audits));
        assert!(
            matches!(reply, Reply::Refused(Rejection::Invalid(_))),
            "{reply:?}"
        );
    }
    assert_eq!(submit(&mut scene, set_terms("ann", 5)), Reply::Done);
    let mut register = registration("new", "", Vec::new());
    register.characteristics.owner = "somebody".to_owned();
    for invite in [Some(secret), None] {
        let register = register.clone();
        let Reply::Vendor(vendor) = scene.world.decide(&Command::EnrolVendor { register, invite }) else {
            panic!("not enrolled")
        };
        let row = query::vendor(&scene.world.rows, vendor).unwrap().unwrap();
        assert_eq!(row.characteristics.owner, "ann");
        let expected = Probation {
            passed: 0,
            required: 5,
        };
        assert_eq!(
            query::probation(&scene.world.rows, vendor).unwrap(),
            Some(expected)
        );
    }
}

#[test]
fn older_gateways_keep_the_limit_and_get_only_verdicts_that_they_know() {
    let mut scene = scene(class(1, 0), &["ann", "bob"]);
    set_limit(&mut scene, Some(1));
    let row = standard(&scene);
    for command in [
        Command::SetClass((&row).into()),
        Command::SetClassRow((&row).into()),
        Command::SetClassBounds((&row).into()),
    ] {
        assert_eq!(scene.world.decide(&command), Reply::Done);
        assert_eq!(standard(&scene), row);
    }
    set_probation(&mut scene, 0, Some(3));
    let verdict = |query: Query| match evaluate(&scene.world.rows, &query).unwrap() {
        QueryResponse::WhatIf(Ok(would_be)) => would_be.vendors[0].1.map(|(verdict, _)| verdict),
        other => panic!("{other:?}"),
    };
    let old = WhatIf1 {
        class: (&row).into(),
        bytes: 0,
        without: Vec::new(),
    };
    let new = WhatIf {
        class: row,
        bytes: 0,
        without: Vec::new(),
    };
    assert_eq!(verdict(Query::WhatIf(Box::new(old))), Some(Verdict::Spare));
    assert_eq!(
        verdict(Query::Trust(TrustQuery::WhatIf(Box::new(new)))),
        Some(Verdict::Probation)
    );
    assert_eq!(
        submit(&mut scene, AdminCommand::SetClass(Box::new(class(1, 0)))),
        Reply::Done
    );
    assert_eq!(standard(&scene).bounds.max_copies_per_owner, None);
}

#[test]
fn nothing_changes_below_the_format_level() {
    let mut world = World::new(1);
    let vendor = world.vendor("v", "", 1 << 20);
    raise_to(&mut world, TRUST_LEVEL - 1);
    let session = world.session();
    let probation = AdminCommand::Trust(TrustCommand::SetProbation(vendor, Some(1)));
    for command in [probation, limit_change(Some(1))] {
        world.submit_refused(session, SessionCommand::Admin(Box::new(command)));
    }
}

#[test]
fn copies_move_when_the_limit_or_an_owner_changes() {
    let mut scene = scene(class(2, 0), &["ann", "ann", "ann", "ann"]);
    let place = scene.store(&[0, 1]);
    set_limit(&mut scene, Some(1));
    assert_eq!(scene.health(place), Health::Misplaced);
    assert_eq!(scene.need(place), Need::Blocked(Obstacle::Limit(Limit::Owner(1))));
    assert_eq!(
        holders(&scene, place),
        [0, 1],
        "no copy is deleted before it is replaced"
    );

    set_owner(&mut scene, 1, "bob");
    assert_eq!(scene.health(place), Health::Full);
    set_owner(&mut scene, 0, "bob");
    assert_eq!(scene.health(place), Health::Misplaced);
    let to = scene.give(place).unwrap();
    assert_eq!(scene.health(place), Health::Full);
    assert!(matches!(holders(&scene, place)[..], [0 | 1, last] if last == to && to >= 2));
}

#[test]
fn repair_and_rebalancing_choose_only_allowed_owners() {
    let mut scene = scene(class(2, 0), &["ann", "bob", "ann", "bob"]);
    set_limit(&mut scene, Some(1));
    let place = scene.store(&[0, 1]);
    let vendors = Vendors::read(&scene.world.rows).unwrap();
    let relieved = moves::plan_offload(&scene.world.rows, &vendors, &scene.chunk(place), scene.vendors[0]);
    assert_eq!(relieved.unwrap().unwrap().1, [scene.vendors[2]]);

    scene.damage(place, 1);
    let mut why = selection::explain_move(&vendors, &standard(&scene), &scene.chunk(place), scene.vendors[3]);
    assert_eq!(why.weighed[1].verdict, Verdict::Owner);
    why.downgrade();
    assert_eq!(why.weighed[1].verdict, Verdict::Spare);
    assert_eq!(scene.give(place), Some(3));
}

#[test]
fn a_copy_replaces_one_of_the_same_owner_to_reach_another_zone() {
    let mut scene = scene(class(2, 0), &["ann/a", "bob/a", "ann/b"]);
    set_limit(&mut scene, Some(1));
    let place = scene.store(&[0, 1]);
    let zones = AdminCommand::UpdateClass(STANDARD.to_owned(), vec![ClassChange::Zones(2)]);
    assert_eq!(submit(&mut scene, zones), Reply::Done);
    assert_eq!(scene.give(place), Some(2));
    assert_eq!(
        (holders(&scene, place), scene.health(place)),
        (vec![1, 2], Health::Full)
    );
}

#[test]
fn a_drain_is_rejected_if_too_few_owners_would_remain() {
    let mut scene = scene(class(2, 0), &["ann", "ann", "bob"]);
    set_limit(&mut scene, Some(1));
    let drain = |vendor| Command::DrainVendor {
        vendor,
        drain: true,
        forced: false,
    };
    let refused = scene.world.refused(&drain(scene.vendors[2])).to_string();
    assert!(refused.contains("per owner"), "{refused}");
    assert_eq!(scene.world.decide(&drain(scene.vendors[0])), Reply::Done);
}

#[test]
fn a_lease_includes_a_small_owner_and_writes_continue_while_that_owner_is_offline() {
    let mut owners = vec!["ann"; 20];
    owners.extend(["bob", "carol"]);
    let mut scene = scene(class(3, 0), &owners);
    set_limit(&mut scene, Some(1));
    let leased = lease(&scene).unwrap();
    assert!(leased.contains(&scene.vendors[20]) && leased.contains(&scene.vendors[21]));

    scene.turn(21, VendorState::Stale);
    assert!(lease(&scene).unwrap().contains(&scene.vendors[20]));
    let outlook = choice::outlook(&scene.world.rows, &standard(&scene), &|_| VendorLoad::default()).unwrap();
    assert_eq!(
        (outlook.is_writable, outlook.limit),
        (true, Some(Limit::Owner(1)))
    );

    scene.turn(20, VendorState::Stale);
    let shortage = lease(&scene).unwrap_err();
    assert!(
        shortage.is_caused_by_offline_vendors() && shortage.to_string().contains("per owner"),
        "{shortage}"
    );
}

#[test]
fn vendors_on_probation_hold_one_copy_and_never_the_only_one() {
    let mut scene = scene(class(2, 0), &["", "", ""]);
    let least = AdminCommand::UpdateClass(STANDARD.to_owned(), vec![ClassChange::Least(Some(1))]);
    assert_eq!(submit(&mut scene, least), Reply::Done);
    let earlier = scene.store(&[1, 2]);
    set_probation(&mut scene, 1, Some(3));
    assert_eq!(scene.health(earlier), Health::Full);
    set_probation(&mut scene, 2, Some(3));
    assert_eq!(scene.health(earlier), Health::Misplaced);
    assert_eq!(scene.give(earlier), Some(0));
    assert_eq!(
        (holders(&scene, earlier).len(), scene.health(earlier)),
        (2, Health::Full)
    );
    for at in [&[1, 2][..], &[1]] {
        assert!(rejection(&mut scene, at).contains("probation"));
    }
    set_probation(&mut scene, 0, Some(3));
    let shortage = lease(&scene).unwrap_err();
    assert!(
        !shortage.is_caused_by_offline_vendors() && shortage.to_string().contains("probation"),
        "{shortage}"
    );
}

#[test]
fn a_class_with_one_copy_leaves_a_vendor_on_probation() {
    let mut scene = scene(class(1, 0), &["", "", ""]);
    let place = scene.store(&[0]);
    set_probation(&mut scene, 0, Some(3));
    set_probation(&mut scene, 1, Some(3));
    assert_eq!(scene.give(place), Some(2));
    assert_eq!(holders(&scene, place), [2]);
}

#[test]
fn probation_ends_after_enough_audits_and_a_wrong_one_restarts_it() {
    let mut scene = scene(class(2, 0), &["", ""]);
    let places = [scene.store(&[0, 1]), scene.store(&[0, 1])];
    set_probation(&mut scene, 0, Some(2));
    set_probation(&mut scene, 1, Some(2));
    assert_eq!(scene.health(places[0]), Health::Misplaced);
    for (place, outcome, passed) in [
        (0, AuditOutcome::Passed, Some(1)),
        (0, AuditOutcome::Offline, Some(1)),
        (0, AuditOutcome::Slow, Some(1)),
        (1, AuditOutcome::Wrong, Some(0)),
        (0, AuditOutcome::Passed, Some(1)),
        (0, AuditOutcome::Passed, None),
    ] {
        let (vendor, copy) = (scene.vendors[0], scene.copy(places[place], 0));
        scene.world.decide(&Command::NoteAudit {
            vendor,
            copy,
            outcome,
        });
        let probation = query::probation(&scene.world.rows, vendor).unwrap();
        assert_eq!(probation.map(|it| it.passed), passed, "after {outcome:?}");
    }
    scene.survey();
    assert_eq!(scene.health(places[0]), Health::Full);
}

#[test]
fn capacity_and_reservations_count_an_owner_once() {
    // The zone b has only a vendor of ann, so her vendors in zone a are of no use.
    let mut scene = scene(class(2, 2), &["ann/a", "ann/a", "bob/a", "ann/b"]);
    set_limit(&mut scene, Some(1));
    let class = standard(&scene);
    let laid =
        spread::simulate_placement(&scene.world.rows, &class, 8 << 20, &|_| VendorLoad::default()).unwrap();
    let at: Vec<_> = laid
        .rows
        .iter()
        .map(|(vendor, _, bytes)| (*vendor, *bytes))
        .collect();
    assert_eq!(
        (at, laid.shortfall),
        (vec![(scene.vendors[2], 8 << 20), (scene.vendors[3], 8 << 20)], 0)
    );

    let rows = query::vendor_rows(&scene.world.rows).unwrap();
    let sites = query::sites(&scene.world.rows, &rows).unwrap();
    assert_eq!(
        capacity::space_per_copy(&class, sites.into_iter().zip([900, 900, 70, 50])),
        50
    );
}

#[test]
fn vendors_forward_only_within_their_owner() {
    let mut scene = scene(class(2, 0), &["ann", "ann", "bob", "", "", "ann"]);
    set_probation(&mut scene, 5, Some(1));
    let trust = query::trust_rules(&scene.world.rows).unwrap();
    let mut rows = query::vendor_rows(&scene.world.rows).unwrap();
    "ann".clone_into(&mut rows[3].characteristics.owner);
    let targets = |from: usize| -> Vec<usize> {
        let others = (0..rows.len()).filter(|to| *to != from);
        others
            .filter(|to| trust.may_forward(&rows[from], None, &rows[*to]))
            .collect()
    };
    assert_eq!([0, 2, 3, 5].map(targets), [vec![1, 5], vec![], vec![4], vec![]]);
    let limited = TrafficReport {
        upload_rate: Some(1 << 20),
        ..TrafficReport::default()
    };
    assert!(!trust.may_forward(&rows[0], Some(&limited), &rows[1]));
    OUTBOUND_ONLY_ADDRESS.clone_into(&mut rows[1].characteristics.address);
    assert!(!trust.may_forward(&rows[0], None, &rows[1]) && !trust.may_forward(&rows[1], None, &rows[0]));
}

fn site() -> impl Strategy<Value = Site<'static>> {
    let names = || prop::option::of(prop::sample::select(vec!["a", "b", "c"]));
    (names(), names(), prop::bool::weighted(0.3)).prop_map(|(zone, owner, on_probation)| Site {
        zone: zone.map(|zone| ("", zone)),
        owner,
        on_probation,
    })
}

/// The rules, stated independently of [`Limits`].
fn is_valid(sites: &[Site<'_>], per_owner: Option<u32>, zones: usize) -> bool {
    let on_probation = sites.iter().filter(|site| site.on_probation).count();
    let most = sites
        .iter()
        .map(|one| sites.iter().filter(|site| site.owner == one.owner).count());
    let covered: BTreeSet<_> = sites.iter().filter_map(|site| site.zone).collect();
    on_probation <= usize::from(sites.len() > 1)
        && per_owner.is_none_or(|limit| most.max() <= Some(limit as usize))
        && covered.len() >= zones
}

proptest! {
    #![proptest_config(proptest::test_runner::Config {
        cases: 3000,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..proptest::test_runner::Config::default()
    })]

    #[test]
    fn select_finds_a_placement_whenever_one_exists(
        sites in prop::collection::vec(site(), 1..8),
        (copies, zones) in (1..5_usize, 0..4_usize),
        per_owner in prop::option::of(1..3_u32),
        holds_first in any::<bool>(),
    ) {
        let (held, candidates) = sites.split_at(usize::from(holds_first));
        let with_held = |chosen: &[usize]| -> Vec<Site<'_>> {
            held.iter().copied().chain(chosen.iter().map(|at| candidates[*at])).collect()
        };
        let exists = (0..1_u32 << candidates.len()).filter(|mask| mask.count_ones() as usize == copies).any(|mask| {
            let chosen: Vec<usize> = (0..candidates.len()).filter(|at| mask & (1 << at) != 0).collect();
            is_valid(&with_held(&chosen), per_owner, zones)
        });
        let chosen = Limits::new(5, per_owner).select(held, candidates, copies, zones);
        assert_eq!(chosen.is_some(), exists);
        if let Some(chosen) = chosen {
            assert!(chosen.len() == copies && is_valid(&with_held(&chosen), per_owner, zones));
        }
    }

    #[test]
    fn capacity_is_reported_only_where_a_chunk_can_be_placed(
        sites in prop::collection::vec(site(), 1..8),
        (copies, zones) in (1..5_u32, 2..4_u32),
        per_owner in prop::option::of(1..3_u32),
    ) {
        let mut class = class(copies, zones.min(copies));
        class.bounds.max_copies_per_owner = per_owner;
        let zones = ullage_model::fat::placement::required_zones(&class);
        let can_place = Limits::of(&class).select(&[], &sites, copies as usize, zones).is_some();
        let has_capacity = capacity::space_per_copy(&class, sites.iter().map(|site| (*site, 1000))) > 0;
        let is_exact = per_owner.is_none() || sites.iter().all(|site| !site.on_probation);
        assert!(if is_exact { has_capacity == can_place } else { can_place || !has_capacity });
    }
}
