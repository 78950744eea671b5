//! Decides which copies of a chunk travel along a chain, and which the gateway sends directly.
//!
//! A chain saves the gateway's uplink but is only as fast as the uplinks of its vendors. A residential link
//! often sends ten times more slowly than it receives, so a high write rate proves nothing. A vendor forwards
//! only if its round trip suggests that it is on the gateway's own network, or if reads have shown that its
//! uplink is fast. If that guess is wrong, the chain's progress reports show it, and `transfer.rs` takes the
//! vendor out of chains.

use crate::cluster::leases::Placement;
use crate::cluster::paths::Direction;
use crate::cluster::session::{ClusterView, GatewayContext};
use crate::limits::FAN_OUT_BYTES;
use std::time::Duration;
use ullage_model::ids::VendorId;

/// A vendor whose round trip is at most this is presumed to be on the gateway's own, fast network.
const NEAR_ROUND_TRIP: Duration = Duration::from_millis(10);
/// The minimum measured rate at which a distant vendor joins chains, in bytes per second (100 Mbit/s).
const DISTANT_RATE_MIN: u64 = 12_500_000;
/// A near vendor leaves chains below this measured rate, in bytes per second.
const NEAR_RATE_MIN: u64 = 1024 * 1024;
/// How long the first write to a vendor waits for its round trip to be measured.
const FIRST_PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// A busy machine can delay a single probe, so a near vendor gets this many attempts.
const FIRST_PROBE_ATTEMPTS: u32 = 3;

/// The role that a vendor can have in a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Forwarder,
    /// It can receive from another vendor but must not forward.
    LastHop,
    Direct,
}

/// Groups `placements` into routes, keeping their order: at most one chain, and a separate route for each
/// other copy. A vendor in the gateway's own process comes first, so that its copy crosses no socket.
pub(super) async fn routes(
    context: &GatewayContext,
    view: &ClusterView,
    mut placements: Vec<Placement>,
    plaintext_bytes: u64,
) -> Vec<Vec<Placement>> {
    if plaintext_bytes <= FAN_OUT_BYTES || placements.len() < 2 {
        return direct(placements);
    }
    placements.sort_by_key(|it| !context.agents.is_local(it.vendor));
    let roles = placements.iter().map(|it| role(context, view, it.vendor));
    let roles = futures::future::join_all(roles).await;
    group(placements.into_iter().zip(roles), |from, to| {
        may_forward(view, from.vendor, to.vendor)
    })
}

/// A vendor knows only the addresses of the vendors that it may forward to.
fn may_forward(view: &ClusterView, from: VendorId, to: VendorId) -> bool {
    let vendors = view.vendors.get(&from).zip(view.vendors.get(&to));
    vendors.is_some_and(|(sender, next)| {
        view.trust
            .may_forward(&sender.row, view.traffic.get(&from), &next.row)
    })
}

/// Returns a separate route for each copy.
pub(super) fn direct(placements: Vec<Placement>) -> Vec<Vec<Placement>> {
    placements.into_iter().map(|placement| vec![placement]).collect()
}

fn group<T>(copies: impl Iterator<Item = (T, Role)>, may_forward: impl Fn(&T, &T) -> bool) -> Vec<Vec<T>> {
    let (mut chain, mut others): (Vec<T>, Vec<(T, Role)>) = (Vec::new(), Vec::new());
    let follows = |chain: &[T], copy: &T| chain.last().is_none_or(|last| may_forward(last, copy));
    for (copy, role) in copies {
        match role {
            Role::Forwarder if follows(&chain, &copy) => chain.push(copy),
            _ => others.push((copy, role)),
        }
    }
    let last_hop = others
        .iter()
        .position(|(copy, role)| *role == Role::LastHop && follows(&chain, copy));
    chain.extend(last_hop.map(|at| others.remove(at).0));
    let mut routes: Vec<Vec<T>> = others.into_iter().map(|(copy, _)| vec![copy]).collect();
    if !chain.is_empty() {
        routes.insert(0, chain);
    }
    routes
}

async fn role(context: &GatewayContext, view: &ClusterView, vendor: VendorId) -> Role {
    let info = view.vendors.get(&vendor);
    let limits = view.traffic.get(&vendor).copied().unwrap_or_default();
    // Only direct transfers are subject to flow control, which a limited download rate needs.
    if info.is_none_or(|info| info.row.characteristics.is_outbound_only())
        || limits.download_rate.is_some()
        || context
            .paths
            .has_relay_trouble(&[vendor], context.clock.monotonic())
    {
        return Role::Direct;
    }
    if !is_near(context, vendor) {
        probe_once(context, vendor).await;
    }
    let rate = |direction| context.flows.rate(vendor, direction);
    let role = role_by_rates(
        is_near(context, vendor),
        rate(Direction::Write),
        rate(Direction::Read),
    );
    // The vendor has the same owner as itself, so this checks whether it may forward at all.
    let must_not_forward = !may_forward(view, vendor, vendor);
    match role {
        Role::Forwarder if must_not_forward => Role::LastHop,
        role => role,
    }
}

