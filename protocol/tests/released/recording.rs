//! The files of a recording. Each is gzipped JSON with one record per line, and bytes are written in hexadecimal.

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

/// Holds pairs of a name and a value.
pub const CONSTANTS: &str = "constants.jsonl.gz";
/// Holds [`Sample`]s.
pub const MESSAGES: &str = "messages.jsonl.gz";
/// Holds [`History`]s.
pub const DECISIONS: &str = "decisions.jsonl.gz";

/// One value of a wire message, in every layout that the release could send.
#[derive(Serialize, Deserialize)]
pub struct Sample {
    pub message: String,
    /// The oldest layout comes first.
    pub encodings: Vec<Encoding>,
}

#[derive(Serialize, Deserialize)]
pub struct Encoding {
    /// The format levels of the peers to which the release sends these bytes.
    pub levels: Vec<u32>,
    pub bytes: String,
    /// What the release decodes from the bytes, with the names of fields and variants.
    pub value: Value,
}

/// The commands of one cluster, starting from an empty store.
#[derive(Serialize, Deserialize)]
pub struct History {
    /// The release's test that issued the commands.
    pub test: String,
    pub entries: Vec<Entry>,
}

#[derive(Serialize, Deserialize)]
pub struct Entry {
    /// The Raft log index.
    pub index: u64,
    pub command: String,
    pub reply: String,
    /// A truncated digest of the changed rows.
    pub changes: String,
    /// The changes are compared but not applied, so that a destructive command leaves state for the following ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

pub fn read<T: DeserializeOwned>(release: &str, name: &str) -> Vec<T> {
    let path = Path::new("tests/released").join(release).join(name);
    let text = File::open(&path)
        .and_then(|file| io::read_to_string(GzDecoder::new(file)))
        .unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()));
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

pub fn write<T: Serialize>(path: &Path, records: &[T]) {
    let mut file = GzEncoder::new(File::create_new(path).unwrap(), Compression::best());
    for record in records {
        writeln!(file, "{}", serde_json::to_string(record).unwrap()).unwrap();
    }
    file.finish().unwrap();
}

/// Converts through text, because `serde_json::to_value` rejects 128-bit numbers.
pub fn json(value: &impl Serialize) -> Value {
    serde_json::from_str(&serde_json::to_string(value).unwrap()).unwrap()
}
