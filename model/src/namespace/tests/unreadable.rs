//! Chunks and objects whose copies are all offline, and the search for classes in use.

use super::lost::delete_lost;
use super::world::{CHUNK, World};
use crate::cluster_time::ClusterTime;
use crate::command::Command;
use crate::fat::damage::DamagedCopy;
use crate::fat::departure::DepartureChange;
use crate::fat::offline::{Offline, Position};
use crate::fat::rows::{DeviceState, DiskLocation, VendorState};
use crate::fat::vendor::RegisterRequest;
use crate::fat::{query, written_off};
use crate::ids::VendorId;
use crate::namespace::{class_usage, objects};
use crate::reply::Reply;
use std::collections::{BTreeMap, BTreeSet};

/// Checks the count of unreadable chunks and the listed objects at every page size. A `!` suffix marks a key
/// as lost.
fn assert_unreadable(world: &World, chunks: u64, keys: &[&str]) {
    let offline = Offline::read(&world.rows).unwrap();
    for limit in 1..12 {
        let (mut total, mut position) = (0, Some(Position::default()));
        while let Some(from) = position {
            let (found, next) = offline.count_unreadable(&world.rows, from, limit).unwrap();
            (total, position) = (total + found.unreadable, next);
        }
        assert_eq!(total, chunks, "limit {limit}");
        let (mut listed, mut after) = (Vec::new(), None);
        loop {
            let (page, next) = objects::unreadable(&world.rows, after.as_ref(), limit).unwrap();
            listed.extend(
                page.into_iter()
                    .map(|it| it.key + if it.is_lost { "!" } else { "" }),
            );
            after = next;
            if after.is_none() {
                break;
            }
        }
        assert_eq!(listed, keys, "limit {limit}");
    }
}

fn set_state(world: &mut World, vendor: u64, state: VendorState) {
    let vendor = VendorId(vendor);
    assert_eq!(world.run(&Command::SetVendorState { vendor, state }), Reply::Done);
}

fn damage_all_copies(world: &mut World, vendor: u64) {
    let vendor = VendorId(vendor);
    let (copies, _) = query::copies(&world.rows, vendor, None, usize::MAX).unwrap();
    let copies = copies
        .into_iter()
        .map(|(copy, _)| DamagedCopy { copy, lost: false })
        .collect();
    assert_eq!(world.run(&Command::ReportDamaged { vendor, copies }), Reply::Done);
}

#[test]
fn counts_each_chunk_with_only_offline_copies_once() {
    let mut world = World::upgraded();
    // `World` places chunks on these pairs of vendors in turn.
    for key in ["at-2-3", "at-3-1", "at-1-2"] {
        world.put(key, 1, CHUNK);
    }
    let upload = world.upload("parts");
    let part = world.part("parts", upload, 1, 1, 3 * CHUNK);
    world.complete("parts", upload, &[part], 1);
    world.put("inline", 2, 10);

    set_state(&mut world, 1, VendorState::Stale);
    assert_unreadable(&world, 0, &[]);
    set_state(&mut world, 2, VendorState::Dead);
    assert_unreadable(&world, 2, &["at-1-2", "parts"]);
    set_state(&mut world, 2, VendorState::Healthy);
    assert_unreadable(&world, 0, &[]);

    let vendor = VendorId(3);
    let mut devices = query::vendor(&world.rows, vendor).unwrap().unwrap().devices;
    for device in &mut devices {
        device.state = DeviceState::Gone;
    }
    assert_eq!(
        world.run(&Command::UpdateDevices { vendor, devices }),
        Reply::Done
    );
    assert_unreadable(&world, 2, &["at-3-1", "parts"]);

    damage_all_copies(&mut world, 2);
    assert_unreadable(&world, 6, &["at-1-2", "at-2-3", "at-3-1", "parts"]);
    damage_all_copies(&mut world, 3);
    // The missing devices may come back with their copies.
    assert_unreadable(&world, 4, &["at-1-2", "at-2-3", "at-3-1", "parts"]);
    assert_eq!(world.run(&Command::RevokeVendor { vendor }), Reply::Done);
    assert_unreadable(&world, 4, &["at-1-2", "at-2-3!", "at-3-1", "parts"]);
}

