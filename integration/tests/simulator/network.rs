//! Implements the services' network on turmoil: TCP and UDP between simulated hosts, which are addressed by
//! name.
//!
//! turmoil does not retransmit. A TCP connection that has lost a segment stalls forever, as it would behind a
//! black hole, until the application closes it.

use crate::plan::Connectivity;
use crate::slow_link::Shaper;
use futures::FutureExt;
use futures::future::BoxFuture;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;
use turmoil::net::{TcpListener, TcpStream, UdpSocket};
use ullage_transport::network::{BoxStream, DATAGRAM_TTL, Datagrams, Listener, Network, ReceivedDatagram};

/// How long a connection attempt hangs before it times out, unless the caller cancels it first.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// The network of the simulated host that uses it.
#[derive(Clone, Debug, Default)]
pub struct SimulatedNetwork {
    shaper: Option<Shaper>,
}

impl SimulatedNetwork {
    /// Creates a vendor's network. Must be called on the vendor's host.
    pub fn for_vendor(connectivity: Connectivity) -> Self {
        Self {
            shaper: connectivity.slow.map(Shaper::new),
        }
    }

    fn wrap(&self, stream: TcpStream) -> BoxStream {
        match &self.shaper {
            Some(shaper) => shaper.shape(Box::new(stream)),
            None => Box::new(stream),
        }
    }
}

/// Splits `host:port`. Any other form of address is an error.
fn split(address: &str) -> io::Result<(&str, u16)> {
    let parts = address.rsplit_once(':');
    let parsed = parts.and_then(|(host, port)| Some((host, port.parse().ok()?)));
    parsed.ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{address} is not of the form host:port"),
        )
    })
}

/// Returns the wildcard address with the port of `address`. Services always listen on all addresses of their
/// host, because turmoil supports nothing else.
fn wildcard_address(address: &str) -> io::Result<SocketAddr> {
    let (_, port) = split(address)?;
    Ok(SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port))
}

impl Network for SimulatedNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        async move {
            match TcpStream::connect(split(address)?).await {
                Ok(stream) => Ok(self.wrap(stream)),
                // turmoil always refuses the connection, whereas a broken link or a dead machine would not
                // respond at all. Simulate both cases.
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused && rand::random() => {
                    tokio::time::sleep(CONNECT_TIMEOUT).await;
                    Err(io::ErrorKind::TimedOut.into())
                }
                Err(error) => Err(error),
            }
        }
        .boxed()
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        async move {
            let listener = TcpListener::bind(wildcard_address(address)?).await?;
            Ok(Box::new(SimulatedListener(listener, self.clone())) as Box<dyn Listener>)
        }
        .boxed()
    }

    fn datagrams<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Datagrams>>> {
        async move {
            let socket = UdpSocket::bind(wildcard_address(address)?).await?;
            Ok(Box::new(SimulatedDatagrams(socket)) as Box<dyn Datagrams>)
        }
        .boxed()
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<SocketAddr>> {
        async move {
            let (host, port) = split(address)?;
            Ok(SocketAddr::new(turmoil::lookup(host), port))
        }
        .boxed()
    }
}

struct SimulatedListener(TcpListener, SimulatedNetwork);

impl std::fmt::Debug for SimulatedListener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SimulatedListener")
            .field(&self.0.local_addr())
            .finish()
    }
}

impl Listener for SimulatedListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>> {
        async move {
            let (stream, from) = self.0.accept().await?;
            Ok((self.1.wrap(stream), from))
        }
        .boxed()
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

#[derive(Debug)]
struct SimulatedDatagrams(UdpSocket);

impl Datagrams for SimulatedDatagrams {
    fn send<'a>(&'a self, bytes: &'a [u8], to: SocketAddr) -> BoxFuture<'a, io::Result<()>> {
        self.0.send_to(bytes, to).map(|sent| sent.map(drop)).boxed()
    }

    fn receive<'a>(&'a self, into: &'a mut [u8]) -> BoxFuture<'a, io::Result<ReceivedDatagram>> {
        async move {
            let (bytes, from) = self.0.recv_from(into).await?;
            Ok(ReceivedDatagram {
                bytes,
                from,
                // All hosts are directly connected, so the TTL is never decremented.
                ttl: Some(DATAGRAM_TTL),
            })
        }
        .boxed()
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}
