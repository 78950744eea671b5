//! A proxy between a client and the S3 API that forwards everything up to a chosen step, and then hangs.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::{JoinHandle, JoinSet};

/// The requests of a checkout. None of them has a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Reads the object's metadata.
    Head,
    /// Downloads the object.
    Fetch,
    /// Releases the object.
    Release,
    /// Requests the deletion receipts, or checks whether there are any.
    Receipts,
}

impl Step {
    fn of(head: &str) -> Self {
        let line = head.lines().next().unwrap_or_default();
        match (line.split(' ').next(), line.contains("ullage-release")) {
            (Some("GET"), false) => Self::Fetch,
            (Some("GET"), true) => Self::Receipts,
            (Some("POST"), _) => Self::Release,
            _ => Self::Head,
        }
    }
}

/// The point at which the proxy hangs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Halt {
    /// Does not forward the nth request of this kind, counting from 1.
    Before(Step, usize),
    /// Forwards a request of this kind, but at most this many bytes of its response.
    Within(Step, u64),
    Never,
}

#[derive(Default)]
struct ProxyState {
    /// Each request with the value of its `Range` header.
    requests: Mutex<Vec<(Step, String)>>,
    halted: Notify,
}

/// A proxy in front of a gateway's S3 API.
pub(super) struct HaltingProxy {
    pub(super) address: SocketAddr,
    state: Arc<ProxyState>,
    task: JoinHandle<()>,
}

impl Drop for HaltingProxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl HaltingProxy {
    pub(super) async fn start(gateway: SocketAddr, halt: Halt) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((gateway.ip(), 0)).await?;
        let (address, state) = (listener.local_addr()?, Arc::new(ProxyState::default()));
        let all = Arc::clone(&state);
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                // If either side closes its connection, the other is closed too.
                connections.spawn(relay(client, gateway, halt, Arc::clone(&all)));
            }
        });
        Ok(Self { address, state, task })
    }

    /// Waits until the proxy has reached its halt point.
    pub(super) async fn wait_until_halted(&self) {
        self.state.halted.notified().await;
    }

    /// Returns the requests received so far, each with the value of its `Range` header.
    pub(super) fn requests(&self) -> Vec<(Step, String)> {
        self.state.requests.lock().clone()
    }
}

async fn relay(
    client: TcpStream,
    gateway: SocketAddr,
    halt: Halt,
    state: Arc<ProxyState>,
) -> std::io::Result<()> {
    let (mut from_gateway, mut to_gateway) = TcpStream::connect(gateway).await?.into_split();
    let (mut from_client, mut to_client) = client.into_split();
    // The step whose response is being forwarded, and the number of bytes received for it so far.
    let current = Mutex::new((Step::Head, 0));
    let requests = async {
        let mut heads = Vec::new();
        while from_client.read_buf(&mut heads).await? > 0 {
            while let Some(end) = heads.windows(4).position(|four| four == b"\r\n\r\n") {
                let head: Vec<u8> = heads.drain(..end + 4).collect();
                let step = state.record(&String::from_utf8_lossy(&head));
                if matches!(halt, Halt::Before(halt_step, number) if step == (halt_step, number)) {
                    state.hang().await;
                }
                *current.lock() = (step.0, 0);
                to_gateway.write_all(&head).await?;
            }
        }
        Ok(())
    };
    let responses = async {
        let mut bytes = vec![0; 64 << 10];
        loop {
            let read = from_gateway.read(&mut bytes).await?;
            if read == 0 {
                return Ok(());
            }
            let (step, all) = {
                let mut current = current.lock();
                current.1 += read as u64;
                *current
            };
            if matches!(halt, Halt::Within(halt_step, limit) if halt_step == step && all > limit) {
                state.hang().await;
            }
            to_client.write_all(&bytes[..read]).await?;
        }
    };
    tokio::select! {
        result = requests => result,
        result = responses => result,
    }
}

impl ProxyState {
    /// Records a request. Returns its step and how many requests of that step have been received, including
    /// this one.
    fn record(&self, head: &str) -> (Step, usize) {
        let step = Step::of(head);
        let range = head.lines().find_map(|line| line.strip_prefix("range: "));
        let mut requests = self.requests.lock();
        requests.push((step, range.unwrap_or_default().to_owned()));
        (
            step,
            requests.iter().filter(|(recorded, _)| *recorded == step).count(),
        )
    }

    async fn hang(&self) {
        self.halted.notify_one();
        std::future::pending::<()>().await;
    }
}
