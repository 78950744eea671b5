//! Sequences of calls to one disk. A sequence keeps a thread, which must hold neither a lock nor a database, so that the caller can
//! abandon it. A disk starts no new sequence until the abandoned ones have ended. That bounds the threads, and keeps a late write from
//! overtaking a newer one.
//!
//! On a file system that does not block, each request is handled as it is sent, and no thread is used.

use super::{TICK, spawn};
use crate::limits::{SLEEPS_AFTER, SPIN_UP};
use crate::spin_up;
use crate::vfs::Vfs;
use parking_lot::Mutex;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// The state of the calls to one disk. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct DiskCalls(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    abandoned: Vec<Weak<()>>,
    written_at: Option<Instant>,
}

/// A sequence of requests of type `Q` and responses of type `T`. It ends at its first error, or when it is dropped.
pub struct Worker<Q, T> {
    disk: DiskCalls,
    /// It can be upgraded for as long as the thread works for this sequence.
    running: Weak<()>,
    submit: Box<dyn FnMut(Q) + Send>,
    responses: Receiver<io::Result<T>>,
}

impl DiskCalls {
    /// Whether a call that has timed out is still blocked.
    #[must_use]
    pub fn is_hung(&self) -> bool {
        let abandoned = &mut self.0.lock().abandoned;
        abandoned.retain(|running| running.strong_count() > 0);
        !abandoned.is_empty()
    }

    /// Records the last write. Once the disk may have fallen asleep after it, its timeouts allow for a spin-up. `None` prevents that.
    pub fn set_written_at(&self, time: Option<Instant>) {
        self.0.lock().written_at = time;
    }

    /// Starts a sequence. `handle` gets each request, and a function that sends a response and fails once the caller has gone.
    pub fn start<Q: Send + 'static, T: Send + 'static>(
        &self,
        vfs: &Vfs,
        mut handle: impl FnMut(Q, &dyn Fn(T) -> io::Result<()>) -> io::Result<()> + Send + 'static,
    ) -> Worker<Q, T> {
        let (sender, responses) = channel();
        let errors = sender.clone();
        let respond = move |response| {
            sender
                .send(response)
                .map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))
        };
        // Returns whether the sequence continues. A caller that has gone has reported a timeout, or needs no more responses.
        let mut step = move |request| {
            let handled = handle(request, &|response| respond(Ok(response)));
            handled.map_err(|error| respond(Err(error))).is_ok()
        };
        let running = Arc::new(());
        let (requests, queue) = channel();
        let mut worker = Worker {
            disk: self.clone(),
            running: Arc::downgrade(&running),
            // If the sequence has ended, `wait` returns its error.
            submit: Box::new(move |request| drop(requests.send(request))),
            responses,
        };
        let started = if self.is_hung() {
            Err(io::Error::other(
                "an earlier operation on the disk has not returned",
            ))
        } else if vfs.blocks() {
            spawn(Box::new(move || {
                queue.into_iter().all(step);
                drop(running);
            }))
        } else {
            let mut is_running = true;
            worker.submit = Box::new(move |request| is_running = is_running && step(request));
            Ok(())
        };
        if let Err(error) = started {
            drop(errors.send(Err(error)));
        }
        worker
    }
}

impl<Q, T> Worker<Q, T> {
    /// Queues a request without waiting for it.
    pub fn send(&mut self, request: Q) {
        (self.submit)(request);
    }

    /// Returns the next response. After `timeout`, the disk counts as hung until this worker has been dropped and its call has returned.
    pub fn wait(&self, timeout: Duration) -> io::Result<T> {
        self.wait_until(Instant::now() + timeout)
    }

    /// Like [`Self::wait`], for several disks that work at the same time.
    pub fn wait_until(&self, deadline: Instant) -> io::Result<T> {
        let written_at = self.disk.0.lock().written_at;
        let may_sleep = written_at.is_some_and(|at| at.elapsed() >= SLEEPS_AFTER);
        let mut timeout = deadline.saturating_duration_since(Instant::now());
        if may_sleep {
            if let Ok(response) = self.responses.recv_timeout(TICK) {
                return response;
            }
            spin_up::wake_all();
            timeout = (deadline + SPIN_UP).saturating_duration_since(Instant::now());
        }
        match self.responses.recv_timeout(timeout) {
            Ok(response) => response,
            Err(RecvTimeoutError::Disconnected) => Err(io::Error::other("the disk's thread has stopped")),
            Err(RecvTimeoutError::Timeout) => {
                self.disk.0.lock().abandoned.push(self.running.clone());
                Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "the disk does not respond",
                ))
            }
        }
    }
}
