//! The disks of a node share its ports and its memory.

use anyhow::ensure;
use std::net::SocketAddr;
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::http1::http_get;
use ullage_integration::nodes::NODE_PORT;
use ullage_integration::{metrics, process, seed};

const ADDED_DISKS: usize = 8;
const BYTES_PER_DISK_MAX: u64 = 32 << 20;
const VENDOR_HEALTH_PORT: u16 = NODE_PORT + 11;

#[tokio::test(flavor = "multi_thread")]
async fn idle_disks_add_no_ports_and_little_memory() -> anyhow::Result<()> {
    let seed = seed::announce("idle_disks_add_no_ports_and_little_memory");
    let mut sockets = Vec::new();
    let mut memory = Vec::new();
    for disks in [2, 2 + ADDED_DISKS] {
        let Some(mut store) = DiskStore::plan(1, &vec![Medium::Directory; disks])? else {
            return Ok(());
        };
        store.start().await?;
        // A disk allocates some of its buffers at its first write.
        let s3 = store.s3(0);
        let mut ledger = Ledger::create(&s3, seed).await?;
        ledger.write(&s3).await?;
        ledger.check(&s3).await?;
        let pid = store.machine(0).daemon.pid()?;
        sockets.push(process::listening_sockets(pid)?);
        memory.push(process::anonymous_bytes(pid)?);

        let health = SocketAddr::from((store.machine(0).ip, VENDOR_HEALTH_PORT));
        let page = store.machine(0).daemon.metrics().await?;
        for disk in 0..disks {
            let labels = format!(r#"disk="{}",machine="node-1""#, store.path(0, disk).display());
            let devices = metrics::sum(&page, "ullage_agent_device_info", &labels);
            ensure!(devices == Some(1.0), "no series has {labels}: {page}");
        }
        ensure!(http_get(health, "/health/ready").await?.0 == 200);
        store.stop(0).await?;
    }
    let bytes_per_disk = memory[1].saturating_sub(memory[0]) / ADDED_DISKS as u64;
    println!("each disk adds {} KiB", bytes_per_disk >> 10);
    ensure!(
        bytes_per_disk <= BYTES_PER_DISK_MAX,
        "memory in bytes: {memory:?}"
    );
    ensure!(sockets[0] == sockets[1], "listening sockets: {sockets:?}");
    Ok(())
}
