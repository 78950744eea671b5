use super::recovery::Shares;
use super::renewal::{Holder, Plan, plan, renew, threshold};
use crate::disk::identity::Identity;
use crate::disk::{self, share_file};
use std::fs;
use std::path::{Path, PathBuf};

const OLD: &[u8] = b"kek = old\n";
const NEW: &[u8] = b"kek = old\nkek = new\n";

/// Returns drives with one disk each.
fn drives(root: &Path, count: usize) -> Vec<Vec<Holder>> {
    let drive = |number: usize| {
        let path = root.join(number.to_string());
        let identity = Identity::generate();
        identity.write(&path, disk::create(&path).unwrap(), None).unwrap();
        vec![Holder {
            path,
            id: identity.id,
        }]
    };
    (0..count).map(drive).collect()
}

fn recovered(drives: &[Vec<Holder>]) -> Option<Vec<u8>> {
    let paths = Vec::from_iter(drives.iter().flatten().map(|disk| disk.path.clone()));
    match Shares::read(&paths).unwrap() {
        Shares::Enough(text) => Some(text.to_vec()),
        Shares::None | Shares::TooFew { .. } => None,
    }
}

fn files(disk: &Holder) -> [PathBuf; 2] {
    share_file::FILES.map(|name| disk::directory(&disk.path).join(name))
}

#[test]
fn threshold_is_the_highest_that_survives_the_losses_and_at_least_two() {
    // The system disk is one of the losses.
    for (drives, losses, expected) in [(4, 1, 4), (6, 2, 5), (2, 1, 2), (4, 3, 2), (2, 3, 2), (3, 0, 3)] {
        assert_eq!(threshold(drives, losses), expected, "{drives} {losses}");
    }
}

#[test]
fn exactly_the_subsets_that_reach_the_threshold_recover_the_file() {
    let root = tempfile::tempdir().unwrap();
    let all = drives(root.path(), 5);
    assert_eq!(renew(OLD, all.clone(), 3).set.unwrap().threshold, 3);
    for mask in 0_u32..32 {
        let chosen = all.iter().zip(0..).filter(|(_, bit)| mask & (1 << bit) != 0);
        let subset = Vec::from_iter(chosen.map(|(disks, _)| disks.clone()));
        let expected = (subset.len() >= 3).then_some(OLD);
        assert_eq!(recovered(&subset).as_deref(), expected, "{mask:05b}");
    }
}

#[test]
fn disks_on_one_drive_have_only_one_share() {
    let root = tempfile::tempdir().unwrap();
    let all = drives(root.path(), 3);
    let grouped = vec![all[..2].concat(), all[2].clone()];
    assert_eq!(renew(OLD, grouped, 2).set.unwrap().threshold, 2);
    assert_eq!(recovered(&all[..2]), None);
    assert_eq!(recovered(&all[1..]).as_deref(), Some(OLD));
}

/// Interrupts one renewal and then the next at every write, which is torn.
#[test]
fn file_can_be_recovered_after_any_two_crashes_during_renewals() {
    const DRIVES: usize = 3;
    for first in 0..2 * DRIVES {
        for second in 0..2 * DRIVES {
            let root = tempfile::tempdir().unwrap();
            let all = drives(root.path(), DRIVES);
            renew(OLD, all.clone(), 1);
            for completed in [first, second] {
                let Ok(Plan::Renew(_, writes)) = plan(NEW, &all, 1) else {
                    panic!("the shares must be renewed");
                };
                let torn = writes[completed].file();
                for write in writes.into_iter().take(completed) {
                    assert!(write.apply().is_ok());
                }
                fs::write(torn, "{").unwrap();
                let text = recovered(&all).unwrap_or_else(|| panic!("lost at {first} and {second}"));
                assert!(text == NEW || (text == OLD && completed < DRIVES));
            }
            renew(NEW, all.clone(), 1);
            assert!(matches!(plan(NEW, &all, 1), Ok(Plan::Keep(_))));
        }
    }
}

#[test]
fn either_file_of_a_disk_suffices_and_the_other_is_repaired() {
    let root = tempfile::tempdir().unwrap();
    let all = drives(root.path(), 2);
    for damaged in 0..2 {
        renew(OLD, all.clone(), 1);
        let file = &files(&all[0][0])[damaged];
        let mut bytes = fs::read(file).unwrap();
        bytes[40] ^= 1;
        fs::write(file, bytes).unwrap();
        assert_eq!(recovered(&all).as_deref(), Some(OLD));
    }
}

#[test]
fn disk_that_cannot_be_written_is_left_out_without_further_renewals() {
    let root = tempfile::tempdir().unwrap();
    let all = drives(root.path(), 3);
    fs::create_dir(&files(&all[2][0])[0]).unwrap();
    let outcome = renew(OLD, all.clone(), 1);
    assert!(outcome.failure.is_some());
    assert_eq!(recovered(&all[..2]).as_deref(), Some(OLD));
    assert_eq!(renew(OLD, all, 1).set, outcome.set);
}

#[test]
fn renewing_and_erasing_overwrite_the_blocks_of_the_old_share() {
    let root = tempfile::tempdir().unwrap();
    let all = drives(root.path(), 2);
    renew(&[b'#'; 5000], all.clone(), 1);
    let disk = &all[0][0];
    let old = share_file::read(&disk.path)[0].clone().unwrap().value;
    // A link keeps the blocks of a file that is replaced or deleted.
    let links = files(disk).map(|file| {
        let link = file.with_extension("link");
        fs::hard_link(file, &link).unwrap();
        link
    });
    renew(NEW, all.clone(), 1);
    for link in &links {
        assert!(!fs::read_to_string(link).unwrap().contains(&old[old.len() - 64..]));
    }
    assert!(share_file::erase(&disk.path).unwrap());
    for link in &links {
        assert!(fs::read(link).unwrap().iter().all(|byte| *byte == 0));
    }
}
