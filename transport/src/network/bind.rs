//! Binds listening sockets. `[::]` means all of the machine's IPv4 and IPv6 addresses, even if it supports
//! only one of the two families.

use nix::errno::Errno;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrIn6, setsockopt, sockopt};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::os::fd::AsRawFd as _;
use tokio::net::{TcpListener, TcpSocket, UdpSocket};

/// The listen backlog: as large as the kernel allows.
const BACKLOG: u32 = i32::MAX.unsigned_abs();

/// Binds a TCP listener to `address`. Must be called within a tokio runtime.
pub fn tcp(address: SocketAddr) -> io::Result<TcpListener> {
    bind_dual_stack(address, |address, dual_stack| {
        let socket = if address.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        socket.set_reuseaddr(true)?;
        if dual_stack {
            setsockopt(&socket, sockopt::Ipv6V6Only, &false)?;
        }
        socket.bind(address)?;
        socket.listen(BACKLOG)
    })
}

/// Binds a UDP socket to `address`. Must be called within a tokio runtime.
pub fn udp(address: SocketAddr) -> io::Result<UdpSocket> {
    bind_dual_stack(address, |address, dual_stack| {
        let socket = if dual_stack {
            let flags = SockFlag::SOCK_CLOEXEC;
            let socket = socket::socket(AddressFamily::Inet6, SockType::Datagram, flags, None)?;
            setsockopt(&socket, sockopt::Ipv6V6Only, &false)?;
            let wildcard = SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, address.port(), 0, 0);
            socket::bind(socket.as_raw_fd(), &SockaddrIn6::from(wildcard))?;
            socket.into()
        } else {
            std::net::UdpSocket::bind(address)?
        };
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket)
    })
}

/// Binds to `address`. For `[::]`, binds a dual-stack socket, or an IPv4 socket if IPv6 is unavailable.
fn bind_dual_stack<T>(
    address: SocketAddr,
    bind: impl Fn(SocketAddr, bool) -> io::Result<T>,
) -> io::Result<T> {
    if address.ip() != Ipv6Addr::UNSPECIFIED {
        return bind(address, false);
    }
    match bind(address, true) {
        Err(error) if lacks_ipv6(&error) => bind((Ipv4Addr::UNSPECIFIED, address.port()).into(), false),
        bound => bound,
    }
}

fn lacks_ipv6(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw);
    matches!(errno, Some(Errno::EAFNOSUPPORT | Errno::EADDRNOTAVAIL))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::{bind_dual_stack, tcp, udp};
    use nix::errno::Errno;
    use std::io;
    use std::net::SocketAddr;
    use tokio::net::{TcpStream, UdpSocket};

    const WILDCARD: &str = "[::]:0";

    /// Returns the loopback addresses at which `port` must be reachable.
    fn loopback_addresses(port: u16) -> Vec<SocketAddr> {
        let both = ["127.0.0.1", "::1"].map(|address| SocketAddr::new(address.parse().unwrap(), port));
        let is_available = |address: &SocketAddr| std::net::UdpSocket::bind((address.ip(), 0)).is_ok();
        both.into_iter().filter(is_available).collect()
    }

    #[tokio::test]
    async fn wildcard_address_listens_on_every_available_family() {
        let listener = tcp(WILDCARD.parse().unwrap()).unwrap();
        let datagrams = udp(WILDCARD.parse().unwrap()).unwrap();
        for address in loopback_addresses(listener.local_addr().unwrap().port()) {
            let (near, far) = tokio::join!(TcpStream::connect(address), listener.accept());
            assert_eq!(near.unwrap().local_addr().unwrap().port(), far.unwrap().1.port());
        }
        for address in loopback_addresses(datagrams.local_addr().unwrap().port()) {
            let near = UdpSocket::bind((address.ip(), 0)).await.unwrap();
            near.send_to(b"here", address).await.unwrap();
            let (bytes, from) = datagrams.recv_from(&mut [0; 8]).await.unwrap();
            assert_eq!((bytes, from.port()), (4, near.local_addr().unwrap().port()));
        }
    }

    #[test]
    fn falls_back_to_ipv4_only_when_ipv6_is_unavailable() {
        let bound_at = |address: &str, errno: Errno| {
            let address: SocketAddr = address.parse().unwrap();
            bind_dual_stack(address, |address, _| match address {
                SocketAddr::V6(_) => Err(io::Error::from(errno)),
                SocketAddr::V4(_) => Ok(address.to_string()),
            })
        };
        assert_eq!(
            bound_at("[::]:9000", Errno::EAFNOSUPPORT).unwrap(),
            "0.0.0.0:9000"
        );
        assert_eq!(
            bound_at("[::]:9000", Errno::EADDRNOTAVAIL).unwrap(),
            "0.0.0.0:9000"
        );
        assert!(bound_at("[::]:9000", Errno::EADDRINUSE).is_err());
        assert!(bound_at("[::1]:9000", Errno::EAFNOSUPPORT).is_err());
    }
}
