//! Determines a request's client from its connection and from the headers of trusted proxies. `X-Forwarded-*`
//! headers are ignored unless the connection comes from a trusted proxy.
//!
//! A proxy that is not trusted often has an address in the network that a policy allows. If a request shows that it was
//! forwarded, and no trusted proxy names its origin, policies therefore get no address at all. A client that fakes such a sign
//! can only lose access.

use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Request, Version, header};
use serde::{Deserialize, Deserializer, de};
use std::net::{IpAddr, SocketAddr};
use ullage_s3_policy::{Fact, Network};
use ullage_s3_protocol::{Endpoint, ProxyHost};

const FORWARDED_FOR: &str = "x-forwarded-for";
const FORWARDED_HOST: &str = "x-forwarded-host";
const FORWARDED_PROTO: &str = "x-forwarded-proto";
/// Besides those that begin with `x-forwarded`, the headers by which proxies, tunnels and CDNs show themselves.
const PROXY_HEADERS: [&str; 12] = [
    "cdn-loop",
    "cf-connecting-ip",
    "client-ip",
    "fastly-client-ip",
    "forwarded",
    "true-client-ip",
    "via",
    "x-client-ip",
    "x-cluster-client-ip",
    "x-envoy-external-address",
    "x-original-forwarded-for",
    "x-real-ip",
];

/// The client of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// An IPv4 address is never in IPv4-mapped IPv6 form.
    pub address: IpAddr,
    /// Whether `address` is that of a proxy whose client is unknown.
    pub(crate) is_proxy: bool,
    /// Whether the client uses TLS.
    pub is_secure: bool,
    /// The TLS version, if the client's TLS connection terminates at the gateway.
    pub(crate) tls_version: Option<&'static str>,
}

impl Peer {
    /// Returns the value of `aws:SourceIp`.
    pub(crate) fn source_ip(self) -> Fact<'static> {
        if self.is_proxy {
            Fact::Concealed
        } else {
            Fact::text(self.address.to_string())
        }
    }

    /// Returns the URL scheme that the client uses.
    pub(crate) fn scheme(self) -> &'static str {
        if self.is_secure { "https" } else { "http" }
    }
}

/// The addresses and networks of the proxies whose `X-Forwarded-*` headers are trusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustedProxies(Vec<Network>);

impl TrustedProxies {
    /// Parses addresses and networks (`10.0.0.7`, `10.0.0.0/8`, `2001:db8::/32`). Blank entries are ignored.
    ///
    /// # Errors
    /// Fails at the first invalid entry.
    pub fn parse<T: AsRef<str>>(texts: &[T]) -> Result<Self, String> {
        let texts = texts.iter().map(|text| text.as_ref().trim());
        let networks = texts.filter(|text| !text.is_empty()).map(|text| {
            let network = Network::parse(text);
            network.ok_or_else(|| format!("{text:?} is not an IP address or a network such as 10.0.0.0/8"))
        });
        networks.collect::<Result<_, _>>().map(Self)
    }

    fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(address))
    }

    /// Replaces the Host header with the `X-Forwarded-Host` of a trusted proxy.
    pub(crate) fn restore_host<B>(&self, request: &mut Request<B>, peer: Peer, domains: &Endpoint) {
        // A target in absolute form must keep matching the header.
        if self.contains(peer.address)
            && request.uri().authority().is_none()
            && let Some((original, replaced)) = forwarded_host(request.headers(), domains)
            && let Some(host) = request.headers_mut().get_mut(header::HOST)
        {
            *host = original;
            request.extensions_mut().insert(replaced);
        }
    }

    /// Returns the client of a request with `headers` on a connection from `peer`. Each proxy appends the
    /// address of its caller, so the list is read from right to left. The first address that is not a trusted
    /// proxy is the client, or an untrusted proxy if the list continues.
    pub(crate) fn client(&self, headers: &HeaderMap, version: Version, peer: Peer) -> Peer {
        if !self.contains(peer.address) {
            let is_proxy = is_forwarded(headers, version);
            return Peer { is_proxy, ..peer };
        }
        let (mut address, mut hops) = (peer.address, 0);
        let callers = header_list(headers, FORWARDED_FOR);
        for text in callers.iter().rev() {
            // Some proxies write `unknown`. That proxy is then the last known hop.
            let Some(before) = parse_address(text) else { break };
            (address, hops) = (before, hops + 1);
            if !self.contains(address) {
                break;
            }
        }
        // Some proxies append a scheme for each address, and others pass a single scheme through.
        let schemes = header_list(headers, FORWARDED_PROTO);
        let of_client = schemes.len().saturating_sub(usize::max(hops, 1));
        let scheme = schemes.get(of_client);
        Peer {
            address,
            is_proxy: hops == 0 || hops < callers.len(),
            is_secure: scheme.map_or(peer.is_secure, |scheme| scheme.eq_ignore_ascii_case("https")),
            tls_version: peer.tls_version.filter(|_| hops == 0 && scheme.is_none()),
        }
    }
}