fn scan(world: &mut World, vendor: VendorId) {
    while world.run(&Command::ScanVendor { vendor }) == (Reply::Progress { more: true }) {}
}

fn time_out(world: &mut World, vendor: VendorId) {
    set_state(world, vendor.0, VendorState::Dead);
    assert_eq!(world.run(&Command::DeclareVendorLost { vendor }), Reply::Done);
    scan(world, vendor);
}

#[test]
fn object_is_lost_only_while_the_operator_has_written_off_its_holders() {
    let mut world = World::upgraded();
    let [.., version] = ["at-2-3", "at-3-1", "at-1-2"].map(|key| world.put(key, 1, CHUNK));
    let [first, second, present] = [1, 2, 3].map(VendorId);
    for (vendor, path) in [(first, "/a"), (second, "/b")] {
        let mut row = query::vendor(&world.rows, vendor).unwrap().unwrap();
        row.characteristics.location = DiskLocation { machine: "nas", path }.in_rack("");
        let request = RegisterRequest {
            public_key: row.public_key,
            name: row.name,
            characteristics: row.characteristics,
            devices: row.devices,
        };
        assert_eq!(
            world.run(&Command::RegisterVendor(request)),
            Reply::Vendor(vendor)
        );
        time_out(&mut world, vendor);
    }
    assert_unreadable(&world, 0, &["at-1-2"]);

    let changes = written_off::declare_absent_lost(&world.rows, world.at.index, &[present].into(), false);
    world.rows.apply(changes.unwrap());
    assert_eq!(
        written_off::disks(&world.rows).unwrap(),
        BTreeSet::from([first, second])
    );
    assert_unreadable(&world, 0, &["at-1-2!"]);

    world.run(&Command::Tick {
        to: ClusterTime(1000),
    });
    set_state(&mut world, first.0, VendorState::Healthy);
    assert_unreadable(&world, 0, &["at-1-2"]);
    assert!(
        !delete_lost(&mut world, "at-1-2", version),
        "its disk has returned"
    );
    scan(&mut world, first);
    assert_unreadable(&world, 0, &[]);
    time_out(&mut world, first);
    assert_eq!(written_off::disks(&world.rows).unwrap(), BTreeSet::from([second]));
    assert_unreadable(&world, 0, &["at-1-2"]);

    let forget = Command::ChangeDeparture {
        vendor: first,
        change: DepartureChange::Forget,
    };
    assert_eq!(world.run(&forget), Reply::Done);
    assert_unreadable(&world, 0, &["at-1-2"]);
    let force = Command::DrainVendor {
        vendor: first,
        drain: true,
        forced: true,
    };
    assert_eq!(world.run(&force), Reply::Done);
    assert_unreadable(&world, 0, &["at-1-2!"]);

    // The disk returns, so its forced drain resumes. The next timeout does not give it up.
    set_state(&mut world, first.0, VendorState::Healthy);
    scan(&mut world, first);
    world.run(&Command::Tick {
        to: ClusterTime(2000),
    });
    time_out(&mut world, first);
    assert_unreadable(&world, 0, &["at-1-2"]);
    assert_eq!(world.run(&forget), Reply::Done);
    assert_eq!(world.run(&force), Reply::Done);
    assert_unreadable(&world, 0, &["at-1-2!"]);
    assert!(delete_lost(&mut world, "at-1-2", version));
}

#[test]
fn class_is_in_use_until_its_last_chunk_is_deleted() {
    let mut world = World::upgraded();
    world.put("deleted", 1, 3 * CHUNK);
    world.put("kept", 2, CHUNK);
    world.delete("deleted");
    world.collect_garbage();
    let search = |world: &World| {
        let (mut found, mut after) = (BTreeMap::new(), None);
        loop {
            after = class_usage::search(&world.rows, after.as_ref(), 1, &mut found).unwrap();
            if after.is_none() {
                return found;
            }
        }
    };
    let evidence = search(&world).remove("STANDARD").unwrap();
    assert!(evidence.uses(&world.rows, "STANDARD").unwrap());
    assert!(!evidence.uses(&world.rows, "GLACIER").unwrap());
    world.delete("kept");
    world.collect_garbage();
    assert!(!evidence.uses(&world.rows, "STANDARD").unwrap());
    assert!(search(&world).is_empty());
}
