//! The files and directories. Each has the contents that readers see, those on the medium, and the changes between the two.

use crate::SECTOR_BYTES;
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::path::Path;
use ullage_files::vfs::Metadata;

pub(crate) type Inode = u64;
const ROOT: Inode = 0;

#[derive(Clone, Debug)]
pub(crate) enum Contents {
    File(Vec<u8>),
    Directory(BTreeMap<OsString, Inode>),
}

#[derive(Clone, Debug)]
pub(crate) enum Change {
    Write {
        offset: usize,
        bytes: Vec<u8>,
    },
    SetLength {
        bytes: usize,
    },
    Link {
        name: OsString,
        inode: Inode,
    },
    Unlink {
        name: OsString,
    },
    Rename {
        from: OsString,
        to: OsString,
        inode: Inode,
    },
}

#[derive(Debug)]
struct Node {
    current: Contents,
    durable: Contents,
    /// Each of these reaches the medium entirely or not at all.
    unsynced: Vec<Change>,
}

/// The durable contents of a directory at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Snapshot {
    File(Vec<u8>),
    Directory(BTreeMap<OsString, Snapshot>),
}

/// Nodes without a name are kept until the next restart, because they may be open.
#[derive(Debug)]
pub(crate) struct Tree {
    nodes: BTreeMap<Inode, Node>,
    next_inode: Inode,
}

impl Default for Tree {
    fn default() -> Self {
        let mut tree = Self {
            nodes: BTreeMap::new(),
            next_inode: ROOT,
        };
        tree.add(Contents::empty_directory());
        tree
    }
}

impl Tree {
    /// Paths start at the root even if they are relative.
    pub(crate) fn find(&self, path: &Path) -> io::Result<Inode> {
        let mut names = path.iter().filter(|name| *name != "/");
        names.try_fold(ROOT, |parent, name| {
            Ok(*self.entries(parent)?.get(name).ok_or(Errno::NOENT)?)
        })
    }

