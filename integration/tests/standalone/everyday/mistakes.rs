//! Input that cannot be meant is refused before anything changes, and an omitted flag changes nothing.

use serde_json::{Value, json};
use ullage_integration::single_server::SingleServer;

use super::{expect, shell};

#[tokio::test(flavor = "multi_thread")]
async fn numbers_without_a_unit_are_refused() -> anyhow::Result<()> {
    const DURATION: &str = "is not a valid duration";
    let server = SingleServer::start(&[]).await?;
    for (arguments, problem) in [
        ("off-site limit 8", "8 has no unit"),
        ("off-site limit 8M", "bits or bytes"),
        ("vendor maintenance id:1 --for 2", DURATION),
        ("class update STANDARD --max-latency 1", DURATION),
        ("apply /dev/null --wait 5", DURATION),
        (
            "apply - <<END\nclasses: {STANDARD: {max_latency: 1}}\nEND",
            DURATION,
        ),
        ("trace --slower-than 2", DURATION),
    ] {
        let line = format!(r#"ullage admin --data "$DATA" {arguments}"#);
        expect(&mut shell(server.data(), &line)?, 2, &[problem])?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn time_without_a_zone_is_refused_unless_the_machine_is_in_utc() -> anyhow::Result<()> {
    let server = SingleServer::start(&[]).await?;
    let directory = tempfile::tempdir()?;
    for command in [
        r#"admin --data "$DATA" bucket recover cellar --at"#,
        r#"admin --data "$DATA" fat show cellar/key --at"#,
        "admin backup verify . --until",
        "node --check-config --data data --secret-file secret --disk disk --restore-from vendors --restore-until",
    ] {
        for (zone, time, suggestion) in [
            ("EST5", "2020-01-01 23:52", Some("2020-01-01T23:52:00-05:00")),
            ("EST5", "2020-01-01", Some("2020-01-01T00:00:00-05:00")),
            ("EST5", "2020-01-01 23:52Z", None),
            ("EST5", "2020-01-01 23:52-05:00", None),
            ("EST5", "3h ago", None),
            ("UTC0", "2020-01-01 23:52", None),
        ] {
            let mut command = shell(server.data(), &format!("TZ={zone} ullage {command} '{time}'"))?;
            let output = command.current_dir(&directory).output()?;
            let error = String::from_utf8(output.stderr)?;
            assert_eq!(
                error.contains("has no time zone"),
                suggestion.is_some(),
                "{command:?}: {error}"
            );
            if let Some(suggestion) = suggestion {
                assert!(
                    output.status.code() == Some(2) && error.contains(suggestion),
                    "{command:?}: {error}"
                );
            }
        }
    }
    Ok(())
}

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
