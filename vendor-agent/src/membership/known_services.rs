//! Information about other services from the metadata service: the revoked vendors, the addresses of the
//! metadata nodes, and the revision of the service directory that this agent has. The clients that call those
//! services keep their own copies of the addresses.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use ullage_model::ids::VendorId;
use ullage_protocol::agent::Directory;

/// The latest information about the other services.
#[derive(Default)]
pub(crate) struct KnownServices {
    revision: AtomicU64,
    metad: Mutex<Vec<String>>,
    revoked: Mutex<BTreeSet<VendorId>>,
}

impl KnownServices {
    /// Records the directory that was passed to the clients.
    pub(crate) fn set_directory(&self, directory: Directory) {
        *self.metad.lock() = directory.metad;
        self.revision.store(directory.revision, Ordering::Relaxed);
    }

    /// Returns the last known addresses of the metadata nodes. The list is empty until a directory has been
    /// received.
    pub(crate) fn metad(&self) -> Vec<String> {
        self.metad.lock().clone()
    }

    /// Returns the revision of the last directory that was passed to the clients, or 0 before the first.
    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Relaxed)
    }

    pub(crate) fn set_revoked(&self, revoked: Vec<VendorId>) {
        *self.revoked.lock() = revoked.into_iter().collect();
    }

    pub(crate) fn is_revoked(&self, vendor: VendorId) -> bool {
        self.revoked.lock().contains(&vendor)
    }
}

/// Moves the `advertised` addresses on the host of the only `metad` node to the owner's `chosen` address for that node, because
/// a server behind a router may advertise its LAN address. The ports keep their distance. One address cannot replace those
/// of several metadata nodes, so they remain as advertised.
pub(crate) fn redirect(mut advertised: Vec<String>, metad: &[String], chosen: Option<&str>) -> Vec<String> {
    if let (Some(chosen), [metad]) = (chosen, metad) {
        for address in &mut advertised {
            if let Some(moved) = move_address(address, metad, chosen) {
                *address = moved;
            }
        }
    }
    advertised
}

/// Returns `None` if `address` is not on the host of `from`.
fn move_address(address: &str, from: &str, to: &str) -> Option<String> {
    let [address, from, to] = [address, from, to].map(|it| it.rsplit_once(':'));
    let ((host, port), (from_host, from_port), (to_host, to_port)) = (address?, from?, to?);
    let [port, from_port, to_port] = [port, from_port, to_port].map(|it| it.parse::<u16>().ok());
    let port = port?.wrapping_sub(from_port?).wrapping_add(to_port?);
    (host == from_host).then(|| format!("{to_host}:{port}"))
}

#[cfg(test)]
mod tests {
    fn redirect(metad: &[&str], chosen: Option<&str>) -> Vec<String> {
        let metad: Vec<String> = metad.iter().map(|it| (*it).to_owned()).collect();
        let advertised = ["lan:9310", "lan:9330", "lan:443", "other:9330"];
        super::redirect(advertised.map(str::to_owned).to_vec(), &metad, chosen)
    }

    #[test]
    fn redirects_only_the_host_of_a_single_metadata_node() {
        assert_eq!(
            redirect(&["lan:9310"], Some("home:9310")),
            ["home:9310", "home:9330", "home:443", "other:9330"]
        );
        assert_eq!(
            redirect(&["lan:9310"], Some("[fd00::1]:10310")),
            [
                "[fd00::1]:10310",
                "[fd00::1]:10330",
                "[fd00::1]:1443",
                "other:9330"
            ]
        );
        let unchanged = ["lan:9310", "lan:9330", "lan:443", "other:9330"];
        assert_eq!(redirect(&["lan:9310"], None), unchanged);
        assert_eq!(
            redirect(&["lan:9310", "other:9310"], Some("home:9310")),
            unchanged
        );
    }
}
