//! Damage to the vendor's own files is repaired from what is intact, or stops the agent with the file's name and
//! the next step. No intact copy is lost in either case.

use crate::support::{
    FakeMetad, RunningAgent, check_copy, config, copy, copy_tree, environment, put_ok, run, segments,
    start_with,
};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;
use ullage_model::ids::CopyId;
use ullage_vendor_agent::Agent;

/// The last record is block-aligned, and the others share the block before it.
const SIZES: [u64; 4] = [500, 500, 500, 100_000];

/// A stopped vendor with one device, which has a segment for each of the leases 1 and 2.
struct Vendor {
    dir: TempDir,
    metad: Arc<FakeMetad>,
}

impl Vendor {
    async fn new() -> Self {
        let vendor = Self {
            dir: TempDir::new().unwrap(),
            metad: FakeMetad::new(1),
        };
        for lease in [1, 2] {
            let running = vendor.start().await;
            for (copy, bytes) in copies(lease) {
                put_ok(&running.agent, copy, bytes, 1).await;
            }
            running.stop().await;
            // Scanning the preallocated end would only slow the tests down.
            let file = fs::File::options().write(true).open(vendor.segment(lease));
            file.unwrap().set_len(200_000).unwrap();
            if lease == 1 {
                copy_tree(&vendor.path("agent/index"), &vendor.path("older-index"));
            }
        }
        vendor
    }

