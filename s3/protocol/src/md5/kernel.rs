//! The MD5 compression function (RFC 1321, section 3.4), for one message or for several in parallel. Each
//! step depends on the previous one, so only independent messages can keep a processor busy. The parallel
//! version is written as loops over `L` SIMD lanes, which the compiler auto-vectorizes.
//!
//! The calls of `black_box` only guide the optimiser. With a visible constant, it adds `T` last, which lengthens the chain of
//! dependent instructions by a quarter. With visible message words, it does not vectorize eight lanes.

use std::hint::black_box;

pub(super) const BLOCK_BYTES: usize = 64;
/// The maximum number of messages hashed in parallel. Sixteen 32-bit words fill one AVX-512 vector or two AVX2
/// vectors.
pub(super) const SIMD_WIDTH: usize = 16;

/// A, B, C and D before the first block (RFC 1321, section 3.3).
pub(super) const INITIAL_STATE: [u32; 4] = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];

/// The table T from RFC 1321, section 3.4: `floor(2^32 * abs(sin(i + 1)))`.
const T: [u32; 64] = [
    0xd76a_a478,
    0xe8c7_b756,
    0x2420_70db,
    0xc1bd_ceee,
    0xf57c_0faf,
    0x4787_c62a,
    0xa830_4613,
    0xfd46_9501,
    0x6980_98d8,
    0x8b44_f7af,
    0xffff_5bb1,
    0x895c_d7be,
    0x6b90_1122,
    0xfd98_7193,
    0xa679_438e,
    0x49b4_0821,
    0xf61e_2562,
    0xc040_b340,
    0x265e_5a51,
    0xe9b6_c7aa,
    0xd62f_105d,
    0x0244_1453,
    0xd8a1_e681,
    0xe7d3_fbc8,
    0x21e1_cde6,
    0xc337_07d6,
    0xf4d5_0d87,
    0x455a_14ed,
    0xa9e3_e905,
    0xfcef_a3f8,
    0x676f_02d9,
    0x8d2a_4c8a,
    0xfffa_3942,
    0x8771_f681,
    0x6d9d_6122,
    0xfde5_380c,
    0xa4be_ea44,
    0x4bde_cfa9,
    0xf6bb_4b60,
    0xbebf_bc70,
    0x289b_7ec6,
    0xeaa1_27fa,
    0xd4ef_3085,
    0x0488_1d05,
    0xd9d4_d039,
    0xe6db_99e5,
    0x1fa2_7cf8,
    0xc4ac_5665,
    0xf429_2244,
    0x432a_ff97,
    0xab94_23a7,
    0xfc93_a039,
    0x655b_59c3,
    0x8f0c_cc92,
    0xffef_f47d,
    0x8584_5dd1,
    0x6fa8_7e4f,
    0xfe2c_e6e0,
    0xa301_4314,
    0x4e08_11a1,
    0xf753_7e82,
    0xbd3a_f235,
    0x2ad7_d2bb,
    0xeb86_d391,
];
/// The rotation amounts for each round, which repeat every four steps.
const ROTATIONS: [[u32; 4]; 4] = [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];

type Words<const L: usize> = [u32; L];

/// Returns the index of the block word that a step uses.
const fn word(step: usize) -> usize {
    match step / 16 {
        0 => step,
        1 => (5 * step + 1) % 16,
        2 => (3 * step + 5) % 16,
        _ => (7 * step) % 16,
    }
}

/// Returns the number of bits by which a step rotates.
const fn rotation(step: usize) -> u32 {
    ROTATIONS[step / 16][step % 4]
}

/// Applies F, G, H or I, depending on the step's round.
macro_rules! mix {
    ($step:expr, $b:expr, $c:expr, $d:expr) => {
        match const { $step / 16 } {
            0 => $d ^ ($b & ($c ^ $d)),
            // The two terms have no bit in common. As a sum, the first need not wait for `b`.
            1 => ($c & !$d).wrapping_add($b & $d),
            2 => $b ^ $c ^ $d,
            _ => $c ^ ($b | !$d),
        }
    };
}

