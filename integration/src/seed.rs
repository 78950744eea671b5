//! Random seeds for tests. Each seed is printed so that a failure can be reproduced.

use rand::SeedableRng as _;
use rand::rngs::StdRng;

/// The environment variable that sets the seed of every test.
pub const SEED_VARIABLE: &str = "ULLAGE_TEST_SEED";

/// Returns and prints the seed of a test: `ULLAGE_TEST_SEED` if it is set, or else a random value. The test
/// harness shows the output when the test fails.
///
/// # Panics
/// If the variable is set but is not a number.
#[must_use]
pub fn announce(test: &str) -> u64 {
    let seed = match std::env::var(SEED_VARIABLE) {
        Ok(text) => text
            .parse()
            .unwrap_or_else(|_| panic!("{SEED_VARIABLE}={text} is not a number")),
        Err(_) => rand::random::<u32>().into(),
    };
    println!("{test}: {SEED_VARIABLE}={seed}");
    seed
}

/// Returns a separate generator for one part of a test, so that the parts do not affect each other's random
/// sequences.
#[must_use]
pub fn generator(seed: u64, part: u64) -> StdRng {
    StdRng::seed_from_u64(seed ^ part.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// Reads a number from an environment variable, or returns `default`. Tests use this to make their size
/// configurable.
///
/// # Panics
/// If the variable is set but is not a number.
#[must_use]
pub fn number_from_env(variable: &str, default: u64) -> u64 {
    match std::env::var(variable) {
        Ok(text) => text
            .parse()
            .unwrap_or_else(|_| panic!("{variable}={text} is not a number")),
        Err(_) => default,
    }
}

/// Selects the size of a test: `all` if `ULLAGE_TEST_ALL=1`, and otherwise `ci`, which must still have one case of
/// each kind.
#[must_use]
pub fn ci_or_all<T>(ci: T, all: T) -> T {
    if number_from_env("ULLAGE_TEST_ALL", 0) == 0 {
        ci
    } else {
        all
    }
}
