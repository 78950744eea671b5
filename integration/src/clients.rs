//! Runs third-party S3 clients the way their users do: the AWS CLI, Python with boto3, rclone, restic and
//! others. If a tool is missing, its test is skipped with a visible message, or fails if `CI=true`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context as _, ensure};

use crate::credentials::Credentials;
use crate::retry::{self, Fault};
use crate::standalone::Standalone;

/// The environment variable with a directory that is searched for tools before `PATH`.
const TOOLS_VARIABLE: &str = "ULLAGE_TEST_TOOLS";
/// The default of that variable, relative to the repository. `make setup` creates it.
const INSTALLED_TOOLS: &str = "target/test-tools/venv/bin";

/// Returns whether a missing prerequisite fails a test instead of skipping it.
#[must_use]
pub fn skipping_is_forbidden() -> bool {
    std::env::var("CI").is_ok_and(|value| value == "true")
}

/// Prints that a test is skipped, and why.
///
/// # Panics
/// If `CI=true`, because CI must not skip any test.
pub fn skip(test: &str, reason: &str) {
    assert!(
        !skipping_is_forbidden(),
        "{test} cannot run: {reason}; tests must not be skipped when CI=true"
    );
    // Bypass the test harness's output capture, so that a passing run also shows the message.
    let line = format!("\nSKIPPED {test}: {reason}\n");
    let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
}

/// Finds a program in `ULLAGE_TEST_TOOLS`, then in `PATH`.
#[must_use]
pub fn find(program: &str) -> Option<PathBuf> {
    candidates(program).into_iter().next()
}

/// Returns the directories that [`find`] searches, in order.
#[must_use]
pub fn search_path() -> Vec<PathBuf> {
    let tools = std::env::var_os(TOOLS_VARIABLE).unwrap_or_else(|| repository().join(INSTALLED_TOOLS).into());
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&tools)
        .chain(std::env::split_paths(&path))
        .filter(|directory| !directory.as_os_str().is_empty())
        .collect()
}

/// Returns every file with this name, in search order.
fn candidates(program: &str) -> Vec<PathBuf> {
    search_path()
        .into_iter()
        .map(|directory| directory.join(program))
        .filter(|candidate| candidate.is_file())
        .collect()
}

/// Finds the program with this name that prints `version` when run with `argument`. Two versions of one
/// client may be installed side by side.
#[must_use]
pub fn find_version(program: &str, argument: &str, version: &str) -> Option<PathBuf> {
    candidates(program).into_iter().find(|candidate| {
        let result = Command::new(candidate).arg(argument).output();
        result.is_ok_and(|output| {
            [&output.stdout, &output.stderr]
                .iter()
                .any(|text| String::from_utf8_lossy(text).contains(version))
        })
    })
}

/// A tool that is configured for one endpoint.
#[derive(Clone)]
pub struct Client {
    program: PathBuf,
    environment: Vec<(String, String)>,
}

impl Client {
    /// Returns the tool, configured for a standalone server. If it is not installed, reports the test as
    /// skipped and returns `None`.
    ///
    /// # Panics
    /// If the tool is missing and `CI=true`.
    pub fn for_standalone(
        test: &str,
        program: &str,
        standalone: &Standalone,
    ) -> anyhow::Result<Option<Self>> {
        let credentials = standalone.credentials()?;
        Ok(Self::for_address(
            test,
            program,
            standalone.s3_address(),
            &credentials,
        ))
    }

    /// Returns the tool, configured for the endpoint at `address`. If it is not installed, reports the test
    /// as skipped and returns `None`.
    ///
    /// # Panics
    /// If the tool is missing and `CI=true`.
    #[must_use]
    pub fn for_address(
        test: &str,
        program: &str,
        address: SocketAddr,
        credentials: &Credentials,
    ) -> Option<Self> {
        let Some(found) = find(program) else {
            skip(
                test,
                &format!("{program} is not installed (`make test-tools` installs it)"),
            );
            return None;
        };
        Some(Self::new(found, address, credentials))
    }

