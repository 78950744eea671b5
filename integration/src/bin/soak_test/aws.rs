//! Uploads multipart files with the AWS CLI, and later downloads and deletes each through another gateway.

use crate::load::{BUCKET, Count, Load};
use anyhow::Context as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use ullage_integration::clients::Client;
use ullage_integration::content::Content;
use ullage_integration::retry::Fault;

const INTERVAL: Duration = Duration::from_secs(20);
const FILE_BYTES: u64 = 9 << 20;
const FILE: &str = "aws-file";

pub async fn run(load: Arc<Load>, directory: PathBuf) -> anyhow::Result<()> {
    let mut stored: Option<String> = None;
    for (number, s3) in load.gateways.iter().cycle().enumerate() {
        let aws = Client::for_address("soak-test", "aws", s3.address(), s3.credentials())
            .context("the AWS CLI is required")?
            .retrying(Fault::Kill);
        if !load.runs_until(load.elapsed() + INTERVAL).await {
            break;
        }
        let endpoint = format!("--endpoint-url=http://{}", s3.address());
        let succeeds = |arguments: &[&str]| {
            let started = load.elapsed();
            let arguments = [&[endpoint.as_str(), "s3"], arguments].concat();
            let result = tokio::task::block_in_place(|| aws.run(&directory, &arguments));
            result
                .inspect_err(|error| load.request_failed(started, error))
                .is_ok()
        };
        let url = stored
            .clone()
            .unwrap_or_else(|| format!("s3://{BUCKET}/aws/{number}"));
        let content = Content::new(load.seed, &url, FILE_BYTES);
        let file = directory.join(FILE);
        if stored.is_none() {
            content.write_file(&file)?;
            stored = succeeds(&["cp", FILE, &url]).then_some(url);
            std::fs::remove_file(file)?;
        } else if succeeds(&["cp", &url, FILE]) {
            content
                .check_file(&file)
                .with_context(|| format!("WRONG DATA in {url}"))?;
            load.add(Count::AwsFiles, 1);
            succeeds(&["rm", &url]);
            stored = None;
        }
    }
    Ok(())
}
