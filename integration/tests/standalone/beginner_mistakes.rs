//! The mistakes that new users make get a message that says what to do instead, and `--help` describes every flag.

use std::net::{SocketAddr, TcpListener};
use std::process::Command;

use anyhow::{Context as _, ensure};
use ullage_integration::clients::Client;
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::http1::{Body, Connection};
use ullage_integration::s3::{Request, S3};
use ullage_integration::settle;
use ullage_integration::standalone::{self, Options, Standalone, free_addresses};

/// Returns `ullage` with the arguments in `line`.
pub fn command(line: &str) -> anyhow::Result<Command> {
    let mut command = ullage(&[])?;
    command.args(line.split_whitespace());
    Ok(command)
}

/// Returns `ullage admin` for `store`, with the arguments in `line`.
pub fn admin(store: &Standalone, line: &str) -> anyhow::Result<Command> {
    let mut command = command(&format!("admin {line}"))?;
    command.arg("--data").arg(store.data());
    Ok(command)
}

/// Runs a command that must exit with `code` and print all of `parts`. Returns its standard output, followed by its standard error.
pub fn check(command: &mut Command, code: i32, parts: &[&str]) -> anyhow::Result<String> {
    let output = output_within(command, 4 * ready_deadline())?;
    let text = String::from_utf8(output.stdout)? + &String::from_utf8(output.stderr)?;
    ensure!(
        output.status.code() == Some(code),
        "{command:?}: {}: {text}",
        output.status
    );
    for part in parts {
        ensure!(text.contains(part), "{command:?} did not print {part:?}: {text}");
    }
    Ok(text)
}

#[test]
fn admin_explains_a_data_directory_that_is_not_a_store() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    std::fs::write(directory.path().join("file"), "")?;
    // The test owns this port, so a command that ignored --data would reach no other store.
    let listener = TcpListener::bind("127.0.0.1:0")?;
    for (data, problem) in [
        ("missing", "--data missing: the directory does not exist"),
        (".", "not the data directory of a standalone store"),
        ("file", "not the data directory of a standalone store"),
    ] {
        for arguments in ["", "status", "--access-key ann --secret-key secret status"] {
            let mut admin = command(&format!("admin --data {data} {arguments}"))?;
            admin.env("ULLAGE_ADMIN_LISTEN", listener.local_addr()?.to_string());
            check(
                admin.current_dir(&directory),
                2,
                &[problem, "ullage standalone --data"],
            )?;
        }
    }
    ensure!(!directory.path().join("missing").exists());
    Ok(())
}

#[test]
fn commands_of_other_tools_are_answered_with_the_right_command() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let with_disks = "`ullage node --data DIR --secret-file FILE --disk PATH --disk PATH`";
    for (line, advice) in [
        ("server disk", "`ullage standalone --data disk`"),
        ("server a b", with_disks),
        ("server disk{1...4}", with_disks),
        ("server --address :9000 disk", "`ullage standalone --data DIR`"),
        ("standalone disk", "`ullage standalone --data disk`"),
        ("standalone --console-address :9001", "use --admin-listen"),
        (
            "admin user add myminio ann hush-hush",
            "`ullage admin user create NAME --bucket BUCKET`",
        ),
        ("admin --data disk user rm ann", "`ullage admin user delete`"),
        ("admin user ls", "`ullage admin user list`"),
        ("admin info myminio", "`ullage admin status`"),
        ("admin decommission start", "`ullage admin vendor drain VENDOR`"),
        ("admin policy attach", "`ullage admin user policy NAME POLICY`"),
        ("mb myminio/photos", "s3 mb s3://BUCKET"),
        ("status", "`ullage admin status`"),
    ] {
        let text = check(
            command(line)?.current_dir(&directory),
            2,
            &["\nWhat to do: ", advice],
        )?;
        ensure!(!text.contains("hush-hush"), "{text}");
    }
    check(&mut command("admin staus")?, 2, &["'status'", "Usage:"])?;
    ensure!(std::fs::read_dir(&directory)?.next().is_none());
    Ok(())
}

