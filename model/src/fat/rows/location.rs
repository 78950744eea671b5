//! Where a vendor runs, and what kind of vendor it is.
//!
//! Rows, commands and messages encode a [`Location`] as one string, which only this module builds and parses:
//!
//! ```text
//! RACK[ host=HOST][␟off-site | ␟host | ␟MACHINE␟PATH]
//! ```
//!
//! ␟ is U+001F, which no valid rack contains. Every string decodes to a value that encodes to the same string, because replicas
//! compare the bytes of their rows, and must reject a malformed command in the same way. Every value is created by parsing such
//! a string, so it is the same whether or not it has been sent over the network.

use serde::{Deserialize, Serialize, Serializer};
use std::borrow::Cow;

const SEPARATOR: char = '\u{1f}';
const FRIEND_ROLE: &str = "off-site";
const HOST_ROLE: &str = "host";
const HOST_PREFIX: &str = "host=";
const FORMER_STANDALONE_RACK: &str = "former-standalone-store";

/// A vendor's rack and kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "String")]
pub struct Location {
    rack: String,
    /// The host that the vendor has named. It counts only for [`VendorKind::OnHost`].
    host: Option<String>,
    kind: VendorKind,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum VendorKind {
    /// A machine of its own.
    #[default]
    Separate,
    /// Shares its host with other vendors, as Pods do. Only the state machine assigns this kind, from `HOSTS_LEVEL` on, so
    /// that replicas of two releases place chunks in the same way.
    OnHost,
    /// One disk of a node.
    Disk { machine: String, path: String },
    /// A vendor of a standalone store that has become a node of a cluster.
    FormerStandalone,
    /// Reserved for off-site copies. Only the operator assigns this kind, and a vendor that registers with it is rejected.
    Friend,
    /// Has an unknown role. Such a vendor cannot register.
    Invalid(String),
}

/// Where the vendor of one disk last ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskLocation<'a> {
    /// The name of the node.
    pub machine: &'a str,
    /// The absolute path that was given to `--disk`.
    pub path: &'a str,
}

impl Location {
    /// Returns the location of a vendor that is not a disk. `host` is empty if it has a machine to itself, and contains no spaces.
    #[must_use]
    pub fn new(rack: &str, host: &str) -> Self {
        Self::from(label(rack, host).into_owned())
    }

    /// Returns the location of a vendor of a standalone store that has become a node of a cluster.
    #[must_use]
    pub fn former_standalone() -> Self {
        Self::new(FORMER_STANDALONE_RACK, "")
    }

    /// Returns the rack as the operator configured it.
    #[must_use]
    pub fn rack(&self) -> &str {
        &self.rack
    }

    /// Returns the encoded rack and host, without the kind.
    pub(crate) fn label(&self) -> Cow<'_, str> {
        label(&self.rack, self.host.as_deref().unwrap_or_default())
    }

    pub(crate) fn encoded(&self) -> Cow<'_, str> {
        let role = match &self.kind {
            VendorKind::Separate | VendorKind::FormerStandalone => return self.label(),
            VendorKind::OnHost => HOST_ROLE,
            VendorKind::Disk { machine, path } => &format!("{machine}{SEPARATOR}{path}"),
            VendorKind::Friend => FRIEND_ROLE,
            VendorKind::Invalid(role) => role,
        };
        format!("{}{SEPARATOR}{role}", self.label()).into()
    }
}

impl super::Characteristics {
    /// Returns the machine and the path if the vendor is one disk of a node.
    #[must_use]
    pub fn disk(&self) -> Option<DiskLocation<'_>> {
        match &self.location.kind {
            VendorKind::Disk { machine, path } => Some(DiskLocation { machine, path }),
            _ => None,
        }
    }

    /// Returns the host that the vendor may share with others, once [`Self::adopt_host`] has accepted it.
    #[must_use]
    pub fn host(&self) -> Option<&str> {
        let Location { host, kind, .. } = &self.location;
        host.as_deref().filter(|_| *kind == VendorKind::OnHost)
    }

    /// Makes the host that the vendor has named its machine, unless the vendor is a disk or a friend.
    pub fn adopt_host(&mut self) {
        if self.location.kind == VendorKind::Separate && self.location.host.is_some() {
            self.location.kind = VendorKind::OnHost;
        }
    }

    /// Whether the vendor belonged to a standalone store that has become a node of a cluster.
    #[must_use]
    pub fn is_former_standalone(&self) -> bool {
        self.location.kind == VendorKind::FormerStandalone
    }

    /// Whether the vendor is a friend, which the operator has reserved for off-site copies.
    #[must_use]
    pub fn is_off_site(&self) -> bool {
        self.location.kind == VendorKind::Friend
    }

    /// Assigns or removes that role. The vendor is no disk afterwards.
    pub fn set_off_site(&mut self, is_off_site: bool) {
        self.location = Location::from(self.location.label().into_owned());
        if is_off_site {
            self.location.kind = VendorKind::Friend;
        }
    }
}

