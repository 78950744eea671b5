//! Who owns a vendor name and when it can be reused. Also covers the software releases that vendors report.

use crate::fixture::raise_to;
use crate::support::{HDD, World, device, registration};
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::{Digest, VendorId};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::signature::PublicKey;

/// Returns a registration request for `name`, with a public key derived from `key`.
fn request(name: &str, key: &str) -> RegisterRequest {
    RegisterRequest {
        public_key: PublicKey(Digest::of(key.as_bytes()).0),
        ..registration(name, "a", vec![device(0, HDD, 100)])
    }
}

fn register(name: &str, key: &str) -> Command {
    Command::RegisterVendor(request(name, key))
}

fn registered(world: &mut World, name: &str, key: &str) -> VendorId {
    match world.decide(&register(name, key)) {
        Reply::Vendor(vendor) => vendor,
        reply => panic!("{reply:?}"),
    }
}

#[test]
fn name_of_a_removed_vendor_can_be_reused() {
    let mut world = World::new(1);
    raise_to(&mut world, 3);
    let lost = registered(&mut world, "v", "old");
    let taken = Rejection::VendorNameTaken("v".to_owned());
    assert_eq!(world.rejected(&register("v", "new")), taken, "the name is in use");
    assert_eq!(world.decide(&Command::RevokeVendor { vendor: lost }), Reply::Done);
    assert_eq!(
        world.rejected(&register("v", "new")),
        taken,
        "below format level 4, the result must match replicas of the previous release"
    );

    raise_to(&mut world, 4);
    let new = registered(&mut world, "v", "new");
    assert_ne!(new, lost);
    assert_eq!(
        world.rejected(&register("v", "third")),
        taken,
        "the name is in use again"
    );
    assert_eq!(
        world.rejected(&register("v", "old")),
        Rejection::VendorRevoked(lost),
        "the removed vendor must stay revoked"
    );
    assert_eq!(registered(&mut world, "v", "new"), new);
    assert_eq!(query::vendor(&world.rows, lost).unwrap().unwrap().name, "v");

    // Renaming the vendor frees the name a second time.
    assert_eq!(registered(&mut world, "w", "new"), new);
    let next = registered(&mut world, "v", "third");
    assert_eq!(world.decide(&Command::RevokeVendor { vendor: next }), Reply::Done);
    assert_eq!(
        registered(&mut world, "v", "new"),
        new,
        "an existing vendor may also take the name"
    );
}

#[test]
fn records_the_software_release_of_each_vendor() {
    let mut world = World::new(1);
    raise_to(&mut world, 3);
    let vendor = registered(&mut world, "v", "v");
    let set_release = |vendor, release: &str| Command::SetVendorRelease {
        vendor,
        release: release.to_owned(),
    };
    assert!(matches!(
        world.rejected(&set_release(vendor, "0.2.0")),
        Rejection::Invalid(_)
    ));
    raise_to(&mut world, 4);
    assert_eq!(world.decide(&set_release(vendor, "0.2.0")), Reply::Done);
    assert_eq!(world.decide(&set_release(vendor, "0.3.0")), Reply::Done);
    let known = query::vendor_releases(&world.rows).unwrap();
    assert_eq!(
        known.into_iter().collect::<Vec<_>>(),
        [(vendor, "0.3.0".to_owned())]
    );
    let unknown = VendorId(99);
    assert_eq!(
        world.rejected(&set_release(unknown, "0.3.0")),
        Rejection::NoSuchVendor(unknown)
    );
    assert!(matches!(
        world.rejected(&set_release(vendor, "")),
        Rejection::Invalid(_)
    ));
}
