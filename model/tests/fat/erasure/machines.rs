//! Copies and shards on the disks of several machines. In a layout such as `"aab"`, each letter is the machine of one
//! disk. All machines are in one zone.

use super::shape;
use crate::fixture::{ClusterFixture, raise_to};
use crate::support::stripes::coded_class;
use crate::support::{HDD, STANDARD, class, device, registration};
use ullage_model::admin::AdminCommand;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::choice::{self, SpaceRequest, VendorLoad};
use ullage_model::fat::moves::{self, Need, Obstacle, Vendors};
use ullage_model::fat::reservation::spread;
use ullage_model::fat::rows::{
    ChunkLocation, ClassRow, DeviceState, DiskLocation, Health, Location, MoveReason, Terms, VendorState,
};
use ullage_model::fat::site::Site;
use ullage_model::fat::trust::{Limits, TrustCommand};
use ullage_model::fat::{machines, margin, placement, query};
use ullage_model::ids::{Digest, VendorId};
use ullage_model::levels::{DISKS_LEVEL, HOSTS_LEVEL};
use ullage_model::reply::Reply;

fn coded(data: u32, parity: u32) -> ClassRow {
    ClassRow {
        zones: 1,
        ..coded_class(data, parity)
    }
}

/// Earlier disks are larger, so a choice by free space alone prefers the first machine.
fn register(number: usize, machine: &str, path: &str) -> Command {
    let devices = vec![device(0, HDD, (1000 - 10 * number as u64) << 20)];
    let mut request = registration(&format!("disk {number}"), "site", devices);
    request.characteristics.location = DiskLocation { machine, path }.in_rack("rack");
    Command::RegisterVendor(request)
}

impl ClusterFixture {
    fn with_disks(rule: ClassRow, layout: &str) -> Self {
        let mut cluster = Self::at_erasure_level(rule, &[]);
        raise_to(&mut cluster.world, DISKS_LEVEL);
        cluster.add_disks(layout);
        cluster
    }

    fn add_disks(&mut self, layout: &str) {
        for machine in layout.split_inclusive(|_| true) {
            let Reply::Vendor(vendor) = self.world.decide(&register(self.vendors.len(), machine, "/mnt"))
            else {
                panic!("the disk was not registered")
            };
            self.vendors.push(vendor);
        }
        self.run_scans();
    }

    fn layout_of(&self, vendors: impl Iterator<Item = VendorId>) -> String {
        let rows = query::vendors_by_id(&self.world.rows, vendors).unwrap();
        let mut names: Vec<&str> = rows.iter().map(placement::machine).collect();
        names.sort_unstable();
        names.concat()
    }

    /// Checks that exactly `moves` moves make the chunk healthy, and returns its layout.
    fn settle(&mut self, place: ChunkLocation, moves: usize) -> String {
        for _ in 0..moves {
            assert_ne!(self.health(place), Health::Full);
            if self.chunk(place).row.shape().is_some() {
                self.repair_shard(place);
            } else {
                self.replicate(place).unwrap();
            }
            self.acknowledge_all_deletions();
        }
        assert_eq!(
            (self.health(place), self.need(place)),
            (Health::Full, Need::Nothing)
        );
        let copies = self.chunk(place).row.copies.into_iter();
        self.layout_of(
            copies
                .filter(|copy| copy.state.is_readable())
                .map(|copy| copy.vendor),
        )
    }

    fn leased_layout(&self) -> String {
        let request = SpaceRequest {
            class: STANDARD,
            bytes: 1,
            min_bytes: 1,
            avoid: &[],
            for_moves: false,
        };
        let rows = choice::choose_rows(&self.world.rows, &request, &|_| VendorLoad::default());
        self.layout_of(rows.unwrap().unwrap().into_iter().map(|row| row.0))
    }
}

#[test]
fn a_disk_needs_its_format_level_and_a_valid_location() {
    let mut world = ClusterFixture::at_erasure_level(class(2, 0), &[]).world;
    let malformed = world.rejected(&register(0, "a\n", "/mnt"));
    assert_eq!(world.rejected(&register(0, "a", "/mnt")), malformed);
    raise_to(&mut world, DISKS_LEVEL);
    let long = "x".repeat(256);
    for (machine, path) in [
        ("", "/mnt"),
        ("a", ""),
        ("a\n", "/mnt"),
        ("a", "/m\u{1f}t"),
        ("a", &long),
    ] {
        world.rejected(&register(0, machine, path));
    }
    assert!(matches!(
        world.decide(&register(0, "a", &long[1..])),
        Reply::Vendor(_)
    ));
}