impl<'de> Deserialize<'de> for TrustedProxies {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let texts = Vec::<String>::deserialize(deserializer)?;
        Self::parse(&texts).map_err(de::Error::custom)
    }
}

/// Returns whether a proxy has handled the request. A bare `proxy_pass` of nginx adds no header, but uses HTTP/1.0, unlike any
/// S3 client or browser.
fn is_forwarded(headers: &HeaderMap, version: Version) -> bool {
    let is_of_proxy = |name: &str| name.starts_with("x-forwarded") || PROXY_HEADERS.contains(&name);
    version == Version::HTTP_10 || headers.keys().any(|name| is_of_proxy(name.as_str()))
}

/// Returns the host that the client used and the one that the proxy sent, unless the latter must stay.
fn forwarded_host(headers: &HeaderMap, domains: &Endpoint) -> Option<(HeaderValue, ProxyHost)> {
    let original: Authority = header_list(headers, FORWARDED_HOST).first()?.parse().ok()?;
    let sent: Authority = headers.get(header::HOST)?.to_str().ok()?.parse().ok()?;
    let stays = if original.host().eq_ignore_ascii_case(sent.host()) {
        // nginx's `$host` lacks the port, which clients sign.
        original.port().is_none() || original == sent
    } else {
        // The proxy maps a custom domain to a bucket.
        domains.bucket_of_host(sent.as_str()).is_some()
    };
    if stays {
        return None;
    }
    Some((
        HeaderValue::from_str(original.as_str()).ok()?,
        ProxyHost(sent.to_string()),
    ))
}

/// Returns the elements of a comma-separated list, which may be split across several headers with the same
/// name.
fn header_list<'a>(headers: &'a HeaderMap, name: &str) -> Vec<&'a str> {
    let lines = headers.get_all(name).iter();
    // Treat a value that is not text as a single unparsable element.
    let lines = lines.map(|line| line.to_str().unwrap_or("?"));
    lines.flat_map(|line| line.split(',')).map(str::trim).collect()
}

