//! Connects to a host name with several addresses. One of them may drop packets, such as a stale DNS record or an IPv6 address
//! behind a firewall, so the next attempt starts while the earlier ones are still pending.

use futures::stream::{FuturesUnordered, StreamExt as _};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

/// The head start of each address over the next one.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Returns the first connection that succeeds, or else the last error. Returns `None` without `candidates`.
pub(super) async fn first_reachable(
    candidates: Vec<SocketAddr>,
) -> Option<io::Result<(TcpStream, SocketAddr)>> {
    let mut untried = candidates.into_iter().peekable();
    let mut attempts = FuturesUnordered::new();
    loop {
        if let Some(at) = untried.next() {
            attempts.push(async move { TcpStream::connect(at).await.map(|stream| (stream, at)) });
        }
        if untried.peek().is_none() {
            let result = attempts.next().await?;
            if result.is_ok() || attempts.is_empty() {
                return Some(result);
            }
        } else if let Ok(Some(Ok(connected))) = tokio::time::timeout(ATTEMPT_DELAY, attempts.next()).await {
            return Some(Ok(connected));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, TcpStream, first_reachable, io};
    use tokio::net::TcpSocket;

    #[tokio::test]
    async fn skips_addresses_that_refuse_or_drop_connections() -> io::Result<()> {
        let bound = || {
            let socket = TcpSocket::new_v4()?;
            socket.bind(([127, 0, 0, 1], 0).into()).map(|()| socket)
        };
        let refusing = bound()?;
        let working = bound()?.listen(8)?;
        // A listener with a full backlog drops further connection requests.
        let dropping = bound()?.listen(0)?;
        let _queued = TcpStream::connect(dropping.local_addr()?).await?;

        let all = vec![
            refusing.local_addr()?,
            dropping.local_addr()?,
            working.local_addr()?,
        ];
        let connected = tokio::time::timeout(Duration::from_secs(30), first_reachable(all)).await?;
        assert_eq!(
            connected.transpose()?.map(|(_, at)| at),
            Some(working.local_addr()?)
        );
        let refused = first_reachable(vec![refusing.local_addr()?; 2]).await;
        assert!(matches!(refused, Some(Err(_))));
        Ok(())
    }
}
