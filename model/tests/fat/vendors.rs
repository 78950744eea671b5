//! Vendor registration, devices and capacity, and vendor states.

use crate::fixture::raise_to;
use crate::support::{HDD, World, allocate, device, registration};
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::Command;
use ullage_model::fat::off_site::OffSiteCommand;
use ullage_model::fat::query;
use ullage_model::fat::rows::{DeviceReport, DeviceState, VendorState};
use ullage_model::ids::VendorId;
use ullage_model::limits::{DEVICE_BYTES_MAX, DEVICES_PER_VENDOR};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;

#[test]
fn vendor_is_identified_by_its_key_and_may_change_everything_else() {
    let mut world = World::new(1);
    let first = world.vendor("one", "a", 100);
    let stale = Command::SetVendorState {
        vendor: first,
        state: VendorState::Stale,
    };
    assert_eq!(world.decide(&stale), Reply::Done);
    let mut again = registration("one", "b", vec![device(0, HDD, 300), device(1, "ssd", 5)]);
    again.name = "renamed".to_owned();
    assert_eq!(
        world.decide(&Command::RegisterVendor(again)),
        Reply::Vendor(first)
    );
    let row = query::vendor(&world.rows, first).unwrap().unwrap();
    assert_eq!((row.name.as_str(), row.state), ("renamed", VendorState::Healthy));
    assert_eq!(row.characteristics.zone, "b");
    assert_eq!(world.space(first).capacity, 300);
    // The old name is free again.
    let mut other = registration("other", "a", vec![]);
    other.name = "one".to_owned();
    let reply = world.decide(&Command::RegisterVendor(other));
    assert!(matches!(reply, Reply::Vendor(vendor) if vendor != first));
}

#[test]
fn queries_return_only_the_requested_kinds_of_vendor() {
    let mut world = World::new(1);
    raise_to(&mut world, FORMAT_LEVEL);
    let friend = world.vendor("friend", "a", 100);
    let own = world.vendor("own", "a", 200);
    let assign = Command::OffSite(OffSiteCommand::SetRole(friend, true));
    assert_eq!(world.decide(&assign), Reply::Done);
    for (kinds, expected) in [
        (query::Kinds::Own, vec![(own, 200)]),
        (query::Kinds::Friends, vec![(friend, 100)]),
        (query::Kinds::All, vec![(friend, 100), (own, 200)]),
    ] {
        let vendors = query::vendors(&world.rows, kinds).unwrap().into_iter();
        let found = Vec::from_iter(vendors.map(|(row, spaces)| (row.vendor, spaces[0].1.capacity)));
        assert_eq!(found, expected, "{kinds:?}");
    }
    let page = query::vendor_page(&world.rows, query::Kinds::Own, VendorId(0), 1).unwrap();
    assert_eq!(page[0].vendor, own);
}

#[test]
fn rejects_name_registered_with_another_key() {
    let mut world = World::new(1);
    world.vendor("one", "a", 100);
    let mut same_name = registration("two", "a", vec![]);
    same_name.name = "one".to_owned();
    let rejection = world.rejected(&Command::RegisterVendor(same_name));
    assert_eq!(rejection, Rejection::VendorNameTaken("one".to_owned()));
}

#[test]
fn capacity_is_the_sum_of_all_devices_that_are_not_gone() {
    let mut world = World::new(1);
    let vendor = world.vendor("one", "a", 100);
    let gone = DeviceReport {
        state: DeviceState::Gone,
        ..device(1, HDD, 1000)
    };
    let full = DeviceReport {
        state: DeviceState::ReadOnly,
        ..device(2, HDD, 10)
    };
    let devices = vec![device(0, HDD, 100), gone, full, device(3, "ssd", 7)];
    assert_eq!(
        world.decide(&Command::UpdateDevices { vendor, devices }),
        Reply::Done
    );
    assert_eq!(world.space(vendor).capacity, 110);
    let spaces = query::vendors(&world.rows, query::Kinds::All)
        .unwrap()
        .remove(0)
        .1;
    assert_eq!(spaces.len(), 2);
}

#[test]
fn leased_space_is_still_tracked_after_its_device_class_disappears() {
    let mut world = World::new(1);
    let vendor = world.vendor("one", "a", 100);
    let session = world.session();
    let lease = world.lease(session, &[vendor], 60);
    let update = Command::UpdateDevices {
        vendor,
        devices: vec![device(1, "ssd", 7)],
    };
    assert_eq!(world.decide(&update), Reply::Done);
    assert_eq!(
        (world.space(vendor).capacity, world.space(vendor).leased),
        (0, 60)
    );
    assert_eq!(world.space(vendor).free(), 0);
    world.advance_time(ullage_model::limits::LEASE_MS);
    world.confirm_closes(vendor);
    assert!(query::lease(&world.rows, lease).unwrap().is_none());
    assert_eq!(world.space(vendor).leased, 0);
}

#[test]
fn rejects_invalid_devices_and_unknown_vendors() {
    let mut world = World::new(1);
    let vendor = world.vendor("one", "a", 100);
    let too_many = (0..=u32::try_from(DEVICES_PER_VENDOR).unwrap()).map(|number| device(number, HDD, 1));
    for devices in [
        vec![device(0, HDD, 1), device(0, HDD, 1)],
        vec![device(0, HDD, DEVICE_BYTES_MAX + 1)],
        vec![device(0, "", 1)],
        vec![device(0, "line\nbreak", 1)],
        too_many.collect(),
    ] {
        let command = Command::UpdateDevices { vendor, devices };
        assert!(matches!(world.rejected(&command), Rejection::Invalid(_)));
    }
    let at_limit = (0..u32::try_from(DEVICES_PER_VENDOR).unwrap()).map(|n| device(n, HDD, DEVICE_BYTES_MAX));
    let command = Command::UpdateDevices {
        vendor,
        devices: at_limit.collect(),
    };
    assert_eq!(world.decide(&command), Reply::Done);
    let unknown = VendorId(99);
    let missing = Rejection::NoSuchVendor(unknown);
    for command in [
        Command::UpdateDevices {
            vendor: unknown,
            devices: vec![],
        },
        Command::SetVendorState {
            vendor: unknown,
            state: VendorState::Dead,
        },
        Command::AcknowledgeDeleted {
            vendor: unknown,
            copies: vec![],
        },
        Command::ReportDamaged {
            vendor: unknown,
            copies: vec![],
        },
    ] {
        assert_eq!(world.rejected(&command), missing);
    }
}

#[test]
fn space_is_leased_only_on_healthy_vendors() {
    let mut world = World::new(1);
    let vendor = world.vendor("one", "a", 100);
    let session = world.session();
    for state in [VendorState::Stale, VendorState::Dead] {
        assert_eq!(
            world.decide(&Command::SetVendorState { vendor, state }),
            Reply::Done
        );
        let rejection = world.submit_rejected(session, allocate(&[vendor], 10));
        assert!(matches!(rejection, Rejection::Placement(_)));
    }
    let healthy = Command::SetVendorState {
        vendor,
        state: VendorState::Healthy,
    };
    assert_eq!(world.decide(&healthy), Reply::Done);
    world.lease(session, &[vendor], 10);
}
