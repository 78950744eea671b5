//! Which classes the off-site copy covers, before and after an upgrade.

use super::world::{self, MIB, World};
use crate::command::Command;
use crate::fat::at_home;
use crate::fat::off_site::{self, OffSiteCommand};
use crate::fat::rows::ClassRow;
use crate::levels::{OFF_SITE_LEVEL, STORE_WIDE_OFF_SITE_LEVEL};
use crate::reply::Reply;

fn define(world: &mut World, name: &str) {
    let class = ClassRow {
        name: name.to_owned(),
        ..world::class()
    };
    assert_eq!(world.run(&Command::SetClass((&class).into())), Reply::Done);
}

fn set_covered(world: &mut World, name: &str, is_covered: bool) {
    let command = OffSiteCommand::SetClass(name.to_owned(), is_covered);
    assert_eq!(world.run(&Command::OffSite(command)), Reply::Done);
}

fn covered(world: &World) -> Vec<String> {
    Vec::from_iter(off_site::get(&world.rows).unwrap().classes)
}

fn bytes_after_scan(world: &mut World) -> Option<u64> {
    while world.run(&Command::ScanPlacement) == (Reply::Progress { more: true }) {}
    at_home::bytes(&world.rows).unwrap()
}

#[test]
fn upgraded_store_keeps_its_choice_and_counts_what_stays_at_home() {
    let mut world = World::new();
    world.raise_to(OFF_SITE_LEVEL);
    world.put("film", 1, 5 * MIB);
    define(&mut world, "PHOTOS");
    set_covered(&mut world, "PHOTOS", true);
    define(&mut world, "OLD");
    assert_eq!(bytes_after_scan(&mut world), None);

    world.raise_to(STORE_WIDE_OFF_SITE_LEVEL);
    assert_eq!(covered(&world), ["PHOTOS"]);
    assert_eq!(at_home::bytes(&world.rows).unwrap(), None);
    assert_eq!(bytes_after_scan(&mut world), Some(5 * MIB));

    // The choice outlasts turning the copy off, but a new class is covered.
    set_covered(&mut world, "PHOTOS", false);
    set_covered(&mut world, "PHOTOS", true);
    define(&mut world, "NEW");
    assert_eq!(covered(&world), ["NEW", "PHOTOS"]);
    set_covered(&mut world, "STANDARD", true);
    assert_eq!(bytes_after_scan(&mut world), Some(0));
}

#[test]
fn built_in_class_can_opt_out_before_the_copy_is_on() {
    let mut world = World::upgraded();
    set_covered(&mut world, "GLACIER", false);
    set_covered(&mut world, "STANDARD", true);
    let state = off_site::get(&world.rows).unwrap();
    assert!(!state.covers(&world.rows, "GLACIER").unwrap());
    assert!(state.covers(&world.rows, "STANDARD_IA").unwrap());
}
