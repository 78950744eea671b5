//! The table in docs/runbooks/README.md agrees with the declared codes and with the shipped alert rules.

use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::json;
use ullage_integration::clients::{find, repository, skip};
use ullage_model::health::{Code, Severity};

/// Returns the cells of the table's rows, without the surrounding backticks.
fn documented() -> anyhow::Result<Vec<[String; 6]>> {
    let page = std::fs::read_to_string(repository().join("docs/runbooks/README.md"))?;
    let (_, codes) = page
        .split_once("\n## Findings\n")
        .context("the page has no Findings section")?;
    let section = codes.lines().take_while(|line| !line.starts_with("## "));
    let rows = section.filter(|line| line.starts_with("| `"));
    rows.map(|line| {
        let cells = line.trim_matches('|').split('|');
        let cells: Vec<String> = cells
            .map(|cell| cell.trim_matches([' ', '`']).to_owned())
            .collect();
        cells
            .try_into()
            .ok()
            .with_context(|| format!("the row does not have six cells: {line}"))
    })
    .collect()
}

#[test]
fn every_code_is_documented_as_declared() -> anyhow::Result<()> {
    let rows = documented()?;
    let rows = rows.iter().map(|[code, severity, unhealthy, _, _, alert]| {
        (
            code.as_str(),
            severity.as_str(),
            unhealthy.as_str(),
            alert != "none",
        )
    });
    let declared = Code::ALL.iter().map(|code| {
        let unhealthy = if code.is_unhealthy() { "yes" } else { "no" };
        (
            code.name(),
            code.severity().name(),
            unhealthy,
            code.severity() > Severity::Info,
        )
    });
    let (mut rows, mut declared): (Vec<_>, Vec<_>) = (rows.collect(), declared.collect());
    rows.sort_unstable();
    declared.sort_unstable();
    assert_eq!(rows, declared);
    Ok(())
}

#[test]
fn every_code_fires_only_its_documented_alert() -> anyhow::Result<()> {
    let Some(promtool) = find("promtool") else {
        skip(
            "every_code_fires_only_its_documented_alert",
            "promtool is not installed",
        );
        return Ok(());
    };
    // Each code is reported by a separate cluster, so one run covers them all.
    let (mut series, mut firing) = (Vec::new(), Vec::new());
    for [code, severity, _, _, _, alert] in documented()? {
        // Only a gateway reports it, and its alert has its own metric.
        if code == Code::CertificateExpiring.name() {
            continue;
        }
        series.push(json!({
            "series": format!(r#"ullage_health_finding{{cluster="{code}",code="{code}",severity="{severity}"}}"#),
            "values": "0x2 1x40 0x2",
        }));
        if alert != "none" {
            let labels = format!(r#"{{cluster="{code}",alertname="{alert}",severity="{severity}"}}"#);
            firing.push(json!({"labels": labels, "value": 1}));
        }
    }
    let checks = [("4m", &[][..]), ("80m", &firing), ("90m", &[])].map(|(time, expected)| {
        json!({
            "expr": r#"count by (cluster, alertname, severity) (ALERTS{alertstate="firing"})"#,
            "eval_time": time,
            "exp_samples": expected,
        })
    });
    let tests = json!({
        "rule_files": [repository().join("docs/monitoring/alerts.yaml")],
        "evaluation_interval": "2m",
        "tests": [{"interval": "2m", "input_series": series, "promql_expr_test": checks}],
    });
    // JSON is valid YAML.
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), tests.to_string())?;
    let output = Command::new(promtool)
        .args(["test", "rules"])
        .arg(file.path())
        .output()?;
    ensure!(
        output.status.success(),
        "promtool: {}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
