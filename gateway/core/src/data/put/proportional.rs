//! Orders disks so that they fill in proportion to their free space.
//!
//! The leader sizes the rows of a lease by free space, so each disk should be part of a chunk with a probability that is
//! proportional to its unused leased bytes. The weighted shuffle for other vendors cannot do that: when a stripe takes
//! three of five disks, it leaves a large disk out too often, and that space is stranded once the small disks are full.
//! Pareto sampling (Rosén) comes close to any wanted probabilities, including 1. Speed is ignored, because a slow disk
//! has to be filled too.

use super::select::{Candidate, ratio};
use crate::cluster::paths::{AvoidReason, Ranking};
use ullage_model::ids::VendorId;

/// Reorders `order` for a chunk that takes its first `copies` disks. Disks that are failing or overloaded stay last.
pub(super) fn reorder(
    order: &mut [Candidate],
    ranking: &Ranking,
    with_space: &[(VendorId, u64)],
    copies: usize,
    mut random: impl FnMut(VendorId) -> u64,
) {
    let is_last_resort = |vendor: VendorId| {
        let mut avoided = ranking.avoided.iter();
        avoided.any(|(avoided, _, reason)| *avoided == vendor && *reason != AvoidReason::Outlier)
    };
    let mut disks = with_space.to_vec();
    disks.retain(|(vendor, _)| !is_last_resort(*vendor));
    disks.sort_by_key(|(_, unused)| std::cmp::Reverse(*unused));
    let mut total: u64 = disks.iter().map(|(_, unused)| unused).sum();
    let mut places = copies as u64;
    let mut keyed = Vec::with_capacity(disks.len());
    for (vendor, unused) in disks {
        let wanted = unused.saturating_mul(places);
        let sample = ratio(random(vendor), u64::MAX);
        if places > 0 && wanted >= total {
            // This disk belongs in every chunk, and the others share the remaining places. Its position is still random,
            // because it determines whether the disk gets data or parity.
            total -= unused;
            places -= 1;
            keyed.push((-sample, vendor));
        } else {
            keyed.push((
                sample / (1.0 - sample) * ratio(total - wanted, wanted.max(1)),
                vendor,
            ));
        }
    }
    keyed.sort_by(|a, b| a.0.total_cmp(&b.0));
    order.sort_by_cached_key(|it| {
        keyed
            .iter()
            .position(|(_, vendor)| *vendor == it.vendor)
            .unwrap_or(usize::MAX)
    });
}

#[cfg(test)]
mod tests {
    use super::{AvoidReason, Candidate, Ranking, VendorId, reorder};
    use crate::data::put::select;
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};
    use ullage_model::fat::capacity::{chunk_space, share_space, space_per_copy};
    use ullage_model::fat::choice::{SpaceRequest, proportional_sizes};
    use ullage_model::fat::rows::ClassRow;
    use ullage_model::fat::site::Site;

    fn class(data: u32, parity: u32) -> ClassRow {
        ClassRow {
            write_quorum: data + 1,
            chunk_bytes: 4 << 20,
            data_shards: (data > 1).then_some(data),
            ..select::tests::class(data + parity, 1)
        }
    }

    /// Writes up to `chunks` chunks into `free`, and returns how many fit. Each lease expires after `per_lease` chunks.
    /// The last disk is much slower than the others.
    fn fill(class: &ClassRow, free: &mut [u64], per_lease: u64, chunks: u64) -> u64 {
        let mut random = StdRng::seed_from_u64(1);
        let (shard, copies) = (share_space(class, class.chunk_bytes), class.copies as usize);
        let request = SpaceRequest {
            class: "A",
            bytes: 64 << 20,
            min_bytes: chunk_space(class),
            avoid: &[],
            for_moves: false,
        };
        let slow = (VendorId(free.len() as u64 - 1), 1, AvoidReason::Outlier);
        let ranking = Ranking {
            chosen: Vec::new(),
            avoided: vec![slow],
        };
        let mut leased: Vec<u64> = Vec::new();
        for written in 0..chunks {
            if written % per_lease == 0 || leased.iter().filter(|bytes| **bytes >= shard).count() < copies {
                let spaces = Vec::from_iter(free.iter().map(|free| (Site::default(), *free)));
                leased = proportional_sizes(class, &request, 1, &spaces);
            }
            let mut with_space: Vec<_> = (0..).map(VendorId).zip(leased.clone()).collect();
            with_space.retain(|(_, bytes)| *bytes >= shard);
            if with_space.len() < copies {
                return written;
            }
            let mut order = Vec::from_iter(with_space.iter().map(|&(vendor, _)| Candidate {
                vendor,
                score: 0,
                offline: false,
            }));
            reorder(&mut order, &ranking, &with_space, copies, |_| random.next_u64());
            for chosen in &order[..copies] {
                let at = usize::try_from(chosen.vendor.0).unwrap();
                leased[at] -= shard;
                free[at] -= shard;
            }
        }
        chunks
    }

    #[test]
    fn unequal_disks_hold_nearly_the_optimum() {
        for (class, sizes) in [
            (class(2, 1), &[2_u64, 4, 4, 8, 8][..]),
            (class(3, 1), &[2, 4, 4, 8, 8]),
            (class(1, 1), &[2, 2, 4, 8]),
            (class(2, 1), &[2, 2, 4, 100]),
            (class(4, 2), &[4; 7]),
        ] {
            for per_lease in [1, u64::MAX] {
                let mut free: Vec<u64> = sizes.iter().map(|size| size << 27).collect();
                let optimum = space_per_copy(&class, free.iter().map(|free| (Site::default(), *free)))
                    / share_space(&class, class.chunk_bytes);
                let written = fill(&class, &mut free, per_lease, u64::MAX);
                assert!(
                    written * 100 >= optimum * 95,
                    "{written} of {optimum} chunks on {sizes:?}"
                );
            }
        }
    }

    #[test]
    fn disks_of_a_half_full_store_are_all_half_full() {
        let sizes = [2_u64, 4, 4, 8, 8].map(|gib| gib << 30);
        for per_lease in [1, u64::MAX] {
            let mut free = sizes;
            fill(&class(2, 1), &mut free, per_lease, 2200);
            for (free, size) in free.into_iter().zip(sizes) {
                assert!((45..55).contains(&(free * 100 / size)), "{free} of {size}");
            }
        }
    }
}
