//! Simulates the clocks that libraries read through `std::time`. h2 forgets a stream one second after its
//! reset, and then responds to late frames differently. hyper's `date` header changes every second, and a
//! changed header takes more bytes. With the machine's clocks a seed would therefore not replay, so the
//! function below overrides `clock_gettime` in this test binary.

use rustix::fs::Timespec;
use std::cell::Cell;
use std::ffi::{c_char, c_int, c_void};
use std::sync::OnceLock;
use std::time::Duration;

/// The wall-clock time at which every run starts, relative to the Unix epoch.
pub const EPOCH: Duration = Duration::from_secs(1_700_000_000);

/// From `<time.h>` on Linux.
const CLOCK_REALTIME: c_int = 0;
const CLOCK_MONOTONIC: c_int = 1;
/// From `<dlfcn.h>`: selects the next library that defines the symbol.
const RTLD_NEXT: *mut c_void = std::ptr::without_provenance_mut(usize::MAX);

type ClockGettime = unsafe extern "C" fn(c_int, *mut Timespec) -> c_int;

thread_local! {
    static NOW: Cell<Option<Timespec>> = const { Cell::new(None) };
}

/// Sets this thread's clocks to `now`, counted from the start of the run.
pub fn set(now: Duration) {
    NOW.set(Some(now.try_into().expect("a run lasts less than a day")));
}

/// Overrides the C library's function of the same name.
///
/// # Safety
/// As for the C library's function, `time` must be valid for writes.
#[allow(unsafe_code)]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn clock_gettime(clock: c_int, time: *mut Timespec) -> c_int {
    unsafe extern "C" {
        fn dlsym(library: *mut c_void, name: *const c_char) -> Option<ClockGettime>;
    }
    static REAL: OnceLock<ClockGettime> = OnceLock::new();
    if let (CLOCK_MONOTONIC | CLOCK_REALTIME, Some(mut now)) = (clock, NOW.get()) {
        if clock == CLOCK_REALTIME {
            now.tv_sec += EPOCH.as_secs().cast_signed();
        }
        // SAFETY: the caller passes a `struct timespec`, which has this layout on 64-bit Linux.
        unsafe { time.write(now) };
        return 0;
    }
    // SAFETY: the name is NUL-terminated and refers to a function of this type.
    let real = REAL.get_or_init(|| {
        unsafe { dlsym(RTLD_NEXT, c"clock_gettime".as_ptr()) }.expect("the C library defines clock_gettime")
    });
    // SAFETY: the caller's arguments are forwarded under the same contract.
    unsafe { real(clock, time) }
}

#[test]
fn both_clocks_follow_the_simulation() {
    let simulated_thread = std::thread::spawn(|| {
        set(Duration::ZERO);
        let start = std::time::Instant::now();
        set(Duration::from_millis(1005));
        (start.elapsed(), std::time::UNIX_EPOCH.elapsed().unwrap())
    });
    let elapsed = Duration::from_millis(1005);
    assert_eq!(simulated_thread.join().unwrap(), (elapsed, EPOCH + elapsed));
}
