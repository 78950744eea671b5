//! Tests docs/examples/cluster. Its settings files must be valid, and its README, run block by block as a
//! user would paste it, must start a cluster that stores data, survives a failure and shuts down.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ullage_integration::clients::{find, repository, search_path, skip};
use ullage_integration::daemon::{binary, output_within, ready_deadline, ullage};
use ullage_integration::process::visit_files;

fn example() -> PathBuf {
    repository().join("docs/examples/cluster")
}

/// Returns the subcommand that a settings file of the example belongs to.
fn subcommand(file: &str) -> &'static str {
    match file.split('-').next() {
        Some("metad") => "metad",
        Some("gateway") => "gateway",
        _ => "vendor-agent",
    }
}

#[test]
fn example_settings_files_are_valid() -> anyhow::Result<()> {
    let mut files = 0;
    for entry in std::fs::read_dir(example()).context("read the example")? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "toml") {
            continue;
        }
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let mut command = ullage(&[])?;
        command
            .args([subcommand(&name), "--check-config", "--config"])
            .arg(&path)
            .env("ULLAGE_ROOT_SECRET_KEY", "hush");
        let output = output_within(&mut command, ready_deadline())?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{name}: {stderr}");
        files += 1;
    }
    assert_eq!(files, 3 + 4 + 2);
    Ok(())
}

#[test]
fn systemd_units_use_existing_subcommands_and_variables() -> anyhow::Result<()> {
    let units = example().join("systemd");
    let mut unit_files = Vec::new();
    visit_files(&units, &mut |path| unit_files.push(path.to_owned()));
    assert_eq!(unit_files.len(), 3);
    for unit in unit_files {
        let text = std::fs::read_to_string(&unit)?;
        let start = text
            .lines()
            .find_map(|line| line.strip_prefix("ExecStart=/usr/local/bin/ullage "))
            .with_context(|| format!("{} does not start /usr/local/bin/ullage", unit.display()))?;
        let name = unit
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let service = name.trim_start_matches("ullage-");
        assert_eq!(start, format!("{service} --config /etc/ullage/{service}.toml"));
        // The variables that the unit sets must be settings of that service.
        let mut help = ullage(&[])?;
        let help = output_within(help.args([service, "--help"]), ready_deadline())?;
        let help = String::from_utf8_lossy(&help.stdout).into_owned();
        for line in text.lines().filter_map(|line| line.strip_prefix("Environment=")) {
            let variable = line.split('=').next().unwrap_or_default();
            assert!(
                help.contains(variable),
                "{name}: {variable} is not a variable of {service}"
            );
        }
    }
    Ok(())
}

#[test]
fn units_pass_systemd_analyze_verify() -> anyhow::Result<()> {
    let name = "units_pass_systemd_analyze_verify";
    let Some(analyze) = find("systemd-analyze") else {
        skip_tool(name, "systemd-analyze");
        return Ok(());
    };
    // The units refer to a path at which the binary may not be installed on this machine.
    let directory = tempfile::tempdir()?;
    let program = binary()?;
    let mut units = Vec::new();
    visit_files(&example().join("systemd"), &mut |path| {
        units.push(path.to_owned())
    });
    for unit in units {
        let text =
            std::fs::read_to_string(&unit)?.replace("/usr/local/bin/ullage", &program.to_string_lossy());
        let copy = directory.path().join(unit.file_name().unwrap_or_default());
        std::fs::write(&copy, text)?;
        let mut command = Command::new(&analyze);
        let output = output_within(command.arg("verify").arg(&copy), ready_deadline())?;
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        let unit_warnings = stderr.lines().filter(|line| line.contains("ullage-"));
        let unit_warnings: Vec<_> = unit_warnings.collect();
        ensure!(unit_warnings.is_empty(), "{}: {unit_warnings:?}", unit.display());
    }
    Ok(())
}

/// Skips a test without failing in CI. The tests do not require systemd, which may be missing on systems
/// other than Debian.
fn skip_tool(name: &str, tool: &str) {
    println!("{name}: {tool} is not installed");
}

/// Returns the shell code blocks of a Markdown page.
fn shell_blocks(page: &str) -> Vec<String> {
    let blocks = page.split("```sh\n").skip(1);
    blocks
        .filter_map(|rest| rest.split("\n```").next())
        .map(str::to_owned)
        .collect()
}