#[test]
fn an_ordinary_vendor_or_one_invited_with_terms_may_not_be_a_disk() {
    let mut cluster = ClusterFixture::with_disks(class(2, 0), "a");
    cluster.world.vendor("ordinary", "site", 64 << 20);
    let secret = Digest([1; 32]);
    cluster.world.decide(&Command::Invite {
        secret,
        ttl_ms: 60_000,
    });
    let allowed = |cluster: &ClusterFixture| {
        ["disk 0", "ordinary", "new"].map(|name| {
            let key = registration(name, "site", Vec::new()).public_key;
            machines::may_be_disk(&cluster.world.rows, &key, Some(&secret)).unwrap()
        })
    };
    assert_eq!(allowed(&cluster), [true, false, true]);
    let terms = Terms {
        owner: Some("guest".to_owned()),
        probation_audits: None,
    };
    let set = AdminCommand::Trust(TrustCommand::SetTerms(secret, terms));
    cluster
        .world
        .submit(cluster.session, SessionCommand::Admin(Box::new(set)));
    assert_eq!(allowed(&cluster), [true, false, false]);
}

#[test]
fn chunks_spread_out_only_when_new_machines_protect_them() {
    let mut cluster = ClusterFixture::with_disks(coded(4, 2), "aaaaaa");
    let stripe = cluster.store_as(shape(4, 2), &[0, 1, 2, 3, 4, 5]);
    let small = cluster.store(&[0, 1, 2]);
    assert_eq!(cluster.settle(small, 0), "aaa");
    cluster.add_disks("bbbb");
    assert_eq!(cluster.settle(stripe, 0), "aaaaaa");
    assert_eq!(cluster.settle(small, 1), "aab");
    cluster.add_disks("cc");
    assert_eq!(cluster.settle(stripe, 4), "aabbcc");
    assert_eq!(cluster.settle(small, 1), "abc");
    let built_in = query::class(&cluster.world.rows, "GLACIER").unwrap().unwrap();
    assert_eq!(
        machines::required_spread(&cluster.world.rows, &built_in).unwrap(),
        6
    );
}

#[test]
fn hosts_become_machines_when_the_upgrade_is_finalized() {
    let mut cluster = ClusterFixture::with_disks(class(2, 0), "");
    raise_to(&mut cluster.world, HOSTS_LEVEL - 1);
    let register = |number: usize, host: &str| {
        let mut request = registration(&number.to_string(), "site", vec![device(0, HDD, 1000 << 20)]);
        request.characteristics.location = Location::new("rack", host);
        Command::RegisterVendor(request)
    };
    for (number, host) in ["a", "a", "b"].into_iter().enumerate() {
        let Reply::Vendor(vendor) = cluster.world.decide(&register(number, host)) else {
            panic!("the vendor was not registered")
        };
        cluster.vendors.push(vendor);
    }
    cluster.run_scans();
    let place = cluster.store(&[0, 1]);
    assert_eq!(cluster.settle(place, 0), "01");

    raise_to(&mut cluster.world, HOSTS_LEVEL);
    cluster.run_scans();
    assert_eq!(cluster.settle(place, 1), "ab");

    // Two Pods exchange their hosts.
    let place = cluster.store(&[0, 2]);
    cluster.world.decide(&register(2, "a"));
    cluster.world.decide(&register(1, "b"));
    cluster.run_scans();
    assert_eq!(cluster.settle(place, 1), "ab");
}

#[test]
fn a_disk_that_joins_the_machine_of_the_other_copy_causes_one_move() {
    let mut cluster = ClusterFixture::with_disks(class(2, 0), "aabb");
    let place = cluster.store(&[0, 2]);
    cluster.world.decide(&register(2, "a", "/mnt"));
    cluster.run_scans();
    assert_eq!(cluster.settle(place, 1), "ab");
}

#[test]
fn a_vendor_that_changes_its_machine_has_only_its_own_chunks_counted_again() {
    let mut cluster = ClusterFixture::with_disks(class(2, 0), "aabb");
    cluster.store(&[0, 2]);
    let margins = |cluster: &ClusterFixture| margin::get(&cluster.world.rows).unwrap().unwrap();
    for (disk, machine, has_copies, per_machine) in [(1, "c", false, 1), (2, "a", true, 2)] {
        cluster.world.decide(&register(disk, machine, "/mnt"));
        assert!(query::placement_scan(&cluster.world.rows).unwrap().is_none());
        assert_eq!(margins(&cluster).is_outdated, has_copies);
        cluster.run_scans();
        assert!(!margins(&cluster).is_outdated);
        assert_eq!(margins(&cluster).groups[0].margin.per_machine, per_machine);
    }
}

