//! The recommended layout, the first layout of a store, and the counts of chunks by margin.

use crate::fixture::{ClusterFixture, raise_to};
use crate::support::{HDD, STANDARD, World, class, device, registration};
use ullage_model::command::Command;
use ullage_model::fat::layout::{Disk, Layout, recommend};
use ullage_model::fat::margin::{self, Holder, Margin, MarginGroup};
use ullage_model::fat::query;
use ullage_model::fat::rows::{ClassRow, DiskLocation};
use ullage_model::ids::VendorId;
use ullage_model::levels::DISKS_LEVEL;
use ullage_model::reply::Reply;

const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Each word is a machine, and each digit the size of a disk.
fn recommended(machines: &str, machines_per_zone: usize) -> ClassRow {
    let mut disks = Vec::new();
    for (at, sizes) in machines.split(' ').enumerate() {
        disks.extend(sizes.bytes().map(|digit| Disk {
            machine: NAMES[at],
            zone: Some(("", NAMES[at / machines_per_zone])),
            bytes: u64::from(digit - b'0') << 40,
        }));
    }
    recommend(&class(2, 0), &disks)
}

#[test]
fn recommends_the_documented_layouts() {
    for (machines, layout, write_quorum, chunk_mib) in [
        ("4", "1 copy", 1, 4),
        ("44", "2 copies", 1, 4),
        ("19", "2 copies", 1, 4),
        ("044", "2 copies", 1, 4),
        ("04444", "3+1 shards", 4, 8),
        ("444", "2+1 shards", 3, 4),
        ("4444", "3+1 shards", 4, 8),
        ("44444", "3+1 shards", 4, 8),
        ("444444", "4+2 shards", 5, 8),
        ("4444444", "4+2 shards", 5, 8),
        ("44444444", "6+2 shards", 7, 16),
        ("444444444444", "8+4 shards", 10, 16),
        ("24488", "2+1 shards", 3, 4),
        ("111199", "2 copies", 2, 4),
        ("44 44", "2 copies", 2, 4),
        ("4444 4444", "2+2 shards", 3, 4),
        ("4 4 4", "2+1 shards", 3, 4),
        ("44 44 44", "4+2 shards", 5, 8),
        ("4444 4444 4444", "8+4 shards", 10, 16),
        ("444444 4444 4444", "8+4 shards", 10, 16),
        ("444444 4", "4+2 shards", 5, 8),
    ] {
        let class = recommended(machines, 1);
        assert_eq!(Layout::of(&class).to_string(), layout, "{machines}");
        assert_eq!(
            (class.write_quorum, class.chunk_bytes >> 20, class.zones),
            (write_quorum, chunk_mib, 1),
            "{machines}"
        );
    }
}

#[test]
fn recommendation_survives_a_site_if_there_are_several() {
    for (machines, per_zone, layout, zones) in [
        ("4 4 4 4", 2, "2 copies", 2),
        ("4 4 4 4 4 4", 2, "4+2 shards", 0),
        ("4 4 4 4 4 4", 3, "2+2 shards", 0),
        ("4 4 4 4 4 4", 6, "4+2 shards", 1),
    ] {
        let class = recommended(machines, per_zone);
        assert_eq!(
            (Layout::of(&class).to_string().as_str(), class.zones),
            (layout, zones)
        );
    }
}

#[test]
fn first_layout_changes_nothing_once_a_session_has_existed() {
    let mut world = World::new(2);
    raise_to(&mut world, DISKS_LEVEL);
    let set = |world: &mut World, machines| {
        assert_eq!(
            world.decide(&Command::SetFirstLayout(recommended(machines, 1))),
            Reply::Done
        );
        query::class(&world.rows, STANDARD).unwrap().unwrap().copies
    };
    assert_eq!(set(&mut world, "444"), 3);
    assert_eq!(set(&mut world, "444444"), 6);
    let session = world.session();
    world.decide(&Command::EndSession { session });
    assert_eq!(set(&mut world, "4"), 6);
}

#[test]
fn margins_cover_earlier_chunks_damage_and_moved_disks() {
    let mut cluster = ClusterFixture::new(class(3, 0), &["", "", ""]);
    raise_to(&mut cluster.world, DISKS_LEVEL);
    let place = cluster.store(&[0, 1, 2]);
    assert_eq!(margin::get(&cluster.world.rows).unwrap(), None);
    let margins = |cluster: &ClusterFixture| {
        let row = margin::get(&cluster.world.rows).unwrap().unwrap();
        let groups = row
            .groups
            .iter()
            .map(|it| (it.margin.spare, it.margin.per_machine, it.chunks));
        (!row.is_outdated).then(|| Vec::from_iter(groups))
    };
    for (name, per_machine) in [("v0", 1), ("v1", 2)] {
        let mut request = registration(name, "", vec![device(0, HDD, 64 << 20)]);
        request.characteristics.location = DiskLocation {
            machine: "a",
            path: name,
        }
        .in_rack("");
        assert!(matches!(
            cluster.world.decide(&Command::RegisterVendor(request)),
            Reply::Vendor(_)
        ));
        assert_eq!(margins(&cluster), None);
        cluster.run_scans();
        assert_eq!(margins(&cluster), Some(vec![(2, per_machine, 1)]));
    }
    cluster.store(&[0, 2]);
    assert_eq!(margins(&cluster), Some(vec![(2, 2, 1), (1, 1, 1)]));
    cluster.damage(place, 0);
    assert_eq!(margins(&cluster), Some(vec![(1, 1, 2)]));
}

#[test]
fn offline_disks_and_shared_drives_use_up_the_margin() {
    // Each word is a machine, each letter the drive of a disk, and `-` an offline disk.
    for (spare, per_machine, holders, machines, expected) in [
        (2, 6, u128::MAX, "abcdef", (2, 0)),
        (2, 6, u128::MAX, "-bcdef", (1, 0)),
        (1, 5, !1, "-bcdef", (1, 0)),
        (2, 6, u128::MAX, "aacdef", (1, 0)),
        (2, 6, u128::MAX, "aaaaaa", (0, 0)),
        (4, 4, u128::MAX, "abcd abcd abcd", (4, 1)),
        (4, 4, u128::MAX, "-bcd abcd abcd", (3, 0)),
        (4, 4, u128::MAX, "---- -bcd abcd", (0, 0)),
        (2, 1, u128::MAX, "---- abcd abcd", (1, 1)),
    ] {
        let mut disks = Vec::new();
        for (machine, drives) in NAMES.into_iter().zip(machines.split(' ')) {
            for drive in drives.split_inclusive(|_| true) {
                disks.push(Holder {
                    vendor: VendorId(disks.len() as u64),
                    machine,
                    drive,
                    is_online: drive != "-",
                });
            }
        }
        let tolerated = MarginGroup {
            margin: Margin { spare, per_machine },
            chunks: 1,
            holders,
        }
        .tolerated(&disks);
        assert_eq!((tolerated.disks, tolerated.machines), expected, "{machines}");
    }
}
