//! What a client does after the replica in its own process has served, declined or failed a call.

use crate::support::{CallCounter, Cluster, Echo, LONG, Server, echo_api, metad, route, vendor};
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_protocol::calls::{Call, CallSpec, Callers, ServedBy};
use ullage_protocol::leader::RetryPolicy::{self, Idempotent, Never, ReadOnly, Slow};
use ullage_protocol::metad::MetadError;
use ullage_transport::direct_metad::{DirectCaller, DirectMetad, DirectService};
use ullage_transport::metad_call::{AnyCall, AnyMessage, AnyResult};
use ullage_transport::metad_nodes::MetadNodes;

const POLICIES: [RetryPolicy; 4] = [ReadOnly, Idempotent, Slow, Never];

/// A replica that gives the same result to every call.
struct Replica {
    address: String,
    delay: Duration,
    /// `None` declines the call.
    result: Option<Result<Echo, MetadError>>,
}

impl Replica {
    fn with_result(result: Option<Result<Echo, MetadError>>) -> Self {
        Self {
            address: String::new(),
            delay: Duration::ZERO,
            result,
        }
    }

    /// Makes one call from this replica's process, which knows the nodes at `addresses`.
    async fn call(self, addresses: &[&str], retry: RetryPolicy) -> Result<Echo, MetadError> {
        let replica = Arc::new(self);
        let direct = DirectMetad::default();
        direct.set(&replica);
        let addresses = addresses.iter().map(|address| (*address).to_owned()).collect();
        let nodes = MetadNodes::new(Cluster::new(1).client(vendor(1)), 0, addresses, Box::new(|| 0));
        nodes.prefer_direct(direct);
        let call = Call::new(CallSpec {
            route: route("/echo", Callers::VENDOR),
            timeout: LONG,
            retry,
            served_by: ServedBy::Leader,
        });
        nodes.call(call, &Echo::of("network")).await
    }
}

impl DirectService for Replica {
    fn address(&self) -> &str {
        &self.address
    }

    fn start(self: Arc<Self>, _: &dyn AnyCall, _: DirectCaller<'_>) -> Option<BoxFuture<'static, AnyResult>> {
        let result = self.result.clone()?;
        Some(Box::pin(async move {
            sleep(self.delay).await;
            result.map(|response| Box::new(response) as AnyMessage)
        }))
    }
}

fn unknown() -> MetadError {
    MetadError::Unknown("the direct call timed out".to_owned())
}

fn unavailable() -> MetadError {
    MetadError::Unavailable("no leader is known".to_owned())
}

async fn start_node(node: u64) -> (Server, CallCounter) {
    let calls = CallCounter::default();
    let server = Cluster::new(1).serve(metad(node), echo_api(&calls)).await;
    (server, calls)
}

#[tokio::test]
async fn call_that_changed_nothing_continues_on_the_network() {
    let (server, calls) = start_node(1).await;
    let not_leader = MetadError::NotLeader { leader: None };
    for retry in POLICIES {
        for result in [None, Some(Err(unavailable())), Some(Err(not_leader.clone()))] {
            let before = calls.count();
            let replica = Replica::with_result(result);
            replica.call(&[&server.address], retry).await.unwrap();
            assert_eq!(calls.count(), before + 1, "{retry:?}");
        }
    }
}

#[tokio::test]
async fn final_result_of_a_direct_call_is_returned() {
    let (server, calls) = start_node(1).await;
    let rejection = MetadError::Refused(ullage_model::rejection::Rejection::SessionGone);
    for retry in POLICIES {
        for result in [
            Ok(Echo::of("direct")),
            Err(rejection.clone()),
            Err(MetadError::Overloaded),
        ] {
            let replica = Replica::with_result(Some(result.clone()));
            assert_eq!(replica.call(&[&server.address], retry).await, result);
        }
    }
    assert_eq!(calls.count(), 0);
}

#[tokio::test]
async fn call_with_an_unknown_outcome_is_repeated_only_if_that_is_harmless() {
    let (server, calls) = start_node(1).await;
    let replica = || Replica::with_result(Some(Err(unknown())));
    assert_eq!(replica().call(&[&server.address], Never).await, Err(unknown()));
    assert_eq!(calls.count(), 0);
    for retry in [ReadOnly, Idempotent, Slow] {
        replica().call(&[&server.address], retry).await.unwrap();
    }
    assert_eq!(calls.count(), 3);
}

#[tokio::test]
async fn outcome_stays_unknown_if_the_repeated_call_reaches_no_node() {
    let replica = || Replica::with_result(Some(Err(unknown())));
    for retry in [Idempotent, Slow] {
        assert_eq!(replica().call(&[], retry).await, Err(unknown()));
    }
    let read = replica().call(&[], ReadOnly).await;
    assert!(matches!(read, Err(MetadError::Unavailable(_))), "{read:?}");
}

#[tokio::test(start_paused = true)]
async fn call_is_not_repeated_after_its_timeout() {
    let (server, calls) = start_node(1).await;
    let delay = LONG + Duration::from_secs(1);
    for retry in POLICIES {
        for error in [unknown(), unavailable()] {
            let replica = Replica {
                delay,
                ..Replica::with_result(Some(Err(error.clone())))
            };
            let began = Instant::now();
            assert_eq!(replica.call(&[&server.address], retry).await, Err(error));
            assert_eq!(began.elapsed(), delay);
        }
    }
    assert_eq!(calls.count(), 0);
}

#[tokio::test]
async fn failed_direct_call_is_repeated_at_another_node_first() {
    let (own, own_calls) = start_node(1).await;
    let (other, other_calls) = start_node(2).await;
    for (result, retry, expected) in [
        (Some(Err(unavailable())), ReadOnly, [0, 1]),
        (Some(Err(unknown())), Idempotent, [0, 2]),
        // A replica that declines a call has not failed.
        (None, ReadOnly, [1, 2]),
    ] {
        let replica = Replica {
            address: own.address.clone(),
            ..Replica::with_result(result)
        };
        replica
            .call(&[&own.address, &other.address], retry)
            .await
            .unwrap();
        assert_eq!([own_calls.count(), other_calls.count()], expected);
    }
}
