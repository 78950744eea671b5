//! The threads for calls that may hang.
//!
//! A call never waits for a thread, so a hung disk delays no other. A thread that has finished waits for the next call and never
//! exits, so periodic checks start no threads. The pool's size is thus the largest number of calls that have run at once, which the
//! callers limit for each disk. Nothing joins these threads, so they do not delay the exit of the process.

use parking_lot::Mutex;
use std::io;
use std::sync::mpsc::{SendError, Sender, channel};

type Job = Box<dyn FnOnce() + Send>;

/// The queues of the threads that have nothing to do. The last one is used first, because its stack is probably cached.
static IDLE: Mutex<Vec<Sender<Job>>> = Mutex::new(Vec::new());

/// Starts `work` in the caller's tracing span. Fails only if a thread is needed and cannot be started.
pub fn spawn(work: Job) -> io::Result<()> {
    let span = tracing::Span::current();
    let mut job: Job = Box::new(move || span.in_scope(work));
    if let Some(thread) = IDLE.lock().pop() {
        match thread.send(job) {
            Ok(()) => return Ok(()),
            Err(SendError(unsent)) => job = unsent,
        }
    }
    let run = move || {
        let (sender, queue) = channel();
        for job in std::iter::once(job).chain(queue) {
            job();
            IDLE.lock().push(sender.clone());
        }
    };
    std::thread::Builder::new()
        .name("disk-call".to_owned())
        .spawn(run)
        .map(drop)
}
