//! Every TOML key, flag and variable of the releases up to 0.4.0 is still accepted. Renaming a field renames all three, which would break
//! operators' files and units, so nothing may be removed from these samples. The exceptions are `restore_in_place`, `restore_without_peers`
//! and `restore_without_friends`, whose decisions `ullage admin restore accept` takes.

use crate::Arguments;
use clap::{CommandFactory as _, Parser as _};
use serde::de::DeserializeOwned;
use toml::{Table, Value};
use ullage_gateway::config::GatewayConfig;
use ullage_metad::config::MetadFile;
use ullage_node::server::settings::Settings as NodeSettings;
use ullage_node::standalone::settings::Settings;
use ullage_vendor_agent::Config as AgentConfig;

const METAD: &str = r#"
    data = "d"
    listen = ":9310"
    advertise = "m1:9310"
    admin_listen = ":9311"
    peers = ["m1:9310", "m2:9310"]
    cluster_secret_file = "secret"
    join_key_file = "key"
    metrics_token_file = "token"
"#;

const METAD_AND_STANDALONE: &str = r#"
    restore_from = "backup"
    restore_until = "2026-12-20T14:00:00Z"
    restore_key_file = "key"
    lifecycle_day_ms = "10s"
    initial_deletion_delay_ms = "24h"
    metadata_memory = "1GiB"
"#;

const METAD_AND_NODE: &str = r#"
    restore_after_rotation = true
    metadata_mirror = false
    [raft]
    heartbeat_ms = 100
    election_min_ms = 400
    election_max_ms = "1s"
    snapshot_after_bytes = "32MiB"
    keep_log_bytes = "2GiB"
    auto_promotion = false
    bootstrap = false
    [vendors]
    heartbeat_ms = 500
    stale_ms = "3s"
    dead_ms = "30s"
    lost_after_ms = "5min"
    audits_per_day = 24
    metrics_limit = 100
"#;

const GATEWAY_AND_STANDALONE: &str = r#"
    data = "d"
    listen = ":9000"
    admin_listen = ":9001"
    insecure = true
    region = "eu"
    domain = "s3.test"
    website_domain = "web.test"
    access_log_interval_s = 60
    inline_bytes = "4KiB"
    upload_memory = "1GiB"
    signature_v2 = false
    oidc_issuers = ["https://id.test"]
    oidc_trusted_email_issuers = ["https://id.test"]
    oidc_ca_file = "ca"
    oidc_token_file = "token"
    console_oidc_issuer = "https://id.test"
    console_oidc_client_id = "console"
    console_oidc_client_secret_file = "secret"
    console_oidc_redirect_url = "https://s3.test/console/"
    console_oidc_scopes = ["email"]
    console_oidc_root_claims = ["groups=admins"]
    console_oidc_roles = ["arn:aws:iam::000000000000:role/reader"]
    metrics_buckets = true
    metrics_token_file = "token"
    request_log = "requests"
    alert_url = "https://ntfy.test/topic"
    alert_delay_s = "5min"
    admin_tls_cert_file = "certificate"
    admin_tls_key_file = "key"
    tls_cert_file = "certificate"
    tls_key_file = "key"
    trusted_proxies = ["10.0.0.0/8", "::1"]
    shutdown_delay_s = 5
    shutdown_grace_s = "1min"
"#;

const GATEWAY: &str = r#"
    metad = ["m1:9310", "m2:9310"]
    cluster_secret_file = "secret"
    kek_file = "kek"
    root_access_key = "root"
    root_secret_key = "password"
"#;

const GATEWAY_AND_NODE: &str = r#"
    vendor_listen = ":9330"
    vendor_advertise = "g1:9330"
"#;

const NODE: &str = r#"
    secret_file = "secret"
    address = "n1"
    peers = ["n1", "n2"]
    disk = ["disk,capacity=1TB,class=hdd,keep_free=10%"]
    bind = "10.0.0.1"
    vendor_region = "eu"
"#;

const STANDALONE: &str = r#"
    vendors = 4
    devices_per_vendor = 1
    copies = 3
    device_capacity = "1GB"
    data_shards = 2
    parity_shards = 1
    keep_free = "10%"
"#;

