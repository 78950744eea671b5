//! The in-memory file system really produces the faults that it promises.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;
use ullage_files::vfs::{Backend as _, File, Open};
use ullage_files_test_utils::{Fault, Loss, MemoryVfs, SECTOR_BYTES};

const PATH: &str = "/a/file";
const OLD: &[u8] = &[1; 2 * SECTOR_BYTES];
const NEW: &[u8] = &[2; 2 * SECTOR_BYTES];

fn with_durable_file() -> io::Result<(MemoryVfs, Box<dyn File>)> {
    let memory = MemoryVfs::with_directories(["/a", "/b"]);
    let file = memory.open(Path::new(PATH), Open::UpdatePrivate)?;
    file.write_all_at(OLD, 0)?;
    file.sync_data()?;
    memory.sync_parent(Path::new(PATH))?;
    Ok((memory, file))
}

#[test]
fn power_cut_tears_a_write_in_every_way_and_the_seed_decides_which() -> io::Result<()> {
    let tear = |seed| {
        let (memory, file) = with_durable_file()?;
        file.write_all_at(NEW, 0)?;
        memory.power_cycle(Loss::Random { seed });
        assert!(file.sync_data().is_err());
        memory.read(PATH)
    };
    let mut outcomes = BTreeSet::new();
    for seed in 0..64 {
        assert_eq!(tear(seed)?, tear(seed)?);
        outcomes.insert(tear(seed)?);
    }
    assert_eq!(outcomes.len(), 4);
    Ok(())
}

#[test]
fn synced_file_is_lost_unless_its_directory_is_synced() -> io::Result<()> {
    let (memory, _) = with_durable_file()?;
    memory.open(Path::new("/a/other"), Open::Truncate)?.sync_all()?;
    memory.power_cycle(Loss::All);
    assert_eq!(memory.list(Path::new("/a"))?, ["file"]);
    Ok(())
}

#[test]
fn retrying_a_failed_sync_does_not_make_the_data_durable() -> io::Result<()> {
    let (memory, file) = with_durable_file()?;
    file.write_all_at(NEW, 0)?;
    memory.fault_at(memory.steps(), Fault::Fail);
    assert!(file.sync_data().is_err());
    file.sync_data()?;
    assert_eq!(memory.read(PATH)?, NEW);
    memory.power_cycle(Loss::All);
    assert_eq!(memory.read(PATH)?, OLD);
    Ok(())
}

#[test]
fn hung_write_is_applied_late_and_does_not_affect_other_disks() -> io::Result<()> {
    let (memory, file) = with_durable_file()?;
    memory.set_fault("/a", Fault::Hang);
    assert_eq!(file.write_all_at(NEW, 0).unwrap_err().kind(), ErrorKind::TimedOut);
    memory.open(Path::new("/b/file"), Open::Truncate)?;
    assert_eq!(memory.read(PATH)?, OLD);
    memory.heal("/a");
    assert_eq!(memory.read(PATH)?, NEW);
    Ok(())
}

#[test]
fn full_disk_accepts_only_overwrites() -> io::Result<()> {
    let (memory, file) = with_durable_file()?;
    memory.set_fault("/a", Fault::Full);
    file.write_all_at(NEW, 0)?;
    file.sync_data()?;
    assert_eq!(
        file.write_all_at(NEW, 1).unwrap_err().kind(),
        ErrorKind::StorageFull
    );
    assert!(memory.open(Path::new("/a/other"), Open::Truncate).is_err());
    assert_eq!(memory.space(Path::new("/a"))?.free_bytes, 0);
    Ok(())
}

#[test]
fn rollback_undoes_synced_writes_on_one_disk() -> io::Result<()> {
    let (memory, file) = with_durable_file()?;
    let snapshot = memory.snapshot("/a")?;
    file.write_all_at(NEW, 0)?;
    file.sync_data()?;
    memory.roll_back("/b", &memory.snapshot("/a")?)?;
    assert_eq!(file.metadata()?.links, 1);
    memory.roll_back("/a", &snapshot)?;
    assert_eq!(file.metadata()?.links, 0);
    memory.power_cycle(Loss::All);
    assert_eq!(memory.read(PATH)?, OLD);
    assert_eq!(memory.read("/b/file")?, NEW);
    Ok(())
}
