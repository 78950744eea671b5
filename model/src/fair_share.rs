//! Max-min fair division, for devices and vendors that use the free space of one file system.

/// Returns the largest share that any claimant gets when `total` is divided among `claims`. Small claims are
/// met in full, and the others share the rest equally. Returns `u64::MAX` if every claim can be met.
#[must_use]
pub fn limit(total: u64, claims: impl Iterator<Item = u64>) -> u64 {
    let mut claims: Vec<u64> = claims.collect();
    claims.sort_unstable();
    let mut left = total;
    for (index, claim) in claims.iter().enumerate() {
        let equal = left / (claims.len() - index) as u64;
        if *claim > equal {
            return equal;
        }
        left -= claim;
    }
    u64::MAX
}

#[cfg(test)]
mod tests {
    use super::limit;

    #[test]
    fn small_claims_are_met_and_large_ones_share_the_rest() {
        assert_eq!(limit(100, [500, 10, u64::MAX].into_iter()), 45);
        assert_eq!(limit(100, [60, 40].into_iter()), u64::MAX);
        assert_eq!(limit(0, [0, 5].into_iter()), 0);
    }
}
