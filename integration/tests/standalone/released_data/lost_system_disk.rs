//! The README's server protects the key of a release's data from its first start, before the upgrade is finalized.

use std::fs;

use anyhow::ensure;
use ullage_integration::clients::Client;
use ullage_integration::disks::Ledger;
use ullage_integration::nodes::S3_PORT;

use super::content;
use super::node::{LARGE_BYTES, releases_with_disks, start_and_check, unpack};

#[tokio::test(flavor = "multi_thread")]
async fn upgraded_server_survives_its_system_disk_without_a_copy_of_the_secret_file() -> anyhow::Result<()> {
    for release in releases_with_disks()? {
        let mut store = unpack(&release)?;
        start_and_check(&mut store, &release).await?;
        let mut ledger = Ledger::create(&store.s3(0), 1).await?;
        ledger.put(&store.s3(0), LARGE_BYTES).await?;
        let address = (store.machine(0).ip, S3_PORT).into();
        let aws = Client::for_address("lost_system_disk", "aws", address, &store.nodes.credentials);
        if let Some(aws) = &aws {
            let work = store.nodes.directory();
            aws.run(work, &["s3", "cp", "s3://shards/large", "download"])?;
            aws.run(work, &["s3", "mb", "s3://today"])?;
            aws.run(work, &["s3", "cp", "download", "s3://today/upload"])?;
        }
        store
            .wait_for_log(0, "wrote new shares of the secret file")
            .await?;

        let secrets = fs::read(&store.nodes.secret_file)?;
        store.lose_data(0)?;
        fs::remove_file(&store.nodes.secret_file)?;
        start_and_check(&mut store, &release).await?;
        ensure!(fs::read(&store.nodes.secret_file)? == secrets);
        ledger.check(&store.s3(0)).await?;
        if aws.is_some() {
            let expected = content("large", LARGE_BYTES);
            store.s3(0).check("today", "upload", expected).await?;
        }
    }
    Ok(())
}
