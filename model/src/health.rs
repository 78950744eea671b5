//! Health findings: what is wrong with a store, where, and what the operator should do about it.
//!
//! The leader of the metadata service evaluates health. `status`, `doctor`, the console and the metric
//! `ullage_health_finding` only display its findings. Each [`Code`] is declared once, with its severity and
//! whether it makes the store unhealthy. A [`Finding`] carries these as values, so that a process of an older
//! release can display a code that it does not know.

use crate::ids::{DeviceId, VendorId};
use crate::shell;
use serde::{Deserialize, Serialize};
use std::fmt;

/// How urgent a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Severity {
    /// Nothing is wrong: planned work, or advice.
    Info,
    /// Requests succeed, but an operator should act.
    Warning,
    /// Requests fail, or one more failure loses data.
    Critical,
}

impl Severity {
    /// The value of the JSON field and of the metric's label.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

macro_rules! codes {
    ($($(#[$doc:meta])+ $code:ident = $name:literal, $severity:ident, unhealthy: $unhealthy:literal;)+) => {
        /// The kind of a finding. Its name is part of the admin API and of the metrics, and never changes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Code {
            $($(#[$doc])+ $code,)+
        }

        impl Code {
            /// Every code.
            pub const ALL: &'static [Self] = &[$(Self::$code),+];

            /// The value of the JSON field and of the metric's label.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$code => $name,)+
                }
            }

            /// How urgent findings with this code are.
            #[must_use]
            pub fn severity(self) -> Severity {
                match self {
                    $(Self::$code => Severity::$severity,)+
                }
            }

            /// Whether a class in use cannot be written, a chunk cannot be read, or the configured redundancy
            /// does not hold.
            #[must_use]
            pub fn is_unhealthy(self) -> bool {
                match self {
                    $(Self::$code => $unhealthy,)+
                }
            }
        }
    };
}

codes! {
    /// Chunks have no copy left: all were damaged, or their vendors were declared lost.
    DataLost = "data_lost", Critical, unhealthy: true;
    /// All copies of some chunks are on vendors or devices that are offline.
    DataUnreadable = "data_unreadable", Critical, unhealthy: true;
    /// Chunks that should have several copies have only one.
    DataOnLastCopy = "data_on_last_copy", Critical, unhealthy: true;
    /// Chunks have fewer copies than their class requires.
    DataUnderReplicated = "data_under_replicated", Warning, unhealthy: true;
    /// Copies need to be moved, but no eligible vendor can take them.
    RepairBlocked = "repair_blocked", Warning, unhealthy: false;
    /// The operator has paused repair.
    RepairPaused = "repair_paused", Warning, unhealthy: false;
    /// The operator has paused rebalancing.
    RebalancingPaused = "rebalancing_paused", Info, unhealthy: false;
    /// The operator has paused conversion, and chunks await it.
    ConversionPaused = "conversion_paused", Info, unhealthy: false;
    /// Chunks await conversion to the layout of their class, but none is being converted.
    ConversionStalled = "conversion_stalled", Warning, unhealthy: false;
    /// Copies are being evaluated after a change, so the chunk counts are incomplete.
    PlacementScanRunning = "placement_scan_running", Info, unhealthy: false;

    /// A class in use cannot reach its write quorum.
    ClassUnwritable = "class_unwritable", Critical, unhealthy: true;
    /// New objects of a class in use get fewer copies or zones than it requires.
    ClassDegraded = "class_degraded", Warning, unhealthy: true;
    /// A store with disks keeps only one copy of its data.
    LayoutUnprotected = "layout_unprotected", Warning, unhealthy: false;
    /// The disks allow a layout that survives more failures.
    LayoutSaferAvailable = "layout_safer_available", Warning, unhealthy: false;
    /// The disks allow a layout that is as safe and stores more.
    LayoutSmallerAvailable = "layout_smaller_available", Info, unhealthy: false;
    /// Little free space is left.
    SpaceLow = "space_low", Warning, unhealthy: false;
    /// The old cluster secret is still accepted, or services are still configured with two secrets.
    SecretRotationUnfinished = "secret_rotation_unfinished", Warning, unhealthy: false;
    /// No gateway has a session, so no S3 request is served.
    NoGateway = "no_gateway", Critical, unhealthy: true;
    /// Two gateways run on copies of one data directory.
    GatewayCloned = "gateway_cloned", Info, unhealthy: false;
    /// A gateway's request log has recently lost records.
    RequestLogIncomplete = "request_log_incomplete", Warning, unhealthy: false;
    /// The TLS certificate of a gateway's S3 or admin port expires soon, or has expired. Only that gateway reports it.
    CertificateExpiring = "certificate_expiring", Warning, unhealthy: false;
    /// A gateway can connect to no vendor, so it can neither read nor write chunks.
    GatewayIsolated = "gateway_isolated", Critical, unhealthy: true;
    /// Outbound-only vendors are connected to some gateways but not to this one, so it cannot use their
    /// copies.
    GatewayLacksVendors = "gateway_lacks_vendors", Warning, unhealthy: true;

    /// The vendors run on too few hosts for the default class to survive the loss of one.
    TooFewHosts = "too_few_hosts", Info, unhealthy: false;
    /// A vendor sends no heartbeats.
    VendorOffline = "vendor_offline", Warning, unhealthy: true;
    /// A vendor was offline for so long that its chunks are re-replicated.
    VendorLost = "vendor_lost", Warning, unhealthy: true;
    /// A vendor sends heartbeats, but gateways cannot connect to its advertised address or, if it is
    /// outbound-only, have no connection from it.
    VendorUnreachable = "vendor_unreachable", Warning, unhealthy: true;
    /// A vendor is on probation, but audits are turned off, so its probation cannot end automatically.
    ProbationStalled = "probation_stalled", Warning, unhealthy: false;
    /// A vendor recently ran out of file descriptors or memory.
    VendorResourceShortage = "vendor_resource_shortage", Warning, unhealthy: false;
    /// A vendor's index is damaged, so it cannot find some of its copies.
    VendorIndexDamaged = "vendor_index_damaged", Warning, unhealthy: true;
    /// A vendor failed repeated storage audits.
    VendorDistrusted = "vendor_distrusted", Warning, unhealthy: true;
    /// A vendor has raised its price, and the increase needs approval or was accepted automatically.
    VendorPriceIncrease = "vendor_price_increase", Warning, unhealthy: false;
    /// A vendor is offline for planned maintenance, so its chunks have fewer available copies.
    VendorInMaintenance = "vendor_in_maintenance", Info, unhealthy: true;
    /// A vendor's owner has requested to leave the cluster.
    VendorLeaving = "vendor_leaving", Info, unhealthy: false;
    /// A vendor has used most of its monthly traffic, and takes no new data.
    VendorNearTrafficLimit = "vendor_near_traffic_limit", Info, unhealthy: false;
    /// A vendor has reached its monthly traffic limit and serves no reads, so its chunks have fewer available
    /// copies.
    VendorAtTrafficLimit = "vendor_at_traffic_limit", Warning, unhealthy: true;
    /// A drained vendor is empty and can be removed.
    VendorDrained = "vendor_drained", Info, unhealthy: false;
    /// A second agent with the key of a running vendor was rejected.
    VendorCloned = "vendor_cloned", Warning, unhealthy: false;
    /// A vendor keeps failing to enrol, because another vendor has its name.
    VendorNameConflict = "vendor_name_conflict", Warning, unhealthy: false;
    /// A cluster still has a vendor of the standalone store that it was created from, so copies may share a machine.
    StandaloneVendorRemains = "standalone_vendor_remains", Warning, unhealthy: true;

    /// No disk of a machine sends heartbeats.
    MachineOffline = "machine_offline", Warning, unhealthy: true;
    /// Two running nodes have the same name, so their disks count as one machine's.
    MachineNameConflict = "machine_name_conflict", Warning, unhealthy: false;
    /// A disk of the store is missing, hung, failed, read-only or offline.
    DiskFailed = "disk_failed", Warning, unhealthy: true;
    /// A disk of the store is not in service yet, because its node has just started or is rebuilding its index.
    DiskStarting = "disk_starting", Info, unhealthy: true;
    /// A `--disk` path has not become a disk of the store.
    DiskUnused = "disk_unused", Warning, unhealthy: false;
    /// A disk was replaced, and its data is being rebuilt.
    DiskRebuilding = "disk_rebuilding", Info, unhealthy: true;
    /// A disk is being emptied, or is empty and has not been removed yet.
    DiskDraining = "disk_draining", Info, unhealthy: false;
    /// Several `--disk` paths are on one drive or file system, so they fail together.
    DisksShareDrive = "disks_share_drive", Warning, unhealthy: false;
    /// The drives below a `--disk` path or `--data` cannot be identified, so it may fail together with any other.
    DrivesUnknown = "drives_unknown", Info, unhealthy: false;

    /// A device is missing, unresponsive or read-only.
    DeviceFailed = "device_failed", Warning, unhealthy: true;
    /// Damaged copies were found on a device, and its urgent scrub has not ended, or a bad sector prevents deletion receipts.
    DeviceDamaged = "device_damaged", Warning, unhealthy: true;
    /// A device has stored data for 30 days without a complete scrub.
    ScrubOverdue = "scrub_overdue", Warning, unhealthy: false;
    /// The file system of a device has less free space than `keep_free`, so copies are moved away.
    DeviceBelowKeepFree = "device_below_keep_free", Warning, unhealthy: false;

    /// The metadata service has no leader that a majority of voters follows.
    MetadataNoQuorum = "metadata_no_quorum", Critical, unhealthy: true;
    /// No leader responds yet, because the gateway's own node is starting. Only a gateway reports it.
    MetadataStarting = "metadata_starting", Info, unhealthy: true;
    /// The metadata service has two nodes, which tolerate no more failures than one.
    MetadataTwoNodes = "metadata_two_nodes", Warning, unhealthy: false;
    /// A voter of the metadata service does not respond.
    MetadataNodeOffline = "metadata_node_offline", Warning, unhealthy: true;
    /// A voter of the metadata service lacks so much of the log that it cannot acknowledge writes.
    MetadataNodeBehind = "metadata_node_behind", Warning, unhealthy: true;
    /// A metadata replica has a damaged file, and cannot be rebuilt yet.
    MetadataNodeDamaged = "metadata_node_damaged", Critical, unhealthy: true;
    /// A metadata node has rebuilt its replica, and keeps the old one as evidence.
    MetadataNodeRebuilt = "metadata_node_rebuilt", Warning, unhealthy: false;
    /// A metadata node cannot scrub its replica, so damage in it may go unnoticed.
    MetadataScrubFailing = "metadata_scrub_failing", Warning, unhealthy: false;
    /// Every recent sync of a metadata node's log was slow.
    MetadataSyncSlow = "metadata_sync_slow", Warning, unhealthy: false;
    /// A sync of a metadata node's log does not complete.
    MetadataSyncStalled = "metadata_sync_stalled", Critical, unhealthy: true;
    /// Fewer disks hold a current mirror of the only voter's metadata than the classes in use require.
    MetadataMirrorDegraded = "metadata_mirror_degraded", Warning, unhealthy: true;
    /// Too few disks are reachable to record that a mirror of the metadata is out of date, so changes are refused.
    MetadataMirrorUnreachable = "metadata_mirror_unreachable", Critical, unhealthy: true;
    /// The data disks of a single server have no shares of its secret file.
    KeyNotShared = "key_not_shared", Info, unhealthy: false;
    /// The shares of a single server's secret file cannot be written, or the file itself is gone.
    KeySharesDegraded = "key_shares_degraded", Warning, unhealthy: true;
    /// A metadata node that does not vote yet is receiving the metadata.
    MetadataNodeJoining = "metadata_node_joining", Info, unhealthy: false;
    /// The space for inline objects is used up, so new small objects are stored on vendors.
    InlineSpaceFull = "inline_space_full", Info, unhealthy: false;
    /// Deleted data was erased or lost before its deletion delay had passed.
    DeletedDataErasedEarly = "deleted_data_erased_early", Info, unhealthy: false;
    /// The disk of a metadata node is nearly full.
    MetadataDiskFilling = "metadata_disk_filling", Warning, unhealthy: false;
    /// The disk of a metadata node is full.
    MetadataDiskFull = "metadata_disk_full", Critical, unhealthy: true;
    /// The disks have no space for the metadata's mirrors or backup to grow, so new data is refused.
    DataDisksFull = "data_disks_full", Critical, unhealthy: true;
    /// The metadata leader may open too few files to hold a connection from every vendor.
    MetadataFileLimit = "metadata_file_limit", Warning, unhealthy: false;
    /// The last backup of the metadata is more than a day old.
    BackupOld = "backup_old", Warning, unhealthy: false;
    /// The continuous backup has stopped or fallen behind.
    BackupLagging = "backup_lagging", Warning, unhealthy: false;
    /// The continuous backup cannot take a full backup or delete expired files.
    BackupFailing = "backup_failing", Warning, unhealthy: false;
    /// The metadata has never been backed up.
    BackupMissing = "backup_missing", Info, unhealthy: false;
    /// A vendor runs a release that is too old to work with this one.
    ReleaseTooOld = "release_too_old", Warning, unhealthy: false;
    /// The store runs this release at an earlier format level, so it lacks some protections.
    UpgradeUnfinalized = "upgrade_unfinalized", Warning, unhealthy: false;
    /// The metadata is not backed up to the store's own vendors.
    VendorBackupDisabled = "vendor_backup_disabled", Info, unhealthy: false;
    /// The backup on the vendors has fallen behind, or does not exist yet.
    VendorBackupLagging = "vendor_backup_lagging", Warning, unhealthy: false;
    /// A vendor that should hold the backup has no current copy.
    VendorBackupDegraded = "vendor_backup_degraded", Warning, unhealthy: false;
    /// The leader cannot take a full backup for the vendors, or cannot maintain their copies.
    VendorBackupFailing = "vendor_backup_failing", Warning, unhealthy: false;
    /// A friend has lost part of the off-site copy, and it has not been sent again yet, or its damaged disk is being scrubbed.
    OffSiteDamaged = "off_site_damaged", Warning, unhealthy: true;
    /// The store has friends, but advertises an address that only its own machine can reach.
    OffSiteUnreachable = "off_site_unreachable", Warning, unhealthy: true;
    /// The off-site copy cannot advance until the operator or a friend acts.
    OffSiteBlocked = "off_site_blocked", Warning, unhealthy: false;
    /// Changes have been waiting for the off-site copy for more than three days.
    OffSiteBehind = "off_site_behind", Warning, unhealthy: false;
    /// The store is the read-only preview of a restore.
    RestorePreview = "restore_preview", Critical, unhealthy: true;
    /// The data of the disks that were absent at a restore is being copied back or rebuilt.
    RestoreInProgress = "restore_in_progress", Info, unhealthy: true;
    /// It is not known yet whether the restored objects have their chunks.
    RestoreChecking = "restore_checking", Warning, unhealthy: true;
    /// A restore or recovery has undone changes that the operator may have to repeat.
    RestoreNeedsReview = "restore_needs_review", Info, unhealthy: false;
    /// A vendor knows of a newer backup than the one that was restored from the vendors.
    RestoreMissedBackup = "restore_missed_backup", Critical, unhealthy: true;
    /// Vendors keep copies that the FAT has not named since a restore.
    CopiesQuarantined = "copies_quarantined", Info, unhealthy: false;
    /// A vendor has committed copies that the FAT does not list, although the metadata was not restored.
    CopiesUnknown = "copies_unknown", Warning, unhealthy: true;
    /// Vendors delay the deletion of uncommitted copies that were written around a restart or an election.
    LeftoversHeld = "leftovers_held", Info, unhealthy: false;
    /// The metadata has lost committed log entries that a vendor or a metadata node has seen.
    MetadataRolledBack = "metadata_rolled_back", Critical, unhealthy: true;
    /// The leader serves no object yet, because most disks have not confirmed its history since the start.
    MetadataUnconfirmed = "metadata_unconfirmed", Warning, unhealthy: true;
    /// The leader of a Raft group has the node ID of another running metadata node.
    MetadataCloned = "metadata_cloned", Critical, unhealthy: true;
    /// A vendor claims to have seen another history of the metadata, but cannot prove it.
    MetadataHistoryDisputed = "metadata_history_disputed", Warning, unhealthy: true;
    /// A vendor cannot save what it has seen of the metadata, so it may miss a rollback after a restart.
    WitnessUnsaved = "witness_unsaved", Warning, unhealthy: false;

    /// Notifications or replication do not reach a target.
    DeliveryFailing = "delivery_failing", Warning, unhealthy: false;
    /// Replication of versions of a bucket has failed, and no resync has retried them.
    ReplicationFailed = "replication_failed", Warning, unhealthy: false;
    /// An inventory cannot be written.
    InventoryFailing = "inventory_failing", Warning, unhealthy: false;
    /// The leader's clock has gone back by days, so buckets with lifecycle rules refuse writes.
    ClockSetBack = "clock_set_back", Critical, unhealthy: true;
    /// The leader's clock differs by days from the date that lifecycle rules trust, so they run late.
    LifecycleClockUnconfirmed = "lifecycle_clock_unconfirmed", Warning, unhealthy: false;

    /// An import has not been finished, so its buckets are read-only.
    ImportActive = "import_active", Info, unhealthy: false;
    /// An import cannot proceed, and is being retried.
    ImportFailing = "import_failing", Warning, unhealthy: false;
    /// The last pass of an import could not copy some versions or settings.
    ImportIncomplete = "import_incomplete", Warning, unhealthy: false;
}

/// The codes whose findings may carry a command. `integration/tests/cluster/health/advice.rs` requires a test for each.
pub const CODES_WITH_COMMAND: &[Code] = &[
    Code::RepairPaused,
    Code::RebalancingPaused,
    Code::ConversionPaused,
    Code::LayoutUnprotected,
    Code::LayoutSaferAvailable,
    Code::LayoutSmallerAvailable,
    Code::SecretRotationUnfinished,
    Code::ProbationStalled,
    Code::VendorPriceIncrease,
    Code::VendorInMaintenance,
    Code::VendorDrained,
    Code::DiskFailed,
    Code::DiskDraining,
    Code::ScrubOverdue,
    Code::VendorBackupDisabled,
];

/// The arguments of an `ullage admin` command. It is displayed in backticks, and quoted for a shell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advice(pub Vec<String>);

impl Advice {
    /// Each of the `arguments` is one word, without quotes.
    #[must_use]
    pub fn new(arguments: &[&str]) -> Self {
        Self(arguments.iter().map(|&argument| argument.to_owned()).collect())
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = Vec::from_iter(self.0.iter().map(|argument| shell::word(argument)));
        write!(f, "`ullage admin {}`", words.join(" "))
    }
}

/// The part of a finding that only operators get.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Annotation {
    /// The code of the finding that causes this one. That finding has no cause itself.
    pub caused_by: Option<String>,
    /// The command that [`Finding::next_step`] advises. The console offers it as a button, so it must have no placeholders, must work
    /// on any machine, and must not delete data or reduce protection.
    pub command: Option<Advice>,
}

/// What a finding is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// The store as a whole.
    Cluster,
    /// A vendor, with its name.
    Vendor(VendorId, String),
    /// A device, with its vendor and the vendor's name.
    Device(VendorId, String, DeviceId),
    /// A metadata node, by its address.
    MetadataNode(String),
    /// A storage class, by its name.
    Class(String),
    /// A notification or replication target, a replicated bucket or an inventory, by its name.
    Target(String),
    /// An import, by its name.
    Import(String),
}

