//! Renamed flags, commands, settings and document keys have the same effect under both names. Tables show standard terms,
//! while JSON keeps the released names.

use serde_json::{Value, json};
use ullage_integration::cluster::Cluster;
use ullage_integration::standalone::{Options, Standalone};

use crate::beginner_mistakes::{admin, check, command};

const METAD: &str =
    "data = 'data'\npeers = ['127.0.0.1:9310']\nadvertise = '127.0.0.1:9310'\ncluster_secret_file = 'secret'";
const AGENT: &str = "data = 'data'\nname = 'v'\nmetad = ['127.0.0.1:9310']\njoin_token_file = 'token'\n\
                     device = [{path = 'disk', capacity = 1000000000}]";
const LOST_AFTER: [&str; 2] = ["vendors.lost_after_ms", "vendors.give_up_ms"];

/// The sources of a setting, from the weakest to the strongest.
#[derive(Clone, Copy)]
enum Source {
    File,
    Variable,
    Flag,
}

const SOURCES: [Source; 3] = [Source::File, Source::Variable, Source::Flag];

/// Runs `--check-config` with valid settings plus these. It must exit with `code` and print all of `parts`.
fn check_config(
    service: &str,
    settings: &[(Source, &str, &str)],
    code: i32,
    parts: &[&str],
) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let mut file = if service == "metad" { METAD } else { AGENT }.to_owned();
    let mut command = command(&format!("{service} --check-config --config settings.toml"))?;
    for (source, key, value) in settings {
        match source {
            Source::File => file.push_str(&format!("\n{key} = {value}")),
            Source::Variable => {
                command.env(format!("ULLAGE_{}", key.replace('.', "_").to_uppercase()), value);
            }
            Source::Flag => {
                command.arg(format!("--{}={value}", key.replace(['.', '_'], "-")));
            }
        }
    }
    std::fs::write(directory.path().join("settings.toml"), file)?;
    check(command.current_dir(&directory), code, parts)?;
    Ok(())
}

#[test]
fn renamed_settings_are_accepted_under_both_names_from_every_source() -> anyhow::Result<()> {
    for (service, names, valid) in [
        ("metad", LOST_AFTER, "900000"),
        ("metad", ["raft.auto_promotion", "raft.seats"], "false"),
        ("vendor-agent", ["shutdown_timeout_s", "shutdown_patience_s"], "5"),
    ] {
        for name in names {
            for source in SOURCES {
                check_config(service, &[(source, name, valid)], 0, &["settings are valid"])?;
                check_config(service, &[(source, name, "-1")], 2, &[])?;
            }
        }
        let [new, old] = names.map(|name| format!("--{}", name.replace(['.', '_'], "-")));
        let help = check(&mut command(&format!("{service} --help"))?, 0, &[&new])?;
        assert!(!help.contains(&old), "{help}");
    }
    Ok(())
}

/// The values are too small, so the error reveals which one took effect.
#[test]
fn stronger_source_wins_whichever_name_it_uses() -> anyhow::Result<()> {
    let [new, old] = LOST_AFTER;
    let rejects_1002 =
        |settings: &[(Source, &str, &str)]| check_config("metad", settings, 2, &[new, "1002 ms"]);
    for (name, other_name) in [(new, old), (old, new)] {
        for (index, source) in SOURCES.into_iter().enumerate() {
            rejects_1002(&[(source, name, "1002")])?;
            for weaker in &SOURCES[..index] {
                rejects_1002(&[(*weaker, other_name, "1001"), (source, name, "1002")])?;
            }
        }
    }
    for source in [Source::Variable, Source::Flag] {
        rejects_1002(&[(source, new, "1002"), (source, old, "1001")])?;
    }
    let both = [(Source::File, new, "900000"), (Source::File, old, "900000")];
    check_config(
        "metad",
        &both,
        2,
        &["`give_up_ms` is the old name of `lost_after_ms`"],
    )
}

fn json(store: &Standalone, line: &str) -> anyhow::Result<Value> {
    let text = check(admin(store, line)?.arg("--json"), 0, &[])?;
    // Notes on standard error follow the document.
    let mut documents = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
    Ok(documents.next().transpose()?.unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn write_quorum_can_be_set_and_cleared_under_both_names() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    for name in ["write-quorum", "least"] {
        for (line, write_quorum) in [
            (format!("class set COLD --copies 3 --{name} 3"), 3),
            (format!("class update COLD --{name} 1"), 1),
            (format!("class update COLD --clear {name}"), 2),
        ] {
            assert_eq!(json(&store, &line)?["least"], write_quorum, "{line}");
        }
    }
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("store.yaml");
    let apply = format!("apply {}", file.display());
    for (key, write_quorum) in [("write_quorum", 3), ("least", 1), ("writeQuorum", 3)] {
        std::fs::write(&file, format!("classes: {{COLD: {{{key}: {write_quorum}}}}}"))?;
        assert_eq!(json(&store, &apply)?["changes"][0]["settings"], json!(["least"]));
        assert_eq!(
            json(&store, "class update COLD --pieces 1")?["least"],
            write_quorum,
            "{key}"
        );
    }
    std::fs::write(&file, "classes: {COLD: {write_quorum: 2, least: 3}}")?;
    check(&mut admin(&store, &apply)?, 2, &["write_quorum"])?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_flags_and_commands_work_under_both_names() -> anyhow::Result<()> {
    // A standalone store issues no invitations.
    let cluster = Cluster::start_default().await?;
    let run = |line: &str| cluster.admin(0).run(&Vec::from_iter(line.split(' ')));
    for flag in ["--ttl", "--life"] {
        let invitation: Value = serde_json::from_str(&run(&format!("--json invite vendor {flag} 90m"))?)?;
        assert_eq!(invitation["life_ms"], 90 * 60 * 1000, "{flag}");
    }
    assert!(run("metad remove abc").is_err());
    for flag in ["--if-exists", "--if-there"] {
        run(&format!("metad remove abc {flag}"))?;
    }
    assert_eq!(
        run("--json vendor delete-quarantined --yes")?,
        run("--json vendor erase-quarantined --yes")?
    );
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
