//! Tests the interface of `ullage admin` for people and programs: the overview, tables, JSON, errors,
//! progress and shell completion.

use std::io::Read as _;
use std::net::TcpListener;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_integration::content::Content;
use ullage_integration::daemon::{binary, isolated_command, output_within, ready_deadline, ullage};
use ullage_integration::http1::Body;
use ullage_integration::settle;
use ullage_integration::standalone::{Options, Standalone};

const ANN: &str = "--access-key ann-key --secret-key ann-secret";

/// Each line has a command, a JSON pointer into its output, and the fields that programs rely on there.
/// Fields may be added, but never removed.
const FIELDS: &str = include_str!("released_fields.txt");

fn admin(args: &str) -> anyhow::Result<Command> {
    let mut command = ullage(&[])?;
    command.arg("admin").args(args.split_whitespace());
    Ok(command)
}

/// Builds a command that locates the store by its data directory alone.
fn admin_for(store: &Standalone, args: &str) -> anyhow::Result<Command> {
    let mut command = admin(args)?;
    command.arg("--data").arg(store.data());
    Ok(command)
}

/// Runs a command that must exit with `code` and print all of `parts` to stdout or stderr. Returns its
/// stdout.
fn check(command: &mut Command, code: i32, parts: &[&str]) -> anyhow::Result<String> {
    let output = output_within(command, 4 * ready_deadline())?;
    let printed = String::from_utf8(output.stdout)?;
    let all = printed.clone() + &String::from_utf8(output.stderr)?;
    ensure!(
        output.status.code() == Some(code),
        "{command:?}: {}: {all}",
        output.status
    );
    for part in parts {
        ensure!(all.contains(part), "{command:?} did not print {part:?}: {all}");
    }
    let is_terminal_control = |it: char| it.is_control() && it != '\n' || it == '\u{202e}';
    ensure!(!all.contains(is_terminal_control), "{command:?}: {all:?}");
    Ok(printed)
}

fn json(store: &Standalone, args: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&check(
        admin_for(store, args)?.arg("--json"),
        0,
        &[],
    )?)?)
}

/// Starts a store with one user and one object of 1 MiB.
async fn store_with_data() -> anyhow::Result<Standalone> {
    let store = Standalone::start_default().await?;
    let s3 = store.s3()?;
    s3.create_bucket("cellar").await?;
    s3.put(
        "cellar",
        "large",
        Body::Content(Content::new(1, "large", 1 << 20)),
    )
    .await?;
    json(&store, &format!("user create ann --policy readwrite {ANN}"))?;
    Ok(store)
}

