//! A log that continues in its overflow file reads like one that never had a full disk.

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::io::Write as _;
use ullage_metad::store::{Budget, LogDatabase, LogEntry, Steps};

fn describe(log: &LogDatabase, from: u64) -> String {
    let ends = (log.first().unwrap(), log.last().unwrap(), log.vote().unwrap());
    let ranges = [
        (0..1000, usize::MAX),
        (from..from + 3, usize::MAX),
        (from..1000, 20),
    ];
    let entries = ranges.map(|(range, bytes_max)| log.entries(range, bytes_max).unwrap());
    format!("{ends:?} {entries:?} {:?}", log.get(from).unwrap())
}

#[test]
fn matches_a_normal_log_across_truncations_torn_tails_and_reopening() {
    let directory = tempfile::tempdir().unwrap();
    let budget = Budget::new(8 << 20, 8 << 20);
    let reference =
        LogDatabase::open(&directory.path().join("reference"), &budget, Steps::default()).unwrap();
    let path = directory.path().join("log");
    let mut random = StdRng::seed_from_u64(1);
    let mut end = 0;
    for is_full in [false, true, true].repeat(6) {
        let open = if is_full {
            LogDatabase::open_on_full_disk
        } else {
            LogDatabase::open
        };
        let log = open(&path, &budget, Steps::default()).unwrap();
        for _ in 0..12 {
            let index = random.next_u64() % (end + 1);
            assert_eq!(describe(&log, index), describe(&reference, index));
            let payload = &random.next_u64().to_be_bytes();
            let entry = LogEntry {
                index: end,
                header: b"h",
                payload,
            };
            for log in [&log, &reference] {
                match payload[0] % 8 {
                    0 => log.truncate(index).unwrap(),
                    1 => log.put_vote(payload).unwrap(),
                    _ => log.append([entry.clone()].into_iter(), None).unwrap(),
                }
            }
            end = reference.last().unwrap().map_or(0, |(last, _)| last + 1);
        }
        if is_full {
            let file = std::fs::File::options().append(true).open(path.join("overflow"));
            file.unwrap().write_all(&[0; 50]).unwrap();
        }
    }
}
