//! Tests the services' settings. Flags override the environment, which overrides the file. Unknown settings
//! are rejected by name, and `--help` lists every setting. Invalid settings cause exit code 2 before anything
//! is created.

use std::path::Path;
use std::process::Output;

use ullage_integration::daemon::{output_within, ready_deadline, ullage};

/// A valid configuration file for each service, except that `data` is missing.
const VALID_CONFIGS: [(&str, &str); 3] = [
    (
        "metad",
        "peers = [\"127.0.0.1:9310\"]\nadvertise = \"127.0.0.1:9310\"\ncluster_secret_file = \"secret\"\n",
    ),
    (
        "gateway",
        "metad = [\"127.0.0.1:9310\"]\ncluster_secret_file = \"secret\"\nkek_file = \"kek\"\n\
         root_access_key = \"root\"\nroot_secret_key = \"hush-hush\"\n",
    ),
    (
        "vendor-agent",
        "name = \"v\"\nmetad = [\"127.0.0.1:9310\"]\njoin_token_file = \"token\"\n\
         [[device]]\npath = \"disk\"\ncapacity = 1000000000\n",
    ),
];

fn run(arguments: &[&str], environment: &[(&str, &str)]) -> anyhow::Result<Output> {
    let mut command = ullage(&[])?;
    command.args(arguments).envs(environment.iter().copied());
    output_within(&mut command, ready_deadline())
}

fn assert_rejected(output: &Output, fragments: &[&str]) {
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{text}");
    for fragment in fragments {
        assert!(text.contains(fragment), "{fragment:?} is missing from: {text}");
    }
    assert!(!text.contains("panicked"), "{text}");
}

fn assert_success(output: &Output) {
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{stderr}");
}

/// Writes a valid configuration file with `more` at the top, and returns its path.
fn write_config(directory: &Path, valid: &str, more: &str) -> anyhow::Result<String> {
    let path = directory.join("settings.toml");
    let data = directory.join("data");
    std::fs::write(&path, format!("data = {data:?}\n{more}\n{valid}"))?;
    Ok(path.to_string_lossy().into_owned())
}

#[test]
fn invalid_settings_are_reported_with_their_file_and_create_nothing() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    for (service, valid) in VALID_CONFIGS {
        let path = write_config(directory.path(), valid, "")?;
        assert_success(&run(&[service, "--check-config", "--config", &path], &[])?);
        for (line, fragment) in [
            ("brightness = 11", "brightness"),
            ("admin_listen = 7", "admin_listen"),
            ("listen = [\"a\"]", "listen"),
            ("listen = \"nowhere\"", "listen"),
            ("unfinished = \"", "line 2"),
        ] {
            let path = write_config(directory.path(), valid, line)?;
            // A real start, without `--check-config`, rejects them too.
            assert_rejected(&run(&[service, "--config", &path], &[])?, &[fragment, &path]);
        }
        let missing = directory.path().join("missing.toml");
        let missing = missing.to_string_lossy().into_owned();
        assert_rejected(&run(&[service, "--config", &missing], &[])?, &[&missing]);
        // A required setting is missing.
        std::fs::write(&path, "")?;
        let incomplete = run(&[service, "--check-config", "--config", &path], &[])?;
        let first = if service == "gateway" { "--metad" } else { "--data" };
        assert_rejected(&incomplete, &["is required", first, &path]);
    }
    assert!(
        !directory.path().join("data").exists(),
        "a rejected start created the data directory"
    );
    Ok(())
}

