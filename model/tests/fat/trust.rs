//! Limits per owner, assigned owners and probation.

use crate::fixture::{ClusterFixture, LEASE_BYTES, raise_to};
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
use ullage_model::fat::trust::{Limit, Limits, TrustCommand};
use ullage_model::fat::what_if::WhatIf;
use ullage_model::fat::{capacity, query, selection};
use ullage_model::ids::{Digest, VendorId};
use ullage_model::levels::TRUST_LEVEL;
use ullage_model::query::{Query, QueryResponse, TrustQuery, evaluate};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::traffic::TrafficReport;

/// Each vendor is written as `OWNER/ZONE`. An empty owner is not assigned.
fn cluster(class: ClassRow, vendors: &[&str]) -> ClusterFixture {
    let parts: Vec<_> = vendors
        .iter()
        .map(|it| it.split_once('/').unwrap_or((it, "")))
        .collect();
    let zones: Vec<&str> = parts.iter().map(|(_, zone)| *zone).collect();
    let mut cluster = ClusterFixture::new(class, &zones);
    raise_to(&mut cluster.world, TRUST_LEVEL);
    for (at, (owner, _)) in parts.iter().enumerate().filter(|(_, it)| !it.0.is_empty()) {
        set_owner(&mut cluster, at, owner);
    }
    cluster
}

fn submit(cluster: &mut ClusterFixture, command: AdminCommand) -> Reply {
    let reply = cluster
        .world
        .submit(cluster.session, SessionCommand::Admin(Box::new(command)));
    cluster.run_scans();
    reply
}

fn set_owner(cluster: &mut ClusterFixture, at: usize, owner: &str) {
    let command = TrustCommand::SetOwner(cluster.vendors[at], Some(owner.to_owned()));
    assert_eq!(submit(cluster, AdminCommand::Trust(command)), Reply::Done);
}

fn set_probation(cluster: &mut ClusterFixture, at: usize, audits: Option<u32>) {
    let command = TrustCommand::SetProbation(cluster.vendors[at], audits);
    assert_eq!(submit(cluster, AdminCommand::Trust(command)), Reply::Done);
}

fn limit_change(limit: Option<u32>) -> AdminCommand {
    AdminCommand::UpdateClass(STANDARD.to_owned(), vec![ClassChange::MaxCopiesPerOwner(limit)])
}

fn set_limit(cluster: &mut ClusterFixture, limit: Option<u32>) {
    assert_eq!(submit(cluster, limit_change(limit)), Reply::Done);
}

fn standard(cluster: &ClusterFixture) -> ClassRow {
    query::class(&cluster.world.rows, STANDARD).unwrap().unwrap()
}

fn holders(cluster: &ClusterFixture, place: ChunkLocation) -> Vec<usize> {
    let copies = cluster.chunk(place).row.copies;
    let holds = |vendor| {
        copies
            .iter()
            .any(|it| it.vendor == vendor && it.state == CopyState::Good)
    };
    (0..cluster.vendors.len())
        .filter(|at| holds(cluster.vendors[*at]))
        .collect()
}

/// Returns the reason why a chunk with copies at these vendors is rejected.
fn placement_rejection(cluster: &mut ClusterFixture, at: &[usize]) -> String {
    let new_lease = cluster
        .world
        .lease(cluster.session, &cluster.vendors.clone(), LEASE_BYTES);
    let vendors: Vec<VendorId> = at.iter().map(|at| cluster.vendors[*at]).collect();
    let slice = cluster.world.slice(
        blob(cluster.session, 99),
        0,
        vec![chunk(new_lease, 0, 1000, &vendors)],
    );
    match cluster.world.submit_rejected(cluster.session, slice) {
        Rejection::Placement(reason) => reason,
        other => panic!("{other:?}"),
    }
}

fn new_lease(cluster: &ClusterFixture) -> Result<Vec<VendorId>, Shortage> {
    let choice = SpaceRequest {
        class: STANDARD,
        bytes: LEASE_BYTES,
        min_bytes: LEASE_BYTES,
        avoid: &[],
        for_moves: false,
    };
    let rows = choice::choose_rows(&cluster.world.rows, &choice, &|_| VendorLoad::default()).unwrap()?;
    Ok(rows.into_iter().map(|(vendor, ..)| vendor).collect())
}

#[test]
fn rejects_chunks_and_leases_beyond_the_owner_limit() {
    let mut cluster = cluster(class(2, 0), &["ann", "ann", "bob", "", ""]);
    set_limit(&mut cluster, Some(1));
    assert!(placement_rejection(&mut cluster, &[0, 1]).contains("1 copy per owner"));
    assert!(placement_rejection(&mut cluster, &[3, 4]).contains("without an assigned owner"));
    let error = cluster
        .world
        .submit_rejected(cluster.session, allocate(&cluster.vendors[..2], LEASE_BYTES));
    assert!(matches!(error, Rejection::Placement(_)), "{error:?}");
    for at in [[0, 2], [1, 3]] {
        let place = cluster.store(&at);
        assert_eq!(cluster.health(place), Health::Full);
    }
    assert!(matches!(
        submit(&mut cluster, limit_change(Some(0))),
        Reply::Refused(_)
    ));
}

