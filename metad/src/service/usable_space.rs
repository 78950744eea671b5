//! Computes whether the vendors have enough space to repair the loss of one of them.

use ullage_model::fat::query::VendorWithSpace;
use ullage_model::fat::usable::has_usable_space;

/// Returns the free bytes that would remain after losing the fullest vendor and re-replicating its copies to
/// the others. The result is negative if they would not fit.
pub(super) fn repair_headroom_bytes(vendors: &[VendorWithSpace]) -> i64 {
    let usable = vendors
        .iter()
        .filter(|(vendor, _)| has_usable_space(vendor.state));
    let spaces = usable.map(|(_, spaces)| {
        spaces.iter().fold((0i128, 0i128), |(used, free), (_, space)| {
            (used + i128::from(space.used), free + i128::from(space.free()))
        })
    });
    let spaces: Vec<(i128, i128)> = spaces.collect();
    let free: i128 = spaces.iter().map(|(_, free)| free).sum();
    let left = spaces
        .iter()
        .max()
        .map_or(0, |(used, its_free)| free - its_free - used);
    i64::try_from(left).unwrap_or(if left < 0 { i64::MIN } else { i64::MAX })
}

#[cfg(test)]
mod tests {
    use super::repair_headroom_bytes;
    use ullage_model::cluster_time::ClusterTime;
    use ullage_model::fat::query::VendorWithSpace;
    use ullage_model::fat::rows::{Characteristics, DeviceReport, DeviceState};
    use ullage_model::fat::rows::{ClassRow, PlacementConstraints, SpaceRow, VendorRow, VendorState};
    use ullage_model::fat::site::TrustRules;
    use ullage_model::fat::usable::class_free_bytes;
    use ullage_model::ids::{DeviceId, VendorId};
    use ullage_model::signature::PublicKey;
    use ullage_model::units::disk_space;

    const CHUNK: u64 = 1024 * 1024;

    fn class(copies: u32, zones: u32) -> ClassRow {
        ClassRow {
            name: "C".to_owned(),
            copies,
            write_quorum: copies,
            zones,
            device_class: None,
            max_price: None,
            chunk_bytes: CHUNK,
            pieces: 1,
            settings_version: 0,
            bounds: PlacementConstraints::default(),
            data_shards: None,
        }
    }

    /// Returns a vendor with space for `free` more chunks, and `used` chunks stored.
    fn vendor(number: u64, zone: &str, free: u64, used: u64) -> VendorWithSpace {
        let space = disk_space(CHUNK, 1);
        let device = DeviceReport {
            device: DeviceId(0),
            class: "ssd".to_owned(),
            capacity: (free + used) * space,
            free: free * space,
            state: DeviceState::Healthy,
        };
        let row = VendorRow {
            vendor: VendorId(number),
            name: format!("v{number}"),
            public_key: PublicKey([0; 32]),
            characteristics: Characteristics {
                zone: zone.to_owned(),
                ..Characteristics::default()
            },
            devices: vec![device],
            state: VendorState::Healthy,
            registered: ClusterTime(0),
        };
        let space = SpaceRow {
            capacity: (free + used) * space,
            used: used * space,
            ..SpaceRow::default()
        };
        (row, vec![("ssd".to_owned(), space)])
    }

    fn chunks(class: &ClassRow, vendors: &[VendorWithSpace]) -> u64 {
        class_free_bytes(class, vendors, &TrustRules::default()) / CHUNK
    }

    #[test]
    fn excludes_the_last_chunk_of_each_vendor_and_one_for_an_overwrite() {
        let vendors = [vendor(1, "", 9, 0), vendor(2, "", 9, 0), vendor(3, "", 9, 0)];
        assert_eq!(chunks(&class(1, 0), &vendors), 3 * 8 - 1);
        assert_eq!(chunks(&class(1, 0), &[vendor(1, "", 2, 7)]), 0);
    }

    #[test]
    fn ignores_space_that_no_second_vendor_can_match() {
        let vendors = [vendor(1, "", 100, 0), vendor(2, "", 10, 0), vendor(3, "", 5, 0)];
        assert_eq!(chunks(&class(1, 0), &vendors), 111);
        assert_eq!(chunks(&class(2, 0), &vendors), 12);
        assert_eq!(chunks(&class(3, 0), &vendors), 3);
        assert_eq!(chunks(&class(4, 0), &vendors), 0);
        assert_eq!(chunks(&class(2, 0), &[]), 0);
    }

    #[test]
    fn distinct_zone_copies_need_space_in_each_zone() {
        let vendors = [
            vendor(1, "a", 50, 0),
            vendor(2, "a", 50, 0),
            vendor(3, "b", 20, 0),
            vendor(4, "", 30, 0),
        ];
        assert_eq!(chunks(&class(2, 0), &vendors), 72);
        assert_eq!(
            chunks(&class(2, 2), &vendors),
            18,
            "a vendor without a zone does not count as a zone"
        );
        assert_eq!(chunks(&class(3, 2), &vendors), 18);
        assert_eq!(chunks(&class(3, 3), &vendors), 0);
    }

    #[test]
    fn ignores_vendors_that_class_excludes() {
        let mut vendors = [vendor(1, "", 9, 0), vendor(2, "", 9, 0), vendor(3, "", 9, 0)];
        let two = class(2, 0);
        assert_eq!(chunks(&two, &vendors), 11);
        vendors[0].0.state = VendorState::Stale;
        assert_eq!(chunks(&two, &vendors), 11, "a restarting vendor still counts");
        vendors[0].0.state = VendorState::Dead;
        assert_eq!(chunks(&two, &vendors), 7);
        vendors[1].0.characteristics.price = 7;
        assert_eq!(
            chunks(
                &ClassRow {
                    max_price: Some(6),
                    ..class(1, 0)
                },
                &vendors
            ),
            7
        );
        let other = ClassRow {
            device_class: Some("hdd".to_owned()),
            ..class(1, 0)
        };
        assert_eq!(chunks(&other, &vendors), 0);
    }

    #[test]
    fn repair_headroom_is_free_space_after_losing_fullest_vendor() {
        let chunk_space = i64::try_from(disk_space(CHUNK, 1)).unwrap();
        let vendors = [
            vendor(1, "", 10, 50),
            vendor(2, "", 40, 20),
            vendor(3, "", 30, 30),
        ];
        assert_eq!(repair_headroom_bytes(&vendors), 20 * chunk_space);
        assert_eq!(repair_headroom_bytes(&vendors[..2]), -10 * chunk_space);
        assert_eq!(repair_headroom_bytes(&[]), 0);
    }
}
