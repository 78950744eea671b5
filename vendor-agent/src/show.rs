//! Lists the local FAT for `ullage vendor-agent --show`. The listing comes from the running agent if there is
//! one, and otherwise directly from the data directory and the devices.
//!
//! A running agent listens on the socket `show` in its data directory, which only the directory's owner can
//! open (mode 0600). It sends each client all copies, one JSON object per line, and then closes the
//! connection.

use crate::agent::Agent;
use crate::config::Config;
use crate::error::AgentError;
use crate::metrics::Metrics;
use crate::storage::device::data_dir::{DataDir, private_socket};
use crate::storage::device::mounts::Mounts;
use crate::storage::listing::LocalCopy;
use crate::storage::local_fat::{IndexBackend, LocalFat};
use crate::storage::opening;
use crate::workers::Workers;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

/// The number of copies per page.
const PAGE_SIZE: usize = 512;
/// How long the client may take to receive one page.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay after a failed `accept`.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

fn socket(data: &Path) -> PathBuf {
    data.join("show")
}

/// Serves clients of the data directory's socket one at a time, until the future is dropped.
pub(crate) async fn serve_listing_socket(agent: Arc<Agent>) {
    let path = socket(&agent.config.data);
    let listener = match private_socket(&path).and_then(UnixListener::from_std) {
        Ok(listener) => listener,
        Err(error) => {
            // Only `--show` needs the socket, so a path that is too long for a socket must not stop the
            // agent.
            tracing::warn!(path = %path.display(), %error, "cannot create the listing socket; --show will not work while this agent is running");
            return;
        }
    };
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                if let Err(error) = send_listing(&agent, stream).await {
                    tracing::debug!(%error, "the local FAT listing was interrupted");
                }
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection on the listing socket");
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

async fn send_listing(agent: &Arc<Agent>, stream: UnixStream) -> io::Result<()> {
    let mut out = BufWriter::new(stream);
    let mut after = None;
    loop {
        let page = agent
            .list_copies(after, PAGE_SIZE)
            .await
            .map_err(io::Error::other)?;
        let Some(last) = page.last() else { break };
        after = Some(last.copy);
        timeout(WRITE_TIMEOUT, write(&mut out, &page)).await??;
    }
    out.shutdown().await
}

async fn write(out: &mut BufWriter<UnixStream>, page: &[LocalCopy]) -> io::Result<()> {
    for copy in page {
        let mut line = serde_json::to_vec(copy)?;
        line.push(b'\n');
        out.write_all(&line).await?;
    }
    out.flush().await
}

/// Passes every copy in the local FAT of the agent in `config` to `each`, ordered by copy id.
///
/// # Errors
/// Fails if the data directory does not exist, an agent has locked it and does not respond, or the index or
/// the devices cannot be read.
pub async fn show(config: Config, mut each: impl FnMut(LocalCopy)) -> Result<(), AgentError> {
    let opened = Workers::Threads.blocking(move || open(&config)).await?;
    let fat = match opened {
        Ok(fat) => Arc::new(fat),
        Err(AgentError::Locked(data)) => return query_running_agent(&data, each).await,
        Err(error) => return Err(error),
    };
    let mut after = None;
    loop {
        let from = Arc::clone(&fat);
        let page = Workers::Threads
            .blocking(move || from.0.list(after, PAGE_SIZE))
            .await??;
        let Some(last) = page.last() else { return Ok(()) };
        after = Some(last.copy);
        page.into_iter().map(LocalCopy::from).for_each(&mut each);
    }
}

/// Opens the local FAT of a stopped agent and replays its devices. The returned [`DataDir`] holds the lock.
fn open(config: &Config) -> Result<(LocalFat, DataDir), AgentError> {
    let mut data_dir = DataDir::open_existing(&config.data)?;
    let fat = LocalFat::open(&data_dir.index_path(), &IndexBackend::OnDisk, config.index_memory)?;
    let metrics = Metrics::register(&prometheus::Registry::new())?;
    // Skip devices that were never used. They are empty, and a listing must not create them.
    let known = data_dir.device_paths();
    let mut used = config.clone();
    used.device
        .retain(|device| known.iter().any(|(_, path)| *path == device.path));
    for start in opening::open_devices(&used, &mut data_dir, &Mounts::default())? {
        opening::replay(&fat, start, &metrics);
    }
    Ok((fat, data_dir))
}

async fn query_running_agent(data: &Path, mut each: impl FnMut(LocalCopy)) -> Result<(), AgentError> {
    let path = socket(data);
    let failed = |action| AgentError::file(action, path.clone());
    let stream = UnixStream::connect(&path)
        .await
        .map_err(failed("connect to the running agent at"))?;
    let mut lines = BufReader::new(stream).lines();
    while let Some(line) = lines
        .next_line()
        .await
        .map_err(failed("read from the running agent at"))?
    {
        let copy = serde_json::from_str(&line).map_err(io::Error::from);
        each(copy.map_err(failed("parse the response of the running agent at"))?);
    }
    Ok(())
}
