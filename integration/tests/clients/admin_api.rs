//! The admin API through curl, as docs/reference/admin-api.md describes it.

use anyhow::Context as _;
use serde_json::{Deserializer, Value};
use ullage_integration::clients::repository;
use ullage_integration::single_server::SingleServer;

#[tokio::test(flavor = "multi_thread")]
async fn documented_curl_example_works_and_openapi_requires_a_signature() -> anyhow::Result<()> {
    let name = "documented_curl_example_works_and_openapi_requires_a_signature";
    // The test changes cluster-wide settings, so it cannot use the shared store.
    let store = SingleServer::start(&[]).await?;
    let (Some(sh), Some(curl)) = (store.client(name, "sh"), store.client(name, "curl")) else {
        return Ok(());
    };
    let address = store.admin_address().to_string();
    let url = |route: &str| format!("http://{address}/v1/{route}");
    let keys = store.credentials();
    let user = format!("--user {}:{}", keys.access_key, keys.secret_key);
    let signing =
        format!("--aws-sigv4 aws:amz:us-east-1:ullage {user} -H x-amz-content-sha256:UNSIGNED-PAYLOAD");
    // The example reads the keys from the credentials file of `make run`.
    let work = tempfile::tempdir()?;
    std::fs::write(
        work.path().join("credentials"),
        format!(
            "aws_access_key_id = {}\naws_secret_access_key = {}\n",
            keys.access_key, keys.secret_key
        ),
    )?;
    let signed = |extra: &[&str]| -> anyhow::Result<Value> {
        let mut arguments: Vec<&str> = signing.split(' ').collect();
        arguments.push("--fail");
        arguments.extend_from_slice(extra);
        Ok(serde_json::from_str(&curl.run(work.path(), &arguments)?)?)
    };

    let page = std::fs::read_to_string(repository().join("docs/reference/admin-api.md"))?;
    let (_, rest) = page.split_once("```sh\n").context("the page has no sh block")?;
    let (example, _) = rest.split_once("```").context("the sh block is not closed")?;
    let script = example
        .replace("127.0.0.1:9001", &address)
        .replace("ullage-data/credentials", "credentials");
    assert_eq!(
        script.matches("curl ").count(),
        script.matches(&url("")).count(),
        "every request must go to the test's store: {script}"
    );

    // Repair and rebalancing have the same fields, so only the pause distinguishes their states.
    let repair = signed(&["-X", "PUT", "-d", r#"{"paused": true}"#, &url("repair")])?;
    assert_eq!(repair["paused"], true);
    let printed = sh.run(work.path(), &["-e", "-c", &script])?;
    let mut responses = Deserializer::from_str(&printed).into_iter::<Value>();
    assert_eq!(responses.next().context("the example printed nothing")??, repair);
    let rebalance = signed(&[&url("rebalance")])?;
    assert_eq!(rebalance["limit_bytes_per_second"], 50_u64 << 20, "{printed}");

    let openapi = url("openapi.json");
    let document = std::fs::read_to_string(repository().join("docs/openapi.json"))?;
    assert!(
        signed(&[&openapi])? == serde_json::from_str::<Value>(&document)?,
        "the served document differs from docs/openapi.json"
    );
    let status = curl.run(work.path(), &["-o", "/dev/null", "-w", "%{http_code}", &openapi])?;
    assert_eq!(status, "403");
    Ok(())
}
