//! Tables show standard terms, while JSON keeps the released names.

use serde_json::Value;
use ullage_integration::standalone::{Options, Standalone};

use crate::beginner_mistakes::{admin, check};

fn json(store: &Standalone, line: &str) -> anyhow::Result<Value> {
    let text = check(admin(store, line)?.arg("--json"), 0, &[])?;
    // Notes on standard error follow the document.
    let mut documents = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
    Ok(documents.next().transpose()?.unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn write_quorum_can_be_set_and_cleared() -> anyhow::Result<()> {
    let store = Standalone::start(Options::single()).await?;
    for (line, write_quorum) in [
        ("class set COLD --copies 3 --write-quorum 1 --yes", 1),
        ("class update COLD --write-quorum 3", 3),
        ("class update COLD --clear write-quorum", 2),
    ] {
        assert_eq!(json(&store, line)?["least"], write_quorum, "{line}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_show_standard_terms_and_json_keeps_the_released_names() -> anyhow::Result<()> {
    let store = Standalone::start(Options::single()).await?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("store.yaml");
    std::fs::write(&file, "classes: {COLD: {copies: 1, write_quorum: 1}}")?;
    let apply = format!("apply --dry-run {}", file.display());
    for (line, term, released) in [
        ("status", "\nspace.deleting ", "erasing"),
        ("status", "\nchunks.under_replicated ", "degraded"),
        ("status", "\ndeletion_backlog ", "erase_backlog"),
        ("status", "\ngarbage_queue ", "release_queue"),
        ("status", "\nplacement_scan ", "surveying"),
        ("vendor list", " none ", "stay"),
        ("vendor cancel v1", "\npressure ", "strain"),
        ("vendor delete-quarantined --yes", "deleted ", "erased"),
        ("class update STANDARD --pieces 1", "\nwrite_quorum ", "least"),
        (apply.as_str(), " created ", "made"),
        (apply.as_str(), " write_quorum ", "least"),
    ] {
        let table = check(&mut admin(&store, line)?, 0, &[term])?;
        assert!(
            !table.split([' ', '.', '\n']).any(|word| word == released),
            "{table}"
        );
        check(
            admin(&store, line)?.arg("--json"),
            0,
            &[&format!("\"{released}\"")],
        )?;
    }
    // Only enumerated values are translated, not names.
    let user = check(&mut admin(&store, "user create stay --policy readwrite")?, 0, &[])?;
    assert!(user.contains(" stay\n"), "{user}");
    Ok(())
}
