//! How far a long command is, on standard error: a bar on a terminal, a plain line now and then elsewhere.

use crate::escape;
use indicatif::{
    HumanDuration, ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressState, ProgressStyle,
};
use std::io::Read;
use std::time::{Duration, Instant};
use ullage_model::units::in_words;

/// Work that ends sooner shows no bar.
const BAR_AFTER: Duration = Duration::from_secs(1);
/// Before the first plain line, and between two.
const LINE_EVERY: Duration = Duration::from_secs(10);
/// A longer estimate only means that nothing has moved for a while.
const ESTIMATE_MAX: Duration = Duration::from_secs(100 * 24 * 3600);
/// Between two drawings of a bar.
const TICK: Duration = Duration::from_millis(200);

/// What work is measured in.
#[derive(Clone, Copy, Debug)]
pub enum Measure {
    /// Bytes, of so many if that is known.
    Bytes(Option<u64>),
    /// Things, named in the plural.
    Count(&'static str),
    /// Only the time that has passed.
    Time,
}

/// One piece of work. Its bar goes when this is dropped; print nothing until then.
pub struct Progress {
    what: String,
    measure: Measure,
    began: Instant,
    shown: Shown,
}

enum Shown {
    Bar(Option<ProgressBar>),
    Lines { last: Instant },
}

impl Progress {
    /// Begins work that `what` names, such as "Fetching".
    pub fn new(what: &str, measure: Measure) -> Self {
        let began = Instant::now();
        let shown = match ProgressDrawTarget::stderr().is_hidden() {
            true => Shown::Lines { last: began },
            false => Shown::Bar(None),
        };
        Self {
            what: escape::line(what),
            measure,
            began,
            shown,
        }
    }

    /// So much is done.
    pub fn at(&mut self, done: u64) {
        self.noting(done, "");
    }

    /// So much is done, and `note` says more about it.
    pub fn noting(&mut self, done: u64, note: &str) {
        let elapsed = self.began.elapsed();
        match &mut self.shown {
            Shown::Bar(bar) if elapsed >= BAR_AFTER => {
                let bar = bar.get_or_insert_with(|| self.measure.bar(&self.what, done, elapsed));
                bar.set_position(done);
                bar.set_message(escape::line(note));
            }
            Shown::Lines { last } if last.elapsed() >= LINE_EVERY => {
                *last = Instant::now();
                let joint = if note.is_empty() { "" } else { "; " };
                let done = self.measure.words(done, elapsed);
                eprintln!("{}: {done} so far{joint}{}", self.what, escape::line(note));
            }
            Shown::Bar(_) | Shown::Lines { .. } => {}
        }
    }

    /// `input`, whose bytes are counted as they are read.
    pub fn reading(self, input: impl Read) -> impl Read {
        Counted {
            input,
            bytes: 0,
            progress: self,
        }
    }
}

/// Waits for work that cannot tell how far it is.
pub async fn during<T>(what: &str, work: impl Future<Output = T>) -> T {
    let (mut progress, mut work) = (Progress::new(what, Measure::Time), Box::pin(work));
    loop {
        match tokio::time::timeout(TICK, &mut work).await {
            Ok(done) => return done,
            Err(_) => progress.at(0),
        }
    }
}

impl Measure {
    fn bar(self, what: &str, done: u64, elapsed: Duration) -> ProgressBar {
        let (all, figures) = match self {
            Self::Bytes(Some(all)) => (
                Some(all),
                "[{bar:20}] {bytes} of {total_bytes}{time_left}".to_owned(),
            ),
            Self::Bytes(None) => (None, "{spinner} {bytes}, {elapsed}".to_owned()),
            Self::Count(things) => (None, format!("{{spinner}} {{human_pos}} {things}, {{elapsed}}")),
            Self::Time => (None, "{spinner} {elapsed}".to_owned()),
        };
        let style = ProgressStyle::with_template(&format!("{{prefix}} {figures}  {{msg}}"));
        let style = style
            .expect("the templates above are well formed")
            .with_key("time_left", time_left);
        let bar = ProgressBar::with_draw_target(all, ProgressDrawTarget::stderr())
            .with_style(style.progress_chars("=> ").tick_chars("|/-\\ "))
            .with_prefix(what.to_owned())
            .with_position(done)
            .with_elapsed(elapsed)
            .with_finish(ProgressFinish::AndClear);
        // What was done before the bar appeared must not count as done in its first moment.
        bar.tick();
        bar.reset_eta();
        bar.enable_steady_tick(TICK);
        bar
    }

    fn words(self, done: u64, elapsed: Duration) -> String {
        match self {
            Self::Bytes(Some(all)) => format!("{} of {}", in_words(done), in_words(all)),
            Self::Bytes(None) => in_words(done),
            Self::Count(things) => format!("{done} {things}"),
            Self::Time => format!("{} s", elapsed.as_secs()),
        }
    }
}

/// Nothing while there is no estimate: work that stands still is not about to end.
fn time_left(state: &ProgressState, line: &mut dyn std::fmt::Write) {
    let left = state.eta();
    if !left.is_zero() && left < ESTIMATE_MAX {
        // The line is in memory.
        let _ = write!(line, ", {:#} left", HumanDuration(left));
    }
}

struct Counted<R> {
    input: R,
    bytes: u64,
    progress: Progress,
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let more = self.input.read(buffer)?;
        self.bytes += more as u64;
        self.progress.at(self.bytes);
        Ok(more)
    }
}
