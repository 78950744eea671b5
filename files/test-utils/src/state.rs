//! Counts the steps, and applies the faults to them.

use crate::Fault;
use crate::tree::{Change, Contents, Inode, Tree};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) tree: Tree,
    pub(crate) steps: u64,
    pub(crate) boots: u64,
    pub(crate) power_cut_step: Option<u64>,
    pub(crate) step_faults: BTreeMap<u64, Fault>,
    pub(crate) directory_faults: BTreeMap<PathBuf, Fault>,
    hung: Vec<HungChange>,
}

#[derive(Debug)]
struct HungChange {
    path: PathBuf,
    inode: Inode,
    change: Change,
}

/// One call.
pub(crate) struct Step<'a> {
    path: &'a Path,
    fault: Option<Fault>,
}

impl Step<'_> {
    pub(crate) fn check(&self) -> io::Result<()> {
        match self.fault {
            Some(Fault::Fail) => Err(Errno::IO.into()),
            Some(Fault::Hang) => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the disk does not respond",
            )),
            Some(Fault::Full) | None => Ok(()),
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.fault == Some(Fault::Full)
    }
}

impl State {
    /// Begins a call that accesses `path`. Fails if the power is off.
    pub(crate) fn step<'a>(&mut self, path: &'a Path) -> io::Result<Step<'a>> {
        let number = self.steps;
        self.steps += 1;
        if self.power_cut_step.is_some_and(|cut| number >= cut) {
            return Err(io::Error::other("the power is off"));
        }
        let lasting = path
            .ancestors()
            .find_map(|it| self.directory_faults.get(it))
            .copied();
        let fault = self.step_faults.remove(&number).or(lasting);
        Ok(Step { path, fault })
    }

    /// Creates the file or directory at the step's path.
    pub(crate) fn create(&mut self, step: &Step<'_>, contents: Contents) -> io::Result<Inode> {
        let (parent, name) = self.tree.parent_of(step.path)?;
        let inode = self.tree.add(contents);
        self.change(step, parent, Change::Link { name, inode })?;
        Ok(inode)
    }

    pub(crate) fn change(&mut self, step: &Step<'_>, inode: Inode, change: Change) -> io::Result<()> {
        match (step.fault, change) {
            (Some(Fault::Full), change) if self.tree.grows(inode, &change) => return Err(Errno::NOSPC.into()),
            (Some(Fault::Full) | None, change) => self.tree.change(inode, change),
            (Some(Fault::Hang), change) => self.hung.push(HungChange {
                path: step.path.to_owned(),
                inode,
                change,
            }),
            (Some(Fault::Fail), Change::Write { offset, mut bytes }) => {
                bytes.truncate(bytes.len() / 2);
                self.tree.change(inode, Change::Write { offset, bytes });
            }
            (Some(Fault::Fail), _) => {}
        }
        step.check()
    }

    pub(crate) fn sync(&mut self, step: &Step<'_>, inode: Inode) -> io::Result<()> {
        if step.fault != Some(Fault::Hang) {
            self.tree.flush(inode, step.fault != Some(Fault::Fail));
        }
        step.check()
    }

    pub(crate) fn heal(&mut self, directory: &Path) {
        self.directory_faults
            .retain(|path, _| !path.starts_with(directory));
        for late in self.hung.extract_if(.., |it| it.path.starts_with(directory)) {
            self.tree.change(late.inode, late.change);
        }
    }

    pub(crate) fn restart(&mut self, survives: &mut dyn FnMut() -> bool) {
        self.tree.lose_unsynced(survives);
        self.boots += 1;
        self.power_cut_step = None;
        self.step_faults.clear();
        self.hung.clear();
    }
}
