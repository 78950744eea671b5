//! An index that is rebuilt from summaries equals one that is rebuilt by scanning, whatever has happened to them.

use crate::support::cluster::until;
use crate::support::{FakeMetad, check_copy, copy, put_ok, segments, start};
use std::fs;
use tempfile::TempDir;
use ullage_model::ids::CopyId;

const TRAILER_BYTES: usize = 4108;

fn size(copy: CopyId) -> u64 {
    [300_000, 500, 9000][copy.chunk.counter as usize % 3]
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_summaries_change_no_index_and_are_replaced() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let files = || segments(&dir.path().join("device-0"));
    let has_summary = |index: usize| files()[index].metadata().unwrap().len() % 8 == 4;
    let mut kept = Vec::new();
    // Each start begins a segment. Those of the first two have the same length.
    for lease in [1, 2] {
        let running = start(dir.path(), 1, &metad).await;
        let copies: Vec<CopyId> = (0..18).map(|counter| copy(lease, counter)).collect();
        for copy in &copies {
            put_ok(&running.agent, *copy, size(*copy), 1).await;
        }
        metad.delete_and_wait(&running.agent, &copies[..2]).await;
        kept.extend_from_slice(&copies[2..]);
        running.stop().await;
    }
    let running = start(dir.path(), 1, &metad).await;
    until("the first segment has a summary", || has_summary(0)).await;
    let deleted: Vec<CopyId> = kept.drain(..2).collect();
    metad.with(|state| state.receipts.extend(&deleted));
    metad.delete_and_wait(&running.agent, &deleted).await;
    until("the second segment has a summary", || has_summary(1)).await;
    running.stop().await;

    let path = files().remove(0);
    let intact = fs::read(&path).unwrap();
    let start_at = intact.len() - TRAILER_BYTES;
    let (records, trailer) = intact.split_at(start_at);
    let other = fs::read(&files()[1]).unwrap();
    let mut flipped = trailer.to_vec();
    flipped[60] ^= 1;
    let cases: [(&str, &[u8]); 5] = [
        ("intact", trailer),
        ("flipped", &flipped),
        ("never written", &[0; TRAILER_BYTES]),
        ("of another segment", &other[other.len() - TRAILER_BYTES..]),
        ("cut", &trailer[..200]),
    ];
    for (name, damaged) in cases {
        // Writing the whole file would fill its holes with garbage.
        let mut file = fs::File::options().append(true).open(&path).unwrap();
        file.set_len(start_at as u64).unwrap();
        std::io::Write::write_all(&mut file, damaged).unwrap();
        fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
        let running = start(dir.path(), 1, &metad).await;
        let listed = running.agent.list_copies(None, 1000).await.unwrap();
        let stored: Vec<CopyId> = listed
            .iter()
            .filter(|it| !it.pieces.is_empty())
            .map(|it| it.copy)
            .collect();
        assert_eq!(stored, kept, "{name}");
        for copy in &kept {
            check_copy(&running.agent, *copy, size(*copy)).await;
        }
        // Bytes that are not known to be a trailer are never overwritten.
        let expected = [records, if name == "cut" { damaged } else { trailer }].concat();
        until(name, || {
            has_summary(0) && fs::read(&path).unwrap().starts_with(&expected)
        })
        .await;
        running.stop().await;
    }
    assert!(metad.with(|state| state.damaged.is_empty()));
}
