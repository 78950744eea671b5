//! Spreading copies over zones when groups of vendors, such as those of one owner, may each hold only a
//! limited amount.
//!
//! Taking the best vendor of each zone in turn can fail: it may use up an owner who is the only one in a
//! later zone. The problem is a maximum flow from groups to zones, in which each vendor links its group to
//! its zone.

/// A vendor that is in a zone.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    /// The index of its group.
    pub(crate) group: usize,
    /// The index of its zone.
    pub(crate) zone: usize,
    /// The most that it can hold.
    pub(crate) capacity: u128,
}

/// The index of `key` in `known`, to which it is added if it is new.
pub(crate) fn index_of<K: Ord>(known: &mut std::collections::BTreeMap<K, usize>, key: K) -> usize {
    let next = known.len();
    *known.entry(key).or_insert(next)
}

/// The amount for each link. The amounts add up to `wanted` or to as much as is possible, and stay within the
/// capacities of links, `groups` and `zones`. Earlier links are preferred.
pub(crate) fn distribute(
    links: &[Link],
    mut groups: Vec<u128>,
    mut zones: Vec<u128>,
    wanted: u128,
) -> Vec<u128> {
    let mut missing = wanted;
    let mut flow = Vec::with_capacity(links.len());
    for link in links {
        let amount = missing
            .min(link.capacity)
            .min(groups[link.group])
            .min(zones[link.zone]);
        groups[link.group] -= amount;
        zones[link.zone] -= amount;
        missing -= amount;
        flow.push(amount);
    }
    while missing > 0
        && let Some(path) = augmenting_path(links, &flow, &groups, &zones)
    {
        let (zone, group) = (links[path[0]].zone, links[path[path.len() - 1]].group);
        let slack = |(step, &at): (usize, &usize)| match step % 2 {
            0 => links[at].capacity - flow[at],
            _ => flow[at],
        };
        let ends = missing.min(zones[zone]).min(groups[group]);
        let amount = path.iter().enumerate().map(slack).fold(ends, u128::min);
        for (step, &at) in path.iter().enumerate() {
            match step % 2 {
                0 => flow[at] += amount,
                _ => flow[at] -= amount,
            }
        }
        groups[group] -= amount;
        zones[zone] -= amount;
        missing -= amount;
    }
    flow
}

/// The links of a shortest path from a zone with spare capacity back to a group with spare capacity. The
/// first link and every second one after it can take more; those in between can give some up.
fn augmenting_path(links: &[Link], flow: &[u128], groups: &[u128], zones: &[u128]) -> Option<Vec<usize>> {
    let mut to_group: Vec<Option<usize>> = vec![None; groups.len()];
    let mut to_zone: Vec<Option<usize>> = vec![None; zones.len()];
    let mut is_reached: Vec<bool> = groups.iter().map(|spare| *spare > 0).collect();
    loop {
        for (at, link) in links.iter().enumerate() {
            if !is_reached[link.group] || to_zone[link.zone].is_some() || flow[at] == link.capacity {
                continue;
            }
            to_zone[link.zone] = Some(at);
            if zones[link.zone] > 0 {
                let mut path = vec![at];
                while let Some(back) = to_group[links[path[path.len() - 1]].group] {
                    path.extend([back, to_zone[links[back].zone]?]);
                }
                return Some(path);
            }
        }
        let mut has_grown = false;
        for (at, link) in links.iter().enumerate() {
            if to_zone[link.zone].is_some() && !is_reached[link.group] && flow[at] > 0 {
                (is_reached[link.group], to_group[link.group]) = (true, Some(at));
                has_grown = true;
            }
        }
        if !has_grown {
            return None;
        }
    }
}
