//! `ullage metad`, `ullage gateway` and `ullage vendor-agent`: each loads its settings from a file, the
//! environment and flags, and then runs the service until a signal stops it. The services themselves are in
//! their own crates.

pub mod gateway;
pub mod layers;
pub mod metad;
pub mod recover;
mod show;
pub mod vendor_agent;

use std::path::PathBuf;

/// Options that all services accept in addition to their settings.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Common {
    /// TOML file with settings. The keys are the flag names with `_` instead of `-`. Environment variables
    /// override the file, and flags override both. Unknown settings are rejected [default: none].
    #[arg(long, value_name = "FILE", env = "ULLAGE_CONFIG")]
    pub config: Option<PathBuf>,
    /// Validate the settings and exit without starting the service.
    #[arg(long)]
    pub check_config: bool,
}

impl Common {
    /// Returns whether `--check-config` was given, and if so reports success. Call this only after the
    /// settings have been validated.
    pub fn handle_check_config(&self) -> bool {
        if self.check_config {
            match &self.config {
                Some(file) => println!("{}: settings are valid", file.display()),
                None => println!("settings are valid"),
            }
        }
        self.check_config
    }
}