#[test]
fn rejects_only_addresses_that_cannot_work() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let [metad, gateway, agent] = VALID_CONFIGS;
    let node = (
        "node",
        "address = '127.0.0.1'\npeers = ['127.0.0.1']\nsecret_file = 'secret'",
    );
    let (zero, wildcard, shared) = (Some("port 0"), Some("wildcard"), Some("same port"));
    for ((service, valid), flags, rejection) in [
        (metad, "--peers a:0", zero),
        (metad, "--advertise a:0", zero),
        (metad, "--peers a:1,[::]:1", wildcard),
        (metad, "--admin-listen 127.0.0.1:9310", shared),
        (metad, "--admin-listen [::1]:9310", None),
        (gateway, "--metad a:0", zero),
        (gateway, "--metad 0.0.0.0:9310", None),
        (gateway, "--vendor-listen :1 --vendor-advertise a:0", zero),
        (gateway, "--vendor-listen :9001 --vendor-advertise a:1", shared),
        (gateway, "--admin-listen 127.0.0.1:9000", shared),
        (gateway, "--admin-listen 127.0.0.2:9000", None),
        (agent, "--metad a:0", zero),
        (agent, "--advertise a:0", zero),
        (agent, "--advertise 0.0.0.0:9320 --metad a:1", wildcard),
        (agent, "--advertise 0.0.0.0:9320", None),
        (agent, "--listen a:1 --admin-listen A:1", shared),
        (agent, "--listen a:0 --admin-listen a:0", None),
        (agent, "--listen :9321 --advertise a:0 --outbound-only", None),
        (node, "--listen 127.0.0.1:9311", shared),
        (node, "--admin-listen 127.0.0.1:9320", shared),
    ] {
        let path = write_config(directory.path(), valid, "")?;
        let mut line = vec![service, "--check-config", "--config", &path];
        line.extend(flags.split(' '));
        let output = run(&line, &[])?;
        match rejection {
            Some(reason) => assert_rejected(&output, &[reason, &path]),
            None => assert_success(&output),
        }
    }
    Ok(())
}

/// Covers files as Notepad and PowerShell save them, and sizes, durations and addresses as people write them.
#[test]
fn accepts_windows_encodings_and_human_readable_values() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    for (service, valid) in VALID_CONFIGS {
        let valid = valid
            .replace("[\"127.0.0.1:9310\"]", "[\"https://127.0.0.1:9310\"]")
            .replace("capacity = 1000000000", "capacity = \"1.5 GB\"");
        let more = match service {
            "metad" => "raft = { heartbeat_ms = \"100 ms\", keep_log_bytes = \"2GiB\" }",
            "gateway" => "upload_memory = \"1GiB\"",
            _ => "lost_after_s = \"2 min\"",
        };
        let path = write_config(directory.path(), &valid, more)?;
        let text = std::fs::read_to_string(&path)?.replace('\n', "\r\n");
        let with_bom = format!("\u{feff}{text}");
        let units = || with_bom.encode_utf16();
        let check = [service, "--check-config", "--config", &path];
        for saved in [
            with_bom.as_bytes().to_vec(),
            units().flat_map(u16::to_le_bytes).collect(),
            units().flat_map(u16::to_be_bytes).collect(),
        ] {
            std::fs::write(&path, saved)?;
            assert_success(&run(&check, &[])?);
        }
        std::fs::write(&path, [text.as_bytes(), b"# K\xfche\r\n"].concat())?;
        assert_rejected(&run(&check, &[])?, &[&path, "Windows-1252", "UTF-8"]);
        // Services connect to each other only over TLS.
        let plain = valid.replace("https://", "http://");
        let path = write_config(directory.path(), &plain, more)?;
        assert_rejected(&run(&check, &[])?, &[&path, "http://127.0.0.1:9310", "TLS"]);
    }
    Ok(())
}

#[test]
fn flags_override_environment_which_overrides_file() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    for (service, valid) in VALID_CONFIGS {
        let path = write_config(directory.path(), valid, "listen = \"file\"")?;
        let start = [service, "--check-config", "--config", &path];
        // Every value is invalid, so the error shows which one took effect.
        assert_rejected(&run(&start, &[])?, &["file"]);
        assert_rejected(&run(&start, &[("ULLAGE_LISTEN", "variable")])?, &["variable"]);
        let flags = [&start[..], &["--listen", "flag"]].concat();
        assert_rejected(&run(&flags, &[("ULLAGE_LISTEN", "127.0.0.1:1")])?, &["flag"]);
    }
    Ok(())
}

