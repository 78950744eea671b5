//! Compares this implementation with the `md-5` crate.

use super::stream::hash_batch;
use super::{
    BATCH_JOIN_BYTES_MIN, Md5Batcher, Md5Digest, Md5Hasher, Message, Messages, QUEUED_SLICES_MAX, lock, md5,
};
use bytes::Bytes;
use md5::{Digest as _, Md5};
use proptest::prelude::*;
use std::mem;
use std::sync::{Arc, Mutex};

fn expected(bytes: &[u8]) -> Md5Digest {
    Md5::digest(bytes).into()
}

fn body(seed: u64, bytes: usize) -> Bytes {
    (0..bytes as u64)
        .map(|at| (at ^ seed).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes()[0])
        .collect()
}

#[test]
fn matches_rfc_test_vectors() {
    // RFC 1321, appendix A.5.
    for (text, digest) in [
        ("", "d41d8cd98f00b204e9800998ecf8427e"),
        ("a", "0cc175b9c0f1b6a831c399e269772661"),
        ("abc", "900150983cd24fb0d6963f7d28e17f72"),
        ("message digest", "f96b697d7cb7938d525a2f31aaf161d0"),
        ("abcdefghijklmnopqrstuvwxyz", "c3fcd3d76192e4007dfb496cca67e13b"),
    ] {
        assert_eq!(hex::encode(md5(text.as_bytes())), digest, "{text:?}");
    }
}

#[test]
fn pads_correctly_at_all_lengths_around_block_boundaries() {
    let bytes = body(1, 300);
    for length in 0..=bytes.len() {
        assert_eq!(
            md5(&bytes[..length]),
            expected(&bytes[..length]),
            "{length} bytes"
        );
    }
}

/// Even a tiny slice can keep a large buffer alive.
#[test]
fn limits_number_of_queued_slices() {
    let bytes = body(3, 100_000);
    // Run both with and without enough other hashers for batching.
    for others in [0, 20] {
        let others: Vec<Md5Hasher> = (0..others)
            .map(|seed| {
                let mut hasher = Md5Hasher::new();
                hasher.update(&body(seed, 5000));
                hasher
            })
            .collect();
        let mut hasher = Md5Hasher::new();
        for (at, _) in bytes.iter().enumerate() {
            hasher.update(&bytes.slice(at..=at));
            let pieces = hasher
                .shared
                .iter()
                .map(|message| lock(&message.inbox).pieces.len());
            assert!(
                pieces.sum::<usize>() <= QUEUED_SLICES_MAX,
                "at byte {at}, with {} other hashers",
                others.len()
            );
        }
        assert_eq!(hasher.finish(), expected(&bytes));
    }
}

#[test]
fn backlog_can_be_hashed_by_another_thread_while_input_arrives() {
    let bytes = body(5, 8 << 20);
    let mut hasher = Md5Hasher::new();
    let mut backlogs = 0;
    std::thread::scope(|scope| {
        for start in (0..bytes.len()).step_by(1_100_003) {
            hasher.update(&bytes.slice(start..bytes.len().min(start + 1_100_003)));
            if let Some(backlog) = hasher.backlog() {
                backlogs += 1;
                scope.spawn(move || {
                    if start % 2 == 0 {
                        backlog.hash_alone()
                    } else {
                        backlog.hash_in_batch()
                    }
                });
            }
        }
        assert_eq!(hasher.finish(), expected(&bytes));
    });
    assert!(backlogs > 0);
}

#[test]
fn batch_includes_other_queues_and_leaves_their_remainder() {
    let shared = Md5Batcher {
        messages: Mutex::new(Messages {
            all: Vec::new(),
            len_after_prune: 0,
        }),
    };
    let lengths = [
        64_000,
        64_000,
        64_000,
        64_000,
        64_000,
        64_000,
        200_000,
        BATCH_JOIN_BYTES_MIN - 1,
    ];
    let messages: Vec<Arc<Message>> = lengths
        .iter()
        .map(|length| {
            let message = Arc::new(Message::default());
            message.requeue([body(1, *length)].into());
            shared.join(&message);
            message
        })
        .collect();
    shared.run_batch(&messages[0]);
    let queued: Vec<usize> = messages.iter().map(|message| message.queued_bytes()).collect();
    assert_eq!(queued, [0, 0, 0, 0, 0, 0, 136_000, BATCH_JOIN_BYTES_MIN - 1]);
    for (message, length) in messages.iter().zip(lengths) {
        let mut stream = lock(&message.stream);
        hash_batch(&mut [message.take_queued(&mut stream)]);
        let digest = mem::take(&mut *stream).finish();
        assert_eq!(digest, expected(&body(1, length)), "{length} bytes");
    }
}

/// Hashes many bodies from several threads, split at varying offsets. No bytes may be mixed up, lost or
/// hashed twice, whichever thread runs a batch.
#[test]
fn concurrently_hashed_bodies_have_correct_digests() {
    std::thread::scope(|scope| {
        for thread in 0..4_usize {
            scope.spawn(move || {
                for round in 0..3 {
                    let bodies: Vec<Bytes> = (0..9)
                        .map(|at| {
                            let seed = thread * 100 + round * 10 + at;
                            body(seed as u64, (seed * 77_777) % 900_000)
                        })
                        .collect();
                    let mut rest: Vec<Bytes> = bodies.clone();
                    let mut hashers: Vec<Md5Hasher> = bodies.iter().map(|_| Md5Hasher::new()).collect();
                    let mut step = 1;
                    while rest.iter().any(|body| !body.is_empty()) {
                        for (hasher, rest) in hashers.iter_mut().zip(&mut rest) {
                            step = (step * 31 + 17) % 70_001;
                            hasher.update(&rest.split_to(rest.len().min(step)));
                        }
                    }
                    for (hasher, body) in hashers.into_iter().zip(&bodies) {
                        assert_eq!(hasher.finish(), expected(body), "{} bytes", body.len());
                    }
                }
            });
        }
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn interleaved_updates_with_arbitrary_splits_give_correct_digests(
        lengths in prop::collection::vec(0_usize..400_000, 1..24),
        cuts in prop::collection::vec(1_usize..100_000, 1..8),
    ) {
        let bodies: Vec<Bytes> = lengths.iter().enumerate().map(|(at, bytes)| body(at as u64, *bytes)).collect();
        let mut hashers: Vec<Md5Hasher> = bodies.iter().map(|_| Md5Hasher::new()).collect();
        let mut rest = bodies.clone();
        let mut cuts = cuts.iter().cycle();
        while rest.iter().any(|body| !body.is_empty()) {
            for (hasher, rest) in hashers.iter_mut().zip(&mut rest) {
                let cut = cuts.next().copied().unwrap_or(1);
                hasher.update(&rest.split_to(rest.len().min(cut)));
            }
        }
        for (hasher, body) in hashers.into_iter().zip(&bodies) {
            prop_assert_eq!(hasher.finish(), expected(body));
        }
    }
}

#[test]
#[should_panic(expected = "a thread panicked while it computed this MD5 digest")]
fn returns_no_digest_after_a_batch_has_lost_input() {
    let mut hasher = Md5Hasher::new();
    hasher.update(&body(1, 100_000));
    let message = hasher.shared.clone().expect("a queue");
    let batch = std::thread::spawn(move || {
        let mut stream = lock(&message.stream);
        let _lost = message.take_queued(&mut stream);
        panic!("the batch fails");
    });
    assert!(batch.join().is_err());
    hasher.finish();
}
