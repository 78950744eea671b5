//! A node whose metadata disk does not complete some reads, with its own gateway and a separate one.

use anyhow::bail;
use futures::future::try_join_all;
use std::fs::File;
use ullage_integration::clients::skip;
use ullage_integration::content::Content;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::faults::slow_reads;
use ullage_integration::http1::Body;
use ullage_integration::nodes::{NODE_PORT, Nodes};
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;

const BUCKET: &str = "reads";
/// An object of this size is stored in a blob file of the metadata, where each one is cached separately.
const OBJECT_BYTES: u64 = 1024;
/// More than the batches that a gateway has in flight.
const BLOCKED_READS: usize = 8;
const CACHED_READS: usize = 20;
const HOUR_MS: u64 = 3_600_000;

#[tokio::test(flavor = "multi_thread")]
async fn blocked_metadata_reads_delay_no_other_read() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(1, None)?;
    let delay_path = nodes.directory().join("read-delay");
    let delay = File::create(&delay_path)?;
    let Some(environment) = slow_reads(nodes.directory(), &delay_path)? else {
        skip("blocked metadata reads", "no C compiler");
        return Ok(());
    };
    let disk = nodes.directory().join("disk");
    std::fs::create_dir(&disk)?;
    let arguments = &mut nodes.machines[0].arguments;
    arguments.retain(|it| !it.starts_with("--peers="));
    arguments.push(format!("--disk={}", disk.display()));
    let metad = format!("--metad={}:{NODE_PORT}", nodes.ip(1));
    let gateway = nodes.add_gateway()?;
    gateway.arguments.retain(|it| !it.starts_with("--metad="));
    gateway.arguments.push(metad);
    nodes.start_until_joined(1).await?;

    let uncached = |gateway: usize| (0..BLOCKED_READS).map(move |index| format!("{gateway}-{index}"));
    let setup = nodes.s3(0).retrying(Fault::Restart);
    setup.create_bucket(BUCKET).await?;
    for key in uncached(0).chain(uncached(1)).chain(["cached".to_owned()]) {
        setup.put(BUCKET, &key, Body::Content(content(&key))).await?;
    }

    // A restart moves the objects from the memtable to a file. Two workers are fewer than the blocked reads on any machine.
    nodes.machines[1].daemon.stop().await?;
    let node = &mut nodes.machines[0];
    node.daemon.stop().await?;
    let mut command = node.command()?;
    command.envs(environment);
    command.envs([("READ_DELAY_SUFFIX", ".blob"), ("TOKIO_WORKER_THREADS", "2")]);
    node.daemon.spawn(command)?;
    node.daemon.wait_ready(ready_deadline()).await?;
    nodes.start_until_joined(1).await?;

    for gateway in [0, 1] {
        let s3 = &nodes.s3(gateway);
        s3.retrying(Fault::Restart)
            .get(BUCKET, "cached")
            .await?
            .expect(200)?;
        delay.set_len(HOUR_MS)?;
        let mut blocked = std::pin::pin!(try_join_all(uncached(gateway).map(|key| read(s3, key))));
        let cached = async {
            for _ in 0..CACHED_READS {
                read(s3, "cached".to_owned()).await?;
            }
            anyhow::Ok(())
        };
        tokio::select! {
            biased;
            result = &mut blocked => bail!("the blocked reads of gateway {gateway} ended first: {result:?}"),
            result = tokio::time::timeout(ready_deadline(), cached) => result??,
        }
        delay.set_len(0)?;
        blocked.await?;
    }
    Ok(())
}

fn content(key: &str) -> Content {
    Content::new(1, key, OBJECT_BYTES)
}

async fn read(s3: &S3, key: String) -> anyhow::Result<()> {
    s3.check(BUCKET, &key, content(&key)).await
}
