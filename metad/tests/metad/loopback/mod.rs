//! Addresses for nodes that must restart at the same address.

use std::net::TcpListener;
use std::sync::Mutex;

/// The port of the listener that marks a subnet as in use.
const GUARD_PORT: u16 = 9309;
const RESERVATION_ATTEMPTS: usize = 100;

/// Returns unused addresses from a part of the loopback network that this process has reserved. A free port
/// on 127.0.0.1 would not work, because any outgoing connection could take it while its node is stopped.
pub fn addresses(count: usize) -> Vec<String> {
    static UNUSED: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let mut unused = UNUSED.lock().unwrap();
    while unused.len() < count {
        let subnet = reserve_subnet();
        unused.extend((2..=250).map(|host| format!("{subnet}.{host}:9310")));
    }
    unused.drain(..count).collect()
}

/// Returns the first three bytes of a subnet that stays reserved until the process exits.
/// The tests in `integration` use subnets outside 127.220 to 127.239.
fn reserve_subnet() -> String {
    let reserved = (0..RESERVATION_ATTEMPTS).find_map(|_| {
        let subnet = format!("127.{}.{}", rand::random_range(220..240), rand::random::<u8>());
        let guard = TcpListener::bind(format!("{subnet}.1:{GUARD_PORT}")).ok()?;
        std::mem::forget(guard);
        Some(subnet)
    });
    reserved.expect("no loopback subnet is free")
}
