//! The async runtime for openraft: tokio, with supervised tasks and a random number generator that the simulator
//! can seed.

use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::rt::deterministic_rng::DeterministicRng;
use openraft::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::TokioRuntime;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::cell::RefCell;
use std::time::Duration;
use ullage_transport::supervisor::Supervisor;

tokio::task_local! {
    /// The source of seeds for a seeded task and all tasks that it spawns.
    static SEEDS: RefCell<StdRng>;
    static SUPERVISOR: Supervisor;
}

/// Runs `future` so that `supervisor` records a panic in any openraft task that descends from it. After a
/// panic, openraft's metrics still show a running node.
pub(super) fn supervised<F: Future>(
    supervisor: &Supervisor,
    future: F,
) -> impl Future<Output = F::Output> + use<F> {
    SUPERVISOR.scope(supervisor.sibling(), future)
}

fn inherit_supervisor<T: Send + 'static>(task: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
    // A task that serves a peer's request has no supervisor. Its panic fails only that request.
    let Ok(supervisor) = SUPERVISOR.try_with(Supervisor::sibling) else {
        return task;
    };
    let (sender, output) = tokio::sync::oneshot::channel();
    let task = task.map(|value| drop(sender.send(value)));
    let task = supervisor.supervise("Raft", Box::pin(supervised(&supervisor, task)));
    Box::pin(async move {
        task.await;
        // openraft must see the panic too, when it joins the task.
        output
            .await
            .unwrap_or_else(|error| std::panic::resume_unwind(Box::new(error)))
    })
}

/// Runs `future` so that all randomness in the tasks that it spawns derives from `seed`, if one is given.
pub(super) async fn seeded<F: Future>(seed: Option<u64>, future: F) -> F::Output {
    match seed {
        Some(seed) => {
            SEEDS
                .scope(RefCell::new(StdRng::seed_from_u64(seed)), future)
                .await
        }
        None => future.await,
    }
}

fn next_seed() -> Option<u64> {
    SEEDS.try_with(|seeds| seeds.borrow_mut().next_u64()).ok()
}

/// The tokio runtime with seedable randomness.
#[derive(Debug)]
pub struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <DeterministicRng<TokioRuntime> as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // Boxed, so that the code of each task is compiled once and tokio's task machinery once per output
        // type.
        let future: BoxFuture<'static, T::Output> = Box::pin(future);
        TokioRuntime::spawn(seeded(next_seed(), inherit_supervisor(future)))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        let seed = next_seed().unwrap_or_else(|| rand::rng().next_u64());
        let rng = DeterministicRng::<TokioRuntime>::scope(seed, async {
            <DeterministicRng<TokioRuntime> as AsyncRuntime>::thread_rng()
        });
        match rng.now_or_never() {
            Some(rng) => rng,
            None => unreachable!("the future has no await points"),
        }
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}
