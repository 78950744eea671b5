//! Tests the packaged units under a real systemd.

use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use ullage_integration::clients::{find, repository, skip};
use ullage_integration::daemon::{binary, output_within};
use ullage_integration::process::visit_files;

#[test]
fn install_guide_works_under_systemd_and_reload_adds_disk() -> anyhow::Result<()> {
    if !rustix::process::geteuid().is_root() || find("systemd-nspawn").is_none() {
        skip(
            "install_guide_works_under_systemd_and_reload_adds_disk",
            "needs root and systemd-nspawn (Debian's package systemd-container)",
        );
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let mut script = Command::new(repository().join("integration/tests/scripts/systemd_container.sh"));
    let output = output_within(
        script.arg(binary()?).arg(directory.path()),
        Duration::from_secs(180),
    )?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// Ubuntu 22.04 has systemd 249, which ignores a line with a newer specifier such as `%d`.
#[test]
fn units_use_no_specifier_except_unit_name() -> anyhow::Result<()> {
    let mut units = Vec::new();
    for folder in ["docs/examples/cluster/systemd", "packaging/units"] {
        visit_files(&repository().join(folder), &mut |path| {
            units.push(path.to_owned())
        });
    }
    assert_eq!(units.len(), 7);
    for unit in units {
        let text = std::fs::read_to_string(&unit)?;
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            assert!(
                !line.replace("%n", "").contains('%'),
                "{}: {line}",
                unit.display()
            );
        }
    }
    Ok(())
}
