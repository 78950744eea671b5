//! Selects a file or directory, and damages it.

use super::plan::{Area, Fault, Plan};
use crate::faults::{flip_bit, written_blocks};
use crate::process::{read_sparse, visit_files};
use crate::seed::generator;
use anyhow::Context as _;
use rand::RngExt as _;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

const BLOCK_BYTES: u64 = 4096;

/// Returns the target of the fault, relative to `data`. `older` is an earlier copy of `data`.
pub(super) fn select(plan: &Plan, data: &Path, older: &Path) -> anyhow::Result<PathBuf> {
    let is_rollback = matches!(plan.fault, Fault::OlderFile | Fault::OlderDirectory);
    let mut candidates = BTreeSet::new();
    for file in regular_files(if is_rollback { older } else { data }) {
        let current = data.join(&file);
        if is_rollback && current.exists() && read_sparse(&current)? == read_sparse(&older.join(&file))? {
            continue;
        }
        match plan.fault {
            Fault::EmptyDirectory | Fault::DeleteDirectory | Fault::OlderDirectory => {
                candidates.extend(file.ancestors().skip(1).map(Path::to_owned));
            }
            Fault::DeleteFile | Fault::OlderFile => candidates.extend([file]),
            _ if written_blocks(&current)?.is_empty() => {}
            _ => candidates.extend([file]),
        }
    }
    if !plan.may_damage_whole_machine() {
        candidates.remove(Path::new(""));
    }
    // Ranking by a hash gives each kind of file the same chance, and selects the same kind when a replay has other files.
    let rank = |name: &str| Sha256::digest(format!("{} {name}", plan.seed)).to_vec();
    let selected = candidates.into_iter().min_by_key(|path| {
        let name = path.to_string_lossy();
        // The names of backup files also contain random hexadecimal IDs.
        let radix = if name.contains("/backup/") { 16 } else { 10 };
        let kind = name.replace(|it: char| it.is_digit(radix), "");
        (!is_in(plan.area, &kind), rank(&kind), rank(&name))
    });
    selected.context("no file can be damaged in this way")
}

fn is_in(area: Area, kind: &str) -> bool {
    match area {
        Area::RaftLog => ["metad/raft-log", "metad/raft-log/.log"].contains(&kind),
        Area::Metadata => kind.starts_with("metad") && !kind.contains("/LO") && !kind.contains("/OPTIONS"),
        Area::Segments => kind.contains("/segments"),
        Area::Anywhere => true,
    }
}

/// Damages `target`, of which `older` is the earlier version. Returns the offset, if the fault has one.
pub(super) fn damage(plan: &Plan, target: &Path, older: &Path) -> anyhow::Result<Option<u64>> {
    match plan.fault {
        Fault::DeleteFile => fs::remove_file(target)?,
        Fault::OlderFile => copy_file(older, target)?,
        Fault::DeleteDirectory => fs::remove_dir_all(target)?,
        Fault::EmptyDirectory => {
            fs::remove_dir_all(target)?;
            fs::create_dir(target)?;
        }
        Fault::OlderDirectory => {
            if target.exists() {
                fs::remove_dir_all(target)?;
            }
            copy_directory(older, target)?;
        }
        Fault::FlipBit | Fault::ZeroBlock | Fault::GarbageBlock | Fault::Truncate => {
            return damage_bytes(plan, target).map(Some);
        }
    }
    Ok(None)
}

fn damage_bytes(plan: &Plan, target: &Path) -> anyhow::Result<u64> {
    let mut random = generator(plan.seed, 2);
    let file = File::options().write(true).open(target)?;
    let blocks = written_blocks(target)?;
    let start = blocks[random.random_range(0..blocks.len())];
    let end = (start + BLOCK_BYTES).min(file.metadata()?.len());
    let offset = random.random_range(start..end);
    match plan.fault {
        Fault::FlipBit => flip_bit(target, offset, random.random())?,
        Fault::Truncate => file.set_len(offset)?,
        _ => {
            let mut block = vec![0_u8; usize::try_from(end - start)?];
            if plan.fault == Fault::GarbageBlock {
                random.fill(&mut block[..]);
            }
            file.write_all_at(&block, start)?;
            return Ok(start);
        }
    }
    Ok(offset)
}

/// Copies a directory tree, leaving holes in place of preallocated space.
pub(super) fn copy_directory(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &copy)?;
        } else if entry.file_type()?.is_file() {
            copy_file(&entry.path(), &copy)?;
        }
    }
    Ok(())
}

fn copy_file(from: &Path, to: &Path) -> anyhow::Result<()> {
    let metadata = from.metadata()?;
    fs::create_dir_all(to.parent().context("the file has no directory")?)?;
    let file = File::create(to)?;
    file.set_permissions(metadata.permissions())?;
    file.set_len(metadata.len())?;
    for (offset, bytes) in read_sparse(from)? {
        file.write_all_at(&bytes, offset)?;
    }
    Ok(())
}

/// Returns the name and a digest of every file under `root`.
pub(super) fn digests(root: &Path) -> anyhow::Result<BTreeSet<(PathBuf, Vec<u8>)>> {
    let digest = |file: PathBuf| {
        let mut hasher = Sha256::new();
        for (start, bytes) in read_sparse(&root.join(&file))? {
            // Preallocated space turns from a hole into zeros when it is read.
            let blocks = (start / BLOCK_BYTES..).zip(bytes.chunks(usize::try_from(BLOCK_BYTES)?));
            for (number, block) in blocks.filter(|(_, block)| block.iter().any(|it| *it != 0)) {
                hasher.update(number.to_le_bytes());
                hasher.update(block);
            }
        }
        Ok((file, hasher.finalize().to_vec()))
    };
    regular_files(root).into_iter().map(digest).collect()
}

fn regular_files(root: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    visit_files(root, &mut |path| {
        if path.is_file() {
            files.extend(path.strip_prefix(root).map(Path::to_owned));
        }
    });
    files
}
