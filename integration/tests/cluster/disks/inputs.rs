//! Starting a store with the users, variables, paths and secret files that people really give it.

use crate::console_sign_out::Browser;
use crate::nodes::ensure_rejected;
use anyhow::{Context as _, ensure};
use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use ullage_integration::clients::{find, skip};
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{Daemon, output_within, ready_deadline, ullage};
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::http1::Body;
use ullage_integration::nodes::{ADMIN_PORT, root_credentials};
use ullage_integration::s3::Request;
use ullage_integration::settle;

const USER: &str = "1234";
const OBJECT_BYTES: u64 = 300_000;

fn directories(count: usize) -> anyhow::Result<DiskStore> {
    DiskStore::plan(1, &vec![Medium::Directory; count])?.context("directories need no privileges")
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|it| (*it).to_owned()).collect()
}

/// Returns the standard error of a command that succeeds.
fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = output_within(command, ready_deadline())?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(String::from_utf8(output.stderr)?)
}

/// Returns a command that validates a new node in `directory`, which still needs a disk.
fn check_config(directory: &Path) -> anyhow::Result<Command> {
    let mut command = ullage(&[])?;
    command.current_dir(directory);
    command.args(["node", "--check-config", "--secret-file=secret"]);
    command.env("ULLAGE_DATA", "data");
    Ok(command)
}

fn is_root(test: &str) -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        skip(test, "needs root");
    }
    is_root
}

