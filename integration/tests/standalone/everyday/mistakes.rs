//! Input that cannot be meant is refused before anything changes, and an omitted flag changes nothing.

use serde_json::{Value, json};
use ullage_integration::single_server::SingleServer;

#[tokio::test(flavor = "multi_thread")]
async fn omitted_flags_keep_their_settings() -> anyhow::Result<()> {
    let server = SingleServer::start(&[]).await?;
    server.s3().create_bucket("cellar").await?;
    server.admin().run(&["account", "create", "winery"])?;
    let quota = ["quota_bytes", "quota_objects"];
    let rate = ["requests_per_second", "bytes_per_second"];
    let rule = ["max_price", "chunk_bytes"];
    for (line, fields, expected) in [
        ("bucket quota cellar --bytes 1KiB", quota, json!([1024, null])),
        ("bucket quota cellar --objects 5", quota, json!([1024, 5])),
        ("bucket quota cellar --bytes none", quota, json!([null, 5])),
        ("bucket quota cellar --none", quota, json!([null, null])),
        ("account rate-limit winery --requests 5", rate, json!([5, null])),
        (
            "account rate-limit winery --bytes 1MB/s",
            rate,
            json!([5, 1_000_000]),
        ),
        (
            "account rate-limit 000000000001 --requests none",
            rate,
            json!([null, 1_000_000]),
        ),
        ("account rate-limit winery --none", rate, json!([null, null])),
        (
            "class set COLD --copies 1 --max-price 9 --chunk 1MiB",
            rule,
            json!([9, 1 << 20]),
        ),
        ("class set COLD --copies 2", rule, json!([9, 1 << 20])),
    ] {
        let printed: Value = server.admin().json(&Vec::from_iter(line.split(' ')))?;
        assert_eq!(json!(fields.map(|field| &printed[field])), expected, "{line}");
    }
    Ok(())
}
