//! Validation of the settings, before the agent writes anything.

use crate::config::{Config, DeviceConfig};
use crate::error::AgentError;
use ullage_model::fat::cluster_ca::Fingerprint;
use ullage_model::limits::{DEVICES_PER_VENDOR, SEGMENT_BYTES};
use ullage_model::units::format_rate;
use ullage_transport::metrics_token::MetricsToken;

/// The lowest rate limit, in bytes per second. A chunk of 4 MiB takes more than two minutes at this rate.
const RATE_MIN: u64 = 32_000;
/// The lowest monthly limit, in bytes. Heartbeats alone take a few gigabytes in a month.
const MONTHLY_MIN: u64 = 10_000_000_000;

impl Config {
    /// Reads `metrics_token_file`.
    ///
    /// # Errors
    /// Fails if the file is unreadable, accessible to other users or invalid.
    pub fn metrics_token(&self) -> Result<MetricsToken, AgentError> {
        MetricsToken::read(self.metrics_token_file.as_deref()).map_err(|reason| AgentError::Config {
            key: "metrics_token_file",
            reason,
        })
    }

    /// Validates the settings without accessing any file.
    ///
    /// # Errors
    /// `AgentError::Config`, naming the key.
    pub fn check(&self) -> Result<(), AgentError> {
        check_config(self, false)
    }

    /// Parses `cluster_ca`, if it is set.
    pub(crate) fn configured_ca(&self) -> Result<Option<Fingerprint>, AgentError> {
        let parsed = (!self.cluster_ca.is_empty()).then(|| self.cluster_ca.parse::<Fingerprint>());
        parsed.transpose().map_err(|reason| AgentError::Config {
            key: "cluster_ca",
            reason: reason.to_owned(),
        })
    }
}

/// `has_devices` means that the environment supplies the devices, so those of the settings are ignored.
pub(crate) fn check_config(config: &Config, has_devices: bool) -> Result<(), AgentError> {
    if config.name.is_empty() {
        return Err(AgentError::Config {
            key: "name",
            reason: "must not be empty".to_owned(),
        });
    }
    if config.machine.contains(' ') {
        return Err(AgentError::Config {
            key: "machine",
            reason: "must not contain spaces".to_owned(),
        });
    }
    check_limits(config)?;
    config.configured_ca()?;
    if has_devices {
        return Ok(());
    }
    check_devices(&config.device)
}

pub(crate) fn check_devices(devices: &[DeviceConfig]) -> Result<(), AgentError> {
    let bad = |key, reason: String| Err(AgentError::Config { key, reason });
    if devices.is_empty() {
        return bad("device", "at least one device is required".to_owned());
    }
    if devices.len() > DEVICES_PER_VENDOR {
        return bad(
            "device",
            format!("at most {DEVICES_PER_VENDOR} devices are supported"),
        );
    }
    for (index, device) in devices.iter().enumerate() {
        if devices[..index].iter().any(|other| other.path == device.path) {
            return bad(
                "device.path",
                format!("{} is listed twice", device.path.display()),
            );
        }
        if device.capacity != 0 && device.capacity < 3 * SEGMENT_BYTES {
            return bad(
                "device.capacity",
                format!(
                    "{} bytes is below the minimum of {} bytes. Give a larger size with a unit, such as 500GB",
                    device.capacity,
                    3 * SEGMENT_BYTES
                ),
            );
        }
    }
    Ok(())
}

/// Rejects limits with which the agent could not work.
fn check_limits(config: &Config) -> Result<(), AgentError> {
    if config.disk.is_some() && [config.upload_rate, config.download_rate, config.monthly_traffic] != [0; 3] {
        return Err(AgentError::Config {
            key: "disk",
            reason: "cannot be combined with upload_rate, download_rate or monthly_traffic; remove the limit, or use `device`".to_owned(),
        });
    }
    for (key, rate) in [
        ("upload_rate", config.upload_rate),
        ("download_rate", config.download_rate),
    ] {
        if (1..RATE_MIN).contains(&rate) {
            let reason = format!(
                "{rate} bytes per second is too low; the minimum is {}. Give a unit, as in 5Mbit/s, or 0 for no limit",
                format_rate(RATE_MIN)
            );
            return Err(AgentError::Config { key, reason });
        }
    }
    if (1..MONTHLY_MIN).contains(&config.monthly_traffic) {
        return Err(AgentError::Config {
            key: "monthly_traffic",
            reason: format!(
                "{} bytes is too low; the minimum is 10GB, because heartbeats alone take a few GB in a month. Give a \
                 unit, as in 500GB, or 0 for no limit",
                config.monthly_traffic
            ),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Config, check_config, check_limits};

    #[test]
    fn rejects_machine_with_space() {
        let check = |machine: &str| {
            let config = Config {
                machine: machine.to_owned(),
                ..Config::new("data".into(), "home".to_owned(), Vec::new())
            };
            check_config(&config, true)
        };
        assert!(check("node-1").is_ok());
        assert!(check("node 1").unwrap_err().to_string().contains("machine"));
    }

    #[test]
    fn rejects_limits_that_are_too_low_to_work() {
        let error = |upload_rate, download_rate, monthly_traffic| {
            let config = Config {
                upload_rate,
                download_rate,
                monthly_traffic,
                ..Config::new("data".into(), "home".to_owned(), Vec::new())
            };
            check_limits(&config).err().map(|error| error.to_string())
        };
        assert_eq!(error(0, 0, 0), None);
        assert_eq!(error(32_000, 32_000, 10_000_000_000), None);
        assert!(error(5, 0, 0).unwrap().contains("upload_rate"));
        assert!(error(0, 31_999, 0).unwrap().contains("256 kbit/s"));
        assert!(error(0, 0, 500).unwrap().contains("monthly_traffic"));
    }
}