/// The read rate is the vendor's uplink, and the write rate its downlink.
fn role_by_rates(is_near: bool, write: Option<u64>, read: Option<u64>) -> Role {
    let (receives_fast, sends_fast) = if is_near {
        let is_fast = |rate: Option<u64>| rate.is_none_or(|rate| rate >= NEAR_RATE_MIN);
        (is_fast(write), is_fast(read))
    } else {
        let (write, read) = (write.unwrap_or(0), read.unwrap_or(0));
        (write >= DISTANT_RATE_MIN, read >= DISTANT_RATE_MIN.max(write / 2))
    };
    match (receives_fast, sends_fast) {
        (true, true) => Role::Forwarder,
        (true, false) => Role::LastHop,
        (false, _) => Role::Direct,
    }
}

/// Whether probes show that `vendor` is on the gateway's own network.
pub(super) fn is_near(context: &GatewayContext, vendor: VendorId) -> bool {
    let round_trip = context.paths.lowest_round_trip(vendor);
    round_trip.is_some_and(|round_trip| round_trip <= NEAR_ROUND_TRIP)
}

/// Measures the round trip once for each vendor, because the first write may precede the periodic probes.
async fn probe_once(context: &GatewayContext, vendor: VendorId) {
    let probing = async {
        let probing = tokio::time::timeout(FIRST_PROBE_TIMEOUT, probe_until_near(context, vendor));
        if probing.await.is_err() {
            tracing::debug!(%vendor, "the first probe timed out; sending chunks directly for now");
        }
    };
    context.paths.first_probe(vendor).get_or_init(|| probing).await;
}

async fn probe_until_near(context: &GatewayContext, vendor: VendorId) {
    for _ in 0..FIRST_PROBE_ATTEMPTS {
        let Some(probe) = context.agents.probe(vendor) else {
            return;
        };
        // The periodic probes record failures.
        let Ok(echo) = probe.await else { return };
        context
            .paths
            .probed(vendor, echo.round_trip, echo.hops, echo.lost);
        context.flows.probed(vendor, echo.round_trip);
        if is_near(context, vendor) || echo.round_trip > 10 * NEAR_ROUND_TRIP {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Role::{Direct, Forwarder, LastHop};
    use super::{group, role_by_rates};

    #[test]
    fn chain_ends_with_at_most_one_vendor_that_does_not_forward() {
        let routes = |roles: &[super::Role]| group((1..).zip(roles.iter().copied()), |_, _| true);
        assert_eq!(routes(&[Forwarder, Forwarder, Forwarder]), [[1, 2, 3]]);
        assert_eq!(routes(&[LastHop, Direct, Forwarder]), [vec![3, 1], vec![2]]);
        assert_eq!(routes(&[LastHop, LastHop, Direct]), [[1], [2], [3]]);
        assert_eq!(routes(&[Direct, Direct]), [[1], [2]]);
    }

    #[test]
    fn chain_contains_only_hops_that_may_be_forwarded_to() {
        let same_owner = |from: &u32, to: &u32| from % 2 == to % 2;
        let routes = |roles: &[super::Role]| group((1..).zip(roles.iter().copied()), same_owner);
        assert_eq!(routes(&[Forwarder, Forwarder, Forwarder]), [vec![1, 3], vec![2]]);
        assert_eq!(routes(&[Forwarder, LastHop, LastHop]), [vec![1, 3], vec![2]]);
    }

    #[test]
    fn distant_vendor_forwards_only_when_reads_have_shown_a_fast_uplink() {
        let mbit = |rate: u64| Some(rate * 125_000);
        assert_eq!(role_by_rates(false, None, None), Direct);
        assert_eq!(role_by_rates(false, mbit(50), mbit(5)), Direct);
        assert_eq!(role_by_rates(false, mbit(1000), None), LastHop);
        assert_eq!(role_by_rates(false, mbit(1000), mbit(200)), LastHop);
        assert_eq!(role_by_rates(false, mbit(1000), mbit(800)), Forwarder);
    }

    #[test]
    fn near_vendor_forwards_unless_it_was_measured_as_slow() {
        let mbit = |rate: u64| Some(rate * 125_000);
        assert_eq!(role_by_rates(true, None, None), Forwarder);
        assert_eq!(role_by_rates(true, mbit(50), mbit(5)), LastHop);
        assert_eq!(role_by_rates(true, mbit(2), None), Direct);
    }
}
