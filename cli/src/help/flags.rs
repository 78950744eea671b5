//! The flags that `-h` shows, and the groups of the others in `--help`. A command that is not listed shows all of its flags.
//!
//! A list of flags has their long names, separated by spaces. A name that ends with `*` is a prefix.

use clap::Arg;

pub(super) struct Layout {
    pub commands: &'static [&'static str],
    /// The flags of `-h`.
    pub common: &'static str,
    /// Each other flag belongs to the first group that lists it.
    pub groups: &'static [&'static [Group]],
}

pub(super) struct Group {
    heading: &'static str,
    pub flags: &'static str,
}

impl Layout {
    pub(super) fn place(&self, flag: Arg) -> Arg {
        let Some(name) = flag.get_long().filter(|name| !lists(self.common, name)) else {
            return flag;
        };
        let mut groups = self.groups.iter().copied().flatten();
        let group = groups.find(|group| lists(group.flags, name));
        flag.hide_short_help(true)
            .help_heading(group.map_or("Other options", |group| group.heading))
    }
}

pub(super) fn lists(flags: &str, name: &str) -> bool {
    flags.split(' ').any(|flag| match flag.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == flag,
    })
}

const fn group(heading: &'static str, flags: &'static str) -> Group {
    Group { heading, flags }
}

pub(super) const LAYOUTS: &[Layout] = &[
    Layout {
        commands: &["ullage standalone"],
        common: "config data vendors copies device-capacity listen admin-listen",
        groups: &[SERVICE, GATEWAY, VENDOR, METAD],
    },
    Layout {
        commands: &["ullage node"],
        common: "config check-config data secret-file disk address peers name zone listen admin-listen alert-url",
        groups: &[SERVICE, GATEWAY, VENDOR, METAD],
    },
    Layout {
        commands: &["ullage metad"],
        common: "config check-config data listen advertise admin-listen peers cluster-secret-file",
        groups: &[SERVICE, METAD],
    },
    Layout {
        commands: &["ullage gateway"],
        common: "config check-config data listen admin-listen metad cluster-secret-file kek-file \
                 root-access-key-file root-secret-key-file",
        groups: &[SERVICE, GATEWAY],
    },
    Layout {
        commands: &["ullage vendor-agent"],
        common: "config check-config show data name listen advertise metad join-token-file zone device",
        groups: &[SERVICE, VENDOR],
    },
    Layout {
        commands: &["ullage vendor join", "ullage vendor run"],
        common: "capacity keep-free name upload-rate download-rate monthly-traffic cluster-address",
        groups: &[SERVICE, VENDOR],
    },
    Layout {
        commands: &["ullage keygen"],
        common: "node from-standalone from-disks kubernetes",
        groups: &[KEYGEN],
    },
    Layout {
        commands: &["ullage admin"],
        common: "endpoint data access-key secret-key json",
        groups: &[ADMIN],
    },
    Layout {
        commands: &["ullage admin class set", "ullage admin class update"],
        common: "copies data-shards parity-shards write-quorum zones device-class off-site yes clear",
        groups: &[CLASS],
    },
    Layout {
        commands: &["ullage admin fat what-if"],
        common: "class bytes without copies data-shards parity-shards zones device-class rate",
        groups: &[CLASS],
    },
    Layout {
        commands: &["ullage admin import start"],
        common: "from source-access-key source-secret-file bucket rate wait",
        groups: &[IMPORT],
    },
    Layout {
        commands: &["ullage admin target add"],
        common: "account secret-file replace yes subject bucket access-key",
        groups: &[TARGET],
    },
];

const SERVICE: &[Group] = &[
    group(
        "Network",
        "bind listen advertise outbound-only vendor-listen vendor-advertise",
    ),
    group("Credentials", "root-* join-key-file cluster-ca"),
    group(
        "Monitoring",
        "admin-listen alert-* metrics-* vendors-metrics-limit access-log-* request-log",
    ),
    group(
        "Memory",
        "upload-memory intake-memory index-memory metadata-memory",
    ),
    group("Shutdown", "shutdown-*"),
];

const GATEWAY: &[Group] = &[
    group("S3 API", "region domain website-domain inline-bytes signature-v2"),
    group("TLS and proxies", "tls-* admin-tls-* trusted-proxies insecure"),
    group("OpenID Connect", "oidc-* console-oidc-*"),
];

const VENDOR: &[Group] = &[
    group(
        "Placement and price",
        "owner region vendor-region zone rack price data-shards parity-shards",
    ),
    group("Devices", "device* keep-free lost-after-s high-water-percent"),
    group("Traffic limits", "upload-rate download-rate monthly-traffic"),
    group(
        "Scrubbing and compaction",
        "scrub-* urgent-scrub-rate compact-rate",
    ),
];

const METAD: &[Group] = &[
    group(
        "Restore and recovery",
        "restore-* recover-alone accept-loss metadata-mirror create-store-at",
    ),
    group(
        "Deletion and lifecycle",
        "initial-deletion-delay-ms lifecycle-day-ms",
    ),
    group("Raft", "raft-*"),
    group("Vendor health", "vendors-*"),
];

const KEYGEN: &[Group] = &[group(
    "Kubernetes",
    "namespace cluster-secret kek join-key root-keys marker label wait service-account",
)];

const ADMIN: &[Group] = &[
    group("Admin API", "admin-ca region"),
    group("Output", "exact human"),
];

const CLASS: &[Group] = &[
    group("Placement constraints", "max-* min-availability regions"),
    group("Chunk layout", "pieces chunk"),
];

const IMPORT: &[Group] = &[group("Source", "source-* opaque-etags")];

const TARGET: &[Group] = &[
    group("Delivery", "ca queue-limit"),
    group("NATS", "jetstream user"),
    group("S3", "region"),
];