#[test]
fn port_in_use_is_reported_before_a_store_is_created() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("data");
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (taken, (free, _)) = (listener.local_addr()?, free_addresses()?);
    for (flag, s3, admin) in [("--listen", taken, free), ("--admin-listen", free, taken)] {
        let problem = format!("ullage: {flag} {taken}: port {} is already in use", taken.port());
        let mut start = standalone::command(&Options::single(), &data, s3, admin)?;
        let text = check(&mut start, 1, &[&problem, "\nWhat to do: "])?;
        ensure!(!data.exists() && !text.contains("key-encryption key"), "{text}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn starting_a_running_store_again_reports_the_directory_and_not_its_ports() -> anyhow::Result<()> {
    let store = Standalone::start(Options::single()).await?;
    let (s3, admin) = (store.s3_address(), store.admin_address());
    let mut start = standalone::command(&Options::single(), store.data(), s3, admin)?;
    check(&mut start, 2, &["the directory is in use by another process"])?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_needs_no_data_directory_if_endpoint_and_keys_are_given() -> anyhow::Result<()> {
    let store = Standalone::start(Options::single()).await?;
    let (address, keys) = (store.admin_address(), store.credentials()?);
    let mut admin = command(&format!("admin --data missing --endpoint {address}"))?;
    admin.args(["--access-key", &keys.access_key, "--secret-key", &keys.secret_key]);
    admin.args(["class", "list"]);
    check(admin.current_dir(store.data()), 0, &["STANDARD"])?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn https_on_a_plain_http_port_is_explained() -> anyhow::Result<()> {
    let store = Standalone::start(Options::single()).await?;
    let line = format!("--endpoint https://{} class list", store.admin_address());
    check(&mut admin(&store, &line)?, 1, &["this port serves plain HTTP"])?;
    Ok(())
}

/// Sends an unsigned GET, and returns the status and the body.
async fn get(address: SocketAddr, host: &str, path: &str, accept: &str) -> anyhow::Result<(u16, String)> {
    let mut connection = Connection::open(address).await?;
    let request = format!("GET {path} HTTP/1.1\r\nhost: {host}\r\naccept: {accept}\r\n\r\n");
    connection.send(request.into_bytes(), Body::Empty).await?;
    let mut head = connection.read_head(false).await?;
    let body = connection.read_body(&mut head).await?;
    Ok((head.status, String::from_utf8(body)?))
}

#[tokio::test(flavor = "multi_thread")]
async fn browser_on_the_s3_port_is_directed_to_the_console() -> anyhow::Result<()> {
    const HTML: &str = "text/html,application/xhtml+xml,*/*;q=0.8";
    let arguments = ["--domain", "s3.test", "--website-domain", "web.test"];
    let store = Standalone::start(Options {
        arguments: arguments.map(str::to_owned).into(),
        ..Options::single()
    })
    .await?;
    let (s3, address) = (store.s3()?, store.s3_address());
    s3.create_bucket("photos").await?;

    let (status, body) = get(address, "s3.test", "/", HTML).await?;
    ensure!(
        status == 403 && body.contains("<Code>AccessDenied</Code>"),
        "{body}"
    );
    ensure!(body.contains("/console/ on the admin port"), "{body}");
    ensure!(!body.contains(&store.admin_address().to_string()), "{body}");

    for (host, path, accept) in [
        ("s3.test", "/", "*/*"),
        ("s3.test", "/photos", HTML),
        ("photos.s3.test", "/", HTML),
        ("photos.web.test", "/", HTML),
    ] {
        let (status, body) = get(address, host, path, accept).await?;
        ensure!(status >= 400 && !body.contains("console"), "{host}{path}: {body}");
    }
    let signed = Request::list_buckets().headers(&[("accept", HTML)]);
    s3.send(&signed, Body::Empty).await?.expect(200)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_client_on_the_admin_port_is_directed_to_the_s3_port() -> anyhow::Result<()> {
    let store = Standalone::start(Options::single()).await?;
    let (address, credentials) = (store.admin_address(), store.credentials()?);
    let s3 = S3::new(address, credentials.clone());
    let response = s3
        .send(&Request::list_buckets(), Body::Empty)
        .await?
        .expect(400)?;
    assert_eq!(response.element("Code").as_deref(), Some("WrongPort"));

    // The admin API's own errors are still JSON.
    let response = s3
        .send(&Request::object("GET", "v1", "status"), Body::Empty)
        .await?;
    let (_, unsigned) = get(address, "localhost", "/photos", "*/*").await?;
    for body in [response.text(), unsigned] {
        let error: serde_json::Value = serde_json::from_str(&body)?;
        ensure!(error["code"].is_string(), "{error}");
    }

    let name = "s3_client_on_the_admin_port_is_directed_to_the_s3_port";
    let Some(aws) = Client::for_address(name, "aws", address, &credentials) else {
        return Ok(());
    };
    let directory = tempfile::tempdir()?;
    for arguments in [&["s3", "ls"][..], &["s3", "mb", "s3://photos"]] {
        let output = aws.output(directory.path(), arguments)?;
        let text = String::from_utf8(output.stderr)?;
        ensure!(
            !output.status.success() && text.contains("to the S3 port"),
            "{text}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn fat_show_of_a_large_object_begins_with_a_summary() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    let s3 = store.s3()?;
    s3.create_bucket("photos").await?;
    for (key, length) in [("small", 1 << 20), ("large", 12 << 20)] {
        s3.put("photos", key, Body::Content(Content::new(1, key, length)))
            .await?;
    }
    let json = check(&mut admin(&store, "fat show photos/large --json")?, 0, &[])?;
    let object: serde_json::Value = serde_json::from_str(&json)?;
    let chunks = object["chunks"].as_array().context("no chunks")?.len();
    let expected = format!(
        "Size:     12 MiB (12582912 bytes)\nChunks:   {chunks}\n\
         Copies:   {} readable; class STANDARD requires 2 per chunk\nHealth:   fully replicated\nVendors:  v",
        2 * chunks
    );
    settle::until(ready_deadline(), async || {
        let text = check(&mut admin(&store, "fat show photos/large")?, 0, &["\n\nCHUNK "])?;
        ensure!(text.starts_with(&expected), "{text}");
        Ok(())
    })
    .await?;
    let text = check(&mut admin(&store, "fat show photos/small")?, 0, &[])?;
    ensure!(text.starts_with("CHUNK "), "{text}");
    Ok(())
}

/// An entry of a help page: a flag, an argument or a subcommand.
struct HelpEntry {
    is_subcommand: bool,
    name: String,
    description: String,
}

fn help_entries(page: &str) -> Vec<HelpEntry> {
    let (mut entries, mut heading) = (Vec::<HelpEntry>::new(), "");
    for line in page.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim_start();
        // `admin --help` lists its commands in groups.
        let is_subcommand = !text.starts_with('-')
            && (heading.ends_with("ommands:")
                || [
                    "Access and encryption:",
                    "Data and placement:",
                    "Background work:",
                    "Cluster:",
                ]
                .contains(&heading));
        match line.len() - text.len() {
            0 => heading = line,
            1..=6 if is_subcommand || text.starts_with(['-', '<', '[']) => {
                let (name, description) = text.split_once("  ").unwrap_or((text, ""));
                entries.push(HelpEntry {
                    is_subcommand,
                    name: name.to_owned(),
                    description: description.to_owned(),
                });
            }
            _ => {
                if let Some(entry) = entries.last_mut() {
                    entry.description.push_str(line);
                }
            }
        }
    }
    entries
}

#[test]
fn every_help_page_describes_each_flag_and_its_default() -> anyhow::Result<()> {
    let (mut pending, mut problems, mut flags) = (vec![String::new()], Vec::new(), 0);
    while let Some(path) = pending.pop() {
        let page = check(&mut command(&format!("{path} --help"))?, 0, &[])?;
        let usage = page
            .lines()
            .find(|line| line.starts_with("Usage:"))
            .context("no usage line")?;
        for HelpEntry {
            is_subcommand,
            name,
            description,
        } in help_entries(&page)
        {
            // A description that starts with a bracket consists only of [env: …] or [default: …].
            let description = description.trim().to_lowercase();
            if description.is_empty() || description.starts_with('[') {
                problems.push(format!("ullage{path}: {name} has no description"));
            }
            if is_subcommand && name != "help" {
                pending.push(format!("{path} {name}"));
            } else if name.starts_with('-') && name.contains('<') {
                flags += 1;
                let is_required = usage.contains(&name) || description.contains("required");
                if !is_required && !description.contains("default") {
                    problems.push(format!("ullage{path}: {name} shows no default"));
                }
            }
        }
    }
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    ensure!(flags > 300, "only {flags} flags were found");
    Ok(())
}
