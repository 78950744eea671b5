//! Enforces the "Dependency rules" of `docs/architecture.md`: the dependencies between the crates, and the rules inside them that
//! Cargo cannot check. No server runs here.

mod cycles;
mod source;

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use ullage_integration::clients::repository;

use source::{Source, starts_with};

/// For the folder of each crate, the workspace crates that it may depend on. Dependencies of tests are not restricted.
#[rustfmt::skip]
const ALLOWED_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("model", &[]),
    ("model/test-utils", &["model"]),
    ("protocol", &["model"]),
    ("settings", &["model"]),
    ("files", &["model"]),
    ("files/test-utils", &["files"]),
    ("metrics", &[]),
    ("transport", &["model", "protocol", "files", "metrics"]),
    ("admin-api", &["model", "protocol"]),
    ("s3/select", &[]),
    ("s3/policy", &["model"]),
    ("s3/protocol", &["model", "protocol", "s3/policy"]),
    ("s3/translate", &["model", "s3/policy"]),
    ("s3/client", &["protocol", "s3/protocol"]),
    ("metad/store", &["model", "protocol", "files", "metrics", "transport"]),
    ("metad/raft", &["model", "protocol", "files", "metrics", "transport", "metad/store"]),
    ("metad/recovery", &["model", "protocol", "files", "metrics", "transport", "metad/store", "metad/raft"]),
    ("metad/health", &["model", "protocol"]),
    ("metad", &["model", "protocol", "files", "metrics", "settings", "transport", "metad/store", "metad/raft", "metad/recovery", "metad/health"]),
    ("metad/test-utils", &["model", "metad/store"]),
    ("vendor-agent", &["model", "protocol", "files", "metrics", "settings", "transport"]),
    ("vendor-agent/test-utils", &["model", "protocol", "vendor-agent"]),
    ("gateway/core", &["model", "protocol", "files", "metrics", "transport", "s3/policy", "s3/protocol"]),
    ("gateway", &["model", "protocol", "files", "metrics", "settings", "transport", "admin-api", "s3/select", "s3/policy", "s3/protocol", "s3/client", "s3/translate", "metad/health", "gateway/core"]),
    ("gateway/admin", &["model", "protocol", "metrics", "transport", "admin-api", "s3/policy", "s3/protocol", "s3/client", "metad/health", "gateway/core", "gateway"]),
    ("node", &["model", "protocol", "files", "metrics", "settings", "transport", "admin-api", "s3/protocol", "s3/client", "metad", "metad/health", "vendor-agent", "gateway/core", "gateway", "gateway/admin"]),
    ("cli/allocator", &[]),
    ("cli", &["model", "protocol", "files", "settings", "transport", "admin-api", "s3/protocol", "s3/policy", "s3/client", "s3/translate", "metad", "vendor-agent", "gateway", "node", "cli/allocator"]),
    ("integration", &["model", "protocol", "admin-api", "s3/protocol", "s3/client"]),
    ("bench", &["model", "protocol", "transport", "admin-api", "s3/protocol", "s3/client", "gateway/core", "metad", "integration"]),
];

/// Names that pure code must not use: I/O, threads, clocks and randomness.
const SIDE_EFFECTS: &[&str] = &[
    "tokio",
    "hyper",
    "axum",
    "reqwest",
    "rocksdb",
    "openraft",
    "std::fs",
    "std::env",
    "std::process",
    "std::thread",
    "TcpListener",
    "TcpStream",
    "UdpSocket",
    "Instant",
    "SystemTime::now",
    "Utc::now",
    "Local::now",
    "rand",
    "aws_lc_rs::rand",
];

#[test]
fn crates_depend_only_on_allowed_crates() {
    let crates = workspace();
    assert_eq!(
        crates.len(),
        ALLOWED_DEPENDENCIES.len(),
        "ALLOWED_DEPENDENCIES needs one row for each crate"
    );
    for krate in crates {
        let folder = krate.folder.as_str();
        let (_, allowed) = ALLOWED_DEPENDENCIES
            .iter()
            .find(|row| row.0 == folder)
            .unwrap_or_else(|| panic!("ALLOWED_DEPENDENCIES has no row for {folder}"));
        assert_subset(folder, &krate.internal, allowed);
    }
}

#[test]
fn no_crate_has_an_import_cycle() {
    let mut reports = Vec::new();
    for krate in workspace() {
        for cycle in cycles::find(&Source::read_crate(&krate.folder)) {
            reports.push(format!("import cycle in {}/src:\n{cycle}", krate.folder));
        }
    }
    assert!(reports.is_empty(), "{}", reports.join("\n\n"));
}

#[test]
fn model_admin_api_and_metrics_use_only_allowed_libraries() {
    for krate in workspace() {
        let allowed: &[&str] = match krate.folder.as_str() {
            "model" => &["blake3", "bytes", "encoding_rs", "postcard", "serde", "thiserror"],
            "admin-api" => &["chrono", "serde", "serde_json"],
            "metrics" => &["prometheus"],
            _ => continue,
        };
        assert_subset(&krate.folder, &krate.external, allowed);
    }
}

