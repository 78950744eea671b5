//! Calls that hang occupy a bounded number of threads, and delay no other disk.

use std::collections::HashSet;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Barrier};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use ullage_files::detached::{self, CALLS_PER_PATH_MAX, DiskCalls, Worker};
use ullage_files::vfs::Vfs;
use ullage_files_test_utils::MemoryVfs;

const DEADLINE: Duration = Duration::from_secs(60);

#[tokio::test]
async fn successive_calls_reuse_threads() -> io::Result<()> {
    let calls = 1000;
    let mut threads = HashSet::new();
    for _ in 0..calls {
        threads.insert(detached::run("/reused".into(), |_| Ok(std::thread::current().id())).await?);
    }
    // Other tests add their threads to the same pool.
    assert!(threads.len() < calls / 10, "{} threads", threads.len());
    Ok(())
}

#[tokio::test]
async fn abandoned_calls_are_bounded_and_delay_only_their_own_path() -> io::Result<()> {
    let release = Arc::new(Barrier::new(CALLS_PER_PATH_MAX + 1));
    let started = Arc::new(AtomicUsize::new(0));
    for _ in 0..2 * CALLS_PER_PATH_MAX {
        let release = Arc::clone(&release);
        let started = Arc::clone(&started);
        let call = detached::run("/hung".into(), move |_| {
            started.fetch_add(1, Ordering::SeqCst);
            Ok(release.wait())
        });
        let call = std::pin::pin!(tokio::task::unconstrained(call));
        assert!(call.poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
    detached::run("/healthy".into(), |_| Ok(())).await?;
    release.wait();
    detached::run("/hung".into(), |_| Ok(())).await?;
    assert_eq!(started.load(Ordering::SeqCst), CALLS_PER_PATH_MAX);
    Ok(())
}

#[tokio::test]
async fn panic_is_an_error() {
    let result = detached::run::<()>("/panics".into(), |_| panic!("on purpose")).await;
    assert_eq!(result.unwrap_err().to_string(), "the thread panicked");
}

fn echo(disk: &DiskCalls, vfs: &Vfs) -> Worker<io::Result<u32>, u32> {
    disk.start(vfs, |request: io::Result<u32>, respond| respond(request?))
}

#[test]
fn worker_handles_requests_in_order_until_one_fails() -> io::Result<()> {
    for vfs in [Vfs::default(), MemoryVfs::default().vfs()] {
        let mut worker = echo(&DiskCalls::default(), &vfs);
        for request in [Ok(1), Ok(2), Err(ErrorKind::StorageFull.into()), Ok(3)] {
            worker.send(request);
        }
        assert_eq!([worker.wait(DEADLINE)?, worker.wait(DEADLINE)?], [1, 2]);
        assert_eq!(worker.wait(DEADLINE).unwrap_err().kind(), ErrorKind::StorageFull);
        assert!(worker.wait(Duration::ZERO).is_err());
    }
    Ok(())
}

#[test]
fn worker_uses_no_thread_on_a_file_system_that_does_not_block() -> io::Result<()> {
    let vfs = MemoryVfs::default().vfs();
    let mut worker = DiskCalls::default().start(&vfs, |(), respond| respond(std::thread::current().id()));
    worker.send(());
    assert_eq!(worker.wait(Duration::ZERO)?, std::thread::current().id());
    Ok(())
}

#[test]
fn hung_disk_rejects_calls_until_the_abandoned_one_returns_and_skips_those_behind_it() -> io::Result<()> {
    let vfs = Vfs::default();
    let disk = DiskCalls::default();
    let (resume, blocked) = channel::<()>();
    let (record, handled) = channel();
    let mut worker = disk.start(&vfs, move |request: u32, respond| {
        blocked.recv().unwrap_err();
        record.send(request).unwrap();
        respond(())
    });
    worker.send(1);
    worker.send(2);
    assert_eq!(
        worker.wait(Duration::ZERO).unwrap_err().kind(),
        ErrorKind::TimedOut
    );
    drop(worker);
    let call = |disk| {
        let mut worker = echo(disk, &vfs);
        worker.send(Ok(7));
        worker.wait(DEADLINE)
    };
    assert!(call(&disk).unwrap_err().to_string().contains("has not returned"));
    let other = DiskCalls::default();
    assert_eq!(call(&other)?, 7);

    drop(resume);
    assert_eq!(handled.iter().collect::<Vec<_>>(), [1]);
    let resumed = Instant::now();
    while disk.is_hung() {
        assert!(resumed.elapsed() < DEADLINE);
        std::thread::yield_now();
    }
    assert_eq!(call(&disk)?, 7);
    Ok(())
}
