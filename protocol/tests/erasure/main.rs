//! The erasure code: its agreement with ISA-L and with the specification, and recovery from every loss that a
//! stripe is meant to survive. All inputs are derived from the case's parameters, which failures print.

#![allow(clippy::unwrap_used)]

use ullage_model::fat::rows::StripeShape;
use ullage_model::limits::COPIES_MAX;
use ullage_protocol::erasure::{ErasureError, encode, reconstruct};
use ullage_protocol::frames::{STORED_FRAME, TAG};

/// A byte that output buffers start with, to detect output that is not overwritten.
const STALE: u8 = 0xa5;

fn shape(data_shards: u8, parity_shards: u8) -> StripeShape {
    StripeShape {
        data_shards,
        parity_shards,
        shard_frames: 4,
    }
}

fn all_shapes() -> impl Iterator<Item = StripeShape> {
    let width = u8::try_from(COPIES_MAX).unwrap();
    (2..width).flat_map(move |data| (1..=width - data).map(move |parity| shape(data, parity)))
}

fn parity_of(shape: StripeShape, data: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut parity = vec![vec![STALE; data[0].len()]; shape.parity_shards.into()];
    let inputs: Vec<&[u8]> = data.iter().map(Vec::as_slice).collect();
    let mut outputs: Vec<&mut [u8]> = parity.iter_mut().map(Vec::as_mut_slice).collect();
    encode(shape, &inputs, &mut outputs).unwrap();
    parity
}

/// Returns all shards of a stripe of pseudo-random data.
fn stripe(shape: StripeShape, length: usize, last_length: usize) -> Vec<Vec<u8>> {
    let mut random = blake3::Hasher::new_derive_key(&format!("{shape:?} {length}")).finalize_xof();
    let mut shards = vec![vec![0; length]; shape.data_shards.into()];
    shards.last_mut().unwrap().truncate(last_length);
    shards.iter_mut().for_each(|shard| random.fill(shard));
    shards.extend(parity_of(shape, &shards));
    shards
}

/// Returns every choice of `k` surviving shards. Any loss of up to M shards leaves at least one of them.
fn survivor_sets(shape: StripeShape) -> impl Iterator<Item = Vec<u8>> {
    (0u32..1 << shape.shards())
        .filter(move |set| set.count_ones() == u32::from(shape.data_shards))
        .map(move |set| {
            (0..shape.shards())
                .rev()
                .filter(|shard| set >> shard & 1 == 1)
                .collect()
        })
}

/// Checks that bytes `start..end` of every other shard are reconstructed from that range of the survivors.
fn assert_recovers(shape: StripeShape, shards: &[Vec<u8>], survivors: &[u8], (start, end): (usize, usize)) {
    let part = |shard: u8| {
        let bytes = &shards[usize::from(shard)];
        &bytes[start.min(bytes.len())..end.min(bytes.len())]
    };
    let sources: Vec<(u8, &[u8])> = survivors.iter().map(|&shard| (shard, part(shard))).collect();
    for lost in (0..shape.shards()).filter(|shard| !survivors.contains(shard)) {
        let mut out = vec![STALE; part(lost).len()];
        reconstruct(shape, &sources, lost, &mut out).unwrap();
        assert!(
            out == part(lost),
            "{shape:?}: bytes {start}..{end} of shard {lost} ({} bytes) from {survivors:?}",
            shards[usize::from(lost)].len()
        );
    }
}

#[test]
fn parity_matches_isa_l() {
    let vectors = include_str!("vectors.txt");
    assert_eq!(vectors.lines().count(), 11);
    for line in vectors.lines() {
        let (data_shards, shards) = line.split_once(' ').unwrap();
        let data_shards: u8 = data_shards.parse().unwrap();
        let shards: Vec<Vec<u8>> = shards.split(' ').map(|it| hex::decode(it).unwrap()).collect();
        let (data, parity) = shards.split_at(data_shards.into());
        let shape = shape(data_shards, u8::try_from(parity.len()).unwrap());
        assert_eq!(parity_of(shape, data), parity, "{shape:?}");
    }
}