#[test]
fn attainable_spread_equals_a_search_of_all_vendors() {
    let names: Vec<String> = (0..120).map(|number: u32| number.to_string()).collect();
    for (zones, owners, per_owner) in [(2, 1, None), (2, 59, Some(1)), (3, 2, Some(2)), (3, 59, Some(1))] {
        let mut rule = ClassRow {
            zones: 0,
            ..coded(4, 2)
        };
        rule.bounds.max_copies_per_owner = per_owner;
        let pool = Vec::from_iter(names.iter().enumerate().map(|(at, name)| Site {
            zone: Some(("", names[at % zones].as_str())),
            owner: Some(names[at % owners].as_str()),
            on_probation: at < 60,
            machine: name,
            is_disk: true,
            is_on_host: false,
        }));
        assert_eq!(
            machines::attainable(&rule, &pool),
            Limits::of(&rule).capacity(&[], &pool)
        );
    }
}

#[test]
fn repair_shares_a_machine_only_until_another_returns() {
    let mut cluster = ClusterFixture::with_disks(class(2, 0), "aabb");
    let place = cluster.store(&[0, 2]);
    cluster.declare_lost(2);
    assert_eq!(cluster.settle(place, 1), "ab");
    cluster.declare_lost(3);
    assert_eq!(cluster.settle(place, 1), "aa");
    cluster.bring_back(2);
    assert_eq!(cluster.settle(place, 1), "ab");
}

#[test]
fn rebalancing_rebuilds_and_drains_keep_the_spread() {
    let mut cluster = ClusterFixture::with_disks(coded(4, 2), "aaabbbccc");
    let place = cluster.store_as(shape(4, 2), &[0, 1, 3, 4, 6, 7]);
    let vendors = Vendors::read(&cluster.world.rows).unwrap();
    let offload = moves::plan_offload(
        &cluster.world.rows,
        &vendors,
        &cluster.chunk(place),
        cluster.vendors[6],
    );
    assert_eq!(offload.unwrap().unwrap().1, [cluster.vendors[8]]);
    cluster.declare_lost(3);
    assert_eq!(cluster.settle(place, 1), "aabbcc");

    cluster.set_vendor_state(8, VendorState::Stale);
    cluster.start_drain(6, false);
    assert_eq!(cluster.need(place), Need::Blocked(Obstacle::Machine));
    cluster.start_drain(6, true);
    assert!(matches!(
        cluster.need(place),
        Need::Copy {
            reason: MoveReason::Drain,
            ..
        }
    ));
    cluster.bring_back(8);
    assert_eq!(cluster.settle(place, 1), "aabbcc");
}

#[test]
fn a_machine_that_the_class_cannot_use_misplaces_nothing() {
    let rule = ClassRow {
        device_class: Some(HDD.to_owned()),
        ..class(2, 0)
    };
    let mut cluster = ClusterFixture::with_disks(rule, "aab");
    let place = cluster.store(&[0, 1]);
    assert_eq!(cluster.health(place), Health::Misplaced);
    cluster.world.decide(&Command::UpdateDevices {
        vendor: cluster.vendors[2],
        devices: vec![device(0, "ssd", 1 << 30)],
    });
    cluster.run_scans();
    assert_eq!(cluster.settle(place, 0), "aa");
}

#[test]
fn a_vendor_with_the_name_of_a_machine_shares_it_unless_it_has_another_owner() {
    let mut cluster = ClusterFixture::with_disks(class(2, 0), "ab");
    let vendor = cluster.world.vendor("a", "site", 64 << 20);
    cluster.vendors.push(vendor);
    let place = cluster.store(&[0, 2]);
    assert_eq!(cluster.health(place), Health::Misplaced);
    let assign = AdminCommand::Trust(TrustCommand::SetOwner(vendor, Some("guest".to_owned())));
    cluster
        .world
        .submit(cluster.session, SessionCommand::Admin(Box::new(assign)));
    cluster.run_scans();
    assert_eq!(cluster.health(place), Health::Full);
}

#[test]
fn leases_and_reservations_include_the_machine_with_the_least_space() {
    let cluster = ClusterFixture::with_disks(class(2, 0), "aaaaaaaaabb");
    assert_eq!(cluster.leased_layout(), "aaaaaabb");
    let placed = spread::simulate_placement(&cluster.world.rows, &class(2, 0), 8 << 20, &|_| {
        VendorLoad::default()
    });
    let on_second = placed
        .unwrap()
        .rows
        .into_iter()
        .filter(|row| row.0 >= cluster.vendors[9]);
    assert_eq!(on_second.map(|row| row.2).sum::<u64>(), 8 << 20);
}

#[test]
fn a_failed_disk_lowers_a_lease_to_the_write_quorum() {
    let mut cluster = ClusterFixture::with_disks(class(3, 0), "aaa");
    let mut devices = vec![device(0, HDD, 1 << 30)];
    devices[0].state = DeviceState::Gone;
    cluster.world.decide(&Command::UpdateDevices {
        vendor: cluster.vendors[0],
        devices,
    });
    assert_eq!(cluster.leased_layout(), "aa");
}