    fn duplicate(&self) -> Self {
        let dir = TempDir::new().unwrap();
        copy_tree(self.dir.path(), dir.path());
        let list = format!("[{:?}]", dir.path().join("device-0").to_str().unwrap());
        fs::write(dir.path().join("agent/devices"), list).unwrap();
        Self {
            dir,
            metad: FakeMetad::new(1),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn segment(&self, lease: u64) -> PathBuf {
        segments(&self.path("device-0")).remove(lease as usize - 1)
    }

    fn remove_index(&self) {
        fs::remove_dir_all(self.path("agent/index")).unwrap();
    }

    async fn start(&self) -> RunningAgent {
        let mut settings = config(self.dir.path(), 1);
        settings.urgent_scrub_rate = Some(1 << 27);
        let peers = Arc::default();
        let environment = environment(Arc::clone(&self.metad), Arc::clone(&peers));
        start_with(settings, environment, Arc::clone(&self.metad), &peers).await
    }

    fn startup_error(&self) -> String {
        let environment = environment(Arc::clone(&self.metad), Arc::default());
        Agent::open(config(self.dir.path(), 1), environment)
            .err()
            .unwrap()
            .to_string()
    }

    async fn check_all_but(&self, damaged: &[CopyId]) {
        let running = self.start().await;
        for (copy, bytes) in copies(1)
            .chain(copies(2))
            .filter(|(copy, _)| !damaged.contains(copy))
        {
            check_copy(&running.agent, copy, bytes).await;
        }
        running.stop().await;
    }
}

fn copies(lease: u64) -> impl Iterator<Item = (CopyId, u64)> {
    (0..).map(move |counter| copy(lease, counter)).zip(SIZES)
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

const DAMAGES: [fn(&Path); 3] = [
    |path| {
        edit(path, |bytes| {
            let at = bytes.len() * 2 / 5;
            bytes[at] ^= 1;
        })
    },
    |path| edit(path, |bytes| bytes.truncate(bytes.len() / 2)),
    |path| fs::remove_file(path).unwrap(),
];

#[tokio::test(flavor = "multi_thread")]
async fn damaged_index_markers_and_lists_are_rebuilt() {
    let original = Vendor::new().await;
    fs::write(original.path("agent/lost"), "[]").unwrap();
    let index = fs::read_dir(original.path("agent/index")).unwrap();
    let index = index.map(|entry| format!("agent/index/{}", entry.unwrap().file_name().display()));
    let index = index.filter(|name| {
        ["sst", "MANIFEST", "CURRENT"]
            .iter()
            .any(|part| name.contains(part))
    });
    let others = [
        "agent/devices",
        "agent/lost",
        "device-0/ullage-device",
        "device-0/ullage-device-copy",
        "device-0/ullage-vendor-key",
    ];
    for name in index.chain(others.map(str::to_owned)) {
        for (number, damage) in DAMAGES.iter().enumerate() {
            println!("damage {number} to {name}");
            let vendor = original.duplicate();
            damage(&vendor.path(&name));
            vendor.check_all_but(&[]).await;
        }
        if name.contains("MANIFEST") {
            // RocksDB would hang on the type that this gives the second record.
            let vendor = original.duplicate();
            edit(&vendor.path(&name), |bytes| {
                let second = 7 + usize::from(u16::from_le_bytes([bytes[4], bytes[5]]));
                bytes[second + 6] ^= 4;
            });
            vendor.check_all_but(&[]).await;
            assert!(vendor.path("agent/index.damaged").exists());
        }
    }
    original.remove_index();
    fs::rename(original.path("older-index"), original.path("agent/index")).unwrap();
    original.check_all_but(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn index_that_is_damaged_in_service_is_reported_and_then_rebuilt() {
    let vendor = Vendor::new().await;
    let running = vendor.start().await;
    // Unlike those that were read at startup, these rows will not be in the block cache.
    for counter in 0..300 {
        put_ok(&running.agent, copy(3, counter), 10, 1).await;
    }
    running.stop().await;
    // A rebuilt index has too few tables for a compaction, which could replace the damaged one.
    vendor.remove_index();
    vendor.start().await.stop().await;
    // A running agent compares its copies at once, which would cache the intact block.
    let environment = environment(Arc::clone(&vendor.metad), Arc::default());
    let agent = Agent::open(config(vendor.dir.path(), 1), environment).unwrap();
    let files = fs::read_dir(vendor.path("agent/index"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let table = files
        .filter(|path| path.extension().is_some_and(|it| it == "sst"))
        .max_by_key(|path| path.metadata().unwrap().len())
        .unwrap();
    edit(&table, |bytes| bytes[100] ^= 1);
    let running = run(agent, Arc::clone(&vendor.metad)).await;
    running.agent.list_copies(None, 1000).await.unwrap_err();
    vendor
        .metad
        .until("the damaged file is reported", |state| {
            let damage = &state.heartbeats.last().unwrap().faults.index_damage;
            damage
                .as_ref()
                .is_some_and(|error| error.contains(table.to_str().unwrap()))
        })
        .await;
    running.stop().await;
    vendor.check_all_but(&[]).await;
    assert!(
        vendor
            .path("agent/index.damaged")
            .join(table.file_name().unwrap())
            .exists()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_identity_stops_the_agent_and_is_recovered_from_the_devices() {
    let original = Vendor::new().await;
    for name in ["key", "ullage-vendor-agent"] {
        for damage in DAMAGES {
            let vendor = original.duplicate();
            let data = vendor.path("agent");
            damage(&data.join(name));
            let error = vendor.startup_error();
            let parts = [data.to_str().unwrap(), name, "aside and start again"];
            assert!(parts.iter().all(|part| error.contains(part)), "{error}");
            fs::rename(&data, vendor.path("aside")).unwrap();
            vendor.check_all_but(&[]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn device_in_place_of_the_index_is_not_deleted() {
    let vendor = Vendor::new().await;
    fs::remove_dir_all(vendor.path("agent")).unwrap();
    fs::create_dir(vendor.path("agent")).unwrap();
    fs::rename(vendor.path("device-0"), vendor.path("agent/index")).unwrap();
    let error = vendor.startup_error();
    assert!(error.contains("it is not empty"), "{error}");
    fs::rename(vendor.path("agent/index"), vendor.path("device-0")).unwrap();
    vendor.check_all_but(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn device_is_never_opened_under_a_damaged_id() {
    let vendor = Vendor::new().await;
    let marker = vendor.path("device-0/ullage-device");
    let damaged = fs::read_to_string(&marker)
        .unwrap()
        .replace("\"device\": 0", "\"device\": 2");
    fs::write(&marker, &damaged).unwrap();
    vendor.check_all_but(&[]).await;
    assert_eq!(
        fs::read_to_string(marker.with_extension("damaged")).unwrap(),
        damaged
    );

    // The device of an earlier release has no copy of its marker.
    fs::write(&marker, &damaged).unwrap();
    fs::remove_file(vendor.path("device-0/ullage-device-copy")).unwrap();
    let error = vendor.startup_error();
    assert!(
        error.contains(marker.to_str().unwrap()) && error.contains("Correct the id"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn records_after_a_damaged_header_are_found() {
    let vendor = Vendor::new().await;
    for lease in [1, 2] {
        edit(&vendor.segment(lease), |bytes| {
            let mut headers = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"ULGR"));
            let second = headers.nth(1).unwrap();
            bytes[second + 30] ^= 1;
        });
    }
    vendor.remove_index();
    vendor.check_all_but(&[copy(1, 1), copy(2, 1)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn segment_that_returns_after_an_index_rebuild_is_indexed() {
    let vendor = Vendor::new().await;
    let segment = vendor.segment(1);
    fs::rename(&segment, vendor.path("aside")).unwrap();
    vendor.remove_index();
    vendor.start().await.stop().await;
    fs::rename(vendor.path("aside"), &segment).unwrap();
    vendor.check_all_but(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_truncated_and_older_segments_are_reported_at_startup() {
    let original = Vendor::new().await;
    let roll_back: fn(&Path) = |path| edit(path, |bytes| bytes[4096..].fill(0));
    for (lease, damage, intact) in [(1, DAMAGES[1], 3), (1, DAMAGES[2], 0), (2, roll_back, 3)] {
        let vendor = original.duplicate();
        damage(&vendor.segment(lease));
        let running = vendor.start().await;
        let lost: BTreeSet<CopyId> = copies(lease).skip(intact).map(|(copy, _)| copy).collect();
        vendor
            .metad
            .until("the lost copies are reported", |state| state.damaged == lost)
            .await;
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn segment_without_readable_records_is_kept() {
    let vendor = Vendor::new().await;
    let segment = vendor.segment(1);
    let misnamed = segment.with_file_name("0000000000000000.seg");
    fs::rename(&segment, &misnamed).unwrap();
    fs::write(&segment, []).unwrap();
    vendor.remove_index();
    let running = vendor.start().await;
    crate::support::cluster::until("the empty segment is removed", || !segment.exists()).await;
    assert!(misnamed.exists());
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_last_record_is_kept_and_reported_only_if_it_was_committed() {
    let vendor = Vendor::new().await;
    let tails = vendor.path("device-0/tails");
    assert!(!tails.exists(), "preallocated space was kept");
    fs::create_dir(&tails).unwrap();
    for older in ["0", "00", "000", "0000"] {
        fs::write(tails.join(older), "an older tail").unwrap();
    }
    let segment = vendor.segment(2);
    edit(&segment, |bytes| bytes[50_000] ^= 1);
    let damaged = fs::read(&segment).unwrap();
    vendor.remove_index();

    let running = vendor.start().await;
    let kept = [segment, tails.join("0000000000000002.tail")].map(|path| fs::read(path).unwrap());
    let mut kept = kept.concat();
    kept.resize(damaged.len(), 0);
    assert!(kept == damaged, "the segment and its tail lack some bytes");
    assert!(fs::read_dir(&tails).unwrap().count() == 4 && !tails.join("0").exists());
    for committed in [BTreeSet::new(), [copy(2, 3)].into()] {
        vendor
            .metad
            .with(|state| state.referenced_open.clone_from(&committed));
        running.agent.compare_once().await.unwrap().unwrap();
        vendor.metad.exchange(&running.agent).await;
        vendor
            .metad
            .until("only committed copies are reported", |state| {
                state.damaged == committed
            })
            .await;
    }
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_clone_reports_the_copies_that_it_lacks_before_the_routine_comparison() {
    let original = Vendor::new().await;
    let clone = original.duplicate();
    let newer = copy(2, 9);
    clone.metad.with(|state| state.referenced_open.insert(newer));
    let running = clone.start().await;
    let reported = clone
        .metad
        .until("the copy is reported", |state| state.damaged == [newer].into());
    // The routine comparison starts after 30 s.
    tokio::time::timeout(std::time::Duration::from_secs(20), reported)
        .await
        .unwrap();
    running.stop().await;
}
