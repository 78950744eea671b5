//! Reads backups from vendors that misbehave in ways that a real agent cannot.

use super::{
    BackupKeys, Catalog, Exchange, FileKey, FileSealer, Inventories, Inventory, LogReader, WrappingKey,
};
use crate::backup::{Header, LogSegment, LogSegmentHeader};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use ullage_files::limits::SPIN_UP_TIMEOUT;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::{ClusterId, VendorId};
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::vendor_backup::BackupKind::{self, Full, Log};
use ullage_protocol::vendor_backup::{
    BackupFile, BackupListing, BackupMark, BackupName, BackupOrder, BackupOutcome, BackupPoll,
    BackupPollReply, FinishedOrder, KEY_PROOF_CONTEXT,
};

const CLUSTER: ClusterId = ClusterId(7);
type File = (BackupName, Vec<u8>);

#[derive(Default)]
struct Vendor {
    files: BTreeMap<BackupName, Vec<u8>>,
    marks: Vec<BackupMark>,
    /// It stops responding when it is asked for records.
    stalls: bool,
    lists_forever: bool,
}

fn holding(files: &[&File]) -> Vendor {
    Vendor {
        files: files.iter().copied().cloned().collect(),
        ..Vendor::default()
    }
}

fn keys(secrets: &[&str]) -> BackupKeys {
    BackupKeys::new(
        secrets
            .iter()
            .map(|secret| WrappingKey::derive(secret.as_bytes()))
            .collect(),
    )
}

/// Entry N is written at second N.
fn name(kind: BackupKind, first_index: u64) -> BackupName {
    BackupName {
        cluster: CLUSTER,
        founded: 0,
        kind,
        first_index,
        time: WallTime(first_index * 1000),
        id: 1,
    }
}

/// Returns a file with `entries` segments of one entry each.
fn file(keys: &BackupKeys, name: BackupName, stored_index: u64, entries: u64) -> File {
    let random = blake3::hash(name.to_string().as_bytes()).into();
    let (mut sealer, preamble) = FileSealer::create(keys, &name, stored_index, random).unwrap();
    let mut records = vec![preamble];
    for index in name.first_index..name.first_index + entries {
        let header = LogSegmentHeader {
            after: index - 1,
            time_ms: WallTime(index * 1000),
            ..LogSegmentHeader::default()
        };
        let segment = LogSegment {
            header,
            entries: vec![Bytes::new()],
        };
        records.extend(sealer.seal(&segment.encode().unwrap(), true).unwrap());
    }
    (name, records.concat())
}

fn witness(keys: &BackupKeys, index: u64) -> Vendor {
    let mut mark = BackupMark {
        cluster: CLUSTER,
        founded: 0,
        index,
        time: WallTime(index * 1000),
        holders: Vec::new(),
        tag: Vec::new(),
    };
    keys.seal_mark(&mut mark);
    Vendor {
        marks: vec![mark],
        ..Vendor::default()
    }
}

async fn serve(exchange: Arc<Exchange>, id: VendorId, vendor: Vendor) {
    let mut finished = None;
    loop {
        let poll = BackupPoll {
            vendor: id,
            name: String::new(),
            finished: finished.take(),
            key_proof: None,
            address: None,
        };
        let BackupPollReply::Order { id, order, .. } = exchange.poll(poll, None).await else {
            tokio::time::sleep(Duration::from_secs(1)).await;
            continue;
        };
        let outcome = match order {
            BackupOrder::Read { offset: 1.., .. } if vendor.stalls => return,
            BackupOrder::Read { name, offset, bytes } => {
                let rest = &vendor.files[&name][usize::try_from(offset).unwrap()..];
                BackupOutcome::Data(Bytes::copy_from_slice(&rest[..rest.len().min(bytes as usize)]))
            }
            _ => BackupOutcome::Listed(BackupListing {
                files: vendor
                    .files
                    .iter()
                    .map(|(name, bytes)| BackupFile {
                        name: *name,
                        bytes: bytes.len() as u64,
                    })
                    .collect(),
                has_more: vendor.lists_forever,
                marks: vendor.marks.clone(),
                unreadable_devices: 0,
            }),
        };
        finished = Some(FinishedOrder {
            id,
            result: Ok(outcome),
        });
    }
}

