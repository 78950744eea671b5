//! An in-memory network with one server behind a link that has a rate, a delay and a queue. It runs with
//! paused time.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep, sleep_until};
use ullage_transport::network::{BoxStream, Datagrams, Listener, Network};

/// The properties of a link, which are the same in both directions.
#[derive(Clone, Copy, Debug)]
pub struct LinkShape {
    pub bytes_per_s: u32,
    pub round_trip: Duration,
    /// The limit on unacknowledged bytes per connection. Data beyond the bandwidth-delay product waits in the
    /// link's queue.
    pub window: usize,
    /// The packet size in bytes, which is also the size of a socket's buffer for unsent data.
    pub packet: usize,
}

#[derive(Debug)]
pub struct SimulatedLink {
    shape: LinkShape,
    /// For each direction, when the queue will be empty.
    free_at: [Mutex<Instant>; 2],
    accepted: mpsc::UnboundedSender<DuplexStream>,
    pub connects: AtomicUsize,
    pub delivered: AtomicUsize,
    /// If set, nothing is delivered.
    pub frozen: AtomicBool,
}

#[derive(Debug)]
pub struct LinkNetwork(pub Arc<SimulatedLink>);

#[derive(Debug)]
pub struct LinkListener(mpsc::UnboundedReceiver<DuplexStream>);

impl SimulatedLink {
    pub fn new(shape: LinkShape) -> (Arc<Self>, LinkListener) {
        let (accepted, listener) = mpsc::unbounded_channel();
        let link = Self {
            shape,
            free_at: [Mutex::new(Instant::now()), Mutex::new(Instant::now())],
            accepted,
            connects: AtomicUsize::new(0),
            delivered: AtomicUsize::new(0),
            frozen: AtomicBool::new(false),
        };
        (Arc::new(link), LinkListener(listener))
    }

    /// Queues `bytes` and returns their arrival time.
    fn transmit(&self, direction: usize, bytes: u32) -> Instant {
        let mut free_at = self.free_at[direction].lock();
        *free_at = Instant::now().max(*free_at) + Duration::from_secs(1) * bytes / self.shape.bytes_per_s;
        *free_at + self.shape.round_trip / 2
    }

    async fn carry(
        self: Arc<Self>,
        direction: usize,
        mut from: ReadHalf<DuplexStream>,
        mut to: WriteHalf<DuplexStream>,
    ) {
        let window = Arc::new(Semaphore::new(self.shape.window));
        let (queue, mut queued) = mpsc::unbounded_channel();
        let send = async {
            let (queue, mut packet) = (queue, vec![0; self.shape.packet]);
            while let Ok(length @ 1..) = from.read(&mut packet).await {
                let bytes = u32::try_from(length).unwrap();
                let unacknowledged = window.clone().acquire_many_owned(bytes).await.unwrap();
                let arrives = self.transmit(direction, bytes);
                if queue
                    .send((arrives, packet[..length].to_vec(), unacknowledged))
                    .is_err()
                {
                    return;
                }
            }
        };
        let deliver = async {
            while let Some((arrives, packet, unacknowledged)) = queued.recv().await {
                sleep_until(arrives).await;
                if self.frozen.load(SeqCst) {
                    std::future::pending::<()>().await;
                }
                self.delivered.fetch_add(packet.len(), SeqCst);
                // The other end may have closed the connection.
                let _ = to.write_all(&packet).await;
                let acknowledged = sleep(self.shape.round_trip / 2);
                tokio::spawn(async move {
                    acknowledged.await;
                    drop(unacknowledged);
                });
            }
            let _ = to.shutdown().await;
        };
        tokio::join!(send, deliver);
    }
}

fn unsupported<'a, T: Send + 'a>() -> BoxFuture<'a, io::Result<T>> {
    Box::pin(std::future::ready(Err(io::ErrorKind::Unsupported.into())))
}

impl Network for LinkNetwork {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async move {
            let link = &self.0;
            sleep_until(link.transmit(0, 60)).await;
            sleep_until(link.transmit(1, 60)).await;
            link.connects.fetch_add(1, SeqCst);
            let ((client, near), (far, server)) = (duplex(link.shape.packet), duplex(link.shape.packet));
            let (near, far) = (split(near), split(far));
            tokio::spawn(link.clone().carry(0, near.0, far.1));
            tokio::spawn(link.clone().carry(1, far.0, near.1));
            link.accepted.send(server).unwrap();
            Ok(Box::new(client) as BoxStream)
        })
    }

    fn listen<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        unsupported()
    }

    fn datagrams<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Datagrams>>> {
        unsupported()
    }

    fn resolve<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<SocketAddr>> {
        unsupported()
    }
}

impl Listener for LinkListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>> {
        Box::pin(async move {
            match self.0.recv().await {
                Some(stream) => Ok((Box::new(stream) as BoxStream, self.local_address()?)),
                None => std::future::pending().await,
            }
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        Ok(SocketAddr::from(([127, 0, 0, 1], 1)))
    }
}
