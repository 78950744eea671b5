//! Plans restores of synthetic backups, in the layouts of both sources. An entry is written every minute of cluster time.

use super::{Dated, Incarnations, Item, Kind, Plan, Planner, RestoreError, WallTime, Witness};
use ullage_model::cluster_time::ClusterTime;

const MINUTE: u64 = 60_000;
const MONTH: u64 = 30 * 24 * 60 * MINUTE;

fn minute(number: u64) -> WallTime {
    WallTime(1_800_000_000_000 + number * MINUTE)
}

fn full(founded: WallTime, index: u64, date: WallTime) -> Item {
    Item {
        founded,
        kind: Kind::Full,
        index,
        date,
        stored: 0,
    }
}

/// Plans with 100 entries, a log file for every 10, and a full backup for every 25.
fn plan(on_vendors: bool, date: &dyn Fn(u64) -> WallTime, until: WallTime) -> Result<Plan, RestoreError> {
    let item = |kind, index, dated| Item {
        kind,
        stored: index,
        ..full(WallTime(0), index, date(dated))
    };
    let mut items = Vec::from_iter((0..100).step_by(25).map(|index| item(Kind::Full, index, index)));
    items.extend((0..100).step_by(10).map(|after| match on_vendors {
        true => item(Kind::Log, after, after + 1),
        false => item(Kind::Segment(after + 10), after, after + 10),
    }));
    items.extend(on_vendors.then(|| item(Kind::Mark, 100, 100)));
    let mut planner = Planner::new(&items, WallTime(0), until);
    while let Some(file) = planner.next_to_date() {
        let dated = |index| Dated {
            index,
            date: date(index),
            cluster_time: Some(ClusterTime(index * MINUTE)),
        };
        planner.add_dates(
            file,
            (items[file].index + 1..).take(10).map(dated).collect(),
            None,
        );
    }
    planner.finish()
}

#[test]
fn a_period_with_a_wrong_clock_affects_no_other_time() {
    for (start, length) in (1..80).step_by(2).flat_map(|start| [(start, 2), (start, 19)]) {
        for (on_vendors, is_ahead) in [(true, true), (true, false), (false, true), (false, false)] {
            let wrong = start..start + length;
            let date = |index| match wrong.contains(&index) {
                true if is_ahead => minute(index).plus(MONTH),
                true => minute(index).minus(MONTH),
                false => minute(index),
            };
            for index in (0..=100).filter(|index| !(start - 1..wrong.end).contains(index)) {
                let plan = plan(on_vendors, &date, minute(index).plus(1)).unwrap();
                let found = (plan.last_index(), plan.required_index, plan.fulls[0] as u64);
                assert_eq!(
                    found,
                    (index, index, index.min(99) / 25),
                    "{wrong:?}, {on_vendors}, {is_ahead}"
                );
            }
        }
    }
}

#[test]
fn operator_chooses_between_two_occurrences_of_a_time() {
    let date = |index| {
        if index < 60 {
            minute(index)
        } else {
            minute(index - 40).plus(7)
        }
    };
    for on_vendors in [true, false] {
        let Err(RestoreError::AmbiguousTime { first, last }) = plan(on_vendors, &date, minute(33).plus(1000))
        else {
            panic!("the time is ambiguous");
        };
        assert_eq!(
            [first, last].map(|time| plan(on_vendors, &date, time).unwrap().last_index()),
            [33, 73]
        );
    }
}

#[test]
fn most_witnesses_outvote_a_restored_copy_and_a_tie_is_refused() {
    let (original, copy) = (WallTime(0), minute(10));
    let incarnations = Incarnations::new(&[full(original, 1, minute(1)), full(copy, 2, copy)]);
    let choose = |disks: &[&[WallTime]], until| {
        let witness = |holds: &&[WallTime]| Witness {
            name: String::new(),
            holds: holds.iter().copied().collect(),
        };
        incarnations
            .choose(&Vec::from_iter(disks.iter().map(witness)), until)
            .ok()
    };
    for until in [minute(11), WallTime::MAX] {
        assert_eq!(
            choose(&[&[original], &[original], &[copy]], until),
            Some(original)
        );
        assert_eq!(
            choose(&[&[original], &[original, copy], &[copy]], until),
            Some(copy)
        );
        assert_eq!(choose(&[&[original], &[copy]], until), None);
        assert_eq!(choose(&[], until), Some(copy));
    }
    assert_eq!(choose(&[&[original, copy], &[copy]], minute(9)), Some(original));
}

#[test]
fn incarnation_with_a_number_in_the_future_begins_with_its_files() {
    let future = minute(10).plus(MONTH);
    let items = [
        full(WallTime(0), 1, minute(1)),
        full(future, 2, future),
        full(future, 3, minute(11)),
    ];
    let chosen = [5, 12].map(|until| Incarnations::new(&items).choose(&[], minute(until)).unwrap());
    assert_eq!(chosen, [WallTime(0), future]);
}

#[test]
fn refuses_a_majority_whose_history_another_has_outlived() {
    let (original, restored) = (WallTime(0), minute(10));
    let choose = |original_end, restored_end, disks: &[WallTime]| {
        let witnesses = Vec::from_iter(disks.iter().map(|holds| Witness {
            name: String::new(),
            holds: [*holds].into(),
        }));
        Incarnations::new(&[
            full(original, 1, minute(original_end)),
            full(restored, 2, minute(restored_end)),
        ])
        .choose(&witnesses, WallTime::MAX)
    };
    assert!(matches!(
        choose(9, 999, &[original, original, restored]),
        Err(RestoreError::OutlivedMajority(..))
    ));
    assert_eq!(choose(9, 999, &[restored]).unwrap(), restored);
}

#[test]
fn finds_an_original_that_kept_writing_beside_its_copy() {
    let (original, copy) = (WallTime(0), minute(10));
    let running_beside = |original_end| {
        let items = [full(original, 1, minute(original_end)), full(copy, 2, minute(11))];
        Incarnations::new(&items).running_beside(copy)
    };
    assert_eq!(running_beside(999), Some(original));
    assert_eq!(running_beside(9), None);
}

#[test]
fn time_before_the_first_backup_does_not_select_a_boot_with_an_earlier_clock() {
    let date = |index| {
        if (40..60).contains(&index) {
            WallTime(minute(index).0 - MONTH)
        } else {
            minute(index)
        }
    };
    let plan = plan(true, &date, minute(0).minus(MONTH / 2)).unwrap();
    assert!(plan.fulls.is_empty(), "{plan:?}");
    assert!(plan.without_full.contains("the earliest time"), "{plan:?}");
}