#[test]
fn claimed_owner_does_not_bypass_the_limit() {
    let mut cluster = cluster(class(2, 0), &["ann", "ann", "", "", "bob"]);
    set_limit(&mut cluster, Some(1));
    for (name, claim) in [("v0", ""), ("v1", "mallory"), ("v2", "carol"), ("v3", "dave")] {
        let mut request = registration(name, "", vec![device(0, HDD, 64 << 20)]);
        request.characteristics.owner = claim.to_owned();
        cluster.world.decide(&Command::RegisterVendor(request));
    }
    let rows = query::vendor_rows(&cluster.world.rows, query::Kinds::All).unwrap();
    let owners: Vec<&str> = rows
        .iter()
        .map(|row| row.characteristics.owner.as_str())
        .collect();
    assert_eq!(owners, ["ann", "ann", "carol", "dave", "bob"]);
    placement_rejection(&mut cluster, &[0, 1]);
    placement_rejection(&mut cluster, &[2, 3]);
}

#[test]
fn invitation_assigns_the_owner_and_starts_probation() {
    let mut cluster = cluster(class(1, 0), &[]);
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
        submit(&mut cluster, set_terms("ann", 5)),
        Reply::Refused(Rejection::NotInvited)
    );
    cluster.world.decide(&Command::Invite { secret, ttl_ms: 1000 });
    for (owner, audits) in [("", 5), (" ann", 5), ("a\nb", 5), ("ann", 0)] {
        let reply = submit(&mut cluster, set_terms(owner, audits));
        assert!(
            matches!(reply, Reply::Refused(Rejection::Invalid(_))),
            "{reply:?}"
        );
    }
    assert_eq!(submit(&mut cluster, set_terms("ann", 5)), Reply::Done);
    let mut register = registration("new", "", Vec::new());
    register.characteristics.owner = "mallory".to_owned();
    for invite in [Some(secret), None] {
        let register = register.clone();
        let Reply::Vendor(vendor) = cluster.world.decide(&Command::EnrolVendor { register, invite }) else {
            panic!("the vendor was not enrolled")
        };
        let row = query::vendor(&cluster.world.rows, vendor).unwrap().unwrap();
        assert_eq!(row.characteristics.owner, "ann");
        let expected = Probation {
            passed: 0,
            required: 5,
        };
        assert_eq!(
            query::probation(&cluster.world.rows, vendor).unwrap(),
            Some(expected)
        );
    }
}

#[test]
fn older_gateways_preserve_the_limit_and_receive_only_known_verdicts() {
    let mut cluster = cluster(class(1, 0), &["ann", "bob"]);
    set_limit(&mut cluster, Some(1));
    let row = standard(&cluster);
    for command in [
        Command::SetClass((&row).into()),
        Command::SetClassRow((&row).into()),
        Command::SetClassBounds((&row).into()),
    ] {
        assert_eq!(cluster.world.decide(&command), Reply::Done);
        assert_eq!(standard(&cluster), row);
    }
    set_probation(&mut cluster, 0, Some(3));
    let verdict = |query: Query| match evaluate(&cluster.world.rows, &query).unwrap() {
        QueryResponse::Prediction(Ok(it)) => it.result.vendors[0].1.map(|(verdict, _)| verdict),
        other => panic!("{other:?}"),
    };
    let new = WhatIf {
        class: row,
        bytes: 0,
        without: Vec::new(),
    };
    assert_eq!(
        verdict(Query::Trust(TrustQuery::WhatIf(Box::new(new)))),
        Some(Verdict::Probation)
    );
    assert_eq!(
        submit(&mut cluster, AdminCommand::SetClass(Box::new(class(1, 0)))),
        Reply::Done
    );
    assert_eq!(standard(&cluster).bounds.max_copies_per_owner, None);
}

#[test]
fn rejects_trust_commands_below_their_format_level() {
    let mut world = World::new(1);
    let vendor = world.vendor("v", "", 1 << 20);
    raise_to(&mut world, TRUST_LEVEL - 1);
    let session = world.session();
    let probation = AdminCommand::Trust(TrustCommand::SetProbation(vendor, Some(1)));
    for command in [probation, limit_change(Some(1))] {
        world.submit_rejected(session, SessionCommand::Admin(Box::new(command)));
    }
}

