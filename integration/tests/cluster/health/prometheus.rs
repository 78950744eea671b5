//! Runs the shipped alert rules with promtool on metrics that were scraped from real processes. Each scrape
//! is repeated for long enough to cover the rules' `for` clauses and ranges. The job name is deliberately
//! unrelated to Ullage.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use serde_json::json;
use ullage_integration::clients::repository;
use ullage_integration::cluster::Cluster;

const JOB: &str = "kubernetes-pods";
const INTERVAL_MINUTES: usize = 2;
/// The number of samples before, during and after a fault.
const SAMPLES: [usize; 3] = [5, 20, 40];

/// The value of each series, with the labels that Prometheus adds.
pub type Scrape = BTreeMap<String, String>;

pub async fn scrape(cluster: &Cluster) -> anyhow::Result<Scrape> {
    let mut scrape = Scrape::new();
    for node in cluster
        .metads
        .iter()
        .chain(&cluster.agents)
        .chain(&cluster.gateways)
    {
        let target = format!("job=\"{JOB}\",instance=\"{}\"", node.name);
        let is_up = node.daemon.is_started();
        scrape.insert(format!("up{{{target}}}"), u8::from(is_up).to_string());
        if !is_up {
            continue;
        }
        let page = node.daemon.metrics().await?;
        let samples = page.lines().filter(|line| line.starts_with("ullage_"));
        for (series, value) in samples.filter_map(|line| line.rsplit_once(' ')) {
            let series = match series.split_once('{') {
                Some((name, _)) if name.ends_with("_bucket") => continue,
                Some((name, labels)) => format!("{name}{{{target},{labels}"),
                None => format!("{series}{{{target}}}"),
            };
            scrape.insert(series, value.to_owned());
        }
    }
    Ok(scrape)
}

/// Returns whether any process reports a finding with `code`.
pub fn has_finding(scrape: &Scrape, code: &str) -> bool {
    let label = format!("code=\"{code}\"");
    scrape.iter().any(|(series, value)| {
        series.starts_with("ullage_health_finding{") && series.contains(&label) && value != "0"
    })
}

/// Returns the shipped recording rules and `alerts`. Evaluating the other alerts would only cost time.
fn rules_for(alerts: &[&str]) -> anyhow::Result<String> {
    let shipped = std::fs::read_to_string(repository().join("docs/monitoring/alerts.yaml"))?;
    let mut is_needed = true;
    let lines = shipped.split_inclusive('\n').filter(|line| {
        match line.trim().split_once(": ") {
            Some(("- alert", name)) => is_needed = alerts.contains(&name),
            Some(("- record" | "- name", _)) => is_needed = true,
            _ => {}
        }
        is_needed
    });
    Ok(lines.collect())
}

/// Checks that each of `alerts` fires on the second of `scrapes`, and neither on the first nor on the third.
pub fn check_alerts(promtool: &Path, scrapes: [&Scrape; 3], alerts: &[&str]) -> anyhow::Result<()> {
    let (rules, rule_file) = (rules_for(alerts)?, tempfile::NamedTempFile::new()?);
    std::fs::write(rule_file.path(), &rules)?;
    let mut all: BTreeSet<&String> = scrapes.iter().flat_map(|scrape| scrape.keys()).collect();
    // The rules select series only by their literal metric names.
    all.retain(|series| {
        series
            .split_once('{')
            .is_some_and(|(name, _)| rules.contains(name))
    });
    let input = all.into_iter().map(|series| {
        let phases = scrapes.iter().zip(SAMPLES);
        let values = phases.flat_map(|(scrape, samples)| {
            std::iter::repeat_n(scrape.get(series).map_or("stale", String::as_str), samples)
        });
        json!({"series": series, "values": values.collect::<Vec<_>>().join(" ")})
    });
    let mut checks = Vec::new();
    let mut end = 0;
    for (samples, fires) in SAMPLES.into_iter().zip([false, true, false]) {
        end += samples;
        checks.extend(alerts.iter().map(|alert| {
            json!({
                "expr": format!("group(ALERTS{{alertname=\"{alert}\",alertstate=\"firing\"}})"),
                "eval_time": format!("{}m", (end - 1) * INTERVAL_MINUTES),
                "exp_samples": if fires { json!([{"labels": "{}", "value": 1}]) } else { json!([]) },
            })
        }));
    }
    let interval = format!("{INTERVAL_MINUTES}m");
    let tests = json!({
        "rule_files": [rule_file.path()],
        "evaluation_interval": interval,
        "tests": [{"interval": interval, "input_series": input.collect::<Vec<_>>(), "promql_expr_test": checks}],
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
