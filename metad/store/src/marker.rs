//! The marker file, which records the identity and the format level of a data directory.

use super::files::{read_text, replace};
use crate::error::Error;
use std::path::Path;
use ullage_model::codec::FORMAT_LEVEL;

pub(super) const MARKER: &str = "ullage-metad";
/// Begins the marker's last line. A marker from before format level 8 lacks that line.
const CHECKSUM: &str = "checksum ";
pub(super) const FIRST_LINE: &str = "Ullage metadata directory";

/// The `cluster` of a directory that no cluster has adopted yet.
pub const NO_CLUSTER: u128 = 0;

/// The identity of a data directory. It is generated with the directory and never changes, except that an
/// empty directory is assigned its cluster later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// [`NO_CLUSTER`] until a cluster adopts the node.
    pub cluster: u128,
    /// The replication group within the cluster.
    pub group: u64,
    /// A random id, which is lost permanently with the directory.
    pub node: u64,
}

/// The content of the marker file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Marker {
    /// A release that does not support this format level rejects the directory.
    pub(super) format: u32,
    pub(super) identity: Identity,
}

impl Marker {
    fn to_text(self) -> String {
        let Self { format, identity } = self;
        let Identity { cluster, group, node } = identity;
        let text = format!(
            "{FIRST_LINE}\nformat {format}\ncluster {cluster:032x}\ngroup {group}\nnode {node:016x}\n"
        );
        format!("{text}{CHECKSUM}{}\n", blake3::hash(text.as_bytes()))
    }
}

/// Fails if a newer release wrote the directory. A damaged marker is accepted.
pub(super) fn check_format(path: &Path) -> Result<(), Error> {
    match read_marker(path) {
        Ok(_) | Err(Error::Damaged { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

pub(super) fn missing_marker_error(path: &Path, database: &str) -> Error {
    Error::damaged(
        path,
        format!("it contains a {database} database, but the marker file {MARKER} is missing"),
    )
}

pub(super) fn create_marker(
    path: &Path,
    cluster: u128,
    group: u64,
    random: &mut dyn FnMut(&mut [u8]),
) -> Result<Marker, Error> {
    for database in ["raft-log", "state"] {
        if path.join(database).exists() {
            return Err(missing_marker_error(path, database));
        }
    }
    let mut for_node = [0; 8];
    random(&mut for_node);
    let identity = Identity {
        cluster,
        group,
        node: u64::from_be_bytes(for_node),
    };
    // The marker follows the level of the state once there is one.
    let marker = Marker { format: 1, identity };
    write_marker(path, marker)?;
    Ok(marker)
}

pub(super) fn write_marker(path: &Path, content: Marker) -> Result<(), Error> {
    let marker = path.join(MARKER);
    replace(&marker, content.to_text().as_bytes())
}

pub(super) fn check_group(path: &Path, found: Identity, group: u64) -> Result<(), Error> {
    if found.group != group {
        return Err(Error::OtherGroup {
            path: path.to_path_buf(),
            found: found.group,
            expected: group,
        });
    }
    Ok(())
}

pub(super) fn read_marker(path: &Path) -> Result<Option<Marker>, Error> {
    let marker = path.join(MARKER);
    let Some(text) = read_text(&marker)? else {
        return Ok(None);
    };
    let is_intact = match text.split_once(CHECKSUM) {
        Some((fields, checksum)) => blake3::hash(fields.as_bytes()).to_hex().as_str() == checksum.trim(),
        None => text.ends_with('\n'),
    };
    if !is_intact {
        return Err(Error::damaged(
            &marker,
            "it is truncated, or its checksum does not match",
        ));
    }
    let mut lines = text.lines();
    if lines.next() != Some(FIRST_LINE) {
        return Err(Error::damaged(
            &marker,
            "it is not an Ullage metadata marker file",
        ));
    }
    let mut field = |name: &str| {
        let line = lines
            .next()
            .and_then(|line| line.strip_prefix(name))
            .map(str::trim);
        line.ok_or_else(|| Error::damaged(&marker, format!("missing field: {name}")))
    };
    let number = |text: &str, radix, name: &str| {
        u128::from_str_radix(text, radix)
            .map_err(|_| Error::damaged(&marker, format!("invalid {name} {text:?}")))
    };
    let narrow = |value: u128| {
        u64::try_from(value).map_err(|_| Error::damaged(&marker, "a number in it is out of range"))
    };
    let format = u32::try_from(number(field("format ")?, 10, "format")?).unwrap_or(u32::MAX);
    if format > FORMAT_LEVEL {
        return Err(Error::NewerFormat {
            path: path.to_path_buf(),
            found: format,
            supported: FORMAT_LEVEL,
        });
    }
    let cluster = number(field("cluster ")?, 16, "cluster")?;
    let group = narrow(number(field("group ")?, 10, "group")?)?;
    let node = narrow(number(field("node ")?, 16, "node")?)?;
    let identity = Identity { cluster, group, node };
    Ok(Some(Marker { format, identity }))
}