#[test]
fn pure_crates_have_no_side_effects() {
    for krate in [
        "model",
        "protocol",
        "metad/health",
        "s3/policy",
        "s3/select",
        "s3/translate",
    ] {
        assert_only_in(krate, &[], SIDE_EFFECTS);
    }
    assert_only_in("s3/protocol", &["md5::tests"], SIDE_EFFECTS);
    assert_only_in("admin-api", &["contract_tests"], SIDE_EFFECTS);
}

/// Replicas must compute identical bytes, so hash order is excluded too.
#[test]
fn model_and_protocol_use_no_hash_order_or_system_types() {
    for krate in ["model", "protocol"] {
        assert_only_in(
            krate,
            &[],
            &["HashMap", "HashSet", "SystemTime", "std::net", "http"],
        );
    }
}

#[test]
fn model_is_layered() {
    assert_layers(
        "model",
        &[
            &["fat"],
            &["namespace"],
            &["admin", "session", "preview"],
            &["command", "decide", "query", "typed"],
        ],
    );
}

/// One crate decides which peers are trusted and how connections are made.
#[test]
fn only_transport_uses_tls_libraries() {
    let tls = ["rustls", "tokio-rustls", "rcgen", "x509-parser"];
    for krate in workspace() {
        let found: Vec<_> = krate
            .external
            .iter()
            .filter(|name| tls.contains(&name.as_str()))
            .collect();
        assert!(
            krate.folder == "transport" || found.is_empty(),
            "{} depends on {found:?}",
            krate.folder
        );
    }
    assert_only_in("transport", &["certificate_authority"], &["rcgen"]);
}

/// The simulator replaces the network and the clocks, and must replay a seed exactly.
#[test]
fn transport_and_agent_can_be_simulated() {
    assert_only_in("transport", &["network", "client::tests"], &["tokio::net", "nix"]);
    assert_only_in("transport", &[], &["std::time::Instant"]);
    // It only counts cores, and the simulator sets everything that is derived from them.
    assert_only_in("transport", &["resources"], &["std::thread"]);
    assert_only_in("vendor-agent", &["environment"], &["SystemTime::now"]);
    assert_only_in(
        "vendor-agent",
        &["storage::device::directory"],
        &["HashMap", "HashSet"],
    );
}

/// The in-memory file system replaces the mirrors' disks.
#[test]
fn mirrors_access_files_only_through_the_vfs() {
    let mut sources = Source::read_crate("metad/recovery");
    sources.retain(|source| source.is_in(&["mirror"]));
    let direct = [
        "std::fs",
        "rustix",
        "std::thread",
        "std::time::Instant",
        "ullage_files::fsync",
    ];
    let found = uses_of(&sources, &direct);
    assert!(found.is_empty(), "{found:#?}");
    assert_only_in(
        "files/test-utils",
        &[],
        &["std::fs", "std::thread", "Instant", "HashMap", "HashSet"],
    );
}

#[test]
fn metad_confines_its_raft_database_and_http_libraries() {
    for krate in ["metad", "metad/store", "metad/recovery"] {
        assert_only_in(krate, &[], &["openraft"]);
    }
    for krate in ["metad", "metad/raft", "metad/recovery"] {
        assert_only_in(krate, &[], &["rocksdb"]);
    }
    assert_only_in("metad", &["http"], &["axum"]);
}

/// A store is raised before it serves, so a service that tested for such a level would have a dead branch.
#[test]
fn only_the_model_knows_levels_that_every_store_has() {
    let table = std::fs::read_to_string(repository().join("model/src/levels.rs")).expect("read levels.rs");
    let constants = table.lines().filter_map(|line| {
        line.strip_prefix("pub const ")?
            .strip_suffix(';')?
            .split_once(": u32 = ")
    });
    let is_reached = |level: &str| {
        level
            .parse()
            .is_ok_and(|level: u32| level <= ullage_model::codec::OLDEST_SERVED_LEVEL)
    };
    let names = Vec::from_iter(
        constants
            .filter(|(_, level)| is_reached(level))
            .map(|(name, _)| name),
    );
    assert!(names.contains(&"FIRST_FORMAT_LEVEL"), "{names:?}");
    for krate in workspace()
        .iter()
        .filter(|krate| !krate.folder.starts_with("model"))
    {
        assert_only_in(&krate.folder, &[], &names);
    }
}

#[test]
fn metad_is_layered() {
    assert_layers(
        "metad",
        &[
            &["leader", "propose", "reads"],
            &["node"],
            &["tasks", "health"],
            &["service"],
            &["http"],
            &["server"],
        ],
    );
}

