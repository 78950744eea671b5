//! Creates the recording of a release. `record.sh` runs this in the release's own source.

mod coverage;
mod histories;

use crate::generator::Generator;
use crate::recording::{self, Encoding, Sample};
use crate::wire::{self, Message};
use std::collections::BTreeSet;
use std::path::PathBuf;
use ullage_model::codec::FORMAT_LEVEL;

/// Sampling of a message ends after this many consecutive values that cover no new field or variant.
const FRUITLESS_MAX: usize = 3000;
/// Several values make it unlikely that two fields are equal in all of them, which would hide that they were swapped.
const SAMPLES_MIN: usize = 6;

pub fn release() {
    let directory =
        |variable| PathBuf::from(std::env::var_os(variable).expect("run this test through record.sh"));
    let (traces, output) = (directory("ULLAGE_TRACES"), directory("ULLAGE_RECORDING"));
    let samples: Vec<Sample> = wire::MESSAGES.iter().flat_map(samples).collect();
    println!(
        "recorded {} samples of {} messages",
        samples.len(),
        wire::MESSAGES.len()
    );
    recording::write(&output.join(recording::CONSTANTS), &wire::constants());
    recording::write(&output.join(recording::MESSAGES), &samples);
    recording::write(&output.join(recording::DECISIONS), &histories::record(&traces));
}

fn samples(message: &Message) -> Vec<Sample> {
    let mut generator = Generator::default();
    let (mut samples, mut variants) = (Vec::new(), Vec::new());
    let mut covered = BTreeSet::new();
    let mut fruitless = 0;
    while fruitless < FRUITLESS_MAX {
        generator.continue_from(&variants);
        fruitless += 1;
        // Some types, such as chunk rows, reject combinations of fields.
        let Some(bytes) = (message.generate)(&mut generator) else {
            generator.covered.clone_from(&covered);
            continue;
        };
        if generator.covered.len() > covered.len() || samples.len() < SAMPLES_MIN {
            samples.push(sample(message, &bytes));
            variants.push(generator.chosen.clone());
            covered.clone_from(&generator.covered);
            fruitless = 0;
        }
    }
    samples
}

fn sample(message: &Message, newest: &[u8]) -> Sample {
    let levels: Vec<u32> = (1..=FORMAT_LEVEL).collect();
    let (_, encoded) = (message.transcode)(newest, &levels).unwrap();
    let mut encodings: Vec<Encoding> = Vec::new();
    for (level, bytes) in levels.into_iter().zip(encoded) {
        match encodings.last_mut() {
            Some(last) if last.bytes == bytes => last.levels.push(level),
            _ => {
                let (value, _) = (message.transcode)(&hex::decode(&bytes).unwrap(), &[]).unwrap();
                encodings.push(Encoding {
                    levels: vec![level],
                    bytes,
                    value,
                });
            }
        }
    }
    Sample {
        message: message.name.to_owned(),
        encodings,
    }
}
