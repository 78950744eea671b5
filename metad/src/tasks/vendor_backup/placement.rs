//! Chooses the vendors that hold the backup.
//!
//! Vendors of other owners never replace the store's own, because their links are slow. Apart from that, each holder in turn is the
//! vendor that adds the most failure domains to the earlier ones. Among equals, the present holders win in
//! their present order, so the choice changes only when that improves it.

use std::cmp::Reverse;
use ullage_model::fat::site::Site;
use ullage_model::ids::VendorId;

/// Vendors of other owners hold this many copies, so that the backup survives the operator's site and one of them.
const EXTERNAL_HOLDERS: usize = 2;

#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    pub(super) vendor: VendorId,
    pub(super) site: Site<'a>,
    pub(super) is_outbound_only: bool,
    pub(super) has_traffic_limits: bool,
    /// It is dead or keeps failing, and is chosen only if no other vendor is left.
    pub(super) is_impaired: bool,
    pub(super) free_bytes: u64,
}

impl Candidate<'_> {
    fn is_external(&self) -> bool {
        self.site.owner.is_some() || self.is_outbound_only
    }
}

/// Returns `count` holders if there are that many candidates, and more if too few of those belong to other owners.
pub(super) fn choose(candidates: &[Candidate<'_>], present: &[VendorId], count: usize) -> Vec<VendorId> {
    let mut chosen = Vec::new();
    for _ in 0..count {
        chosen.extend(best(candidates.iter(), &chosen, present));
    }
    let working = || candidates.iter().filter(|it| !it.is_impaired);
    if !chosen.iter().any(|it| it.is_outbound_only) {
        chosen.extend(best(working().filter(|it| it.is_outbound_only), &chosen, present));
    }
    let external = chosen.iter().filter(|it| it.is_external()).count();
    for _ in external..EXTERNAL_HOLDERS {
        chosen.extend(best(working().filter(|it| it.is_external()), &chosen, present));
    }
    chosen.iter().map(|it| it.vendor).collect()
}

fn best<'a>(
    candidates: impl Iterator<Item = &'a Candidate<'a>>,
    chosen: &[Candidate<'a>],
    present: &[VendorId],
) -> Option<Candidate<'a>> {
    let unused = candidates.filter(|next| chosen.iter().all(|it| it.vendor != next.vendor));
    unused.copied().min_by_key(|next| {
        let site = next.site;
        let sites = || chosen.iter().map(|it| it.site);
        (
            next.is_impaired,
            site.on_probation,
            next.is_external(),
            sites().filter(|it| it.machine_id() == site.machine_id()).count(),
            sites().any(|it| it.zone == site.zone),
            sites().filter(|it| it.owner == site.owner).count(),
            present
                .iter()
                .position(|it| *it == next.vendor)
                .unwrap_or(usize::MAX),
            next.is_outbound_only,
            next.has_traffic_limits,
            Reverse(next.free_bytes),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::{Candidate, Site, VendorId, choose};

    #[test]
    fn spreads_holders_adds_other_owners_and_replaces_only_an_impaired_one() {
        let machines = ["a", "a", "b", "b", "c", "d", "x", "y", "z"];
        let mut vendors = Vec::from_iter((0..).zip(machines).map(|(id, machine)| Candidate {
            vendor: VendorId(id),
            site: Site {
                machine,
                owner: (id >= 6).then_some(machine),
                ..Site::default()
            },
            is_outbound_only: id == 8,
            has_traffic_limits: false,
            is_impaired: false,
            free_bytes: 100 - id,
        }));
        let first = choose(&vendors, &[], 3);
        assert_eq!(first, [0, 2, 4, 8, 6].map(VendorId));
        vendors[5].free_bytes = 1000;
        assert_eq!(choose(&vendors, &first, 3), first);
        vendors[2].is_impaired = true;
        assert_eq!(choose(&vendors, &first, 3), [0, 4, 5, 8, 6].map(VendorId));
        assert_eq!(choose(&vendors[..3], &first, 4), [0, 1, 2].map(VendorId));
        vendors[7].site.zone = Some(("eu", "far"));
        assert_eq!(choose(&vendors, &first, 3), [0, 4, 5, 8, 7].map(VendorId));
        let one_machine = [vendors[0], vendors[1], vendors[6], vendors[8]];
        assert_eq!(choose(&one_machine, &[], 2), [0, 1, 8, 6].map(VendorId));
    }
}