#[test]
fn parity_matches_the_specification_for_every_shape() {
    fn multiply(mut a: u8, b: u8) -> u8 {
        let mut product = 0;
        for bit in 0..8 {
            product ^= a * (b >> bit & 1);
            a = (a << 1) ^ (0x1d * (a >> 7));
        }
        product
    }
    let inverse = |a: u8| (1..=255).find(|&b| multiply(a, b) == 1).unwrap();
    for shape in all_shapes() {
        let shards = stripe(shape, 113, 49);
        for i in shape.data_shards..shape.shards() {
            let mut expected = vec![0; 113];
            for j in 0..shape.data_shards {
                let coefficient = inverse(i ^ j);
                for (sum, &byte) in expected.iter_mut().zip(&shards[usize::from(j)]) {
                    *sum ^= multiply(coefficient, byte);
                }
            }
            assert_eq!(shards[usize::from(i)], expected, "{shape:?}: shard {i}");
        }
    }
}

#[test]
fn recovers_from_every_loss_for_every_shape() {
    for shape in all_shapes() {
        let shards = stripe(shape, 33, 33);
        for survivors in survivor_sets(shape) {
            assert_recovers(shape, &shards, &survivors, (0, 33));
        }
    }
}

#[test]
fn recovers_from_every_loss_at_boundary_lengths() {
    let around = |length: usize| [length - 1, length, length + 1];
    let lengths = [1, 16, 32, 64, 128, 4096, STORED_FRAME].map(around).concat();
    for shape in [shape(2, 1), shape(2, 5), shape(4, 2), shape(8, 3)] {
        for &length in &lengths {
            for last_length in [0, 1, TAG + 1, length.saturating_sub(1), length] {
                let shards = stripe(shape, length, last_length);
                for survivors in survivor_sets(shape) {
                    assert_recovers(shape, &shards, &survivors, (0, length));
                }
            }
        }
    }
}

#[test]
fn recovers_any_range_from_the_same_range_of_the_survivors() {
    let shape = shape(4, 2);
    let (length, last_length) = (4 * STORED_FRAME, STORED_FRAME + TAG + 1);
    let shards = stripe(shape, length, last_length);
    let frame = STORED_FRAME;
    let offsets = [
        0,
        1,
        63,
        frame - 1,
        frame,
        last_length,
        2 * frame,
        length - 1,
        length,
    ];
    for survivors in survivor_sets(shape) {
        for (at, &start) in offsets.iter().enumerate() {
            for &end in &offsets[at..] {
                assert_recovers(shape, &shards, &survivors, (start, end));
            }
        }
    }
}

#[test]
fn rejects_invalid_arguments() {
    let shape = shape(2, 2);
    let bytes: &[u8] = &[1, 2];
    let rebuild = |shards: &[u8], wanted| {
        let sources: Vec<_> = shards.iter().map(|&shard| (shard, bytes)).collect();
        reconstruct(shape, &sources, wanted, &mut [0; 2]).unwrap_err()
    };
    let count = |given| ErasureError::ShardCount { expected: 2, given };
    assert_eq!(rebuild(&[0], 1), count(1));
    assert_eq!(rebuild(&[0, 2, 3], 1), count(3));
    assert_eq!(rebuild(&[2, 2], 1), ErasureError::DuplicateShard(2));
    assert_eq!(rebuild(&[0, 4], 1), ErasureError::UnknownShard(4));
    assert_eq!(rebuild(&[0, 1], 4), ErasureError::UnknownShard(4));
    assert_eq!(
        encode(shape, &[bytes], &mut [&mut [0; 2], &mut [0; 2]]),
        Err(count(1))
    );
    assert_eq!(encode(shape, &[bytes; 2], &mut [&mut [0; 2]]), Err(count(1)));
    let too_short = encode(shape, &[bytes; 2], &mut [&mut [0; 1], &mut [0; 1]]);
    assert_eq!(too_short, Err(ErasureError::ParityLength));
    let unequal = encode(shape, &[bytes; 2], &mut [&mut [0; 2], &mut [0; 3]]);
    assert_eq!(unequal, Err(ErasureError::ParityLength));
}
