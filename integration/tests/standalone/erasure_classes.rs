//! Tests how an operator defines erasure-coded classes and inspects their shards.

use anyhow::Context as _;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::s3::Request;
use ullage_integration::seed;
use ullage_integration::standalone::{Options, Standalone};

use crate::beginner_mistakes::{admin, check, command};

const MIB: u64 = 1 << 20;

/// Runs an admin command that must succeed and print all of `parts`.
fn run(store: &Standalone, line: &str, parts: &[&str]) -> anyhow::Result<String> {
    check(&mut admin(store, line)?, 0, parts)
}

fn json(store: &Standalone, line: &str) -> anyhow::Result<Value> {
    let text = run(store, &format!("--json {line}"), &[])?;
    // Notes on standard error follow the document.
    let mut documents = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
    Ok(documents.next().transpose()?.unwrap_or_default())
}

/// Returns the copies, data shards, parity shards and write quorum of a class.
fn layout(store: &Standalone, class: &str) -> anyhow::Result<Value> {
    let class = json(store, &format!("class show {class}"))?;
    Ok(json!(
        ["copies", "data_shards", "parity_shards", "least"].map(|field| &class[field])
    ))
}

fn with_single_spaces(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn changing_the_layout_resets_the_write_quorum_unless_it_is_given() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    for (line, expected) in [
        ("set COLD --data-shards 4 --parity-shards 2", json!([6, 4, 2, 5])),
        ("update COLD --write-quorum 6", json!([6, 4, 2, 6])),
        (
            "update COLD --data-shards 4 --parity-shards 2",
            json!([6, 4, 2, 6]),
        ),
        ("update COLD --clear write-quorum", json!([6, 4, 2, 5])),
        (
            "update COLD --data-shards 8 --parity-shards 3",
            json!([11, 8, 3, 10]),
        ),
        (
            "update COLD --data-shards 2 --parity-shards 2 --write-quorum 4",
            json!([4, 2, 2, 4]),
        ),
        ("update COLD --copies 4", json!([4, null, null, 3])),
        ("set COLD --data-shards 2 --parity-shards 1", json!([3, 2, 1, 3])),
        ("set COLD --copies 3", json!([3, null, null, 2])),
    ] {
        run(&store, &format!("class {line}"), &[])?;
        assert_eq!(layout(&store, "COLD")?, expected, "{line}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn class_commands_explain_the_layout_and_reject_invalid_ones() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    let created = run(
        &store,
        "class set COLD --data-shards 2 --parity-shards 1",
        &["Created class"],
    )?;
    assert!(!created.contains("Note:"), "{created}");
    let notes = [
        "converted from 2+1 shards to 4+2 shards",
        "may be rejected",
        "each on a different vendor",
    ];
    run(
        &store,
        "class update COLD --data-shards 4 --parity-shards 2",
        &notes,
    )?;
    // Objects of a built-in class may exist before it is defined.
    let notes = ["converted from 2 copies to 2+1 shards"];
    run(
        &store,
        "class set GLACIER --data-shards 2 --parity-shards 1",
        &notes,
    )?;

    let list = with_single_spaces(&run(&store, "class list", &[])?);
    for row in [
        "COLD 4+2 shards (written as 3 copies) 3x 2 5",
        "GLACIER 2+1 shards 1.5x 1 3",
        "STANDARD 2 copies 2x 1 2",
    ] {
        assert!(list.contains(row), "{list}");
    }
    let shown = with_single_spaces(&run(&store, "class show COLD", &[])?);
    assert!(
        shown.contains("3 copies") && shown.contains(" 3x") && !shown.contains(" copies 6"),
        "{shown}"
    );
    check(
        &mut admin(&store, "class show WARM")?,
        1,
        &["class WARM is not defined"],
    )?;

    for (flags, problem) in [
        ("--data-shards 4", "needs both"),
        ("--parity-shards 2", "needs both"),
        ("--copies 3 --data-shards 4 --parity-shards 2", "not both"),
        ("--data-shards 1 --parity-shards 2", "at least 2 data shards"),
        ("--data-shards 4 --parity-shards 0", "at least 1 parity shard"),
        ("--data-shards 4294967295 --parity-shards 2", "at most 16 shards"),
    ] {
        for verb in ["set", "update"] {
            let mut command = admin(&store, &format!("class {verb} COLD {flags}"))?;
            check(&mut command, 2, &[problem, "--data-shards K --parity-shards M"])?;
        }
    }
    check(
        &mut admin(&store, "class update COLD --write-quorum 4")?,
        1,
        &["quorum"],
    )?;
    assert_eq!(layout(&store, "COLD")?, json!([6, 4, 2, 5]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_sets_keeps_and_removes_shards() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("store.yaml");
    let apply = format!("apply {}", file.display());
    for (rule, settings, expected) in [
        (
            "dataShards: 4, parityShards: 2",
            json!(["data_shards", "parity_shards"]),
            json!([6, 4, 2, 5]),
        ),
        (
            "data_shards: 4, parity_shards: 2",
            Value::Null,
            json!([6, 4, 2, 5]),
        ),
        ("write_quorum: 6", json!(["least"]), json!([6, 4, 2, 6])),
        ("pieces: 2", json!(["pieces"]), json!([6, 4, 2, 6])),
        ("copies: 6", json!(["copies"]), json!([6, null, null, 4])),
    ] {
        std::fs::write(&file, format!("classes: {{COLD: {{{rule}}}}}"))?;
        assert_eq!(
            json(&store, &apply)?["changes"][0]["settings"],
            settings,
            "{rule}"
        );
        assert_eq!(layout(&store, "COLD")?, expected, "{rule}");
    }
    std::fs::write(
        &file,
        "classes: {COLD: {copies: 2, data_shards: 2, parity_shards: 1}}",
    )?;
    check(&mut admin(&store, &apply)?, 2, &["class COLD", "not both"])?;
    Ok(())
}

#[test]
fn standalone_rejects_shards_that_its_vendors_cannot_hold() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    for (flags, problem) in [
        (
            "--data-shards 4 --parity-shards 2",
            "each shard of a chunk needs a separate vendor",
        ),
        ("--data-shards 2", "needs both"),
        ("--copies 3 --data-shards 2 --parity-shards 1", "not both"),
    ] {
        let line = format!("standalone --data store --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 {flags}");
        check(command(&line)?.current_dir(&directory), 2, &[problem])?;
    }
    Ok(())
}

async fn start_with_two_data_shards() -> anyhow::Result<Standalone> {
    Standalone::start(Options {
        arguments: ["--data-shards=2", "--parity-shards=1"].map(str::to_owned).into(),
        ..Options::default()
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_refuses_a_layout_that_differs_from_the_stores() -> anyhow::Result<()> {
    let mut store = start_with_two_data_shards().await?;
    store.stop().await?;
    store.restart().await?;
    assert_eq!(layout(&store, "STANDARD")?, json!([3, 2, 1, 3]));
    run(
        &store,
        "class set STANDARD --copies 2",
        &["from 2+1 shards to 2 copies"],
    )?;
    store.stop().await?;
    for flags in ["--copies 3", "--data-shards 2 --parity-shards 1"] {
        let line = format!("standalone --data . --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 {flags}");
        check(
            command(&line)?.current_dir(store.data()),
            2,
            &["of this store has 2 copies"],
        )?;
    }
    let without_flags = Standalone::start(Options::default().at(store.data())).await?;
    assert_eq!(layout(&without_flags, "STANDARD")?, json!([2, null, null, 2]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn fat_show_and_why_list_each_shard_with_its_own_size() -> anyhow::Result<()> {
    let seed = seed::announce("fat_show_and_why_list_each_shard_with_its_own_size");
    let store = start_with_two_data_shards().await?;
    let s3 = store.s3()?;
    s3.create_bucket("cellar").await?.expect(200)?;
    // The second chunk is too short to be split.
    let content = Content::new(seed, "cask", 4 * MIB + 1000);
    let request = Request::object("PUT", "cellar", "cask");
    s3.send(&request, Body::Content(content)).await?.expect(200)?;

    let object = json(&store, "fat show cellar/cask")?;
    let (coded, short) = (&object["chunks"][0], &object["chunks"][1]);
    assert_eq!(
        coded["stripe"],
        json!({"data_shards": 2, "parity_shards": 1, "missing_shards": []})
    );
    let mut shards = coded["copies"].as_array().context("no copies")?.clone();
    shards.sort_by_key(|shard| shard["shard"].as_u64());
    let described = shards
        .iter()
        .map(|it| json!([it["shard"], it["kind"], it["length"]]));
    assert_eq!(
        Value::from_iter(described),
        json!([[0, "data", 2 * MIB], [1, "data", 2 * MIB], [2, "parity", 2 * MIB]])
    );
    for shard in &shards {
        let space = shard["space"].as_u64().context("no space")?;
        assert!((2 * MIB..3 * MIB).contains(&space), "{shard}");
        let id = shard["stored_as"].to_string();
        run(&store, &format!("--json fat copies {}", shard["vendor"]), &[&id])?;
    }
    assert_eq!(
        BTreeSet::from_iter(shards.iter().map(|it| it["vendor"].as_u64())).len(),
        3
    );
    assert_eq!(short["stripe"], Value::Null);
    assert_eq!(
        json!([short["copies"][1]["kind"], short["copies"][1]["length"]]),
        json!(["whole", 1000])
    );

    let summary = "2+1 shards (1 chunk), whole copies (1 chunk); class STANDARD has 2+1 shards";
    run(
        &store,
        "fat show cellar/cask",
        &[summary, "all shards are readable", "parity"],
    )?;
    run(
        &store,
        "fat why --chunks cellar/cask",
        &["(2+1 shards", "shard 0 (data)", "shard 2 (parity)"],
    )?;
    Ok(())
}
