//! The audit log: one line for each requested change, with its outcome.

use std::future::Future;

/// The `tracing` target of audit records. It is enabled even where other messages of the same level are not.
pub const AUDIT: &str = "ullage_audit";

/// The outcome of a change that succeeded.
const DONE: &str = "done";
/// The outcome of a change whose request was dropped before it completed. The change may have been applied.
const UNKNOWN: &str = "unknown";

/// An audit record that is written when the outcome is known, or at the latest when it is dropped. This
/// ensures that a change is logged even if its client disconnects.
#[derive(Debug)]
pub struct AuditLine<W: FnOnce(&str)> {
    /// `None` once the record has been written.
    write: Option<W>,
}

impl<W: FnOnce(&str)> AuditLine<W> {
    /// `write` receives the outcome and writes the record.
    pub fn new(write: W) -> Self {
        Self { write: Some(write) }
    }

    /// Runs the change and writes the record, with `done` or the error's `code` as the outcome.
    pub async fn during<T, E>(
        mut self,
        change: impl Future<Output = Result<T, E>>,
        code: impl Fn(&E) -> &'static str,
    ) -> Result<T, E> {
        let result = change.await;
        self.write(result.as_ref().err().map_or(DONE, code));
        result
    }

    fn write(&mut self, outcome: &str) {
        if let Some(write) = self.write.take() {
            write(outcome);
        }
    }
}

impl<W: FnOnce(&str)> Drop for AuditLine<W> {
    fn drop(&mut self) {
        self.write(UNKNOWN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::cell::RefCell;

    #[test]
    fn record_is_written_exactly_once_for_every_outcome() {
        let lines = RefCell::new(Vec::new());
        let line = || AuditLine::new(|outcome: &str| lines.borrow_mut().push(outcome.to_owned()));
        let code = |error: &&'static str| *error;
        assert_eq!(line().during(async { Ok(1) }, code).now_or_never(), Some(Ok(1)));
        let refused = line().during(async { Err::<(), _>("BucketNotEmpty") }, code);
        assert_eq!(refused.now_or_never(), Some(Err("BucketNotEmpty")));
        let endless = line().during(std::future::pending::<Result<(), _>>(), code);
        assert_eq!(endless.now_or_never(), None);
        assert_eq!(*lines.borrow(), ["done", "BucketNotEmpty", "unknown"]);
    }
}