#[test]
fn copies_move_when_the_limit_or_an_owner_changes() {
    let mut cluster = cluster(class(2, 0), &["ann", "ann", "ann", "ann"]);
    let place = cluster.store(&[0, 1]);
    set_limit(&mut cluster, Some(1));
    assert_eq!(cluster.health(place), Health::Misplaced);
    assert_eq!(
        cluster.need(place),
        Need::Blocked(Obstacle::Limit(Limit::Owner(1)))
    );
    assert_eq!(
        holders(&cluster, place),
        [0, 1],
        "no copy is deleted before it is replaced"
    );

    set_owner(&mut cluster, 1, "bob");
    assert_eq!(cluster.health(place), Health::Full);
    set_owner(&mut cluster, 0, "bob");
    assert_eq!(cluster.health(place), Health::Misplaced);
    let to = cluster.replicate(place).unwrap();
    assert_eq!(cluster.health(place), Health::Full);
    assert!(matches!(holders(&cluster, place)[..], [0 | 1, last] if last == to && to >= 2));
}

#[test]
fn repair_and_rebalancing_choose_only_allowed_owners() {
    let mut cluster = cluster(class(2, 0), &["ann", "bob", "ann", "bob"]);
    set_limit(&mut cluster, Some(1));
    let place = cluster.store(&[0, 1]);
    let vendors = Vendors::read(&cluster.world.rows).unwrap();
    let offload = moves::plan_offload(
        &cluster.world.rows,
        &vendors,
        &cluster.chunk(place),
        cluster.vendors[0],
    );
    assert_eq!(offload.unwrap().unwrap().1, [cluster.vendors[2]]);

    cluster.damage(place, 1);
    let record = selection::explain_move(
        &vendors,
        &standard(&cluster),
        &cluster.chunk(place),
        cluster.vendors[3],
    );
    assert_eq!(record.weighed[1].verdict, Verdict::Owner);
    assert_eq!(cluster.replicate(place), Some(3));
}

#[test]
fn copy_moves_within_its_owner_to_reach_another_zone() {
    let mut cluster = cluster(class(2, 0), &["ann/a", "bob/a", "ann/b"]);
    set_limit(&mut cluster, Some(1));
    let place = cluster.store(&[0, 1]);
    let zones = AdminCommand::UpdateClass(STANDARD.to_owned(), vec![ClassChange::Zones(2)]);
    assert_eq!(submit(&mut cluster, zones), Reply::Done);
    assert_eq!(cluster.replicate(place), Some(2));
    assert_eq!(
        (holders(&cluster, place), cluster.health(place)),
        (vec![1, 2], Health::Full)
    );
}

#[test]
fn rejects_drain_if_too_few_owners_would_remain() {
    let mut cluster = cluster(class(2, 0), &["ann", "ann", "bob"]);
    set_limit(&mut cluster, Some(1));
    let drain = |vendor| Command::DrainVendor {
        vendor,
        drain: true,
        forced: false,
    };
    let rejection = cluster.world.rejected(&drain(cluster.vendors[2])).to_string();
    assert!(rejection.contains("per owner"), "{rejection}");
    assert_eq!(cluster.world.decide(&drain(cluster.vendors[0])), Reply::Done);
}

#[test]
fn lease_includes_small_owners_and_writes_continue_while_one_is_offline() {
    let mut owners = vec!["ann"; 20];
    owners.extend(["bob", "carol"]);
    let mut cluster = cluster(class(3, 0), &owners);
    set_limit(&mut cluster, Some(1));
    let leased = new_lease(&cluster).unwrap();
    assert!(leased.contains(&cluster.vendors[20]) && leased.contains(&cluster.vendors[21]));

    cluster.set_vendor_state(21, VendorState::Stale);
    assert!(new_lease(&cluster).unwrap().contains(&cluster.vendors[20]));
    let outlook = choice::outlook(&cluster.world.rows, &standard(&cluster), &|_| {
        VendorLoad::default()
    })
    .unwrap();
    assert_eq!(
        (outlook.is_writable, outlook.limit),
        (true, Some(Limit::Owner(1)))
    );

    cluster.set_vendor_state(20, VendorState::Stale);
    let shortage = new_lease(&cluster).unwrap_err();
    assert!(
        shortage.is_caused_by_offline_vendors() && shortage.to_string().contains("per owner"),
        "{shortage}"
    );
}