impl Subject {
    /// The `kind` of the subject in JSON.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Vendor(..) => "vendor",
            Self::Device(..) => "device",
            Self::MetadataNode(_) => "metadata_node",
            Self::Class(_) => "class",
            Self::Target(_) => "target",
            Self::Import(_) => "import",
        }
    }

    /// The `name` of the subject in JSON: for a device its vendor's name, and empty for the cluster.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Cluster => "",
            Self::Vendor(_, name)
            | Self::Device(_, name, _)
            | Self::MetadataNode(name)
            | Self::Class(name)
            | Self::Target(name)
            | Self::Import(name) => name,
        }
    }

    /// The vendor, if the subject is a vendor or one of its devices.
    #[must_use]
    pub fn vendor(&self) -> Option<VendorId> {
        match self {
            Self::Vendor(vendor, _) | Self::Device(vendor, ..) => Some(*vendor),
            _ => None,
        }
    }
}

/// One thing that an operator should know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// [`Code::name`].
    pub code: String,
    /// [`Code::severity`].
    pub severity: Severity,
    /// [`Code::is_unhealthy`], except for an empty vendor that the store does not need.
    pub unhealthy: bool,
    /// What it is about.
    pub subject: Subject,
    /// What is wrong, as a sentence that names the subject, without a final period.
    pub cause: String,
    /// What to do, in complete sentences, with commands in backticks.
    pub next_step: String,
    /// Released messages contain findings, so this is encoded separately, in `RepairStatusReply::annotations`.
    #[serde(skip)]
    pub annotation: Annotation,
}

