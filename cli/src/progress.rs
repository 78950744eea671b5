//! Reports the progress of a long-running command on standard error: as a bar on a terminal, and otherwise as
//! periodic lines.

use crate::escape;
use indicatif::{
    HumanDuration, ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressState, ProgressStyle,
};
use std::io::Read;
use std::time::{Duration, Instant};
use ullage_model::units::format_bytes;

/// No bar is shown for work that finishes sooner than this.
const BAR_DELAY: Duration = Duration::from_secs(1);
/// Delay before the first progress line, and between lines.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// Longer estimates are hidden, because they only mean that the work has stalled.
const ESTIMATE_MAX: Duration = Duration::from_secs(100 * 24 * 3600);
/// The redraw interval of the bar.
const TICK: Duration = Duration::from_millis(200);

/// The unit in which progress is measured.
#[derive(Clone, Copy, Debug)]
pub enum Measure {
    /// Bytes, with the total if it is known.
    Bytes(Option<u64>),
    /// Items, with their name in the plural.
    Count(&'static str),
    /// Only the elapsed time.
    Time,
}

/// The progress display of one operation. Dropping it clears the bar; nothing else may be printed until then.
pub struct Progress {
    label: String,
    measure: Measure,
    started: Instant,
    output: ProgressOutput,
}

enum ProgressOutput {
    Bar(Option<ProgressBar>),
    Lines { last: Instant },
}

impl Progress {
    /// Starts reporting an operation with a label such as "Fetching".
    pub fn new(label: &str, measure: Measure) -> Self {
        let started = Instant::now();
        let output = match ProgressDrawTarget::stderr().is_hidden() {
            true => ProgressOutput::Lines { last: started },
            false => ProgressOutput::Bar(None),
        };
        Self {
            label: escape::line(label),
            measure,
            started,
            output,
        }
    }

    /// Sets the amount of completed work.
    pub fn set_position(&mut self, done: u64) {
        self.set_position_with_note(done, "");
    }

    /// Sets the amount of completed work, and a note to show next to it.
    pub fn set_position_with_note(&mut self, done: u64, note: &str) {
        let elapsed = self.started.elapsed();
        match &mut self.output {
            ProgressOutput::Bar(bar) if elapsed >= BAR_DELAY => {
                let bar = bar.get_or_insert_with(|| self.measure.bar(&self.label, done, elapsed));
                bar.set_position(done);
                bar.set_message(escape::line(note));
            }
            ProgressOutput::Lines { last } if last.elapsed() >= LINE_INTERVAL => {
                *last = Instant::now();
                let separator = if note.is_empty() { "" } else { "; " };
                let done = self.measure.format_progress(done, elapsed);
                eprintln!("{}: {done} so far{separator}{}", self.label, escape::line(note));
            }
            ProgressOutput::Bar(_) | ProgressOutput::Lines { .. } => {}
        }
    }

    /// Removes the bar until the next update, so that something else can be printed.
    pub fn clear(&mut self) {
        if let ProgressOutput::Bar(bar) = &mut self.output {
            *bar = None;
        }
    }

    /// Wraps `input` so that the bytes read from it are reported as progress.
    pub fn wrap_reader(self, input: impl Read) -> impl Read {
        ProgressReader {
            input,
            bytes: 0,
            progress: self,
        }
    }
}

/// Awaits `work`, which has no measurable progress, while showing the elapsed time.
pub async fn during<T>(label: &str, work: impl Future<Output = T>) -> T {
    let (mut progress, mut work) = (Progress::new(label, Measure::Time), Box::pin(work));
    loop {
        match tokio::time::timeout(TICK, &mut work).await {
            Ok(done) => return done,
            Err(_) => progress.set_position(0),
        }
    }
}

impl Measure {
    fn bar(self, label: &str, done: u64, elapsed: Duration) -> ProgressBar {
        let (total, figures) = match self {
            Self::Bytes(Some(total)) => (
                Some(total),
                "[{bar:20}] {bytes} of {total_bytes}{time_left}".to_owned(),
            ),
            Self::Bytes(None) => (None, "{spinner} {bytes}, {elapsed}".to_owned()),
            Self::Count(items) => (None, format!("{{spinner}} {{human_pos}} {items}, {{elapsed}}")),
            Self::Time => (None, "{spinner} {elapsed}".to_owned()),
        };
        let style = ProgressStyle::with_template(&format!("{{prefix}} {figures}  {{msg}}"));
        let style = style
            .expect("the templates above are well formed")
            .with_key("time_left", time_left);
        let bar = ProgressBar::with_draw_target(total, ProgressDrawTarget::stderr())
            .with_style(style.progress_chars("=> ").tick_chars("|/-\\ "))
            .with_prefix(label.to_owned())
            .with_position(done)
            .with_elapsed(elapsed)
            .with_finish(ProgressFinish::AndClear);
        // Work completed before the bar appeared must not distort the estimated rate.
        bar.tick();
        bar.reset_eta();
        bar.enable_steady_tick(TICK);
        bar
    }

    fn format_progress(self, done: u64, elapsed: Duration) -> String {
        match self {
            Self::Bytes(Some(total)) => format!("{} of {}", format_bytes(done), format_bytes(total)),
            Self::Bytes(None) => format_bytes(done),
            Self::Count(items) => format!("{done} {items}"),
            Self::Time => format!("{} s", elapsed.as_secs()),
        }
    }
}

/// Writes the estimated time remaining. Writes nothing if there is no estimate, so that stalled work does not
/// look almost finished.
fn time_left(state: &ProgressState, line: &mut dyn std::fmt::Write) {
    let left = state.eta();
    if !left.is_zero() && left < ESTIMATE_MAX {
        // Writing to an in-memory buffer cannot fail.
        let _ = write!(line, ", {:#} left", HumanDuration(left));
    }
}

struct ProgressReader<R> {
    input: R,
    bytes: u64,
    progress: Progress,
}

impl<R: Read> Read for ProgressReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let more = self.input.read(buffer)?;
        self.bytes += more as u64;
        self.progress.set_position(self.bytes);
        Ok(more)
    }
}
