//! The default sizes of the buffers respect a container's memory limit.

use std::process::Command;

use anyhow::{Context as _, ensure};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{clients, faults, metrics, seed, settle};

/// Shows the process a limit of 512 MiB in both cgroup versions, in a private mount namespace.
const WITH_LIMIT: &str = "g=/sys/fs/cgroup; mount -t tmpfs none $g && mkdir $g/memory && echo 536870912 > $g/memory.max \
                          && cp $g/memory.max $g/memory/memory.limit_in_bytes && exec \"$@\"";

#[tokio::test(flavor = "multi_thread")]
async fn buffers_are_halved_in_a_container_of_512_mib() -> anyhow::Result<()> {
    let wrapper = [
        "unshare",
        "--map-root-user",
        "--mount",
        "sh",
        "-c",
        WITH_LIMIT,
        "sh",
    ];
    if let Err(error) = faults::run(Command::new(wrapper[0]).args(&wrapper[1..]).arg("true")) {
        clients::skip(
            "buffers_are_halved_in_a_container_of_512_mib",
            &format!("needs permission to mount in a user namespace: {error:#}"),
        );
        return Ok(());
    }
    let store = Standalone::start(Options {
        wrapper: wrapper.map(str::to_owned).to_vec(),
        ..Options::single()
    })
    .await?;
    settle::until(settle::deadline(), async || {
        let page = store.metrics().await?;
        for (way, expected) in [("upload", 128.0..=128.0), ("read", 60.0..=72.0)] {
            let bytes = metrics::sum(&page, "ullage_gateway_memory_max_bytes", way).context("no metric")?;
            ensure!(expected.contains(&(bytes / 1_048_576.0)), "{way}: {bytes} bytes");
        }
        Ok(())
    })
    .await?;
    let content = Content::new(seed::announce("container_limits"), "large", 40 << 20);
    let s3 = store.s3()?;
    s3.create_bucket("limits").await?;
    s3.put("limits", "large", Body::Content(content)).await?;
    s3.check("limits", "large", content).await
}