/// Starts the node as the ordinary user, after running the command with which it refuses that start.
async fn follow_advice_and_start(store: &mut DiskStore) -> anyhow::Result<()> {
    let ids = [format!("--reuid={USER}"), format!("--regid={USER}")];
    store.machine(0).wrapper = words(&["setpriv", &ids[0], &ids[1], "--clear-groups"]);
    let output = output_within(&mut store.machine(0).command()?, ready_deadline())?;
    let message = String::from_utf8(output.stderr)?;
    ensure!(
        output.status.code() == Some(2) && message.contains("belongs to another user (uid 0)"),
        "{message}"
    );
    let advice = message.split('`').find_map(|it| it.strip_prefix("sudo "));
    run(Command::new("sh").args(["-c", advice.context("no command is printed")?]))?;
    store.start().await
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_command_repairs_a_start_with_sudo() -> anyhow::Result<()> {
    if !is_root("printed_command_repairs_a_start_with_sudo") {
        return Ok(());
    }
    // The user must be able to reach the store and the binary, wherever the tests keep theirs.
    let mut store = DiskStore::plan_in(Path::new("/tmp"), 1, &[Medium::Directory; 2])?
        .context("directories need no privileges")?;
    let directory = store.nodes.directory().to_owned();
    fs::set_permissions(&directory, Permissions::from_mode(0o755))?;
    let binary = directory.join("ullage");
    let original = std::mem::replace(&mut store.machine(0).binary, binary.clone());
    if fs::hard_link(&original, &binary).is_err() {
        run(Command::new("cp").arg(original).arg(binary))?;
    }
    let unrelated = store.path(0, 0).join("photo");
    fs::write(&unrelated, "")?;
    store.remove_flag(0, "--name");

    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    store.stop(0).await?;
    follow_advice_and_start(&mut store).await?;
    ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    store.stop(0).await?;
    ensure!(!store.log(0)?.contains("running as root"));

    // Now root writes to the user's store.
    store.machine(0).wrapper.clear();
    store.start().await?;
    store.wait_for_log(0, "the store belongs to uid 1234").await?;
    ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    store.stop(0).await?;
    follow_advice_and_start(&mut store).await?;
    ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    ledger.check(&store.s3(0)).await?;
    assert_eq!(std::os::unix::fs::MetadataExt::uid(&unrelated.metadata()?), 0);

    // A directory that is not known to be a store never gets the advice to change its owner.
    let private = directory.join("private");
    fs::create_dir(&private)?;
    fs::set_permissions(&private, Permissions::from_mode(0o700))?;
    store.machine(0).data = private;
    let output = output_within(&mut store.machine(0).command()?, ready_deadline())?;
    let message = String::from_utf8(output.stderr)?;
    ensure!(
        message.contains("another user") && !message.contains("chown"),
        "{message}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn root_keys_come_from_variables_only_for_a_new_secret_file() -> anyhow::Result<()> {
    let mut store = directories(1)?;
    let file = store.nodes.secret_file.clone();
    fs::remove_file(&file)?;
    let access_key = "ULLAGE_ROOT_ACCESS_KEY=owner";
    for (variable, expected) in [
        ("ULLAGE_LOG=warn", "set both or neither"),
        ("ULLAGE_ROOT_SECRET_KEY=x", "easy to guess"),
        ("ULLAGE_ROOT_SECRET_KEY='hush'", "quotation marks"),
        ("ULLAGE_ROOT_SECRET_KEY=hush\nkek = 00", "line breaks"),
    ] {
        store.machine(0).wrapper = words(&["env", access_key, variable]);
        ensure_rejected(&mut store.machine(0).command()?, expected)?;
        ensure!(!file.exists() && fs::read_dir(store.path(0, 0))?.count() == 0);
    }

    store.machine(0).wrapper = words(&["env", access_key, "ULLAGE_ROOT_SECRET_KEY=hush-hush #1"]);
    store.nodes.credentials = Credentials {
        access_key: "owner".to_owned(),
        secret_key: "hush-hush #1".to_owned(),
    };
    store.start().await?;
    store.stop(0).await?;
    ensure!(!store.log(0)?.contains("ignoring"), "{}", store.log(0)?);

    store.machine(0).wrapper = words(&["env", access_key, "ULLAGE_ROOT_SECRET_KEY=hush-2"]);
    ensure_rejected(&mut store.machine(0).command()?, "differ from the root keys")?;
    // A single variable may be meant for `ullage admin`.
    store.machine(0).wrapper = words(&["env", access_key]);
    let warnings = run(store.machine(0).command()?.arg("--check-config"))?;
    ensure!(warnings.contains("set both or neither"), "{warnings}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn root_access_key_with_an_umlaut_works_in_the_command_line_and_the_console() -> anyhow::Result<()> {
    let mut store = directories(1)?;
    fs::remove_file(&store.nodes.secret_file)?;
    let variables = [
        "env",
        "ULLAGE_ROOT_ACCESS_KEY=jürgen",
        "ULLAGE_ROOT_SECRET_KEY=hush-hush #1",
    ];
    store.machine(0).wrapper = words(&variables);
    store.nodes.credentials = Credentials {
        access_key: "jürgen".to_owned(),
        secret_key: "hush-hush #1".to_owned(),
    };
    store.start().await?;
    store.admin(0).run(&["user", "list"])?;

    let s3 = store.s3(0);
    s3.create_bucket("cellar").await?;
    let gateway = SocketAddr::from((store.nodes.machines[0].ip, ADMIN_PORT));
    let browser = Browser::sign_in(gateway, &store.nodes.credentials).await?;
    browser.check(gateway, "GET", "s3", 200).await?;
    browser
        .check(gateway, "GET", "zip?bucket=cellar&check", 200)
        .await
}

#[test]
fn unused_variables_are_named_without_their_values() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let unused = ["ULLAGE_SERVICE_HOST", "ULLAGE_LOG_FILE"];
    let mut node = check_config(directory.path())?;
    node.envs([
        ("ULLAGE_DISK", "a"),
        ("ULLAGE_LOG_FORMAT", "text"),
        ("ULLAGE_RAFT_AUTO_PROMOTION", "true"),
    ]);
    assert_eq!(run(&mut node)?, "");
    let warnings = run(node.envs(unused.map(|name| (name, "hush"))))?;
    for name in unused {
        ensure!(
            warnings.contains(&format!("ignoring the variable {name},")),
            "{warnings}"
        );
    }
    ensure!(!warnings.contains("hush"), "{warnings}");
    for (name, expected) in [
        ("ULLAGE_DISKS", "rename it to ULLAGE_DISK"),
        ("ullage_zone", "rename it to ULLAGE_ZONE"),
        ("ULLAGE_COPIES", "ULLAGE_COPIES has no effect"),
    ] {
        ensure_rejected(check_config(directory.path())?.env(name, "a"), expected)?;
    }
    let mut standalone = ullage(&[])?;
    standalone.arg("standalone").env("ULLAGE_DISK", "a");
    ensure_rejected(&mut standalone, "ULLAGE_DISK has no effect")
}

#[test]
fn invalid_log_variables_cause_warnings() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let mut command = check_config(directory.path())?;
    command.arg("--disk=disk");
    let log = run(command
        .env("ULLAGE_LOG", "ullage=loud")
        .env("ULLAGE_LOG_FORMAT", "yaml"))?;
    for name in ["ULLAGE_LOG", "ULLAGE_LOG_FORMAT"] {
        ensure!(log.contains(&format!("{name} is ignored")), "{log}");
    }
    Ok(())
}

#[test]
fn new_path_that_looks_like_a_mistake_is_refused() -> anyhow::Result<()> {
    let parent = tempfile::tempdir()?;
    let directory = parent.path().join("my files");
    fs::create_dir(&directory)?;
    for (disk, expected) in [
        ("a b", "its own --disk"),
        ("/srv/a /srv/b", "its own --disk"),
        ("a:b", "its own --disk"),
        ("~/a", "full path"),
        ("$HOME/a", "full path"),
        ("disk*", "not expanded"),
        ("disk[1-4]", "not expanded"),
        ("a:capacity=2TB", "follow a comma"),
        ("\"a\"", "quotation marks"),
    ] {
        ensure_rejected(check_config(&directory)?.env("ULLAGE_DISK", disk), expected)?;
    }
    ensure_rejected(
        check_config(&directory)?.args(["--disk=a", "--data=~/data"]),
        "full path",
    )?;
    run(check_config(&directory)?.arg("--disk=new/disk-1"))?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_of_the_store_may_have_any_name_even_while_it_is_missing() -> anyhow::Result<()> {
    let mut store = directories(1)?;
    let directory = store.nodes.directory().to_owned();
    let odd = directory.join("My Passport:capacity=2TB");
    fs::create_dir(&odd)?;
    store
        .machine(0)
        .arguments
        .push(format!("--disk={}", odd.display()));
    store.start_machine(0).await?;
    store.wait_for_disks(2).await?;
    store.stop(0).await?;

    fs::rename(&odd, directory.join("unplugged"))?;
    let mistake = directory.join("c d");
    store
        .machine(0)
        .arguments
        .push(format!("--disk={}", mistake.display()));
    store.start_machine(0).await?;
    let log = store.log(0)?;
    let warnings = Vec::from_iter(log.lines().filter(|it| it.contains("looks like a mistake")));
    ensure!(warnings.len() == 1 && warnings[0].contains("c d"), "{log}");
    fs::rename(directory.join("unplugged"), &odd)?;
    store.wait_for_disks(2).await?;
    ensure!(!mistake.exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn weak_root_key_is_refused_unless_an_earlier_release_has_used_it() -> anyhow::Result<()> {
    let mut store = directories(1)?;
    let file = store.nodes.secret_file.clone();
    let (good_text, good_keys) = (fs::read_to_string(&file)?, root_credentials(&file)?);
    let set_secret = |secret: &str| fs::write(&file, good_text.replace(&good_keys.secret_key, secret));
    let mistakes = [("x", "easy to guess"), ("'long enough'", "quotation marks")];
    for (secret, problem) in mistakes {
        set_secret(secret)?;
        ensure_rejected(&mut store.machine(0).command()?, problem)?;
        ensure!(fs::read_dir(store.path(0, 0))?.count() == 0);
    }

    set_secret(&good_keys.secret_key)?;
    store.start().await?;
    for (secret, problem) in mistakes {
        set_secret(secret)?;
        store.wait_for_log(0, problem).await?;
        store
            .s3(0)
            .send(&Request::list_buckets(), Body::Empty)
            .await?
            .expect(200)?;
    }
    store.stop(0).await?;
    ensure_rejected(&mut store.machine(0).command()?, "quotation marks")?;

    // Earlier releases did not write this file.
    fs::remove_file(store.machine(0).data.join("root-keys-checked"))?;
    store.nodes.credentials = root_credentials(&file)?;
    ensure!(store.nodes.credentials.secret_key.starts_with('\''));
    store.start().await?;
    store.admin(0).run(&["user", "list"])?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn readable_secret_is_accepted_only_on_a_containers_secret_mount() -> anyhow::Result<()> {
    if !is_root("readable_secret_is_accepted_only_on_a_containers_secret_mount") {
        return Ok(());
    }
    let mut store = directories(1)?;
    let file = store.nodes.secret_file.display().to_string();
    fs::set_permissions(&file, Permissions::from_mode(0o444))?;
    let mut mount_secret = |path: &str, mounts: &str| {
        let script = format!(
            r#"mount -t tmpfs none /run && mkdir /run/secrets && cp -p {file} {path} && {mounts} && exec "$0" "$@""#
        );
        store.set_flag(0, "--secret-file", path);
        store.machine(0).wrapper = words(&["unshare", "--mount", "sh", "-c", &script]);
        store.machine(0).command()
    };
    let secret = "/run/secrets/node";
    for (path, mounts) in [
        ("/run/node", "mount --bind -o ro /run/node /run/node"),
        (secret, "mount --bind /run/secrets/node /run/secrets/node"),
        // This is what a systemd sandbox does.
        (secret, "mount -o remount,bind,ro /run"),
    ] {
        ensure_rejected(&mut mount_secret(path, mounts)?, "too open")?;
    }
    mount_secret(secret, "mount --bind -o ro /run/secrets/node /run/secrets/node")?;
    store.start().await?;
    let log = store.log(0)?;
    assert_eq!(log.matches("a container's read-only secret").count(), 1, "{log}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn banner_shows_no_wildcard_address() -> anyhow::Result<()> {
    let Some(openssl) = find("openssl") else {
        skip("banner_shows_no_wildcard_address", "needs openssl");
        return Ok(());
    };
    let mut store = directories(1)?;
    let directory = store.nodes.directory().to_owned();
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=store -out cert -keyout key \
                   -addext subjectAltName=DNS:*.s3.test,DNS:s3.test";
    run(Command::new(openssl)
        .args(request.split(' '))
        .current_dir(&directory))?;
    for subcommand in [store.machine(0).arguments.clone(), words(&["standalone"])] {
        let mut command = ullage(&[])?;
        command.current_dir(&directory).args(&subcommand);
        command.args(["--data", &subcommand[0], "--insecure"]);
        command.args([
            "--listen=:0",
            "--admin-listen=:0",
            "--tls-cert-file=cert",
            "--tls-key-file=key",
        ]);
        let log = directory.join(&subcommand[0]).with_extension("log");
        let mut daemon = Daemon::new(subcommand[0].clone(), log, ([127, 0, 0, 1], 0).into());
        daemon.spawn(command)?;
        let banner = settle::until(ready_deadline(), async || {
            let log = daemon.log()?;
            ensure!(log.contains("admin --data"), "{log}");
            Ok(log)
        })
        .await?;
        daemon.kill()?;
        ensure!(
            banner.contains("S3 endpoint   https://s3.test:")
                && banner.contains("console       http://127.0.0.1:")
                && !banner.contains("//[::]"),
            "{banner}"
        );
    }
    Ok(())
}
