//! Checks the current code against recordings that earlier releases made of their own wire messages and
//! decisions.
//!
//! During a rolling upgrade, processes of two releases exchange messages and apply the same Raft log. A
//! message that one side misreads makes requests fail, and a single byte that `decide` writes differently
//! stops a replica, because replicas compare digests of their changes. Each directory next to this file holds
//! the recording of one release; see `README.md`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod decisions;
mod generator;
mod record;
mod recording;
mod wire;

/// The commits of the recorded releases, which name their directories.
const RELEASES: &[&str] = &["18f8af2", "816675d", "0a861b6", "141126b"];
/// Only the previous release exchanges messages with this one. The logs of all of them are replayed.
const PREVIOUS: &[&str] = RELEASES.split_at(RELEASES.len() - 1).1;
/// The number of differences that a failing test prints.
const PRINTED_MAX: usize = 10;

#[test]
fn paths_headers_and_signing_contexts_match_the_releases() {
    check_all(PREVIOUS, recording::CONSTANTS, wire::check_constant);
}

#[test]
fn released_messages_keep_their_meaning_and_their_bytes() {
    check_all(PREVIOUS, recording::MESSAGES, wire::check);
}

#[test]
fn released_commands_produce_the_same_replies_and_rows() {
    check_all(RELEASES, recording::DECISIONS, decisions::check);
}

#[test]
#[ignore = "record.sh runs this in a copy of the release's source"]
fn record_release() {
    record::release();
}

fn check_all<T: serde::de::DeserializeOwned>(
    releases: &[&str],
    file: &str,
    check: impl Fn(&T) -> Result<(), String>,
) {
    for release in releases {
        let records = recording::read::<T>(release, file);
        assert!(!records.is_empty(), "{release}/{file} is empty");
        let differences: Vec<String> = records.iter().filter_map(|record| check(record).err()).collect();
        assert!(
            differences.is_empty(),
            "{} of {} records in {release}/{file} differ, which would break a rolling upgrade. Keep the old behaviour up to \
             that release's format level (see docs/internals/formats.md).\n\n{}",
            differences.len(),
            records.len(),
            differences[..differences.len().min(PRINTED_MAX)].join("\n\n"),
        );
    }
}