#[test]
fn help_lists_every_stable_setting() -> anyhow::Result<()> {
    let contract = [
        (
            "metad",
            &[
                "data",
                "listen",
                "advertise",
                "admin-listen",
                "peers",
                "cluster-secret-file",
                "raft-",
            ][..],
        ),
        (
            "gateway",
            &[
                "data",
                "listen",
                "admin-listen",
                "metad",
                "cluster-secret-file",
                "kek-file",
                "region",
                "domain",
                "root-access-key",
                "root-secret-key",
                "inline-bytes",
                "upload-memory",
            ],
        ),
        (
            "vendor-agent",
            &[
                "data",
                "name",
                "listen",
                "advertise",
                "admin-listen",
                "metad",
                "join-token-file",
                "owner",
                "region",
                "zone",
                "rack",
                "price",
                "device",
            ],
        ),
    ];
    for (service, settings) in contract {
        let help = run(&[service, "--help"], &[])?;
        assert_success(&help);
        let text = String::from_utf8_lossy(&help.stdout).into_owned();
        for setting in settings {
            assert!(
                text.contains(&format!("--{setting}")),
                "{service} --help lacks --{setting}"
            );
        }
        let secret = run(
            &[service, "--help"],
            &[("ULLAGE_ROOT_SECRET_KEY", "do-not-print-me")],
        )?;
        assert!(!String::from_utf8_lossy(&secret.stdout).contains("do-not-print-me"));
    }
    Ok(())
}

#[test]
fn rejects_missing_or_world_readable_secret_files_by_name() -> anyhow::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    let directory = tempfile::tempdir()?;
    for (service, valid) in VALID_CONFIGS {
        if service == "vendor-agent" {
            continue;
        }
        let secret = directory.path().join("secret");
        let text = secret.to_string_lossy().into_owned();
        let path = write_config(
            directory.path(),
            valid,
            "listen = \"127.0.0.1:0\"\nadmin_listen = \"127.0.0.1:0\"",
        )?;
        let start = [service, "--config", &path, "--cluster-secret-file", &text];
        let kek = directory.path().join("kek");
        let kek = kek.to_string_lossy().into_owned();
        let mut start = start.to_vec();
        if service == "gateway" {
            assert_success(&run(&["keygen", &kek], &[])?);
            start.extend(["--kek-file", &kek]);
        }
        assert_rejected(&run(&start, &[])?, &["cluster_secret_file", &text]);
        std::fs::write(&secret, "0123\n")?;
        assert_rejected(&run(&start, &[])?, &["cluster_secret_file", &text]);
        std::fs::remove_file(&secret)?;
        assert_success(&run(&["keygen", &text], &[])?);
        std::fs::set_permissions(&secret, std::fs::Permissions::from_mode(0o644))?;
        assert_rejected(&run(&start, &[])?, &["cluster_secret_file", "644"]);
        std::fs::remove_file(&secret)?;
    }
    let (service, valid) = VALID_CONFIGS[1];
    let path = write_config(directory.path(), valid, "")?;
    let key = directory.path().join("root-secret-key");
    std::fs::write(&key, "from-a-file\n")?;
    let text = key.to_string_lossy().into_owned();
    let check = [
        service,
        "--check-config",
        "--config",
        &path,
        "--root-secret-key-file",
        &text,
    ];
    for (mode, valid) in [(0o644, false), (0o600, true)] {
        std::fs::set_permissions(&key, std::fs::Permissions::from_mode(mode))?;
        let checked = run(&check, &[])?;
        if valid {
            assert_success(&checked);
        } else {
            assert_rejected(&checked, &["root_secret_key_file", &text, "644"]);
        }
    }
    Ok(())
}
