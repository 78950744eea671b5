//! An emulated Internet link between two network namespaces, with a rate in each direction, a delay, and a
//! bounded queue.
//!
//! Not every kernel has netem, so the link is a pair of TUN devices with threads in the test process that
//! carry IP packets between them. All traffic of the host shares the link, and the kernel's own TCP reacts to
//! its delay and packet loss.
//!
//! The devices accept TCP segmentation offload, so a fast link moves up to 64 KiB per system call. Such a
//! packet is charged for the headers of all the 1,500-byte packets that it represents. The threads exit when
//! the namespaces are deleted.

use std::ffi::{c_int, c_uint};
use std::fs::File;
use std::io::{ErrorKind, Read as _, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::ioctl::{IntegerSetter, Opcode, Updater, ioctl, opcode};

/// A packet that would wait longer than this for its turn is dropped, as in a home router without queue management.
pub const MAX_QUEUE_DELAY: Duration = Duration::from_millis(250);
/// Size of the `virtio_net_hdr` that precedes each packet and describes its offloads.
const OFFLOAD_HEADER_BYTES: usize = 10;
/// The largest IP packet, with its offload header.
const MAX_FRAME_BYTES: usize = OFFLOAD_HEADER_BYTES + (1 << 16);

/// The properties of a vendor's network link. Rates count IP packets, including their TCP/IP headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EmulatedLink {
    /// The vendor's downlink.
    pub to_vendor_bits_per_s: u64,
    /// The vendor's uplink.
    pub from_vendor_bits_per_s: u64,
    /// The round-trip time while the queues are empty.
    pub round_trip: Duration,
}

impl EmulatedLink {
    /// Creates a link with rates in Mbit/s and a round-trip time in milliseconds.
    #[must_use]
    pub const fn mbit(to_vendor: u64, from_vendor: u64, round_trip_ms: u64) -> Self {
        Self {
            to_vendor_bits_per_s: to_vendor * 1_000_000,
            from_vendor_bits_per_s: from_vendor * 1_000_000,
            round_trip: Duration::from_millis(round_trip_ms),
        }
    }
}

/// The bytes that a link has delivered, including TCP/IP headers and retransmissions, and the bytes that it
/// has dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkBytes {
    /// Delivered to the vendor.
    pub to_vendor: u64,
    /// Delivered from the vendor.
    pub from_vendor: u64,
    /// Dropped in either direction because the queue was full.
    pub dropped: u64,
}

/// The live counters behind [`LinkBytes`].
#[derive(Debug, Default)]
pub(super) struct Counters {
    to_vendor: Arc<AtomicU64>,
    from_vendor: Arc<AtomicU64>,
    dropped: Arc<AtomicU64>,
}

impl Counters {
    pub(super) fn read(&self) -> LinkBytes {
        LinkBytes {
            to_vendor: self.to_vendor.load(Ordering::Relaxed),
            from_vendor: self.from_vendor.load(Ordering::Relaxed),
            dropped: self.dropped.load(Ordering::Relaxed),
        }
    }
}

/// Creates a TUN device in the namespace of the test. It can then be moved to another namespace.
#[allow(unsafe_code)]
pub(super) fn open_tun(name: &str) -> anyhow::Result<File> {
    const TUNSETIFF: Opcode = opcode::write::<c_int>(b'T', 202);
    const TUNSETOFFLOAD: Opcode = opcode::write::<c_uint>(b'T', 208);
    /// `IFF_TUN | IFF_NO_PI | IFF_VNET_HDR`
    const FLAGS: u16 = 0x0001 | 0x1000 | 0x4000;
    /// `TUN_F_CSUM | TUN_F_TSO4`
    const OFFLOADS: usize = 0x01 | 0x02;
    const NAME_BYTES: usize = 16;

    ensure!(name.len() < NAME_BYTES, "the interface name {name} is too long");
    let opened = File::options().read(true).write(true).open("/dev/net/tun");
    let device = opened.context("open /dev/net/tun")?;
    // A `struct ifreq`: the name, followed by the flags.
    let mut request = [0_u8; 40];
    request[..name.len()].copy_from_slice(name.as_bytes());
    request[NAME_BYTES..NAME_BYTES + 2].copy_from_slice(&FLAGS.to_ne_bytes());
    // SAFETY: TUNSETIFF reads and writes one `struct ifreq`, which has at most 40 bytes. TUNSETOFFLOAD takes an integer.
    unsafe {
        ioctl(&device, Updater::<TUNSETIFF, _>::new(&mut request))
            .and_then(|()| ioctl(&device, IntegerSetter::<TUNSETOFFLOAD>::new_usize(OFFLOADS)))
    }
    .with_context(|| format!("create the TUN device {name}"))?;
    Ok(device)
}

