//! Runs three etcd processes on loopback with fsync enabled, and calls the v3 gRPC API on their leader.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bytes::{Bytes, BytesMut};
use ullage_integration::daemon::wrapped_command;

use super::grpc::{Channel, Value, fields, put_bytes};
use super::{COMMAND_BYTES, CONNECTIONS, KEYS, Service};

const NODES: usize = 3;
/// How long to wait for a leader to be elected.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
const KEY_BYTES: usize = 24;

/// A running cluster with connections to its leader. Dropping it kills the processes.
pub struct Etcd {
    nodes: Vec<Child>,
    leader: Vec<Channel>,
    value: Bytes,
}

impl Etcd {
    /// Starts three nodes with their data under `directory`, and writes every key once. `wrapper` is an
    /// optional command prefix for each node. Fails if no leader is elected in time.
    pub async fn start(program: &Path, directory: &Path, wrapper: &[String]) -> anyhow::Result<Self> {
        let ports = free_ports(2 * NODES)?;
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let peers: Vec<String> = (0..NODES)
            .map(|index| format!("n{index}={}", url(ports[index])))
            .collect();
        let mut etcd = Self {
            nodes: Vec::new(),
            leader: Vec::new(),
            value: Bytes::from(vec![0x5a; COMMAND_BYTES - KEY_BYTES]),
        };
        for index in 0..NODES {
            let data = directory.join(format!("etcd-{index}"));
            if data.exists() {
                std::fs::remove_dir_all(&data).context("cannot remove the old etcd data directory")?;
            }
            let (peer, client) = (url(ports[index]), url(ports[NODES + index]));
            let node = wrapped_command(wrapper, program)
                .args(["--name", &format!("n{index}"), "--data-dir"])
                .arg(&data)
                .args([
                    "--listen-peer-urls",
                    &peer,
                    "--initial-advertise-peer-urls",
                    &peer,
                ])
                .args([
                    "--listen-client-urls",
                    &client,
                    "--advertise-client-urls",
                    &client,
                ])
                .args([
                    "--initial-cluster",
                    &peers.join(","),
                    "--initial-cluster-state",
                    "new",
                ])
                .args([
                    "--initial-cluster-token",
                    "bench",
                    "--logger",
                    "zap",
                    "--log-level",
                    "error",
                ])
                // Enough space for everything that a run writes, because nothing is compacted during the run.
                .args(["--quota-backend-bytes", "8589934592"])
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .with_context(|| format!("cannot start {}", program.display()))?;
            etcd.nodes.push(node);
        }
        let address = etcd.wait_for_leader(&ports[NODES..]).await?;
        for _ in 0..CONNECTIONS {
            etcd.leader.push(Channel::connect(&address).await?);
        }
        etcd.write_all_keys().await?;
        Ok(etcd)
    }

    /// Returns the leader's address.
    async fn wait_for_leader(&mut self, ports: &[u16]) -> anyhow::Result<String> {
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        loop {
            for port in ports {
                let address = format!("127.0.0.1:{port}");
                if is_leader(&address).await.unwrap_or(false) {
                    return Ok(address);
                }
            }
            for node in &mut self.nodes {
                if let Some(status) = node.try_wait().context("cannot check whether etcd is running")? {
                    bail!("etcd exited: {status}");
                }
            }
            ensure!(
                Instant::now() < deadline,
                "timed out waiting for etcd to elect a leader"
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Ensures that every read finds a value.
    async fn write_all_keys(&self) -> anyhow::Result<()> {
        const WRITERS: u64 = 512;
        let writer = |first: u64| async move {
            for key in (first..KEYS).step_by(usize::try_from(WRITERS).unwrap_or(1)) {
                let client = usize::try_from(first).unwrap_or(0);
                self.commit(client, key).await?;
            }
            anyhow::Ok(())
        };
        futures::future::try_join_all((0..WRITERS).map(writer)).await?;
        Ok(())
    }

    fn channel(&self, client: usize) -> &Channel {
        &self.leader[client % self.leader.len()]
    }
}

impl Service for Etcd {
    fn label(&self) -> &'static str {
        "etcd"
    }

    fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Child::id).collect()
    }

    /// `PutRequest { key = 1, value = 2 }`.
    async fn commit(&self, client: usize, number: u64) -> anyhow::Result<()> {
        let mut put = BytesMut::with_capacity(COMMAND_BYTES + 8);
        put_bytes(&mut put, 1, &key(number));
        put_bytes(&mut put, 2, &self.value);
        self.channel(client).call("/etcdserverpb.KV/Put", &put).await?;
        Ok(())
    }

    /// `RangeRequest { key = 1 }`, which is linearizable by default; `RangeResponse { kvs = 2 }`.
    async fn read(&self, client: usize, number: u64) -> anyhow::Result<()> {
        let mut range = BytesMut::new();
        put_bytes(&mut range, 1, &key(number));
        let response = self
            .channel(client)
            .call("/etcdserverpb.KV/Range", &range)
            .await?;
        ensure!(
            fields(response)?.iter().any(|(field, _)| *field == 2),
            "key {number} not found"
        );
        Ok(())
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // The process may have exited already. Either way, it is gone after the wait.
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

fn key(number: u64) -> Vec<u8> {
    format!("{number:0KEY_BYTES$}").into_bytes()
}

/// Returns whether the node at `address` is the leader, using `StatusResponse { header = 1 { member_id = 2 },
/// leader = 4 }`.
async fn is_leader(address: &str) -> anyhow::Result<bool> {
    let channel = Channel::connect(address).await?;
    let response = channel.call("/etcdserverpb.Maintenance/Status", &[]).await?;
    let response = fields(response)?;
    let header = response.iter().find_map(|(field, value)| match value {
        Value::Bytes(header) if *field == 1 => Some(header.clone()),
        _ => None,
    });
    let number = |fields: &[(u64, Value)], wanted| {
        fields.iter().find_map(|(field, value)| match value {
            Value::Number(number) if *field == wanted => Some(*number),
            _ => None,
        })
    };
    let member = number(
        &fields(header.context("etcd's status response has no header")?)?,
        2,
    );
    Ok(member.is_some() && member == number(&response, 4))
}

/// Returns `count` loopback ports that are currently unused.
pub fn free_ports(count: usize) -> anyhow::Result<Vec<u16>> {
    let listeners: Result<Vec<TcpListener>, _> =
        (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    let listeners = listeners.context("cannot find free ports")?;
    listeners
        .iter()
        .map(|listener| {
            Ok(listener
                .local_addr()
                .context("cannot get the listener's port")?
                .port())
        })
        .collect()
}
