//! Tests of tenants that compete for memory, and of limits on bytes per second.

use super::CHUNK;
use super::clients::{ServerSideCopy, hold_chunk};
use crate::support::harness::{Harness, Setup, unknown_length_request};
use futures::future::join_all;
use std::num::NonZeroU64;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use ullage_gateway_core::error::Error;
use ullage_gateway_core::limits::{
    PREEMPTION_DELAY, READ_BLOCK_BYTES, READ_MEMORY, UPLOAD_ADMISSION_TIMEOUT,
};
use ullage_gateway_core::tenant::{self, Tenant};
use ullage_model::ids::{AccountId, UserId};
use ullage_model::namespace::lookup::ByteRange;
use ullage_model::namespace::request::Conditions;
use ullage_model::namespace::tenant_limits::{LimitsCommand, RateLimitRow};

const HEAVY: UserId = UserId(1);
/// A client that pauses for this long does not count as idle.
const PAUSE: Duration = Duration::from_millis(900);

/// Starts 16 slow uploads, each of which needs one chunk of memory. They are copies, which yield only to another tenant.
fn start_uploads(harness: &Harness, user: UserId) -> Vec<JoinHandle<Option<Error>>> {
    let start = |_| tokio::spawn(tenant::scope(user, hold_chunk(harness, ServerSideCopy)));
    (0..16).map(start).collect()
}

#[tokio::test(start_paused = true)]
async fn other_account_or_user_gets_half_of_the_upload_memory() {
    // The reserve is a 17th chunk, of which a single account may use only half.
    for (other, expected) in [(AccountId(1).root(), (9, 8)), (UserId(2), (8, 8))] {
        let harness = Harness::new(Setup {
            upload_memory: 16 * CHUNK,
            ..Setup::default()
        })
        .await;
        let running = |uploads: &[JoinHandle<_>]| uploads.iter().filter(|it| !it.is_finished()).count();
        let heavy = start_uploads(&harness, HEAVY);
        sleep(Duration::from_secs(6)).await;
        let started = Instant::now();
        let mut request = unknown_length_request();
        request.bytes = Some(1024);
        let mut small = harness.upload("small", &harness.body(1024), Conditions::default());
        tenant::scope(other, harness.store.put(&request, &mut small))
            .await
            .unwrap();
        assert!(started.elapsed() < PREEMPTION_DELAY);
        assert_eq!(running(&heavy), 16, "a small upload uses the reserve");

        let others = start_uploads(&harness, other);
        sleep(Duration::from_secs(6)).await;
        assert_eq!(running(&heavy), expected.0);
        sleep(UPLOAD_ADMISSION_TIMEOUT).await;
        assert_eq!((running(&heavy), running(&others)), expected);
        for preempted in heavy.into_iter().filter(JoinHandle::is_finished) {
            assert!(matches!(preempted.await.unwrap(), Some(Error::SlowDown(_))));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_reads_give_way_to_another_tenant_without_failing() {
    let harness = Harness::new(Setup::default()).await;
    let body = harness.body(2 * READ_BLOCK_BYTES.short);
    harness.put("key", &body).await.unwrap();
    let open = async |user| {
        let range = ByteRange::From {
            first: 0,
            bytes: u64::MAX,
        };
        let object = tenant::scope(
            user,
            harness.store.open(&harness.bucket, harness.name("key"), range),
        )
        .await;
        object.unwrap().found().unwrap().read(0, u64::MAX)
    };
    // Returns whether the read was admitted. From then on it must succeed.
    let read_slowly = async |user, after| {
        sleep(after).await;
        let mut stream = open(user).await;
        let mut at = 0;
        while at < body.len() {
            match stream.next().await {
                Err(Error::SlowDown(_)) if at == 0 => return false,
                next => {
                    let bytes = next.unwrap().unwrap();
                    assert!(body[at..].starts_with(&bytes));
                    at += bytes.len();
                }
            }
            sleep(2 * PAUSE).await;
        }
        true
    };
    // The second tenant needs twice the reserve.
    let reads = READ_MEMORY / READ_BLOCK_BYTES.short;
    let (heavy, others) = tokio::join!(
        join_all((0..reads + 1).map(|_| read_slowly(HEAVY, Duration::ZERO))),
        join_all((0..reads / 8).map(|_| read_slowly(AccountId(1).root(), PAUSE))),
    );
    assert!(heavy.contains(&false), "the read memory was not used up");
    assert!(!others.contains(&false));
}

#[tokio::test(start_paused = true)]
async fn throttled_transfers_share_the_rate_and_are_not_mistaken_for_slow_clients() {
    const RATE: u64 = 16 << 10;
    let harness = Harness::new(Setup::default()).await;
    let account = AccountId::FIRST;
    let limit = RateLimitRow {
        account,
        requests_per_second: None,
        bytes_per_second: NonZeroU64::new(RATE),
    };
    harness
        .store
        .change_limits(LimitsCommand::SetRateLimit(limit))
        .await
        .unwrap();
    let throttle = harness.store.settings_cache().throttle(account).await;
    let body = harness.body(3 * CHUNK / 2);
    let started = Instant::now();
    let transfer = async |key| {
        tenant::set(Tenant {
            user: HEAVY,
            throttle: throttle.clone(),
        });
        harness.put(key, &body).await.unwrap();
        assert_eq!(harness.get(key).await.unwrap().unwrap(), body);
    };
    join_all(["a", "b"].map(|key| tenant::scope(HEAVY, transfer(key)))).await;
    let seconds = started.elapsed().as_secs();
    assert!(seconds.abs_diff(6 * CHUNK / RATE) <= 5, "{seconds} s");
}