#[test]
fn vendors_on_probation_hold_one_copy_and_never_the_only_one() {
    let mut cluster = cluster(class(2, 0), &["", "", ""]);
    let write_quorum =
        AdminCommand::UpdateClass(STANDARD.to_owned(), vec![ClassChange::WriteQuorum(Some(1))]);
    assert_eq!(submit(&mut cluster, write_quorum), Reply::Done);
    let earlier = cluster.store(&[1, 2]);
    set_probation(&mut cluster, 1, Some(3));
    assert_eq!(cluster.health(earlier), Health::Full);
    set_probation(&mut cluster, 2, Some(3));
    assert_eq!(cluster.health(earlier), Health::Misplaced);
    assert_eq!(cluster.replicate(earlier), Some(0));
    assert_eq!(
        (holders(&cluster, earlier).len(), cluster.health(earlier)),
        (2, Health::Full)
    );
    for at in [&[1, 2][..], &[1]] {
        assert!(placement_rejection(&mut cluster, at).contains("probation"));
    }
    set_probation(&mut cluster, 0, Some(3));
    let shortage = new_lease(&cluster).unwrap_err();
    assert!(
        !shortage.is_caused_by_offline_vendors() && shortage.to_string().contains("probation"),
        "{shortage}"
    );
}

#[test]
fn single_copy_is_moved_off_a_vendor_on_probation() {
    let mut cluster = cluster(class(1, 0), &["", "", ""]);
    let place = cluster.store(&[0]);
    set_probation(&mut cluster, 0, Some(3));
    set_probation(&mut cluster, 1, Some(3));
    assert_eq!(cluster.replicate(place), Some(2));
    assert_eq!(holders(&cluster, place), [2]);
}

#[test]
fn probation_ends_after_enough_audits_and_restarts_after_a_wrong_proof() {
    let mut cluster = cluster(class(2, 0), &["", ""]);
    let places = [cluster.store(&[0, 1]), cluster.store(&[0, 1])];
    set_probation(&mut cluster, 0, Some(2));
    set_probation(&mut cluster, 1, Some(2));
    assert_eq!(cluster.health(places[0]), Health::Misplaced);
    for (place, outcome, passed) in [
        (0, AuditOutcome::Passed, Some(1)),
        (0, AuditOutcome::Offline, Some(1)),
        (0, AuditOutcome::Slow, Some(1)),
        (1, AuditOutcome::Wrong, Some(0)),
        (0, AuditOutcome::Passed, Some(1)),
        (0, AuditOutcome::Passed, None),
    ] {
        let (vendor, copy) = (cluster.vendors[0], cluster.copy(places[place], 0));
        cluster.world.decide(&Command::NoteAudit {
            vendor,
            copy,
            outcome,
        });
        let probation = query::probation(&cluster.world.rows, vendor).unwrap();
        assert_eq!(probation.map(|it| it.passed), passed, "after {outcome:?}");
    }
    cluster.run_scans();
    assert_eq!(cluster.health(places[0]), Health::Full);
}

#[test]
fn capacity_and_reservations_count_an_owner_once() {
    // Ann owns the only vendor in zone b, so her vendors in zone a cannot be used.
    let mut cluster = cluster(class(2, 2), &["ann/a", "ann/a", "bob/a", "ann/b"]);
    set_limit(&mut cluster, Some(1));
    let class = standard(&cluster);
    let layout =
        spread::simulate_placement(&cluster.world.rows, &class, 8 << 20, &|_| VendorLoad::default()).unwrap();
    let at: Vec<_> = layout
        .rows
        .iter()
        .map(|(vendor, _, bytes)| (*vendor, *bytes))
        .collect();
    assert_eq!(
        (at, layout.shortfall),
        (
            vec![(cluster.vendors[2], 8 << 20), (cluster.vendors[3], 8 << 20)],
            0
        )
    );

    let rows = query::vendor_rows(&cluster.world.rows, query::Kinds::All).unwrap();
    let sites = query::sites(&cluster.world.rows, &rows).unwrap();
    assert_eq!(
        capacity::space_per_copy(&class, sites.into_iter().zip([900, 900, 70, 50])),
        50
    );
}

#[test]
fn vendors_forward_only_within_their_owner() {
    let mut cluster = cluster(class(2, 0), &["ann", "ann", "bob", "", "", "ann"]);
    set_probation(&mut cluster, 5, Some(1));
    let trust = query::trust_rules(&cluster.world.rows).unwrap();
    let mut rows = query::vendor_rows(&cluster.world.rows, query::Kinds::All).unwrap();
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
        ..Site::default()
    })
}

/// The rules, stated independently of [`Limits`].
fn is_valid(sites: &[Site<'_>], per_owner: Option<u32>, zones: usize) -> bool {
    let on_probation = sites.iter().filter(|site| site.on_probation).count();
    let copies_per_owner = sites
        .iter()
        .map(|one| sites.iter().filter(|site| site.owner == one.owner).count());
    let covered: BTreeSet<_> = sites.iter().filter_map(|site| site.zone).collect();
    on_probation <= usize::from(sites.len() > 1)
        && per_owner.is_none_or(|limit| copies_per_owner.max() <= Some(limit as usize))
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
