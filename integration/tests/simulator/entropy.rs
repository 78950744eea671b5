//! Seeds the randomness that libraries obtain implicitly from the operating system: the order of hash maps,
//! the branch that `select!` polls first, and `rand`'s generators. All of it comes from `getrandom`, which
//! this test binary overrides with the function below. AWS-LC has its own entropy sources, which are replaced
//! too: the length of a certificate depends on its key, and on a slow link a few bytes change the order of
//! events.
//!
//! tokio also uses a process-wide counter when it seeds a runtime, so a seed is exactly reproducible only in
//! its own process. See [`super::process`].

use std::cell::Cell;
use std::ffi::{c_int, c_void};

thread_local! {
    static STREAM: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Derives all further random bytes of this thread from `seed`.
pub fn seed_this_thread(seed: u64) {
    STREAM.set(Some(seed));
}

/// `struct entropy_source_methods` of AWS-LC's `crypto/fipsmodule/rand/entropy/internal.h`.
#[repr(C)]
struct AwsLcEntropySource {
    initialize: extern "C" fn(*mut c_void) -> c_int,
    zeroize_thread: extern "C" fn(*mut c_void),
    free_thread: extern "C" fn(*mut c_void),
    get_seed: extern "C" fn(*const c_void, &mut [u8; 48]) -> c_int,
    get_extra_entropy: Option<extern "C" fn()>,
    get_prediction_resistance: Option<extern "C" fn()>,
    id: c_int,
}

/// Makes AWS-LC seed its generators from [`getrandom`]. Must be called before the process first uses AWS-LC.
#[allow(unsafe_code)]
pub fn seed_aws_lc() {
    unsafe extern "C" {
        // If this does not link after an update of aws-lc-sys, change the version, and compare the struct with the header.
        #[link_name = "aws_lc_0_48_0_override_entropy_source_method_FOR_TESTING"]
        fn override_entropy_source(source: &'static AwsLcEntropySource);
    }
    extern "C" fn succeed(_: *mut c_void) -> c_int {
        1
    }
    extern "C" fn do_nothing(_: *mut c_void) {}
    extern "C" fn get_seed(_: *const c_void, seed: &mut [u8; 48]) -> c_int {
        c_int::from(fill(seed, 0) == 48)
    }
    static SOURCE: AwsLcEntropySource = AwsLcEntropySource {
        initialize: succeed,
        zeroize_thread: do_nothing,
        free_thread: do_nothing,
        get_seed,
        get_extra_entropy: None,
        get_prediction_resistance: None,
        id: 0,
    };
    // SAFETY: the struct has the layout that AWS-LC expects, and is never dropped.
    unsafe { override_entropy_source(&SOURCE) }
}

/// SplitMix64.
pub fn mix(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

fn fill(bytes: &mut [u8], flags: u32) -> isize {
    let seeded = STREAM.try_with(|stream| {
        let Some(mut state) = stream.get() else {
            return false;
        };
        for part in bytes.chunks_mut(8) {
            let random_bytes = mix(&mut state).to_le_bytes();
            part.copy_from_slice(&random_bytes[..part.len()]);
        }
        stream.set(Some(state));
        true
    });
    if seeded.unwrap_or(false) {
        return isize::try_from(bytes.len()).unwrap_or(isize::MAX);
    }
    let flags = rustix::rand::GetRandomFlags::from_bits_retain(flags);
    match rustix::rand::getrandom(bytes, flags) {
        Ok(filled) => isize::try_from(filled).unwrap_or(isize::MAX),
        Err(_) => -1,
    }
}

/// Overrides the C library's function of the same name.
///
/// # Safety
/// As for the C library's function, `buffer` must point to `length` writable bytes.
#[allow(unsafe_code)]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, flags: u32) -> isize {
    if length == 0 {
        return 0;
    }
    // SAFETY: the contract of getrandom(2) guarantees `length` writable bytes at `buffer`.
    let bytes = unsafe {
        std::ptr::write_bytes(buffer, 0, length);
        std::slice::from_raw_parts_mut(buffer, length)
    };
    fill(bytes, flags)
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;
    use std::thread;

    fn order(seed: u64) -> Vec<u32> {
        let seeded_thread = thread::spawn(move || {
            super::seed_this_thread(seed);
            let map: HashMap<u32, ()> = (0..100).map(|number| (number, ())).collect();
            let random_number: u32 = rand::random();
            map.into_keys().chain([random_number]).collect()
        });
        seeded_thread.join().unwrap()
    }

    #[test]
    fn seed_determines_hash_order_and_random_numbers() {
        assert_eq!(order(1), order(1));
        assert_ne!(order(1), order(2));
    }
}
