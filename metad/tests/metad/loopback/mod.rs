//! Addresses for nodes that must restart at the same address.

use std::sync::atomic::{AtomicU32, Ordering};

/// Returns unused addresses from a part of the loopback network that is specific to this process. A free port
/// on 127.0.0.1 would not work, because any outgoing connection could take it while its node is stopped.
pub fn addresses(count: usize) -> Vec<String> {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    let process = std::process::id();
    let next_address = |_| {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let [_, _, high, low] = (process % 16_384 * 4 + number / 250).to_be_bytes();
        format!("127.{}.{}.{}:9310", 64 + high % 128, low, 1 + number % 250)
    };
    (0..count).map(next_address).collect()
}