const VENDOR_AGENT: &str = r#"
    data = "d"
    listen = ":9320"
    advertise = "v1:9320"
    admin_listen = ":9321"
    metad = ["m1:9310", "m2:9310"]
    join_token_file = "token"
    join_key_file = "key"
    metrics_token_file = "token"
    region = "eu"
    outbound_only = true
    upload_rate = "5Mbit/s"
    download_rate = "50Mbit/s"
    monthly_traffic = "500GB"
"#;

const VENDOR_AGENT_AND_NODE: &str = r#"
    name = "v1"
    cluster_ca = "fingerprint"
    owner = "ann"
    zone = "a"
    rack = "r1"
    price = 5000
    intake_memory = "1GiB"
    index_memory = "32MiB"
    compact_rate = "32MiB"
    scrub_rate = "8MiB"
    scrub_pause_s = "7d"
    urgent_scrub_rate = "64MiB"
    lost_after_s = 60
    high_water_percent = 80
    shutdown_timeout_s = 0
    device = [{ path = "disk", capacity = "1TB", class = "hdd", keep_free = "10%" }]
"#;

#[test]
fn released_settings_are_accepted_as_keys_flags_and_variables() {
    assert_accepted::<MetadFile>("metad", &[METAD, METAD_AND_STANDALONE, METAD_AND_NODE]);
    assert_accepted::<GatewayConfig>("gateway", &[GATEWAY_AND_STANDALONE, GATEWAY_AND_NODE, GATEWAY]);
    assert_accepted::<Settings>(
        "standalone",
        &[GATEWAY_AND_STANDALONE, METAD_AND_STANDALONE, STANDALONE],
    );
    assert_accepted::<AgentConfig>("vendor-agent", &[VENDOR_AGENT, VENDOR_AGENT_AND_NODE]);
    assert_accepted::<NodeSettings>(
        "node",
        &[
            NODE,
            GATEWAY_AND_STANDALONE,
            GATEWAY_AND_NODE,
            VENDOR_AGENT_AND_NODE,
            METAD_AND_STANDALONE,
            METAD_AND_NODE,
        ],
    );
}

#[test]
fn released_flags_without_a_key_are_accepted() {
    for service in ["metad", "gateway", "node", "standalone", "vendor-agent"] {
        assert_flag_and_variable(service, "config", "file");
    }
    assert_flag_and_variable("gateway", "root_access_key_file", "file");
    assert_flag_and_variable("gateway", "root_secret_key_file", "file");
    for line in [
        "ullage metad --check-config --recover-alone --accept-loss",
        "ullage gateway --check-config --insecure",
        "ullage node --check-config --insecure",
        "ullage standalone --insecure",
        "ullage vendor-agent --check-config --show",
    ] {
        Arguments::try_parse_from(line.split(' ')).expect(line);
    }
}

fn assert_accepted<C: DeserializeOwned>(service: &str, samples: &[&str]) {
    let file = samples.concat();
    assert_file_accepted::<C>(service, &file);
}

fn assert_file_accepted<C: DeserializeOwned>(service: &str, file: &str) {
    assert_eq!(toml::from_str::<C>(file).err(), None, "{service}");
    for (key, value) in file.parse::<Table>().expect("a table") {
        match value {
            Value::Table(section) => {
                for (inner, value) in section {
                    assert_flag_and_variable(service, &format!("{key}_{inner}"), &flag_text(&value));
                }
            }
            _ if key == "device" => {
                assert_flag_and_variable(service, &key, "disk,capacity=1TB,class=hdd,keep_free=10%")
            }
            _ => assert_flag_and_variable(service, &key, &flag_text(&value)),
        }
    }
}

fn assert_flag_and_variable(service: &str, key: &str, value: &str) {
    let flag = format!("--{}", key.replace('_', "-"));
    let parsed = Arguments::try_parse_from(["ullage", service, flag.as_str(), value]);
    assert!(parsed.is_ok(), "{service} {flag} {value}: {parsed:?}");

    let variable = format!("ULLAGE_{}", key.to_uppercase());
    let command = Arguments::command();
    let subcommand = command.find_subcommand(service).expect(service);
    let mut variables = subcommand
        .get_arguments()
        .filter_map(|flag| flag.get_env()?.to_str());
    assert!(
        variables.any(|name| name == variable),
        "{service} lacks {variable}"
    );
}

fn flag_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(flag_text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}