/// Parses an address as proxies write it, with or without a port and brackets.
fn parse_address(text: &str) -> Option<IpAddr> {
    let unbracketed = text.strip_prefix('[').and_then(|text| text.strip_suffix(']'));
    let address = unbracketed.unwrap_or(text).parse::<IpAddr>().ok();
    let address = address.or_else(|| text.parse::<SocketAddr>().ok().map(|with_port| with_port.ip()));
    address.map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::{Peer, TrustedProxies};
    use http::{HeaderMap, HeaderName, HeaderValue, Version};

    fn peer(address: &str, is_secure: bool) -> Peer {
        Peer {
            address: address.parse().unwrap(),
            is_proxy: false,
            is_secure,
            tls_version: None,
        }
    }

    /// Returns the client that is inferred when `from` sends `headers`, with trusted proxies at 10.0.0.0/8
    /// and 2001:db8::1.
    fn client(from: &str, headers: &[(&'static str, &str)]) -> Peer {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(
                HeaderName::from_static(name),
                HeaderValue::from_str(value).unwrap(),
            );
        }
        let proxies = TrustedProxies::parse(&["10.0.0.0/8", " 2001:db8::1 ", ""]).unwrap();
        proxies.client(&map, Version::HTTP_11, peer(from, false))
    }

    #[test]
    fn restores_host_only_if_a_trusted_proxy_has_lost_it() {
        let proxies = TrustedProxies::parse(&["10.0.0.1"]).unwrap();
        let domains = super::Endpoint::new(["web.test"]);
        for (from, host, forwarded, expected) in [
            ("10.0.0.1", "gateway:9000", "s3.test", "s3.test"),
            ("10.0.0.2", "gateway:9000", "s3.test", "gateway:9000"),
            ("10.0.0.1", "gateway:9000", "s3.test, inner", "s3.test"),
            ("10.0.0.1", "gateway:9000", "not a host", "gateway:9000"),
            ("10.0.0.1", "b.web.test", "b.web.test:8443", "b.web.test:8443"),
            ("10.0.0.1", "s3.test:8443", "s3.test", "s3.test:8443"),
            ("10.0.0.1", "b.web.test", "www.test", "b.web.test"),
        ] {
            let mut request = http::Request::get("/")
                .header("host", host)
                .header("x-forwarded-host", forwarded)
                .body(())
                .unwrap();
            proxies.restore_host(&mut request, peer(from, false), &domains);
            assert_eq!(request.headers()["host"], expected, "{from} {host} {forwarded}");
        }
    }

    #[test]
    fn client_is_rightmost_address_that_is_not_a_trusted_proxy() {
        for (listed, expected) in [
            (&["192.0.2.7"][..], "192.0.2.7"),
            (&["203.0.113.1, 192.0.2.7"], "192.0.2.7"),
            (&["203.0.113.1, 192.0.2.7, 10.1.1.1"], "192.0.2.7"),
            (
                &["203.0.113.1", "192.0.2.7", "10.1.1.1 ,2001:db8::1"],
                "192.0.2.7",
            ),
            // All addresses are proxies, so the first one originated the request.
            (&["10.3.3.3,10.1.1.1"], "10.3.3.3"),
            (&["192.0.2.7:4711"], "192.0.2.7"),
            (&["[2001:db8::2]:4711"], "2001:db8::2"),
            (&["[2001:db8::2]"], "2001:db8::2"),
            (&["::ffff:192.0.2.7"], "192.0.2.7"),
            // The caller of 10.1.1.1 is unknown.
            (&["192.0.2.7, unknown, 10.1.1.1"], "10.1.1.1"),
            (&["192.0.2.7, "], "10.0.0.1"),
            (&[], "10.0.0.1"),
        ] {
            let headers: Vec<_> = listed.iter().map(|value| ("x-forwarded-for", *value)).collect();
            assert_eq!(
                client("10.0.0.1", &headers).address,
                peer(expected, false).address,
                "{listed:?}"
            );
        }
    }

    #[test]
    fn scheme_is_taken_from_the_client_hop() {
        for (addresses, schemes, expected) in [
            ("192.0.2.7", "https", true),
            ("192.0.2.7", "HTTPS", true),
            ("192.0.2.7", "http", false),
            // The client sent its own value, and the proxy appended the real one.
            ("192.0.2.7", "https, http", false),
            ("192.0.2.7", "http, https", true),
            // TLS terminates at the first of two proxies. Either each appends a value, or the second passes
            // the first one's through.
            ("192.0.2.7, 10.1.1.1", "https, http", true),
            ("192.0.2.7, 10.1.1.1", "https", true),
        ] {
            let headers = [("x-forwarded-for", addresses), ("x-forwarded-proto", schemes)];
            assert_eq!(client("10.0.0.1", &headers).is_secure, expected, "{headers:?}");
        }
        assert!(client("10.0.0.1", &[("x-forwarded-proto", "https")]).is_secure);
    }

    #[test]
    fn ignores_forwarded_headers_from_untrusted_peers() {
        let headers = [("x-forwarded-for", "10.0.0.1"), ("x-forwarded-proto", "https")];
        for untrusted in ["192.0.2.7", "2001:db8::2"] {
            let expected = Peer {
                is_proxy: true,
                ..peer(untrusted, false)
            };
            assert_eq!(client(untrusted, &headers), expected);
        }
        let mut map = HeaderMap::new();
        map.insert("x-forwarded-for", HeaderValue::from_static("192.0.2.7"));
        let own = peer("127.0.0.1", true);
        let expected = Peer {
            is_proxy: true,
            ..own
        };
        assert_eq!(
            TrustedProxies::default().client(&map, Version::HTTP_11, own),
            expected
        );
    }

    #[test]
    fn rejects_invalid_proxy_addresses() {
        for text in ["proxy-1", "10.0.0.0/33", "10.0.0", "10.0.0.1:80"] {
            let error = TrustedProxies::parse(&[text]).unwrap_err();
            assert!(error.contains(text), "{error}");
        }
    }
}