/// Starts forwarding packets between the vendor's TUN device and the router's.
pub(super) fn connect(link: EmulatedLink, vendor: File, router: File) -> anyhow::Result<Counters> {
    let counters = Counters::default();
    let (vendor, router) = (Arc::new(vendor), Arc::new(router));
    for (from, to, bits_per_s, delivered) in [
        (&router, &vendor, link.to_vendor_bits_per_s, &counters.to_vendor),
        (
            &vendor,
            &router,
            link.from_vendor_bits_per_s,
            &counters.from_vendor,
        ),
    ] {
        ensure!(bits_per_s > 0, "the rate of a link must not be zero");
        let queue = Queue {
            bits_per_s,
            delay: link.round_trip / 2,
            idle_at: Instant::now(),
        };
        // The queue limits the channel's size: it admits only as much data as the link carries in
        // `MAX_QUEUE_DELAY` plus the delay.
        let (sender, packets) = mpsc::channel();
        let (from, dropped) = (Arc::clone(from), Arc::clone(&counters.dropped));
        spawn(move || receive(&from, queue, &sender, &dropped))?;
        let (to, delivered) = (Arc::clone(to), Arc::clone(delivered));
        spawn(move || deliver(&to, packets, &delivered))?;
    }
    Ok(counters)
}

fn spawn(work: impl FnOnce() + Send + 'static) -> anyhow::Result<()> {
    let thread = std::thread::Builder::new().name("link".to_owned()).spawn(|| {
        // On Linux this affects only the calling thread. Without the privilege, a busy machine merely adds jitter.
        let _ = rustix::process::setpriority_process(None, -10);
        work();
    });
    thread.map(drop).context("start a thread for an emulated link")
}

struct Packet {
    frame: Vec<u8>,
    wire_bytes: u64,
    arrives: Instant,
}

/// One direction of a link: first in, first out, with tail drop.
struct Queue {
    bits_per_s: u64,
    delay: Duration,
    /// The time at which transmission of the last admitted packet ends.
    idle_at: Instant,
}

impl Queue {
    /// Returns when a packet arrives at the other end, or `None` if the queue is full.
    fn admit(&mut self, now: Instant, wire_bytes: u64) -> Option<Instant> {
        let starts = self.idle_at.max(now);
        if starts - now > MAX_QUEUE_DELAY {
            return None;
        }
        self.idle_at = starts + Duration::from_nanos(wire_bytes * 8 * 1_000_000_000 / self.bits_per_s);
        Some(self.idle_at + self.delay)
    }
}

fn receive(mut device: &File, mut queue: Queue, packets: &mpsc::Sender<Packet>, dropped: &AtomicU64) {
    let mut buffer = vec![0; MAX_FRAME_BYTES];
    loop {
        let frame = match device.read(&mut buffer) {
            Ok(length) => &buffer[..length],
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            // The device was deleted with its namespace.
            Err(_) => return,
        };
        let wire_bytes = wire_bytes(frame);
        let Some(arrives) = queue.admit(Instant::now(), wire_bytes) else {
            dropped.fetch_add(wire_bytes, Ordering::Relaxed);
            continue;
        };
        let packet = Packet {
            frame: frame.to_vec(),
            wire_bytes,
            arrives,
        };
        if packets.send(packet).is_err() {
            return;
        }
    }
}

fn deliver(mut device: &File, packets: mpsc::Receiver<Packet>, delivered: &AtomicU64) {
    for packet in packets {
        std::thread::sleep(packet.arrives.saturating_duration_since(Instant::now()));
        // A device that is down or deleted loses the packet, as a real one does.
        if device.write(&packet.frame).is_ok() {
            delivered.fetch_add(packet.wire_bytes, Ordering::Relaxed);
        }
    }
}

/// Returns the bytes that a frame occupies on a link without offloads, where each TCP segment has its own
/// headers.
fn wire_bytes(frame: &[u8]) -> u64 {
    let Some((offload, packet)) = frame.split_first_chunk::<OFFLOAD_HEADER_BYTES>() else {
        return 0;
    };
    let segment_bytes = usize::from(u16::from_ne_bytes([offload[4], offload[5]]));
    if segment_bytes == 0 {
        return packet.len() as u64;
    }
    let ip_header = usize::from(packet[0] & 0x0f) * 4;
    let headers = ip_header + usize::from(packet[ip_header + 12] >> 4) * 4;
    let payload = packet.len() - headers;
    (payload + payload.div_ceil(segment_bytes) * headers) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_spaces_packets_by_its_rate_and_drops_them_when_full() {
        let (now, ms) = (Instant::now(), Duration::from_millis);
        let mut queue = Queue {
            bits_per_s: 80_000,
            delay: ms(30),
            idle_at: now,
        };
        let arrivals = [0, 0, 0, 0, 100, 1000].map(|at| queue.admit(now + ms(at), 1000));
        let expected = [Some(130), Some(230), Some(330), None, Some(430), Some(1130)];
        assert_eq!(arrivals, expected.map(|at| at.map(|at| now + ms(at))));
    }

    #[test]
    fn offloaded_packet_is_charged_for_the_headers_of_each_segment() {
        let mut frame = vec![0; OFFLOAD_HEADER_BYTES + 52 + 3 * 1448];
        frame[OFFLOAD_HEADER_BYTES] = 0x45;
        frame[OFFLOAD_HEADER_BYTES + 20 + 12] = 8 << 4;
        assert_eq!(wire_bytes(&frame), 52 + 3 * 1448);
        frame[4..6].copy_from_slice(&1448_u16.to_ne_bytes());
        assert_eq!(wire_bytes(&frame), 3 * 1500);
    }
}
