//! Version 2 of the AWS CLI: directory trees, moves, streams, presigned URLs and s3api. Version 1 is tested
//! in `standalone/common_clients.rs`.

use std::process::Stdio;

use anyhow::ensure;
use ullage_integration::clients::find;
use ullage_integration::trees::large;

use crate::{WorkDir, store};

#[tokio::test(flavor = "multi_thread")]
async fn aws_cli_2_copies_syncs_moves_and_removes() -> anyhow::Result<()> {
    let name = "aws_cli_2_copies_syncs_moves_and_removes";
    let store = store().await?;
    let Some(aws) = store.client_version(name, "aws", ("--version", "aws-cli/2.")) else {
        return Ok(());
    };
    let work = WorkDir::new()?;
    // Releases before 2.13 do not support AWS_ENDPOINT_URL.
    let endpoint = format!("--endpoint-url=http://{}", store.s3_address());
    let run = |arguments: &[&str]| work.run(&aws, &[&[endpoint.as_str()], arguments].concat());
    run(&["s3", "mb", "s3://aws-two"])?;
    run(&["s3", "cp", "--recursive", "--quiet", "tree", "s3://aws-two/tree"])?;
    run(&["s3", "sync", "--quiet", "s3://aws-two/tree", "back"])?;
    work.check_matches_tree("back")?;
    assert_eq!(
        run(&["s3", "sync", "--no-progress", "tree", "s3://aws-two/tree"])?,
        "",
        "a sync without changes should transfer nothing"
    );

    let (source, target) = ("s3://aws-two/tree/with space/a  b.txt", "s3://aws-two/moved");
    run(&["s3", "mv", "--quiet", source, target])?;
    let head = run(&["s3api", "head-object", "--bucket", "aws-two", "--key", "moved"])?;
    let head: serde_json::Value = serde_json::from_str(&head)?;
    assert_eq!(head["ContentLength"], "with space/a  b.txt".len(), "{head}");

    // Upload from a pipe and download into one.
    let mut upload = aws.command(
        work.directory.path(),
        &[&endpoint, "s3", "cp", "-", "s3://aws-two/from pipe"],
    );
    let file = std::fs::File::open(work.path("tree/large"))?;
    let status = upload.stdin(Stdio::from(file)).status()?;
    ensure!(status.success(), "cp from a pipe: {status}");
    // An object larger than one part is copied on the server with a multipart copy.
    run(&[
        "s3",
        "mv",
        "--quiet",
        "s3://aws-two/from pipe",
        "s3://aws-two/piped",
    ])?;
    let downloaded = aws.bytes(
        work.directory.path(),
        &[&endpoint, "s3", "cp", "s3://aws-two/piped", "-"],
    )?;
    assert_eq!(large().check(0, &downloaded), Ok(()));
    assert_eq!(downloaded.len() as u64, large().length);

    let address = run(&["s3", "presign", "s3://aws-two/piped", "--expires-in", "60"])?;
    if find("curl").is_some() {
        let curl = store
            .client(name, "curl")
            .ok_or_else(|| anyhow::anyhow!("curl is no longer available"))?;
        work.run(
            &curl,
            &["--silent", "--fail", "--output", "presigned", address.trim()],
        )?;
        work.check_matches_large("presigned")?;
    }
    run(&["s3", "rm", "--recursive", "--quiet", "s3://aws-two/tree"])?;
    let listed = run(&["s3api", "list-objects-v2", "--bucket", "aws-two"])?;
    let listed: serde_json::Value = serde_json::from_str(&listed)?;
    let keys = listed["Contents"]
        .as_array()
        .map(|found| found.iter().map(|entry| &entry["Key"]).collect::<Vec<_>>());
    assert_eq!(keys, Some(vec![&"moved".into(), &"piped".into()]));
    run(&["s3", "rb", "--force", "s3://aws-two"])?;
    assert!(!run(&["s3", "ls"])?.contains("aws-two"));
    Ok(())
}
