//! Gives the checks situations as facts, and examines the findings.

use crate::facts::{Disk, Dispute, Facts, Gateway, LastVendorReport, Leader, Seen};
use crate::quorum::{Node, Nodes};
use crate::{FINDINGS_PER_CODE, bounded, evaluate, is_impaired};
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::Command;
use ullage_model::decide::decide;
use ullage_model::fat::choice::{self, VendorLoad};
use ullage_model::fat::cluster::STANDARD;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::fat::legacy::ClassRow1;
use ullage_model::fat::lineage::RollbackRow;
use ullage_model::fat::off_site::OffSiteRow;
use ullage_model::fat::query;
use ullage_model::fat::rows::{
    Characteristics, ClassRow, DeviceReport, DeviceState, InlineRow, PlacementConstraints, VendorState,
};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::health::{Code, Finding, HealthReport, Subject};
use ullage_model::ids::{ClusterId, DeviceId, Digest, VendorId};
use ullage_model::reply::Reply;
use ullage_model::signature::PublicKey;
use ullage_model::step::LogPosition;
use ullage_model::store::Memory;
use ullage_protocol::machine::{DiskState, DiskStatus};
use ullage_protocol::off_site::{FriendStatus, OffSiteObstacle, OffSiteStatus};

type AllSeen = BTreeMap<VendorId, Seen>;

/// The rows of a store whose default class has four copies and a write quorum of three.
#[derive(Default)]
struct Store {
    rows: Memory,
    index: u64,
}

impl Store {
    /// Returns the store and its vendors, which are called v0, v1 and so on.
    fn new<const VENDORS: usize>() -> (Self, [VendorId; VENDORS]) {
        let class = ClassRow {
            name: STANDARD.to_owned(),
            copies: 4,
            write_quorum: 3,
            zones: 0,
            device_class: None,
            max_price: None,
            chunk_bytes: 1 << 20,
            pieces: 1,
            settings_version: 0,
            bounds: PlacementConstraints::default(),
            data_shards: None,
        };
        let mut store = Self::default();
        store.run(&Command::Initialise {
            cluster: ClusterId(7),
            classes: vec![ClassRow1::from(&class)],
            inline: InlineRow {
                cap_bytes: 4096,
                budget_bytes: 65_536,
                used_bytes: 0,
            },
        });
        store.run(&Command::SetMember {
            node: 1,
            address: "10.0.0.1:9310".to_owned(),
            issuer: PublicKey(Digest::of(b"issuer").0),
            format_level: FORMAT_LEVEL,
        });
        store.run(&Command::RaiseFormat { to: FORMAT_LEVEL });
        let vendors = std::array::from_fn(|number| store.register(format!("v{number}")));
        (store, vendors)
    }

    fn register(&mut self, name: String) -> VendorId {
        let request = RegisterRequest {
            public_key: PublicKey(Digest::of(name.as_bytes()).0),
            name,
            characteristics: Characteristics {
                address: "10.0.0.1:9320".to_owned(),
                ..Characteristics::default()
            },
            devices: vec![DeviceReport {
                device: DeviceId(0),
                class: "hdd".to_owned(),
                capacity: 1 << 30,
                free: 1 << 30,
                state: DeviceState::Healthy,
            }],
        };
        match self.run(&Command::RegisterVendor(request)) {
            Reply::Vendor(vendor) => vendor,
            reply => panic!("{reply:?}"),
        }
    }

    fn run(&mut self, command: &Command) -> Reply {
        self.index += 1;
        let cluster_time = query::cluster_time(&self.rows).unwrap();
        let at = LogPosition {
            index: self.index,
            cluster_time,
        };
        let decision = decide(&self.rows, at, command).unwrap();
        assert!(
            !matches!(decision.reply, Reply::Refused(_)),
            "{command:?}: {:?}",
            decision.reply
        );
        self.rows.apply(decision.changes);
        decision.reply
    }

    fn stop(&mut self, vendor: VendorId) {
        let state = VendorState::Stale;
        self.run(&Command::SetVendorState { vendor, state });
    }