impl DiskLocation<'_> {
    /// Returns the location of this disk in `rack`.
    #[must_use]
    pub fn in_rack(self, rack: &str) -> Location {
        Location::from(format!(
            "{rack}{SEPARATOR}{}{SEPARATOR}{}",
            self.machine, self.path
        ))
    }
}

impl std::fmt::Display for DiskLocation<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.machine, self.path)
    }
}

impl From<String> for Location {
    fn from(encoded: String) -> Self {
        let mut parts = encoded.splitn(3, SEPARATOR);
        let label = parts.next().unwrap_or_default();
        // An empty rack is not followed by a space.
        let (rack, word) = match label.rsplit_once(' ') {
            None | Some(("", _)) => ("", label),
            Some(split) => split,
        };
        let host = word.strip_prefix(HOST_PREFIX).filter(|host| !host.is_empty());
        let kind = match (parts.next(), parts.next()) {
            (None, _) if label == FORMER_STANDALONE_RACK => VendorKind::FormerStandalone,
            (None, _) => VendorKind::Separate,
            (Some(FRIEND_ROLE), None) => VendorKind::Friend,
            (Some(HOST_ROLE), None) if host.is_some() => VendorKind::OnHost,
            (Some(role), None) => VendorKind::Invalid(role.to_owned()),
            (Some(machine), Some(path)) => VendorKind::Disk {
                machine: machine.to_owned(),
                path: path.to_owned(),
            },
        };
        Self {
            rack: host.map_or(label, |_| rack).to_owned(),
            host: host.map(str::to_owned),
            kind,
        }
    }
}

impl Serialize for Location {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.encoded())
    }
}

fn label<'a>(rack: &'a str, host: &str) -> Cow<'a, str> {
    match (rack, host) {
        (_, "") => rack.into(),
        ("", _) => format!("{HOST_PREFIX}{host}").into(),
        _ => format!("{rack} {HOST_PREFIX}{host}").into(),
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskLocation, Location};
    use crate::fat::rows::Characteristics;

    fn at(location: Location) -> Characteristics {
        Characteristics {
            location,
            ..Characteristics::default()
        }
    }

    #[test]
    fn each_kind_keeps_its_encoding() {
        let location = DiskLocation {
            machine: "a",
            path: "/mnt",
        };
        let disk = at(location.in_rack("r1"));
        assert_eq!(disk.location.encoded(), "r1\u{1f}a\u{1f}/mnt");
        assert_eq!((disk.location.rack(), disk.disk()), ("r1", Some(location)));

        let mut pod = at(Location::new("r1", "a"));
        assert_eq!(pod.location.encoded(), "r1 host=a");
        assert_eq!((pod.location.rack(), pod.host()), ("r1", None));
        pod.adopt_host();
        assert_eq!(pod.location.encoded(), "r1 host=a\u{1f}host");
        assert_eq!(pod.host(), Some("a"));
        assert_eq!(Location::new("", "a").encoded(), "host=a");

        let mut former = at(Location::former_standalone());
        former.set_off_site(true);
        assert_eq!(former.location.encoded(), "former-standalone-store\u{1f}off-site");
        assert!(former.is_off_site() && !former.is_former_standalone());
        former.set_off_site(false);
        assert!(former.is_former_standalone() && !former.is_off_site());
    }

    proptest::proptest! {
        #[test]
        fn every_string_encodes_as_it_was_decoded(
            text in "(\u{1f}| |host|host=|off-site|former-standalone-store|a|é){0,8}",
            is_off_site: bool,
        ) {
            let mut vendor = at(Location::from(text.clone()));
            proptest::prop_assert_eq!(vendor.location.encoded(), text);
            vendor.adopt_host();
            proptest::prop_assert_eq!(&Location::from(vendor.location.encoded().into_owned()), &vendor.location);
            vendor.set_off_site(is_off_site);
            proptest::prop_assert_eq!(&Location::from(vendor.location.encoded().into_owned()), &vendor.location);
        }
    }
}