async fn catalog(keys: &BackupKeys, vendors: Vec<Vendor>) -> Catalog {
    let exchange = Arc::new(Exchange::new(0, &[]));
    let mut inventories = Inventories::new();
    for (id, vendor) in (1..).map(VendorId).zip(vendors) {
        tokio::spawn(serve(Arc::clone(&exchange), id, vendor));
        inventories.insert(id, Inventory::collect(&exchange, keys, id).await);
    }
    Catalog::new(&exchange, keys, &inventories)
}

/// Returns the index that a restore reaches.
async fn restore(catalog: &Catalog, until_ms: u64) -> Result<u64, String> {
    let attempt = async {
        let (cluster, until) = (catalog.cluster()?, WallTime(until_ms));
        let (incarnations, witnesses) = catalog.witnesses(cluster, until);
        let plan = catalog
            .plan(cluster, incarnations.choose(&witnesses, until)?, until)
            .await?;
        let mut log_index = plan
            .fulls
            .first()
            .ok_or(plan.steps.no_full_backup(None))?
            .name()
            .first_index;
        let mut log = LogReader::new(&plan, log_index);
        while let Some(last) = log.next_batch().await.iter().map(|(_, it)| it.last()).max() {
            log_index = log_index.max(last);
        }
        let reached = Header {
            log_index,
            time_ms: WallTime(log_index * 1000),
            ..Header::default()
        };
        plan.check_end(&reached, log.damage).map(|()| log_index)
    };
    attempt.await.map_err(|error| error.to_string())
}

