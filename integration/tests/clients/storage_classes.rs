//! An object in one of Amazon's storage classes, on a new store whose operator defines that class only later.

use anyhow::ensure;
use serde_json::Value;
use ullage_integration::settle;
use ullage_integration::single_server::SingleServer;

use crate::WorkDir;

#[tokio::test(flavor = "multi_thread")]
async fn glacier_objects_download_and_follow_standard_until_the_class_is_defined() -> anyhow::Result<()> {
    let test = "glacier_objects_download_and_follow_standard_until_the_class_is_defined";
    let mut store = SingleServer::start(&[]).await?;
    let Some(aws) = store.client_version(test, "aws", ("--version", "aws-cli/1.")) else {
        return Ok(());
    };
    let (admin, work) = (store.admin(), WorkDir::new()?);
    let s3 = |command: &str| work.run(&aws, &command.split(' ').collect::<Vec<_>>());
    let has_copies = async |copies: usize| {
        settle::until(settle::deadline(), async || {
            let object = admin.fat_show("cold", "large")?;
            ensure!(
                object.class == "GLACIER" && !object.chunks.is_empty(),
                "{object:?}"
            );
            for chunk in &object.chunks {
                let good = chunk.copies.iter().filter(|copy| copy.state == "good");
                ensure!(good.count() == copies, "{chunk:?}");
            }
            Ok(())
        })
        .await
    };
    store.s3().create_bucket("cold").await?;
    s3("s3 cp --storage-class GLACIER tree/large s3://cold/large")?;
    // Until the class is defined, it has the 3+1 shards of STANDARD.
    has_copies(4).await?;
    s3("s3 cp s3://cold/large copied")?;
    work.check_matches_large("copied")?;

    admin.run(&["class", "set", "STANDARD", "--copies", "2"])?;
    has_copies(2).await?;
    admin.run(&["fat", "what-if", "--class", "GLACIER"])?;
    // The forecast includes the old shards until the conversion has erased them.
    settle::until(settle::deadline(), async || {
        let forecast = admin.run(&["--json", "fat", "what-if", "--copies", "3"])?;
        let forecast: Value = serde_json::from_str(&forecast)?;
        ensure!(forecast["moves"]["copies"].as_u64() > Some(0), "{forecast}");
        Ok(())
    })
    .await?;
    admin.run(&["class", "set", "STANDARD", "--copies", "3"])?;
    has_copies(3).await?;
    admin.run(&["class", "set", "GLACIER", "--copies", "1", "--yes"])?;
    has_copies(1).await?;

    s3("s3 sync --force-glacier-transfer s3://cold synced")?;
    work.check_matches_large("synced/large")?;
    store.daemon_mut().stop().await
}
