//! Generates the tables of `docs/reference/settings.md` and the settings in the Helm chart's schema from the declarations. The tests fail if
//! a file is stale, and rewrite it if `ULLAGE_WRITE_GOLDEN` is set.

use crate::Arguments;
use anyhow::{Context as _, ensure};
use clap::CommandFactory as _;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use ullage_gateway::config::GatewayConfig;
use ullage_metad::config::MetadFile;
use ullage_node::server::settings as node;
use ullage_node::standalone::settings::{Settings, StoreSettings};
use ullage_settings::{Declared as _, Setting};
use ullage_vendor_agent::Config as AgentConfig;

/// Each service's subcommand, its key in the chart's values, and the templates that set its variables.
const CHART_SERVICES: [(&str, &str, &[&str]); 3] = [
    ("metad", "metad", &["metad/statefulset.yaml"]),
    (
        "gateway",
        "gateway",
        &["gateway/deployment.yaml", "_gateway.tpl", "_secrets.tpl"],
    ),
    ("vendor-agent", "vendor", &["_vendors.tpl"]),
];
/// Settings that no Pod needs, because the chart sets others with the same effect.
const NOT_FOR_PODS: [&str; 5] = [
    "config",
    "join_token_file",
    "root_access_key",
    "root_secret_key",
    "shutdown_timeout_s",
];

#[test]
fn settings_reference_is_up_to_date() -> anyhow::Result<()> {
    let path = repository().join("docs/reference/settings.md");
    let mut page = std::fs::read_to_string(&path)?;
    for (name, text) in [
        ("metad", table(&MetadFile::settings())),
        ("gateway", table(&GatewayConfig::settings())),
        ("vendor-agent", table(&AgentConfig::settings())),
        ("node", table(&node::NodeSettings::settings())),
        ("shared with node", shared_with_node()),
        ("standalone", table(&StoreSettings::settings())),
        ("shared with standalone", shared_with_standalone()),
    ] {
        let start = format!("<!-- generated: {name} -->\n");
        page = replace_between(&page, &[&start], "<!-- end -->", &format!("\n{text}\n"))?;
    }
    compare_or_write(&path, &page)
}

/// Each setting must be a value under the service's `config`, unless the chart's templates set it.
#[test]
fn every_setting_is_a_chart_value_or_set_by_a_template() -> anyhow::Result<()> {
    let chart = repository().join("helm/ullage");
    let path = chart.join("values.schema.json");
    let mut schema = std::fs::read_to_string(&path)?;
    let command = Arguments::command();
    for (service, key, templates) in CHART_SERVICES {
        let mut given: BTreeSet<String> = NOT_FOR_PODS.map(str::to_owned).into();
        for template in templates {
            let text = std::fs::read_to_string(chart.join("templates").join(template))?;
            given.extend(settings_named_in(&text));
        }
        let subcommand = command.find_subcommand(service).context(service)?;
        let variables = subcommand
            .get_arguments()
            .filter_map(|flag| flag.get_env()?.to_str());
        let values: Vec<String> = variables
            .flat_map(settings_named_in)
            .filter(|name| !given.contains(name))
            .map(|name| format!(r##"            "{name}": {{"$ref": "#/definitions/setting"}}"##))
            .collect();
        let service_start = format!("\n    \"{key}\": {{\n");
        let landmarks = [service_start.as_str(), "\"config\": {\n", "\"properties\": {\n"];
        schema = replace_between(&schema, &landmarks, "\n          }", &values.join(",\n"))?;
    }
    compare_or_write(&path, &schema)
}

fn table(settings: &[Setting]) -> String {
    let mut rows =
        vec!["| setting | flag, variable | default | description |\n|---|---|---|---|\n".to_owned()];
    for setting in settings.iter().flat_map(Setting::flagged) {
        rows.push(row(
            setting,
            &format!("`--{}`, `{}`", setting.flag(), setting.variable()),
        ));
        rows.extend(setting.children.iter().map(|child| row(child, "")));
    }
    rows.concat()
}

fn row(setting: &Setting, flag_and_variable: &str) -> String {
    let without_default = if setting.is_required { "required" } else { "–" };
    let default = setting.default.as_deref().unwrap_or(without_default);
    let (key, description) = (setting.path(), setting.description().replace('|', "\\|"));
    format!("| `{key}` | {flag_and_variable} | {default} | {description} |\n")
}

fn shared_with_node() -> String {
    let services = ["gateway", "vendor-agent", "metad"]
        .into_iter()
        .zip(node::Settings::shared());
    let line = |(service, settings): (&str, Vec<Setting>)| {
        let keys: Vec<String> = settings
            .iter()
            .map(|setting| format!("`{}`", setting.key))
            .collect();
        format!("- [{service}](#{service}): {}.\n", keys.join(", "))
    };
    services.map(line).collect()
}

fn shared_with_standalone() -> String {
    let shared = Settings::settings()
        .into_iter()
        .filter(|setting| setting.is_standalone);
    let keys: Vec<String> = shared.map(|setting| format!("`{}`", setting.key)).collect();
    format!("{}.\n", keys.join(", "))
}

/// Returns the name after each `ULLAGE_` in `text`, in lower case.
fn settings_named_in(text: &str) -> Vec<String> {
    let name = |rest: &str| {
        let end = rest.find(|letter: char| letter != '_' && !letter.is_ascii_alphanumeric());
        rest[..end.unwrap_or(rest.len())].to_lowercase()
    };
    text.split("ULLAGE_").skip(1).map(name).collect()
}

/// Finds the `landmarks` one after the other, and replaces the text between the last of them and the next `end`.
fn replace_between(text: &str, landmarks: &[&str], end: &str, new: &str) -> anyhow::Result<String> {
    let find = |from: usize, part: &str| {
        let found = text[from..].find(part).map(|offset| from + offset);
        found.with_context(|| format!("{part:?} is missing"))
    };
    let mut start = 0;
    for landmark in landmarks {
        start = find(start, landmark)? + landmark.len();
    }
    Ok([&text[..start], new, &text[find(start, end)?..]].concat())
}

fn compare_or_write(path: &Path, expected: &str) -> anyhow::Result<()> {
    if std::fs::read_to_string(path)? != expected {
        ensure!(
            std::env::var_os("ULLAGE_WRITE_GOLDEN").is_some(),
            "{} does not match the declarations of the settings: run this test with ULLAGE_WRITE_GOLDEN=1",
            path.display()
        );
        std::fs::write(path, expected)?;
    }
    Ok(())
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}