    /// Returns the directory that contains `path`, and the name in it.
    pub(crate) fn parent_of(&self, path: &Path) -> io::Result<(Inode, OsString)> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::INVAL)?;
        let parent = self.find(parent)?;
        self.entries(parent)?;
        Ok((parent, name.to_owned()))
    }

    pub(crate) fn entries(&self, inode: Inode) -> io::Result<&BTreeMap<OsString, Inode>> {
        match &self.nodes[&inode].current {
            Contents::Directory(entries) => Ok(entries),
            Contents::File(_) => Err(Errno::NOTDIR.into()),
        }
    }

    pub(crate) fn bytes(&self, inode: Inode) -> io::Result<&[u8]> {
        match &self.nodes[&inode].current {
            Contents::File(bytes) => Ok(bytes),
            Contents::Directory(_) => Err(Errno::ISDIR.into()),
        }
    }

    pub(crate) fn metadata(&self, inode: Inode) -> Metadata {
        Metadata {
            device: 1,
            inode,
            bytes: self.bytes(inode).map_or(0, |bytes| bytes.len() as u64),
            links: u64::from(self.reachable().contains(&inode)),
        }
    }

    pub(crate) fn add(&mut self, contents: Contents) -> Inode {
        let inode = self.next_inode;
        self.next_inode += 1;
        self.nodes.insert(inode, Node::new(contents));
        inode
    }

    pub(crate) fn create_directories(&mut self, path: &Path) {
        if self.find(path).is_ok() {
            return;
        }
        self.create_directories(path.parent().expect("the root exists"));
        let (parent, name) = self.parent_of(path).expect("the parent is a directory");
        let inode = self.add(Contents::empty_directory());
        self.change(parent, Change::Link { name, inode });
        self.flush(parent, true);
    }

    /// Whether `change` needs free space.
    pub(crate) fn grows(&self, inode: Inode, change: &Change) -> bool {
        let length = self.bytes(inode).map_or(0, <[u8]>::len);
        match change {
            Change::Write { offset, bytes } => offset + bytes.len() > length,
            Change::SetLength { bytes } => *bytes > length,
            Change::Link { .. } => true,
            Change::Unlink { .. } | Change::Rename { .. } => false,
        }
    }

    pub(crate) fn change(&mut self, inode: Inode, change: Change) {
        let node = self.node(inode);
        node.current.apply(&change);
        let Change::Write { mut offset, bytes } = change else {
            return node.unsynced.push(change);
        };
        let (head, tail) = bytes.split_at(bytes.len().min(SECTOR_BYTES - offset % SECTOR_BYTES));
        for sector in std::iter::once(head).chain(tail.chunks(SECTOR_BYTES)) {
            let bytes = sector.to_vec();
            node.unsynced.push(Change::Write { offset, bytes });
            offset += sector.len();
        }
    }

    /// Writes the node's changes to the medium, or forgets that they are unsynced.
    pub(crate) fn flush(&mut self, inode: Inode, succeeds: bool) {
        self.node(inode).flush(&mut || succeeds);
    }

    pub(crate) fn lose_unsynced(&mut self, survives: &mut dyn FnMut() -> bool) {
        for node in self.nodes.values_mut() {
            node.flush(survives);
            node.current = node.durable.clone();
        }
        let reachable = self.reachable();
        self.nodes.retain(|inode, _| reachable.contains(inode));
    }

    pub(crate) fn snapshot(&self, inode: Inode) -> Snapshot {
        match &self.nodes[&inode].durable {
            Contents::File(bytes) => Snapshot::File(bytes.clone()),
            Contents::Directory(entries) => {
                let children = entries
                    .iter()
                    .map(|(name, child)| (name.clone(), self.snapshot(*child)));
                Snapshot::Directory(children.collect())
            }
        }
    }

    /// Everything below `inode` gets a new number.
    pub(crate) fn restore(&mut self, inode: Inode, snapshot: &Snapshot) {
        let contents = match snapshot {
            Snapshot::File(bytes) => Contents::File(bytes.clone()),
            Snapshot::Directory(children) => {
                let mut entries = BTreeMap::new();
                for (name, child) in children {
                    let inode = self.add(Contents::empty_directory());
                    self.restore(inode, child);
                    entries.insert(name.clone(), inode);
                }
                Contents::Directory(entries)
            }
        };
        self.nodes.insert(inode, Node::new(contents));
    }

    fn reachable(&self) -> BTreeSet<Inode> {
        let mut found = BTreeSet::new();
        let mut unvisited = vec![ROOT];
        while let Some(inode) = unvisited.pop() {
            found.insert(inode);
            unvisited.extend(self.entries(inode).into_iter().flat_map(BTreeMap::values));
        }
        found
    }

    fn node(&mut self, inode: Inode) -> &mut Node {
        self.nodes
            .get_mut(&inode)
            .expect("inodes stay valid until a restart")
    }
}

impl Node {
    fn new(contents: Contents) -> Self {
        Self {
            current: contents.clone(),
            durable: contents,
            unsynced: Vec::new(),
        }
    }

    fn flush(&mut self, survives: &mut dyn FnMut() -> bool) {
        for change in self.unsynced.drain(..).filter(|_| survives()) {
            self.durable.apply(&change);
        }
    }
}

impl Contents {
    pub(crate) fn empty_directory() -> Self {
        Self::Directory(BTreeMap::new())
    }

    fn apply(&mut self, change: &Change) {
        match (self, change) {
            (Self::File(file), Change::Write { offset, bytes }) => {
                let end = offset + bytes.len();
                file.resize(file.len().max(end), 0);
                file[*offset..end].copy_from_slice(bytes);
            }
            (Self::File(file), Change::SetLength { bytes }) => file.resize(*bytes, 0),
            (Self::Directory(entries), Change::Link { name, inode }) => {
                entries.insert(name.clone(), *inode);
            }
            (Self::Directory(entries), Change::Unlink { name }) => {
                entries.remove(name);
            }
            (Self::Directory(entries), Change::Rename { from, to, inode }) => {
                entries.remove(from);
                entries.insert(to.clone(), *inode);
            }
            _ => unreachable!("the callers check whether a node is a file or a directory"),
        }
    }
}
