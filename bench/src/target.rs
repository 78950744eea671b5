//! An endpoint under test: its address, its credentials, and the processes and data directory to monitor.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use ullage_integration::cluster::Cluster;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::Connection;
use ullage_integration::s3::S3;
use ullage_integration::standalone::read_credentials;
use ullage_transport::trusted_cas::TrustedCas;

#[derive(Clone, Debug)]
pub struct Target {
    /// The endpoint's name in result tables.
    pub label: String,
    pub address: SocketAddr,
    /// The `Host` header.
    pub host: String,
    pub credentials: Credentials,
    /// The region used for signing.
    pub region: String,
    /// Created if it does not exist.
    pub bucket: String,
    /// The server's processes, for measuring CPU time.
    pub pids: Vec<u32>,
    /// The server's data directory, for measuring disk usage.
    pub data: Option<PathBuf>,
    /// The server's certificate, if it serves HTTPS.
    pub tls: Option<TrustedCas>,
}

impl Target {
    /// Parses `URL[,label=L][,credentials=FILE][,region=R][,bucket=B][,pid=N]...[,data=DIR]`. The keys are
    /// read from the credentials file (AWS format, profile `default`) if given, and otherwise from
    /// `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let mut parts = text.split(',');
        let url = parts.next().unwrap_or_default();
        let host = url
            .strip_prefix("http://")
            .with_context(|| format!("{url:?} does not start with http://"))?;
        let host = host.trim_end_matches('/');
        let address = host
            .to_socket_addrs()
            .with_context(|| format!("cannot resolve {host}"))?
            .next();
        let mut target = Self {
            label: host.to_owned(),
            address: address.with_context(|| format!("{host} does not resolve to any address"))?,
            host: host.to_owned(),
            credentials: Credentials {
                access_key: std::env::var("AWS_ACCESS_KEY_ID").unwrap_or_else(|_| "none".to_owned()),
                secret_key: std::env::var("AWS_SECRET_ACCESS_KEY").unwrap_or_else(|_| "none".to_owned()),
            },
            region: "us-east-1".to_owned(),
            bucket: "bench".to_owned(),
            pids: Vec::new(),
            data: None,
            tls: None,
        };
        for part in parts {
            match part.split_once('=') {
                Some(("label", value)) => target.label = value.to_owned(),
                Some(("credentials", value)) => target.credentials = read_credentials(value.as_ref())?,
                Some(("region", value)) => target.region = value.to_owned(),
                Some(("bucket", value)) => target.bucket = value.to_owned(),
                Some(("pid", value)) => {
                    let pid = value.parse().with_context(|| format!("invalid pid {value:?}"))?;
                    target.pids.push(pid);
                }
                Some(("data", value)) => target.data = Some(value.into()),
                _ => bail!(
                    "unknown option {part:?}; expected label=, credentials=, region=, bucket=, pid= or data="
                ),
            }
        }
        Ok(target)
    }

    pub async fn connect(&self) -> anyhow::Result<Connection> {
        let Some(trusted) = &self.tls else {
            return Connection::open(self.address).await;
        };
        let failed = || format!("cannot connect to https://{}", self.address);
        let stream = tokio::net::TcpStream::connect(self.address)
            .await
            .with_context(failed)?;
        stream.set_nodelay(true)?;
        let handshake = Box::pin(trusted.connect(self.address.ip().to_string(), stream)?);
        Ok(Connection::over(Box::new(handshake.await.with_context(failed)?)))
    }

    /// Returns a general client, which supports only plain HTTP.
    pub fn s3(&self) -> S3 {
        S3::in_region(self.address, self.credentials.clone(), &self.region)
    }

    /// Returns the first gateway of a multi-process cluster as a target. Fails if any of the cluster's
    /// processes is not running.
    pub fn from_cluster(cluster: &mut Cluster) -> anyhow::Result<Self> {
        let pids: anyhow::Result<Vec<u32>> = cluster.nodes_mut().map(|node| node.daemon.pid()).collect();
        let address = cluster.gateways[0].address;
        Ok(Self {
            label: "ullage".to_owned(),
            address,
            host: address.to_string(),
            credentials: cluster.credentials().clone(),
            region: "us-east-1".to_owned(),
            bucket: "bench".to_owned(),
            pids: pids?,
            data: None,
            tls: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_target_and_rejects_unknown_option() {
        let target =
            Target::parse("http://127.0.0.1:9000,label=a,bucket=b,pid=7,pid=8,data=/x").expect("target");
        assert_eq!((target.label.as_str(), target.bucket.as_str()), ("a", "b"));
        assert_eq!((target.pids, target.address.port()), (vec![7, 8], 9000));
        assert!(Target::parse("http://127.0.0.1:9000,colour=red").is_err());
        assert!(Target::parse("127.0.0.1:9000").is_err());
    }
}