/// Invokes the macro `$step` for each of the 64 steps, passing the four state words in that step's order.
macro_rules! all_steps {
    ($step:ident $a:ident $b:ident $c:ident $d:ident) => {
        all_steps!($step $a $b $c $d: 0 4 8 12 16 20 24 28 32 36 40 44 48 52 56 60);
    };
    ($step:ident $a:ident $b:ident $c:ident $d:ident: $($first:literal)*) => {$(
        $step!($a $b $c $d $first);
        $step!($d $a $b $c $first + 1);
        $step!($c $d $a $b $first + 2);
        $step!($b $c $d $a $first + 3);
    )*};
}

#[inline(always)]
fn vector_from_fn<const L: usize>(value: impl Fn(usize) -> u32) -> Words<L> {
    let mut words = [0; L];
    let mut index = 0;
    // The compiler vectorizes a `while` loop with a constant bound here, but not the iterator equivalent.
    while index < L {
        words[index] = value(index);
        index += 1;
    }
    words
}

/// Compresses the next blocks of `L` messages. `messages[l]` is the input of SIMD lane `l`; all inputs must
/// have the same number of whole blocks.
#[inline(always)]
fn compress<const L: usize>(states: &mut [Words<L>; 4], messages: &[&[u8]; L]) {
    let blocks = messages.iter().map(|bytes| bytes.len() / BLOCK_BYTES).min();
    // Up to four lanes are computed in general-purpose registers.
    let table = if L <= 4 { black_box(&T) } else { &T };
    for block in 0..blocks.unwrap_or(0) {
        let mut m = [[0; L]; 16];
        for (index, bytes) in messages.iter().enumerate() {
            let bytes = &bytes[block * BLOCK_BYTES..][..BLOCK_BYTES];
            for (word, bytes) in bytes.as_chunks().0.iter().enumerate() {
                m[word][index] = u32::from_le_bytes(*bytes);
            }
        }
        let m = black_box(&m);
        let [mut a, mut b, mut c, mut d] = *states;
        macro_rules! step {
            ($a:ident $b:ident $c:ident $d:ident $step:expr) => {{
                let mixed: Words<L> = vector_from_fn(|l| mix!($step, $b[l], $c[l], $d[l]));
                let m = &m[const { word($step) }];
                let sum: Words<L> = vector_from_fn(|l| {
                    $a[l]
                        .wrapping_add(mixed[l])
                        .wrapping_add(m[l])
                        .wrapping_add(table[$step])
                });
                $a = vector_from_fn(|l| {
                    sum[l]
                        .rotate_left(const { rotation($step) })
                        .wrapping_add($b[l])
                });
            }};
        }
        all_steps!(step a b c d);
        for (state, now) in states.iter_mut().zip([a, b, c, d]) {
            *state = vector_from_fn(|l| state[l].wrapping_add(now[l]));
        }
    }
}

/// Compresses whole blocks of a single message. This does not reuse the SIMD code, because in unoptimized
/// test builds its loops cost many times more than the steps themselves.
pub(super) fn compress_scalar(state: &mut [u32; 4], bytes: &[u8]) {
    let table = black_box(&T);
    for block in bytes.as_chunks::<BLOCK_BYTES>().0 {
        let words = block.as_chunks::<4>().0;
        let [mut a, mut b, mut c, mut d] = *state;
        macro_rules! step {
            ($a:ident $b:ident $c:ident $d:ident $step:expr) => {
                $a = $a
                    .wrapping_add(mix!($step, $b, $c, $d))
                    .wrapping_add(u32::from_le_bytes(words[const { word($step) }]))
                    .wrapping_add(table[$step])
                    .rotate_left(const { rotation($step) })
                    .wrapping_add($b)
            };
        }
        all_steps!(step a b c d);
        for (word, now) in state.iter_mut().zip([a, b, c, d]) {
            *word = word.wrapping_add(now);
        }
    }
}

/// Compresses as many whole blocks of each message as the shortest one contains.
#[multiversion::multiversion(targets("x86_64+avx512f+avx512bw+avx512vl", "x86_64+avx2"))]
pub(super) fn compress_simd<const L: usize>(states: &mut [[u32; L]; 4], messages: &[&[u8]; L]) {
    compress::<L>(states, messages);
}