impl Finding {
    /// A finding with the severity of its code.
    #[must_use]
    pub fn new(code: Code, subject: Subject, cause: impl Into<String>, next_step: impl Into<String>) -> Self {
        Self {
            code: code.name().to_owned(),
            severity: code.severity(),
            unhealthy: code.is_unhealthy(),
            subject,
            cause: cause.into(),
            next_step: next_step.into(),
            annotation: Annotation::default(),
        }
    }

    /// Attaches the command that the next step displays. It is ignored unless the code is in [`CODES_WITH_COMMAND`], so that no
    /// untested command is offered.
    #[must_use]
    pub fn with_command(mut self, command: impl Into<Option<Advice>>) -> Self {
        self.annotation.command = command.into().filter(|_| self.is_any(CODES_WITH_COMMAND));
        self
    }

    /// Whether this finding has one of the `codes`.
    #[must_use]
    pub fn is_any(&self, codes: &[Code]) -> bool {
        codes.iter().any(|code| self.is(*code))
    }

    /// Whether this finding has `code`.
    #[must_use]
    pub fn is(&self, code: Code) -> bool {
        self.code == code.name()
    }
}

/// Chunks whose copies are all on vendors or devices that are offline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unreadable {
    /// How many were found.
    pub chunks: u64,
    /// The scan has not ended, so `chunks` is a lower bound.
    pub scanning: bool,
}

/// The result of one evaluation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReport {
    /// The most severe first.
    pub findings: Vec<Finding>,
    /// Chunks that cannot be read at the moment, not counting those that are lost.
    pub unreadable: Unreadable,
}

impl HealthReport {
    /// Whether every class in use can be written, every chunk can be read, and the configured redundancy
    /// holds.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        !self.findings.iter().any(|finding| finding.unhealthy)
    }
}