    /// Returns a specific version of the tool (see [`find_version`]), configured for the endpoint at `address`. If
    /// it is not installed, reports the test as skipped and returns `None`.
    ///
    /// # Panics
    /// If the tool is missing and `CI=true`.
    #[must_use]
    pub fn version(
        test: &str,
        program: &str,
        (argument, version): (&str, &str),
        address: SocketAddr,
        credentials: &Credentials,
    ) -> Option<Self> {
        let Some(found) = find_version(program, argument, version) else {
            skip(
                test,
                &format!(
                    "no installed {program} reports version \"{version}\" (`make test-tools` installs it)"
                ),
            );
            return None;
        };
        Some(Self::new(found, address, credentials))
    }

    fn new(program: PathBuf, address: SocketAddr, credentials: &Credentials) -> Self {
        let endpoint = format!("http://{address}");
        let environment = [
            ("AWS_ACCESS_KEY_ID", credentials.access_key.as_str()),
            ("AWS_SECRET_ACCESS_KEY", credentials.secret_key.as_str()),
            ("AWS_DEFAULT_REGION", "us-east-1"),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ENDPOINT_URL", endpoint.as_str()),
            ("AWS_CONFIG_FILE", "/dev/null"),
            ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_MAX_ATTEMPTS", "1"),
            ("AWS_PAGER", ""),
            ("S3_ENDPOINT_URL", endpoint.as_str()),
            ("RCLONE_CONFIG", "/dev/null"),
            ("RCLONE_CONFIG_ULLAGE_TYPE", "s3"),
            ("RCLONE_CONFIG_ULLAGE_PROVIDER", "Other"),
            ("RCLONE_CONFIG_ULLAGE_ENV_AUTH", "true"),
            ("RCLONE_CONFIG_ULLAGE_REGION", "us-east-1"),
            ("RCLONE_CONFIG_ULLAGE_ENDPOINT", endpoint.as_str()),
        ];
        let environment = environment
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .to_vec();
        Self { program, environment }
    }

    /// Lets boto3 and the AWS CLI retry, for use while the fault is in effect.
    #[must_use]
    pub fn retrying(self, _fault: Fault) -> Self {
        self.with_env("AWS_MAX_ATTEMPTS", &retry::ATTEMPTS.to_string())
    }

    /// Adds an environment variable.
    #[must_use]
    pub fn with_env(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Runs the tool in `directory` and returns its output regardless of the exit code.
    pub fn output(&self, directory: &Path, arguments: &[&str]) -> anyhow::Result<Output> {
        self.command(directory, arguments)
            .output()
            .with_context(|| format!("start {}", self.program.display()))
    }

    /// Builds the command without running it.
    #[must_use]
    pub fn command(&self, directory: &Path, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments).current_dir(directory);
        // Profiles, certificates and proxies from the caller's environment must not affect the test.
        let affects_client = |name: &str| {
            let upper = name.to_ascii_uppercase();
            let prefixes = ["AWS_", "RCLONE_", "RESTIC_", "S3_"];
            prefixes.iter().any(|prefix| upper.starts_with(prefix)) || upper.ends_with("_PROXY")
        };
        for (name, _) in std::env::vars().filter(|(name, _)| affects_client(name)) {
            command.env_remove(name);
        }
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        command
    }

    /// Runs the tool in `directory` and returns its standard output as text.
    ///
    /// # Errors
    /// If the tool fails. The error includes its output.
    pub fn run(&self, directory: &Path, arguments: &[&str]) -> anyhow::Result<String> {
        let printed = self.bytes(directory, arguments)?;
        String::from_utf8(printed).context("decode the output as UTF-8")
    }

    /// Runs the tool in `directory` and returns its standard output as bytes.
    ///
    /// # Errors
    /// If the tool fails. The error includes its output.
    pub fn bytes(&self, directory: &Path, arguments: &[&str]) -> anyhow::Result<Vec<u8>> {
        let output = self.output(directory, arguments)?;
        let (printed, stderr) = (
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr),
        );
        let program = self.program.display();
        ensure!(
            output.status.success(),
            "{program} {arguments:?}: {}\n{printed}\n{stderr}",
            output.status
        );
        Ok(output.stdout)
    }
}

/// Returns the root of this repository, which tests upload as a realistic directory tree.
#[must_use]
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")))
}
