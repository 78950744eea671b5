//! Turns the commands that the release's model tests issued into histories, and extends those with generated commands.
//!
//! The tests reach states that random commands do not, and generated commands reach variants and rejections that the tests
//! do not. Some tests write rows directly, so their commands may have other outcomes here. That is harmless, because the
//! recording holds what the release's `decide` returns in this replay.

use crate::decisions::{decide_at, digest};
use crate::generator::{Examples, Generator};
use crate::record::coverage::{Coverage, kind};
use crate::recording::{Entry, History, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use ullage_model::codec::{FORMAT_LEVEL, decode, encode};
use ullage_model::command::Command;
use ullage_model::decide::Decision;
use ullage_model::fat::query::cluster;
use ullage_model::ids::SessionId;
use ullage_model::reply::Reply;
use ullage_model::store::Memory;

/// These two limits truncate a history, to keep the recording small and its replay fast.
const ENTRIES_MAX: usize = 1200;
const COMMAND_BYTES_MAX: usize = 150_000;
/// A history without new behaviour is still recorded if it is the first of its test and has at most this many entries.
const SHORT_ENTRIES: usize = 150;
/// Commands that are generated at the end of every history.
const ATTEMPTS: usize = 1000;
/// One in this many histories at the newest level is extended for longer, so that generated commands build on each other.
const DEEP_INTERVAL: usize = 25;
const DEEP_ATTEMPTS: usize = 150_000;
const GENERATED_BYTES_MAX: usize = 16_000;
/// Enough nested variants to distinguish, for example, the creation of a role from that of a group.
const VARIANT_DEPTH: usize = 4;

#[derive(Clone, Copy, PartialEq)]
enum Search {
    Shallow,
    Deep,
}

/// Pairs of a log index and an encoded command.
type Trace = Vec<(u64, Vec<u8>)>;

pub fn record(directory: &Path) -> Vec<History> {
    let mut files: Vec<_> = fs::read_dir(directory)
        .unwrap()
        .map(|file| file.unwrap().path())
        .collect();
    files.sort();
    let mut recorder = Recorder::default();
    let (mut histories, mut at_newest_level) = (Vec::new(), 0);
    for file in files {
        let test = file.file_name().unwrap().to_str().unwrap();
        for (number, trace) in split(&fs::read(&file).unwrap()).iter().enumerate() {
            let mut replica = Replica::default();
            let is_new = recorder.replay(&mut replica, trace);
            let is_short_first = number == 0 && trace.len() <= SHORT_ENTRIES;
            if !is_new && !is_short_first {
                continue;
            }
            recorder.extend(&mut replica, Search::Shallow);
            if replica.level() == FORMAT_LEVEL {
                at_newest_level += 1;
                if at_newest_level % DEEP_INTERVAL == 0 {
                    recorder.extend(&mut replica, Search::Deep);
                }
            }
            histories.push(History {
                test: format!("{test} #{number}"),
                entries: replica.entries,
            });
        }
    }
    let entries: usize = histories.iter().map(|history| history.entries.len()).sum();
    println!("recorded {entries} decisions in {} histories", histories.len());
    recorder.coverage.print();
    histories
}

/// Splits the commands of a test into one trace per cluster, and drops those that the test decided twice.
fn split(mut bytes: &[u8]) -> Vec<Trace> {
    let mut traces: Vec<Trace> = Vec::new();
    let (mut last_index, mut total_bytes) = (u64::MAX, 0);
    while !bytes.is_empty() {
        let ((index, command), rest): ((u64, Vec<u8>), _) = postcard::take_from_bytes(bytes).unwrap();
        bytes = rest;
        let is_first = matches!(decode(&command), Ok(Command::Initialise { .. })) && index < last_index;
        if is_first || traces.is_empty() {
            traces.push(Vec::new());
            total_bytes = 0;
        } else if index <= last_index {
            continue;
        }
        last_index = index;
        total_bytes += command.len();
        let trace = traces.last_mut().unwrap();
        if trace.len() < ENTRIES_MAX && total_bytes <= COMMAND_BYTES_MAX {
            trace.push((index, command));
        }
    }
    traces
}

#[derive(Default)]
struct Recorder {
    coverage: Coverage,
    generator: Generator,
    /// The variant indexes of the kinds of commands that were rejected, from which the search continues.
    rejected: BTreeMap<String, Vec<usize>>,
}

impl Recorder {
    /// Returns whether the trace shows new behaviour.
    fn replay(&mut self, replica: &mut Replica, trace: &Trace) -> bool {
        self.generator.examples = Some(Examples::default());
        let mut is_new = false;
        for (index, bytes) in trace {
            let command = decode(bytes).unwrap();
            if let Some(decision) = replica.decide(*index, &command) {
                is_new |= self.coverage.add(replica.level(), &json(&command), &decision);
                self.learn(&command, &decision.reply);
                replica.push(*index, &command, decision, false);
            }
        }
        is_new
    }

    /// Generates commands and keeps those that show new behaviour. A deep search also keeps the first accepted command of
    /// each variant, because other commands need the rows that it creates.
    fn extend(&mut self, replica: &mut Replica, search: Search) {
        let attempts = if search == Search::Deep {
            DEEP_ATTEMPTS
        } else {
            ATTEMPTS
        };
        let mut accepted = BTreeSet::new();
        let all: Vec<_> = self.rejected.values().cloned().collect();
        let never_accepted: Vec<_> = self
            .rejected
            .iter()
            .filter(|(kind, _)| !self.coverage.was_accepted(kind))
            .map(|(_, variants)| variants.clone())
            .collect();
        for attempt in 0..attempts {
            self.generator
                .continue_from(if attempt % 2 == 0 { &never_accepted } else { &all });
            let Some(command) = self.generate(replica) else {
                continue;
            };
            if encode(&command).len() > GENERATED_BYTES_MAX {
                continue;
            }
            let index = replica.index + 1;
            let Some(decision) = replica.decide(index, &command) else {
                continue;
            };
            let (value, variants) = (json(&command), &self.generator.chosen);
            let mut keep = self.coverage.add(replica.level(), &value, &decision);
            let is_accepted = !matches!(decision.reply, Reply::Refused(_));
            if !is_accepted {
                self.rejected.insert(kind(&value), variants.clone());
            } else if search == Search::Deep {
                keep |= accepted.insert(variants[..variants.len().min(VARIANT_DEPTH)].to_vec());
            }
            if keep {
                // Commands outside a session can end the session or move the clock far ahead.
                let dry_run = !is_accepted || !matches!(command, Command::InSession { .. });
                if !dry_run {
                    self.learn(&command, &decision.reply);
                }
                replica.push(index, &command, decision, dry_run);
            }
        }
    }

    fn generate(&mut self, replica: &Replica) -> Option<Command> {
        let generator = &mut self.generator;
        let noise = [3, 15, 50][generator.below(3)];
        generator.examples.as_mut()?.noise = noise;
        Some(match (generator.value()?, replica.next_sequence) {
            (Command::InSession { command, .. }, Some((session, sequence))) => Command::InSession {
                session,
                sequence,
                command,
            },
            (command, _) => command,
        })
    }

    fn learn(&mut self, command: &Command, reply: &Reply) {
        if matches!(reply, Reply::Refused(_)) {
            return;
        }
        let examples = self.generator.examples.as_mut().unwrap();
        examples.learn("", "", &json(command));
        examples.learn("", "", &json(reply));
        if let Command::InSession { command, .. } = command {
            examples.command = encode(command).to_vec();
        }
        let text = json(reply).to_string();
        let mut numbers = text.split(|character: char| !character.is_ascii_digit());
        if let Some(id) = numbers.find_map(|number| number.parse::<u64>().ok()) {
            examples.ids.push(id);
            if matches!(reply, Reply::Identity(_)) {
                examples.learn("command", "entity", &id.into());
                examples.learn("command", "change", &id.into());
            }
        }
    }
}

#[derive(Default)]
struct Replica {
    rows: Memory,
    entries: Vec<Entry>,
    /// The log index of the last applied command.
    index: u64,
    /// The session that was used last, and its next sequence number.
    next_sequence: Option<(SessionId, u64)>,
}

impl Replica {
    fn level(&self) -> u32 {
        cluster(&self.rows).unwrap().map_or(0, |row| row.format_level)
    }

    /// Returns `None` after a store error or a panic. A panic is a bug in the release, so it is printed and not recorded.
    fn decide(&self, index: u64, command: &Command) -> Option<Decision> {
        let outcome = catch_unwind(AssertUnwindSafe(|| decide_at(&self.rows, index, command)));
        if outcome.is_err() {
            println!("decide panicked at log index {index}: {command:?}");
        }
        outcome.ok()?.ok()
    }

    fn push(&mut self, index: u64, command: &Command, decision: Decision, dry_run: bool) {
        self.entries.push(Entry {
            index,
            command: hex::encode(encode(command)),
            reply: hex::encode(encode(&decision.reply)),
            changes: digest(&decision.changes),
            dry_run,
        });
        if dry_run {
            return;
        }
        match (command, &decision.reply) {
            (
                Command::InSession {
                    session, sequence, ..
                },
                _,
            ) if !decision.changes.is_empty() => {
                self.next_sequence = Some((*session, sequence + 1));
            }
            (_, Reply::Session(session)) => self.next_sequence = Some((*session, 0)),
            _ => {}
        }
        self.index = index;
        self.rows.apply(decision.changes);
    }
}
