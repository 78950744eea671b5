//! Reloads a gateway's root keys when their files change.
//!
//! Kubernetes updates the files of a mounted Secret in place. `ullage admin` in the same container and every new Job read the
//! new keys, so a gateway that kept the old ones would reject them until its next restart. The two files cannot be read
//! atomically, so a new pair is used only after two consecutive polls have returned it. While a file is unreadable or empty,
//! or a new key is easy to guess or quoted, the current keys stay in use.

use crate::credentials::Credentials;
use crate::secrets::secret;
use futures::FutureExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use ullage_gateway::api::context::{CurrentRootKeys, RootKeys};
use ullage_transport::supervisor::Supervisor;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The files that the root keys were read from. A key that was given directly has no file, and never changes.
#[derive(Clone, Debug)]
pub struct RootKeyFiles {
    access_key: Option<PathBuf>,
    secret_key: Option<PathBuf>,
}

impl RootKeyFiles {
    /// Ignores pipes such as `/dev/stdin`, which can be read only once.
    pub fn new(access_key: Option<&Path>, secret_key: Option<&Path>) -> Self {
        let regular = |path: Option<&Path>| {
            path.filter(|path| path.is_file() || path.is_dir())
                .map(Path::to_owned)
        };
        Self {
            access_key: regular(access_key),
            secret_key: regular(secret_key),
        }
    }

    /// Keeps `current` equal to the files, on a thread that runs until the process exits.
    pub fn watch(self, supervisor: &Supervisor, current: CurrentRootKeys) -> std::io::Result<()> {
        if self.access_key.is_none() && self.secret_key.is_none() {
            return Ok(());
        }
        let thread = std::thread::Builder::new().name("root-keys".to_owned());
        let polling = supervisor.supervise("root-keys", Box::pin(async move { self.poll(&current) }));
        // The loop blocks instead of awaiting, so one poll runs it to its end.
        thread.spawn(move || polling.now_or_never()).map(drop)
    }

    fn poll(&self, current: &CurrentRootKeys) {
        let mut previous = Ok(current.get().clone());
        loop {
            std::thread::sleep(POLL_INTERVAL);
            let in_use = current.get();
            let read = self.read(in_use).map_err(|error| error.to_string());
            match &read {
                Ok(keys) if read == previous && keys != in_use => {
                    current.replace(keys.clone());
                    tracing::info!("reloaded the root keys from their files");
                }
                Err(error) if read != previous => {
                    tracing::warn!(%error, "cannot reload the root keys; the current keys stay in use");
                }
                _ => {}
            }
            previous = read;
        }
    }

    fn read(&self, in_use: &RootKeys) -> anyhow::Result<RootKeys> {
        let access_key = secret("root_access_key", None, self.access_key.as_deref())?;
        let secret_key = secret("root_secret_key", None, self.secret_key.as_deref())?;
        let keys = Credentials {
            access_key: access_key.unwrap_or_else(|| in_use.access_key.clone()),
            secret_key: secret_key.unwrap_or_else(|| in_use.secret_key.as_str().to_owned()),
        };
        if keys.access_key != in_use.access_key || keys.secret_key != in_use.secret_key.as_str() {
            keys.check_new().map_err(anyhow::Error::msg)?;
        }
        Ok(RootKeys {
            access_key: keys.access_key,
            secret_key: keys.secret_key.into(),
        })
    }
}