#[test]
fn gateway_is_layered() {
    assert_layers("gateway/core", &[&["cluster"], &["data"]]);
    assert_layers(
        "gateway",
        &[
            &["workers"],
            &["api"],
            &["api::iam"],
            &["api::s3"],
            &["http"],
            &["run"],
        ],
    );
    // Unlike `assert_layers`, these rules also cover tests.
    assert_only_in("gateway/core", &["data"], &["crate::data"]);
    assert_only_in(
        "gateway",
        &["workers", "api", "http", "run"],
        &["ullage_gateway_core::data"],
    );
    assert_only_in("gateway", &["api", "http", "run"], &["crate::api"]);
    assert_only_in("gateway", &["http", "run"], &["crate::http"]);
}

#[test]
fn gateway_put_and_get_do_not_use_s3_or_http() {
    let mut sources = Source::read_crate("gateway/core");
    sources.retain(|source| source.is_in(&["data::put", "data::get"]));
    let found = uses_of(
        &sources,
        &["ullage_s3_protocol", "axum", "hyper", "quick_xml", "aws_sigv4"],
    );
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn agent_is_layered() {
    assert_layers(
        "vendor-agent",
        &[
            &["storage"],
            &["environment", "network"],
            &["membership"],
            &["data_path"],
            &["backup", "maintenance"],
            &["heartbeat"],
            &["agent"],
            &["http", "show"],
            &["owner", "run"],
        ],
    );
}

#[test]
fn only_devices_and_local_fat_access_disks() {
    // `enrol` reads the join token, which belongs to the configuration.
    assert_only_in(
        "vendor-agent",
        &["storage::device", "storage::local_fat", "membership::enrol"],
        &[
            "std::fs",
            "std::os::unix::fs",
            "rustix::fs",
            "tokio::fs",
            "ullage_files::atomic",
            "ullage_files::fsync",
            "ullage_files::vfs",
            "ullage_files::whole_file",
        ],
    );
    assert_only_in("vendor-agent", &["storage::local_fat"], &["rocksdb"]);
}

/// A crate of the workspace with its normal dependencies.
struct Crate {
    folder: String,
    /// Workspace crates, by folder.
    internal: Vec<String>,
    /// Other crates, by name.
    external: Vec<String>,
}

fn workspace() -> Vec<Crate> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let output = Command::new(cargo)
        .args(["metadata", "--format-version", "1", "--no-deps", "--offline"])
        .current_dir(repository())
        .output()
        .expect("run cargo metadata");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo metadata prints JSON");
    let root = metadata["workspace_root"]
        .as_str()
        .expect("the workspace has a root");
    let folder_of = |path: &str| {
        let folder = Path::new(path.trim_end_matches("/Cargo.toml")).strip_prefix(root);
        folder
            .expect("the crate is inside the workspace")
            .display()
            .to_string()
    };

    let mut crates = Vec::new();
    for package in metadata["packages"].as_array().expect("packages") {
        let mut krate = Crate {
            folder: folder_of(package["manifest_path"].as_str().expect("manifest_path")),
            internal: Vec::new(),
            external: Vec::new(),
        };
        let dependencies = package["dependencies"].as_array().expect("dependencies");
        for dependency in dependencies
            .iter()
            .filter(|dependency| dependency["kind"].is_null())
        {
            match dependency["path"].as_str() {
                Some(path) => krate.internal.push(folder_of(path)),
                None => krate
                    .external
                    .push(dependency["name"].as_str().expect("name").to_owned()),
            }
        }
        crates.push(krate);
    }
    crates
}

fn assert_subset(krate: &str, dependencies: &[String], allowed: &[&str]) {
    for dependency in dependencies {
        assert!(
            allowed.contains(&dependency.as_str()),
            "{krate} must not depend on {dependency}"
        );
    }
}

/// Requires that no file of the crate outside `modules` uses any of `names`, even in its tests.
fn assert_only_in(krate: &str, modules: &[&str], names: &[&str]) {
    let mut sources = Source::read_crate(krate);
    sources.retain(|source| !source.is_in(modules));
    let found = uses_of(&sources, names);
    assert!(
        found.is_empty(),
        "in {krate}, these names are allowed only in {modules:?}: {found:#?}"
    );
}

fn uses_of(sources: &[Source], names: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    for source in sources {
        for name in names.iter().filter(|name| source.mentions(name)) {
            found.push(format!("{} uses {name}", source.file));
        }
    }
    found
}

/// Requires that no module imports from a higher layer. `layers` lists the lowest first, and modules that it does not list are
/// below all of them. A listed child, such as `api::s3`, must come after its parent.
fn assert_layers(krate: &str, layers: &[&[&str]]) {
    let layer_of = |path: &[String]| {
        layers
            .iter()
            .rposition(|layer| layer.iter().any(|module| starts_with(path, module)))
    };
    let mut found = Vec::new();
    for source in Source::read_crate(krate) {
        if source.module.is_empty() || source.is_test() {
            continue;
        }
        for import in &source.imports {
            if layer_of(import) > layer_of(&source.module) {
                found.push(format!("{} uses crate::{}", source.file, import.join("::")));
            }
        }
    }
    assert!(
        found.is_empty(),
        "in {krate}, these files import from a higher layer: {found:#?}"
    );
}