/// Kills a script's process group when dropped, regardless of how the script ended.
struct ProcessGroupGuard(rustix::process::Pid);

impl Drop for ProcessGroupGuard {
    fn drop(&mut self) {
        // If the test succeeded, the processes have already exited.
        let _ = rustix::process::kill_process_group(self.0, rustix::process::Signal::KILL);
    }
}

/// Rewrites the loopback addresses in `text`, to avoid conflicts with a cluster that a user has started from
/// the README on this machine.
fn remap_addresses(text: &str) -> String {
    text.replace("127.0.", &format!("127.{}.", 20 + std::process::id() % 200))
}

fn copy_example(to: &Path) -> anyhow::Result<()> {
    let mut files = Vec::new();
    visit_files(&example(), &mut |path| files.push(path.to_owned()));
    for path in files {
        let copy = to.join(path.strip_prefix(example())?);
        std::fs::create_dir_all(copy.parent().context("the path has no parent directory")?)?;
        std::fs::write(copy, remap_addresses(&std::fs::read_to_string(&path)?))?;
    }
    Ok(())
}

/// Returns `PATH` with the directories of the binary under test and of the test tools prepended.
fn path_with_tools() -> anyhow::Result<std::ffi::OsString> {
    let program = binary()?;
    let directories = program
        .parent()
        .map(Path::to_owned)
        .into_iter()
        .chain(search_path());
    Ok(std::env::join_paths(directories)?)
}

#[test]
fn readme_walkthrough_works() -> anyhow::Result<()> {
    let name = "readme_walkthrough_works";
    for tool in ["aws", "curl", "bash"] {
        if find(tool).is_none() {
            skip(
                name,
                &format!("{tool} is not installed (`make test-tools` installs it)"),
            );
            return Ok(());
        }
    }
    let page = remap_addresses(&std::fs::read_to_string(example().join("README.md"))?);
    let blocks = shell_blocks(&page);
    ensure!(
        blocks.len() >= 8,
        "the README has only {} shell blocks",
        blocks.len()
    );
    let directory = tempfile::tempdir()?;
    copy_example(directory.path())?;
    let script = format!(
        "set -eu -o pipefail\nset -x\n{}\necho all of it\n",
        blocks.join("\n")
    );
    let printed = directory.path().join("printed");
    let file = std::fs::File::create(&printed)?;
    let mut command = Command::new("bash");
    for (variable, _) in std::env::vars() {
        if variable.starts_with("ULLAGE_") || variable.starts_with("AWS_") {
            command.env_remove(variable);
        }
    }
    let mut child = command
        .args(["-c", &script])
        .current_dir(directory.path())
        .env("PATH", path_with_tools()?)
        .env("AWS_CONFIG_FILE", "/dev/null")
        .env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")
        .stdin(Stdio::null())
        .stdout(file.try_clone()?)
        .stderr(file)
        .process_group(0)
        .spawn()?;
    let pid = i32::try_from(child.id())
        .ok()
        .and_then(rustix::process::Pid::from_raw);
    let _group = ProcessGroupGuard(pid.context("invalid process id")?);
    let deadline = Instant::now() + 5 * ready_deadline();
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break Some(status);
        }
        if Instant::now() >= deadline {
            break None;
        }
        std::thread::sleep(Duration::from_millis(100));
    };
    let text = std::fs::read_to_string(&printed)?;
    ensure!(
        status.is_some_and(|status| status.success()) && text.trim_end().ends_with("all of it"),
        "{status:?}:\n{text}\n{}",
        logs(directory.path())
    );
    assert_eq!(
        text.lines().filter(|line| *line == "identical").count(),
        2,
        "{text}"
    );
    for row in ["server-1  alive", "server-4  alive", "units/ullage-metad.service"] {
        assert!(text.contains(row), "{row} not found in:\n{text}");
    }
    Ok(())
}

fn logs(directory: &Path) -> String {
    let mut all = String::new();
    visit_files(&directory.join("run"), &mut |path| {
        let is_log = path.extension().is_some_and(|extension| extension == "log");
        if is_log && path.parent().is_some_and(|parent| parent.ends_with("run")) {
            let text = std::fs::read_to_string(path).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            let tail = lines[lines.len().saturating_sub(20)..].join("\n");
            all += &format!("--- {}\n{tail}\n", path.display());
        }
    });
    all
}
