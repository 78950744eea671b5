//! A TCP relay in front of the store that receives the backups.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::ensure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;

/// Every connection is cut after this many bytes of responses, so that long downloads must resume.
const RESPONSE_BYTES_MAX: u64 = 5 << 20;

#[derive(Default)]
pub struct Faults {
    pub is_down: AtomicBool,
    pub stalls_full_backups: AtomicBool,
    pub rejects_puts: AtomicBool,
    pub rejects_deletes: AtomicBool,
}

pub struct Relay {
    pub address: SocketAddr,
    pub faults: Arc<Faults>,
    _task: AbortOnDropHandle<()>,
}

impl Relay {
    pub async fn start(upstream: SocketAddr) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, faults) = (listener.local_addr()?, Arc::<Faults>::default());
        let shared = Arc::clone(&faults);
        let task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(relay(client, upstream, Arc::clone(&shared)));
            }
        });
        Ok(Self {
            address,
            faults,
            _task: AbortOnDropHandle::new(task),
        })
    }
}

async fn relay(client: TcpStream, upstream: SocketAddr, faults: Arc<Faults>) -> anyhow::Result<()> {
    let (mut requests, mut to_client) = client.into_split();
    let (responses, mut to_server) = TcpStream::connect(upstream).await?.into_split();
    let mut responses = responses.take(RESPONSE_BYTES_MAX);
    let is_set = |fault: &AtomicBool| fault.load(Ordering::SeqCst);
    let forward = async {
        let mut buffer = vec![0; 1 << 16];
        while let length @ 1.. = requests.read(&mut buffer).await? {
            let start = String::from_utf8_lossy(&buffer[..length.min(200)]);
            let is_rejected = (start.starts_with("DELETE ") && is_set(&faults.rejects_deletes))
                || (start.starts_with("PUT ") && is_set(&faults.rejects_puts));
            ensure!(!is_rejected && !is_set(&faults.is_down), "the connection was cut");
            while start.contains(".ullage-backup") && is_set(&faults.stalls_full_backups) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            to_server.write_all(&buffer[..length]).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = forward => result,
        result = tokio::io::copy(&mut responses, &mut to_client) => Ok(result.map(drop)?),
    }
}