    fn remove(&mut self, vendor: VendorId) {
        self.run(&Command::RevokeVendor { vendor });
    }

    /// Evaluates the store with one gateway, after `change` has adjusted what the leader knows. Each of the `disks` is a vendor and the
    /// state of its path on the machine `nas`.
    fn evaluate(
        &self,
        disks: &[(VendorId, DiskState)],
        change: impl FnOnce(&mut Leader<'_>, &mut AllSeen),
    ) -> HealthReport {
        let vendors = query::vendors(&self.rows, query::Kinds::All).unwrap();
        let class = query::class(&self.rows, STANDARD).unwrap().unwrap();
        let outlook = choice::outlook(&self.rows, &class, &|_| VendorLoad::default()).unwrap();
        let disks = disks.iter().map(|&(vendor, state)| Disk {
            status: DiskStatus {
                machine: "nas".to_owned(),
                path: format!("/mnt/{}", vendor.0),
                vendor: Some(vendor),
                state,
                ..DiskStatus::default()
            },
            row: vendors
                .iter()
                .map(|(row, _)| row)
                .find(|row| row.vendor == vendor),
            is_booting: false,
            is_indexing: false,
        });
        let mut leader = Leader {
            stale: Duration::from_secs(10),
            gateways: vec![Gateway::default()],
            impaired: Vec::from_iter(is_impaired(&class, &outlook).then_some((class, outlook))),
            disks: disks.collect(),
            ..Leader::default()
        };
        let mut seen = AllSeen::new();
        change(&mut leader, &mut seen);
        evaluate(&Facts::new(&self.rows, &vendors, seen, leader).unwrap()).unwrap()
    }
}

fn find(report: &HealthReport, code: Code) -> &Finding {
    let finding = report.findings.iter().find(|it| it.is(code));
    finding.unwrap_or_else(|| panic!("no {code:?} in {report:#?}"))
}

fn has(report: &HealthReport, code: Code) -> bool {
    report.findings.iter().any(|it| it.is(code))
}

#[test]
fn store_without_faults_is_healthy() {
    let report = Store::new::<4>().0.evaluate(&[], |_, _| {});
    assert!(report.is_healthy(), "{report:#?}");
}

#[test]
fn names_the_vendor_in_maintenance_and_ignores_a_removed_one() {
    let (mut store, [replaced, vendor, ..]) = Store::new::<5>();
    store.remove(replaced);
    store.run(&Command::MaintainVendor {
        vendor,
        ttl_ms: 3_600_000,
    });
    let report = store.evaluate(&[], |_, _| {});
    let Finding { cause, next_step, .. } = find(&report, Code::ClassDegraded);
    assert!(
        cause.ends_with("3 vendors can accept its data (1 in maintenance: v1)"),
        "{cause}"
    );
    assert!(
        next_step.starts_with("End the maintenance with `ullage admin vendor cancel v1`"),
        "{next_step}"
    );
}

#[test]
fn counts_and_names_only_the_offline_vendors_of_the_store() {
    let (mut store, vendors) = Store::new::<6>();
    for number in 0..2 {
        store.remove(vendors[number]);
        store.stop(vendors[number + 2]);
    }
    let report = store.evaluate(&[], |_, _| {});
    let finding = find(&report, Code::ClassUnwritable);
    assert_eq!(
        finding.cause,
        "class STANDARD cannot be written: it needs 4 vendors, and 2 vendors can accept its data (2 offline: v2, v3); its write quorum is 3"
    );
    assert!(finding.next_step.starts_with("Bring vendors back"));
    assert_eq!(finding.annotation.caused_by.as_deref(), Some("vendor_offline"));

    let request = choice::SpaceRequest {
        class: STANDARD,
        bytes: 10,
        min_bytes: 10,
        avoid: &[],
        for_moves: false,
    };
    let refusal = choice::choose_rows(&store.rows, &request, &|_| VendorLoad::default());
    let refusal = refusal.unwrap().unwrap_err().to_string();
    assert!(refusal.starts_with("2 vendors offline"), "{refusal}");
}

#[test]
fn old_release_is_the_cause_of_the_vendors_outage() {
    let (mut store, [old, ..]) = Store::new::<4>();
    store.stop(old);
    let report = store.evaluate(&[], |_, seen| seen.entry(old).or_default().level = Some(1));
    for code in [Code::VendorOffline, Code::ClassDegraded] {
        let cause = &find(&report, code).annotation.caused_by;
        assert_eq!(cause.as_deref(), Some("release_too_old"), "{code:?}");
    }
}

#[test]
fn empty_vendor_matters_only_if_writes_need_it() {
    let (mut store, [first, second, ..]) = Store::new::<5>();
    let is_healthy = |store: &Store| {
        let report = store.evaluate(&[], |_, seen| {
            seen.entry(first).or_default().is_dispensable = true
        });
        !find(&report, Code::VendorOffline).unhealthy
    };
    store.stop(first);
    assert!(is_healthy(&store));
    store.remove(second);
    assert!(!is_healthy(&store));
}

#[test]
fn disk_or_machine_replaces_the_findings_about_its_vendor() {
    let (mut store, [failed, working, ..]) = Store::new::<4>();
    store.stop(failed);
    let one_of_two = [(failed, DiskState::Offline), (working, DiskState::Online)];
    for (disks, code) in [
        (&one_of_two[..], Code::DiskFailed),
        (&one_of_two[..1], Code::MachineOffline),
    ] {
        let report = store.evaluate(disks, |_, _| {});
        assert!(!has(&report, Code::VendorOffline), "{report:#?}");
        let cause = &find(&report, Code::ClassDegraded).annotation.caused_by;
        assert_eq!(cause.as_deref(), Some(code.name()));
    }
}

#[test]
fn booting_disk_hides_its_consequences_unless_another_is_offline() {
    let (mut store, [booting, other, ..]) = Store::new::<4>();
    let boot = |store: &Store| {
        store.evaluate(&[(booting, DiskState::Starting)], |it, _| {
            it.disks[0].is_booting = true
        })
    };
    store.stop(booting);
    let report = boot(&store);
    assert!(has(&report, Code::DiskStarting) && !report.is_healthy());
    assert!(!has(&report, Code::ClassDegraded) && !has(&report, Code::VendorOffline));
    store.stop(other);
    assert!(has(&boot(&store), Code::ClassUnwritable));
}

#[test]
fn vendor_with_another_history_gets_no_advice_to_remove_it() {
    let (mut store, [forked, ..]) = Store::new::<4>();
    store.stop(forked);
    let report = store.evaluate(&[], |leader, _| {
        leader.history.disputes = [(forked, Dispute::Fork)].into()
    });
    assert!(has(&report, Code::MetadataHistoryDisputed) && !has(&report, Code::VendorOffline));
}

#[test]
fn second_cluster_names_who_has_reported_a_backup_of_the_first() {
    let report = Store::new::<4>().0.evaluate(&[], |leader, _| {
        leader.history.rollback = Some(RollbackRow {
            witness: "a vendor that it does not list".to_owned(),
            index: 0,
            replaced_cluster: Some(ClusterId(8)),
        });
        leader.history.lost_cluster_backups = [("off-site", ["anna".to_owned()].into())].into();
    });
    let advice = &find(&report, Code::MetadataRolledBack).next_step;
    assert!(
        advice.contains("by anna, and `--restore-from off-site`") && !advice.contains("from vendors"),
        "{advice}"
    );
}

fn off_site(friend: VendorId, behind_ms: u64) -> Option<OffSiteStatus> {
    Some(OffSiteStatus {
        row: OffSiteRow {
            classes: [STANDARD.to_owned()].into(),
            ..OffSiteRow::default()
        },
        safe_until: None,
        behind_ms,
        obstacle: Some(OffSiteObstacle::Offline),
        metadata_sent_bytes: 0,
        friends: vec![FriendStatus {
            vendor: friend,
            name: "anna".to_owned(),
            is_online: false,
            is_draining: false,
            stored_bytes: 0,
            capacity_bytes: 0,
            proved: None,
        }],
    })
}

#[test]
fn offline_friends_cause_a_finding_only_after_a_weekend() {
    let (store, [friend, ..]) = Store::new::<5>();
    let after = |behind_ms| store.evaluate(&[], |leader, _| leader.off_site = off_site(friend, behind_ms));
    let weekend = after(DAY_MS * 11 / 4);
    assert!(!has(&weekend, Code::OffSiteBlocked) && !has(&weekend, Code::OffSiteBehind));
    let later = after(4 * DAY_MS);
    let cause = &find(&later, Code::OffSiteBehind).cause;
    assert!(
        cause.contains("4 days behind") && cause.contains("offline"),
        "{cause}"
    );
}

#[test]
fn forgotten_address_is_reported_at_once_unless_a_friend_connects() {
    let (store, [friend, ..]) = Store::new::<5>();
    for (address, has_reported, behind_ms, expected) in [
        ("127.0.0.1:9310", false, 1, true),
        ("127.0.0.1:9310", false, 0, false),
        ("127.0.0.1:9310", true, 1, false),
        ("home.example.org:9310", false, 1, false),
    ] {
        let report = store.evaluate(&[], |leader, seen| {
            leader.address = address.to_owned();
            leader.off_site = off_site(friend, behind_ms);
            seen.entry(friend).or_default().report = has_reported.then(LastVendorReport::default);
        });
        assert_eq!(has(&report, Code::OffSiteUnreachable), expected, "{address}");
        assert_eq!(report.is_healthy(), !expected, "{report:#?}");
    }
}

/// Returns the causes of the findings for one voter per character: `.` is healthy, `o` is offline, `b` is behind, and `f` has a full disk.
fn about_voters(states: &str) -> Vec<String> {
    let nodes = states.char_indices().map(|(index, state)| Node {
        address: format!("m{index}"),
        is_voter: true,
        is_offline: state == 'o',
        is_full: state == 'f',
        entries_behind: (state == 'b').then_some(200_000),
        ..Node::default()
    });
    let report = Store::new::<4>()
        .0
        .evaluate(&[], |leader, _| leader.nodes = Nodes(nodes.collect()));
    let findings = report
        .findings
        .into_iter()
        .filter(|it| it.code.starts_with("metadata_"));
    findings.map(|finding| finding.cause).collect()
}

#[test]
fn reports_effect_of_offline_and_full_nodes_on_quorum() {
    assert!(about_voters("...").is_empty() && about_voters(".").is_empty());
    assert_eq!(about_voters("....o"), ["metadata node m4 does not respond"]);
    for (states, text) in [
        ("..", "tolerates no failure"),
        (".o.", "m1 does not respond; the store stops if one more fails"),
        (".oo", "lost its quorum: 1 of 3 voters online"),
        ("..f", "m2 is full; writes continue on the other nodes"),
        (".ff", "m1 is full; writes are refused"),
        (".fb", "m1 is full; writes are refused"),
        ("...ob", "the store stops if one more fails"),
        (".fo", "m1 is full; writes are refused"),
    ] {
        let causes = about_voters(states);
        assert!(causes[0].contains(text), "{states}: {causes:?}");
    }
}

#[test]
fn counts_the_findings_beyond_the_limit_of_their_code() {
    let finding =
        |code, number: usize| Finding::new(code, Subject::Target(number.to_string()), "fails", "Fix it.");
    let many = (0..50).map(|number| finding(Code::DeliveryFailing, number));
    let few = (0..FINDINGS_PER_CODE).map(|number| finding(Code::InventoryFailing, number));
    let findings = bounded(HealthReport {
        findings: many.chain(few.clone()).collect(),
        ..HealthReport::default()
    })
    .findings;
    let summary = &findings[FINDINGS_PER_CODE - 1];
    assert_eq!(summary.cause, "there are 31 more findings of this kind");
    assert!(summary.is(Code::DeliveryFailing) && summary.subject == Subject::Cluster);
    assert_eq!(findings[FINDINGS_PER_CODE..], few.collect::<Vec<_>>());
}
