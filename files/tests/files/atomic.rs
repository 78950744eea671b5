//! Atomic replacement is interrupted at every step.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use ullage_files::atomic::AtomicFile;
use ullage_files_test_utils::{Fault, Loss, MemoryVfs, SECTOR_BYTES};

const PATH: &str = "/data/file";
const OLD: &[u8] = &[1; 3 * SECTOR_BYTES];
const NEW: &[u8] = &[2; 4 * SECTOR_BYTES];
const NEXT: &[u8] = b"next";

fn replace(memory: &MemoryVfs, is_private: bool, bytes: &[u8]) -> io::Result<()> {
    let file = AtomicFile::new(Path::new(PATH), "/data/file.new".into()).on(memory);
    if is_private { file.private() } else { file }.write(bytes)
}

#[test]
fn interruption_at_any_step_leaves_the_old_or_the_new_file() -> io::Result<()> {
    let faults = [None, Some(Fault::Fail), Some(Fault::Hang), Some(Fault::Full)];
    let losses = (0..32).map(|seed| Loss::Random { seed }).chain([Loss::All]);
    for loss in losses {
        for fault in faults {
            for is_private in [false, true] {
                let mut step = 0;
                while interrupt(step, fault, loss, is_private)? {
                    step += 1;
                }
                assert!(step >= 5, "only {step} steps were interrupted");
            }
        }
    }
    Ok(())
}

/// Without a `fault`, the power is cut. Returns whether the replacement has reached `step`.
fn interrupt(step: u64, fault: Option<Fault>, loss: Loss, is_private: bool) -> io::Result<bool> {
    let case = format!("step {step}, {fault:?}, {loss:?}, private: {is_private}");
    let memory = MemoryVfs::with_directories(["/data"]);
    replace(&memory, is_private, OLD)?;
    let step = memory.steps() + step;
    match fault {
        Some(fault) => memory.fault_at(step, fault),
        None => memory.cut_power_at(step),
    }
    let allowed: &[&[u8]] = match replace(&memory, is_private, NEW) {
        Ok(()) => &[NEW],
        Err(_) => &[OLD, NEW],
    };
    let is_reached = memory.steps() > step;
    memory.heal("/");
    assert!(allowed.contains(&&memory.read(PATH)?[..]), "{case}");
    memory.power_cycle(loss);
    assert!(allowed.contains(&&memory.read(PATH)?[..]), "{case}");

    replace(&memory, is_private, NEXT)?;
    memory.power_cycle(Loss::All);
    assert_eq!(memory.read(PATH)?, NEXT, "{case}");
    Ok(is_reached)
}

#[test]
fn private_file_does_not_inherit_the_permissions_of_a_leftover() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("key");
    let temporary = path.with_extension("new");
    fs::write(&temporary, OLD)?;
    fs::set_permissions(&temporary, Permissions::from_mode(0o644))?;
    AtomicFile::new(&path, temporary.clone()).private().write(NEXT)?;
    assert_eq!(fs::read(&path)?, NEXT);
    assert_eq!(fs::metadata(&path)?.permissions().mode() & 0o777, 0o600);
    assert!(!temporary.exists());
    Ok(())
}