#[test]
fn format_is_stable_and_detects_any_changed_byte_or_name() {
    let keys = keys(&["new", "old"]);
    let (mut sealer, preamble) = FileSealer::create(&keys, &name(Log, 2), 1, [9; 32]).unwrap();
    let bytes = [preamble, sealer.seal(b"content", true).unwrap().remove(0)].concat();
    let with_tag = [bytes.clone(), witness(&keys, 2).marks.remove(0).tag].concat();
    assert_eq!(&blake3::hash(&with_tag).to_hex()[..16], "cc2c1c09e99ce499");
    let open = |name: BackupName, bytes: Vec<u8>| {
        let bytes = Bytes::from(bytes);
        let key = FileKey::open(&keys, &name, &bytes)?;
        key.open_record(key.preamble.len() as u64, &bytes.slice(key.preamble.len()..))
    };
    assert_eq!(open(name(Log, 2), bytes.clone()).unwrap().plaintext, "content");
    assert!(open(name(Log, 3), bytes.clone()).is_none());
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        assert!(open(name(Log, 2), changed).is_none(), "changed at {at}");
        assert!(open(name(Log, 2), bytes[..at].to_vec()).is_none(), "cut at {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn combines_large_records_from_copies_that_are_all_damaged() {
    let keys = keys(&["secret"]);
    let content = vec![5; 6_000_000];
    let (mut sealer, preamble) = FileSealer::create(&keys, &name(Full, 1), 0, [9; 32]).unwrap();
    let mut bytes = preamble.to_vec();
    for block in content.chunks(1_500_000) {
        bytes.extend(sealer.seal(block, false).unwrap().concat());
    }
    let damaged = |offsets: [usize; 2]| {
        let mut bytes = bytes.clone();
        offsets.into_iter().for_each(|at| bytes[at] ^= 1);
        holding(&[&(name(Full, 1), bytes)])
    };
    let catalog = catalog(
        &keys,
        vec![damaged([30, 3_500_000]), damaged([2_000_000, 5_000_000])],
    )
    .await;
    let mut reader = catalog
        .plan(CLUSTER, WallTime(0), WallTime::MAX)
        .await
        .unwrap()
        .fulls[0]
        .reader();
    let mut read = Vec::new();
    while let Some(record) = reader.next().await.unwrap() {
        read.extend_from_slice(&record.plaintext);
    }
    assert!(read == content);
}

#[tokio::test(start_paused = true)]
async fn stalling_flooding_and_foreign_vendors_change_nothing() {
    let ours = keys(&["secret"]);
    let full = file(&ours, name(Full, 1), 0, 0);
    let logs = [file(&ours, name(Log, 2), 1, 5), file(&ours, name(Log, 5), 4, 5)];
    let padded = logs.clone().map(|(name, bytes)| (name, bytes.repeat(2)));
    let same_secret = file(
        &ours,
        BackupName {
            cluster: ClusterId(8),
            ..name(Full, 50)
        },
        49,
        0,
    );
    let vendors = vec![
        holding(&[&full, &logs[0], &logs[1]]),
        holding(&[&same_secret]),
        witness(&keys(&["another"]), 99),
        Vendor {
            lists_forever: true,
            ..holding(&[&full])
        },
        Vendor {
            files: (10..1000)
                .map(|index| (name(Full, index), full.1.clone()))
                .collect(),
            ..Vendor::default()
        },
        Vendor {
            stalls: true,
            ..holding(&[&full, &padded[0], &padded[1]])
        },
    ];
    let started = tokio::time::Instant::now();
    assert_eq!(restore(&catalog(&ours, vendors).await, u64::MAX).await, Ok(9));
    assert!(
        started.elapsed() < SPIN_UP_TIMEOUT + Duration::from_secs(10),
        "{:?}",
        started.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn tells_a_truncated_log_from_an_idle_store() {
    let keys = keys(&["secret"]);
    let full = file(&keys, name(Full, 1), 0, 0);
    let log = file(&keys, name(Log, 2), 1, 3);
    let next_full = |stored_index| holding(&[&file(&keys, name(Full, 20), stored_index, 0)]);
    for (other, is_truncated) in [
        (witness(&keys, 4), false),
        (witness(&keys, 5), true),
        (next_full(4), false),
        (next_full(5), true),
    ] {
        let catalog = catalog(&keys, vec![holding(&[&full, &log]), other]).await;
        match restore(&catalog, 10_000).await {
            Ok(index) => assert!(index == 4 && !is_truncated),
            Err(error) => assert!(
                is_truncated && error.ends_with("restore_until to 1970-01-01T00:00:04Z"),
                "{error}"
            ),
        }
        assert_eq!(restore(&catalog, 4000).await, Ok(4));
        assert_eq!(restore(&catalog, 3500).await, Ok(3));
    }
}

#[tokio::test(start_paused = true)]
async fn retired_secret_vouches_only_for_the_time_before_the_rotation() {
    let old = keys(&["old"]);
    let both = file(&keys(&["new", "old"]), name(Full, 5), 0, 0);
    let mut new = keys(&["new"]);
    new.inherit(&FileKey::open(&new, &both.0, &both.1.clone().into()).unwrap());
    for configured in [keys(&["new"]), keys(&["old", "new"])] {
        let honest = holding(&[
            &file(&old, name(Full, 1), 0, 0),
            &both,
            &file(&new, name(Full, 6), 0, 0),
        ]);
        let thief = holding(&[&file(&old, name(Log, 7), 6, 2), &file(&old, name(Full, 9), 8, 0)]);
        let catalog = catalog(&configured, vec![honest, thief, witness(&old, 9)]).await;
        assert_eq!(restore(&catalog, u64::MAX).await, Ok(6));
        assert_eq!(restore(&catalog, 2000).await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn incarnation_without_a_full_backup_is_not_skipped_silently() {
    let keys = keys(&["secret"]);
    let restored = file(
        &keys,
        BackupName {
            founded: 8000,
            ..name(Log, 9)
        },
        0,
        1,
    );
    let catalog = catalog(
        &keys,
        vec![holding(&[&file(&keys, name(Full, 1), 0, 0), &restored])],
    )
    .await;
    let error = restore(&catalog, u64::MAX).await.unwrap_err();
    assert!(
        error.ends_with("restore_until to 1970-01-01T00:00:07.999Z"),
        "{error}"
    );
    assert_eq!(restore(&catalog, 7999).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn recognises_a_vendor_only_by_a_proof_for_its_own_id() {
    let exchange = Exchange::new(0, &[]);
    let key = SigningKey::from_seed(&[1; 32]);
    let proof = |key: &SigningKey, id: u64| key.sign(&[KEY_PROOF_CONTEXT, &id.to_be_bytes()].concat());
    for (id, key_proof, is_recognised) in [
        (1, Some(proof(&key, 1)), true),
        (2, Some(proof(&key, 1)), false),
        (3, Some(proof(&SigningKey::from_seed(&[2; 32]), 3)), false),
        (4, None, false),
    ] {
        let poll = BackupPoll {
            vendor: VendorId(id),
            name: "anna".to_owned(),
            finished: None,
            key_proof,
            address: None,
        };
        exchange.poll(poll, None).await;
        assert_eq!(
            exchange.has_key(VendorId(id), &key.public_key()),
            is_recognised,
            "{id}"
        );
    }
}