#[tokio::test(flavor = "multi_thread")]
async fn overview_without_subcommand_suggests_next_steps() -> anyhow::Result<()> {
    let mut store = store_with_data().await?;
    let console = format!("http://{}/console/", store.admin_address());
    check(
        &mut admin_for(&store, "")?,
        0,
        &["3 vendors", &console, " doctor "],
    )?;
    let user_output = check(
        &mut admin_for(&store, ANN)?,
        0,
        &["Only the root user", " fat list "],
    )?;
    ensure!(!user_output.contains("ann-secret"), "{user_output}");
    let mut keyless = admin(&format!("--endpoint {}", store.admin_address()))?;
    check(&mut keyless, 2, &["requires access keys", &console, "--data"])?;
    store.stop().await?;
    ensure!(store.log()?.contains(&console), "{}", store.log_tail());
    check(
        &mut admin_for(&store, "")?,
        1,
        &["No store is reachable", "standalone --data"],
    )?;
    check(keyless.arg("--json"), 1, &["\"unreachable\""])?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn flags_and_variables_override_data_directory() -> anyhow::Result<()> {
    let arguments = vec!["--region".to_owned(), "cellar-1".to_owned()];
    let store = Standalone::start(Options {
        arguments,
        ..Options::single()
    })
    .await?;
    let status = || admin_for(&store, "status");
    check(&mut status()?, 0, &[])?;
    let (right, wrong) = (store.admin_address().to_string(), store.s3_address().to_string());
    check(
        status()?.args(["--endpoint", &wrong]),
        1,
        &["this is the S3 port"],
    )?;
    for variable in ["ULLAGE_ADMIN_ENDPOINT", "ULLAGE_ADMIN_LISTEN"] {
        check(status()?.env(variable, &wrong), 1, &["this is the S3 port"])?;
        for args in [
            format!("--endpoint {right} status"),
            format!("status --endpoint {right}"),
        ] {
            check(admin_for(&store, &args)?.env(variable, &wrong), 0, &[])?;
        }
    }
    check(
        status()?.env("AWS_REGION", "attic-1"),
        1,
        &["cellar-1", "--region"],
    )?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn json_and_status_keep_all_stable_fields() -> anyhow::Result<()> {
    let store = store_with_data().await?;
    // A new store has no finding whose fields could be checked.
    check(&mut admin_for(&store, "backup disable --yes")?, 0, &[])?;
    settle::until(settle::deadline(), async || {
        let status = json(&store, "status")?;
        ensure!(
            status["findings"][0].is_object() && status.get("vendor_backup").is_none(),
            "{status}"
        );
        Ok(())
    })
    .await?;
    for line in FIELDS.lines() {
        let parts: Vec<&str> = line.split('|').collect();
        let response = json(&store, parts[0])?;
        for field in parts[2].split(' ') {
            ensure!(
                response.pointer(&format!("{}/{field}", parts[1])).is_some(),
                "{line}: field {field} is missing from {response}"
            );
        }
    }
    let text = check(&mut admin_for(&store, "status")?, 0, &[])?;
    let status = json(&store, "status")?;
    for (field, value) in status.as_object().context("the status is not a JSON object")? {
        let label = match field.as_str() {
            "room" => "space",
            "erase_backlog" => "deletion_backlog",
            "release_queue" => "garbage_queue",
            "surveying" => "placement_scan",
            "oldest_ms" => "oldest_under_replicated_ms",
            "leaving" => "shutting_down",
            "deleted_data" => "Deleted",
            "protection" => "Protection:",
            other => other,
        };
        let has_line = text
            .lines()
            .any(|line| line.split([' ', '.']).next() == Some(label));
        ensure!(
            has_line || value.is_array() || field == "summary",
            "field {field} is missing from {text}"
        );
    }
    let positions = ["\nchunks.lost ", "\nspace.free ", "\napplied_index "].map(|field| text.find(field));
    ensure!(positions[0].is_some() && positions.is_sorted(), "{text}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_show_units_and_handle_unusual_names() -> anyhow::Result<()> {
    let store = store_with_data().await?;
    for args in ["fat list", "bucket list"] {
        let piped = check(&mut admin_for(&store, args)?, 0, &[" 1048576 "])?;
        ensure!(!piped.contains("MiB"), "{piped}");
        check(admin_for(&store, args)?.arg("--human"), 0, &[" 1.0 MiB "])?;
    }
    for (flag, size) in [("", " 1.0 MiB "), ("--exact", " 1048576 ")] {
        let line = format!("\"$PROGRAM\" admin --data \"$DATA\" fat list {flag}");
        let mut terminal = isolated_command(&[], "script".as_ref());
        terminal.args(["--quiet", "--command", &line, "/dev/null"]);
        terminal
            .env("SHELL", "/bin/sh")
            .env("PROGRAM", binary()?)
            .env("DATA", store.data());
        let shown = String::from_utf8(output_within(&mut terminal, 4 * ready_deadline())?.stdout)?;
        ensure!(shown.contains(size), "{shown}");
    }
    // User names are omitted if the store is slow to return them.
    settle::until(ready_deadline(), async || {
        check(&mut admin_for(&store, "key list")?, 0, &[" ann\n"])
    })
    .await?;
    let s3 = store.s3()?;
    for key in ["日本語", "cafe\u{301}", "🍷"] {
        s3.put("cellar", key, Body::Bytes(b"x")).await?;
    }
    let aligned = [
        "日本語  null",
        "large   null",
        "cafe\u{301}    null",
        "🍷      null",
    ];
    check(&mut admin_for(&store, "fat list")?, 0, &aligned)?;

    let (key, shown) = ("a\u{1b}[2J\u{9b}\u{202e}\nb", r"a\u001b[2J\u009b\u202e\nb");
    s3.put("cellar", key, Body::Bytes(b"x")).await?;
    let object = format!("cellar/{key}");
    check(&mut admin_for(&store, "fat list")?, 0, &[shown])?;
    check(admin_for(&store, "fat why")?.arg(&object), 0, &[shown])?;
    check(admin_for(&store, "vendor drain")?.arg(key), 1, &["no vendor"])?;
    assert_eq!(json(&store, "fat list")?[0]["key"], key);
    let proof = tempfile::NamedTempFile::new()?;
    std::fs::write(
        &proof,
        check(admin_for(&store, "fat proof")?.arg(&object), 0, &[shown])?,
    )?;
    let mut verify = ullage(&[])?;
    check(verify.arg("verify").arg(proof.path()), 0, &[shown])?;
    let verified: Value = serde_json::from_str(&check(verify.arg("--json"), 0, &[])?)?;
    assert_eq!(verified["kind"], "storage proof");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_rates_that_look_like_bits_or_lack_a_unit() -> anyhow::Result<()> {
    let mistakes = [
        ("50Mb/s", "Write 50Mbit/s for bits, or 50MB/s for bytes"),
        ("8", "8 has no unit"),
    ];
    let store = Standalone::start_default().await?;
    let directory = tempfile::tempdir()?;
    for (rate, problem) in mistakes {
        for command in [
            "repair limit",
            "rebalance limit",
            "conversion limit",
            "fat what-if --rate",
        ] {
            check(
                &mut admin_for(&store, &format!("{command} {rate}"))?,
                1,
                &[problem],
            )?;
        }
        let value = if rate == "8" {
            rate.to_owned()
        } else {
            format!("'{rate}'")
        };
        std::fs::write(
            directory.path().join("agent.toml"),
            format!("scrub_rate = {value}"),
        )?;
        for source in ["--config=agent.toml", &format!("--compact-rate={rate}")] {
            let arguments =
                "vendor-agent --check-config --data data --device disk --name v1 --metad 127.0.0.1:9310";
            let mut agent = ullage(&[])?;
            agent
                .current_dir(&directory)
                .args(arguments.split(' '))
                .arg(source);
            check(&mut agent, 2, &[problem])?;
        }
    }
    assert_eq!(
        json(&store, "repair status")?["limit_bytes_per_second"],
        Value::Null
    );
    assert_eq!(
        json(&store, "repair limit 50Mbit/s")?["limit_bytes_per_second"],
        6_250_000
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_and_warnings_suggest_next_step() -> anyhow::Result<()> {
    let store = store_with_data().await?;
    for (args, code, step) in [
        ("bucket show attic", 1, " bucket list`"),
        ("user policy bob", 1, " user list`"),
        ("fat show cellar/none", 1, "aws s3 ls"),
        (
            "--access-key ann-key --secret-key other status",
            1,
            "the secret key",
        ),
        (&format!("{ANN} status"), 1, "the root user's credentials"),
        (
            "class set COLD --copies 2 --device-class hdd",
            0,
            "existing device class: ssd",
        ),
        ("class set FAR --copies 2 --regions mars", 0, "in mars"),
        ("class set MANY --copies 4", 0, "more vendors"),
    ] {
        check(&mut admin_for(&store, args)?, code, &["\nWhat to do: ", step])?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_names_in_new_store_match_their_ids() -> anyhow::Result<()> {
    let vendors = json(&Standalone::start_default().await?, "vendor list")?;
    for index in 0..3 {
        assert_eq!(vendors[index]["name"], format!("v{}", vendors[index]["vendor"]));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn store_starts_without_revoked_vendor_and_keeps_its_files() -> anyhow::Result<()> {
    let mut store = store_with_data().await?;
    check(&mut admin_for(&store, "vendor revoke v1 --yes")?, 0, &[])?;
    store.stop().await?;
    let directory = store.data().join("vendors/v1");
    let files = || std::fs::read_dir(directory.join("d1")).map(Iterator::count);
    let warnings = |log: String| log.matches("To use the space again").count();
    let (files_before, warnings_before) = (files()?, warnings(store.log()?));

    store.restart().await?;
    let (s3, content) = (store.s3()?, Content::new(1, "large", 1 << 20));
    s3.check("cellar", "large", content).await?;
    s3.put("cellar", "new", Body::Content(content)).await?;
    let vendors = json(&store, "vendor list")?;
    assert_eq!(vendors[0]["state"], "revoked", "{vendors}");
    store.stop().await?;
    assert_eq!(warnings(store.log()?), warnings_before + 1);
    assert_eq!(files()?, files_before);

    std::fs::remove_dir_all(&directory)?;
    store.restart().await?;
    let vendors = json(&store, "vendor list")?;
    assert_eq!(vendors[3]["name"], "v1", "{vendors}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_with_wait_blocks_until_vendor_is_empty() -> anyhow::Result<()> {
    let store = store_with_data().await?;
    let vendor = json(&store, "fat show cellar/large")?["chunks"][0]["copies"][0]["vendor"].take();
    assert_eq!(json(&store, &format!("vendor drain {vendor} --wait"))?["used"], 0);
    check(
        &mut admin_for(&store, "status")?,
        0,
        &["Vendors to watch", "can be switched off"],
    )?;
    Ok(())
}

/// Runs `ullage admin` through `shell` against a server that never responds, closes the server once the
/// progress message appears, and returns the output.
fn output_while_waiting(shell: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let unresponsive = TcpListener::bind("127.0.0.1:0")?;
    let mut child = isolated_command(&[], shell.as_ref())
        .args(arguments)
        .env("PROGRAM", binary()?)
        .env("ULLAGE_ADMIN_ENDPOINT", unresponsive.local_addr()?.to_string())
        .envs([("TERM", "xterm"), ("SHELL", "/bin/sh")])
        .env_remove("NO_COLOR")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut output = child.stdout.take().context("stdout is not piped")?;
    let (mut printed, mut byte) = (Vec::new(), [0]);
    while !printed.ends_with(b"Querying the store") && output.read(&mut byte)? == 1 {
        printed.extend(byte);
    }
    drop(unresponsive);
    output.read_to_end(&mut printed)?;
    child.wait()?;
    Ok(String::from_utf8(printed)?)
}

#[test]
fn progress_is_redrawn_only_on_terminal() -> anyhow::Result<()> {
    let line = "\"$PROGRAM\" admin 2>&1";
    let drawn = output_while_waiting("script", &["--quiet", "--command", line, "/dev/null"])?;
    ensure!(
        drawn.contains("Querying the store") && drawn.contains("\u{1b}[2KNo store is reachable"),
        "{drawn:?}"
    );
    let plain = output_while_waiting("sh", &["-c", line])?;
    ensure!(
        plain.contains(" s so far\n") && !plain.contains(['\r', '\u{1b}']),
        "{plain:?}"
    );
    Ok(())
}

#[test]
fn bash_completes_commands_and_flags() -> anyhow::Result<()> {
    let script = r#"source <("$0" completion bash); COMP_WORDS=(ullage "$@"); COMP_CWORD=$#
        _ullage ullage "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"; echo "${COMPREPLY[@]}""#;
    for (typed, completions) in [
        ("admin vendor dr", "drain\n"),
        ("admin fat what-if --wi", "--without\n"),
    ] {
        let mut bash = Command::new("bash");
        bash.args(["-c", script]).arg(binary()?).args(typed.split(' '));
        assert_eq!(check(&mut bash, 0, &[])?, completions);
    }
    Ok(())
}
