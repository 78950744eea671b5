//! Kills the service while it is storing and deleting objects, closing leases and deleting copies.
//! Acknowledged changes must survive, the FAT's totals must stay consistent, and all space must be freed in
//! the end.

use crate::fakes::{GIB, Gateway, Node, Vendor, eventually};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use tempfile::TempDir;
use ullage_model::command::SessionCommand;
use ullage_model::limits::{CHUNK_BYTES_DEFAULT, SESSION_MS};
use ullage_model::namespace::lookup::ObjectLookup;
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;

const CHILD_DATA_DIR: &str = "ULLAGE_TEST_CHILD_HOME";
const ROUNDS: usize = 5;

async fn vendors(node: &Node) -> [Arc<Vendor>; 2] {
    [
        Vendor::register(node, "a", 8 * GIB).await,
        Vendor::register(node, "b", 8 * GIB).await,
    ]
}

/// Runs one gateway that endlessly stores and deletes objects, abandons blobs and returns leases. Prints each
/// acknowledged store and delete.
async fn work(node: &Node, gateway: &Gateway, vendors: &[Arc<Vendor>; 2]) {
    let both = [&*vendors[0], &*vendors[1]];
    let class = gateway.class(node).await;
    for turn in 0_u64.. {
        let fat = gateway.allocate(node, 64 << 20).await;
        for object in 0..4 {
            let key = format!("{}/{turn}/{object}", gateway.session.0);
            gateway.put(node, &key, fat.lease, &both).await;
            println!("stored {key}");
            if object % 2 == 0 {
                println!("deleting {key}");
                gateway.delete(node, &key).await;
                println!("deleted {key}");
            }
        }
        let blob = gateway.blob();
        let chunks = (0..4).map(|_| gateway.chunk(fat.lease, CHUNK_BYTES_DEFAULT, &both));
        let slice = Gateway::slice(blob, 0, chunks.collect(), class.clone());
        assert_eq!(gateway.submit(node, slice).await, Ok(Reply::Done));
        if turn % 2 == 0 {
            let abandoned = gateway.submit(node, SessionCommand::AbandonBlob { blob }).await;
            assert_eq!(abandoned, Ok(Reply::Done));
        }
        let returned = SessionCommand::ReturnLease { lease: fat.lease };
        assert_eq!(gateway.submit(node, returned).await, Ok(Reply::Done));
        gateway.renew(node, u64::MAX).await.unwrap();
    }
}

/// Runs only as a child process of the next test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn child_that_works_until_killed() {
    let Ok(data_dir) = std::env::var(CHILD_DATA_DIR) else {
        return;
    };
    let node = Node::start(Path::new(&data_dir)).await;
    let vendors = vendors(&node).await;
    for vendor in &vendors {
        vendor.heartbeat(&node).await;
    }
    let (one, two) = (Gateway::open(&node).await, Gateway::open(&node).await);
    let heartbeats = async {
        loop {
            for vendor in &vendors {
                vendor.heartbeat(&node).await;
            }
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::join!(
        work(&node, &one, &vendors),
        work(&node, &two, &vendors),
        heartbeats
    );
}

/// The keys that the child has printed. A `stored` object must exist, unless it is in `deleting` (it may be
/// gone) or in `deleted` (it must be gone).
#[derive(Default)]
struct Acknowledged {
    stored: BTreeSet<String>,
    deleting: BTreeSet<String>,
    deleted: BTreeSet<String>,
}

impl Acknowledged {
    fn record_line(&mut self, line: &str) {
        let mut fields = line.split_whitespace().rev();
        let (Some(key), Some(action)) = (fields.next(), fields.next()) else {
            return;
        };
        let set = match action {
            "stored" => &mut self.stored,
            "deleting" => &mut self.deleting,
            "deleted" => &mut self.deleted,
            _ => return,
        };
        set.insert(key.to_owned());
    }
}

fn run_and_kill(data_dir: &Path, lines_wanted: usize, acknowledged: &mut Acknowledged) {
    let child = Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "kill::child_that_works_until_killed",
            "--nocapture",
            "--test-threads=1",
        ])
        .env(CHILD_DATA_DIR, data_dir)
        .stdout(Stdio::piped())
        .spawn();
    let mut child = child.unwrap();
    let mut output = BufReader::new(child.stdout.take().unwrap());
    let (mut line, mut lines_read) = (String::new(), 0);
    while output.read_line(&mut line).unwrap() > 0 {
        // The kill may truncate the last line. A truncated line does not count as an acknowledgement.
        if line.ends_with('\n') {
            acknowledged.record_line(&line);
        }
        line.clear();
        lines_read += 1;
        if lines_read == lines_wanted {
            child.kill().unwrap();
        }
    }
    child.wait().unwrap();
    assert!(
        lines_read >= lines_wanted,
        "the child exited on its own after {lines_read} lines"
    );
}

async fn object_exists(node: &Node, gateway: &Gateway, key: &str) -> bool {
    let object = Query::Object {
        bucket: gateway.bucket.bucket,
        key: key.to_owned(),
        version: None,
        range: None,
    };
    matches!(
        node.query(object).await,
        QueryResponse::Object(ObjectLookup::Object(_))
    )
}

async fn verify(data_dir: &Path, acknowledged: &Acknowledged) {
    let node = Node::start(data_dir).await;
    let gateway = Gateway::open(&node).await;
    for key in acknowledged.stored.difference(&acknowledged.deleting) {
        assert!(
            object_exists(&node, &gateway, key).await,
            "{key} was stored but is missing"
        );
    }
    for key in &acknowledged.deleted {
        assert!(
            !object_exists(&node, &gateway, key).await,
            "{key} was deleted but still exists"
        );
    }
    node.metad.end_session(gateway.session).await.unwrap();
    node.stop(data_dir).await;
}

/// Expires the old sessions, deletes all objects, and checks that all space becomes free.
async fn clean_up(data_dir: &Path) {
    let node = Node::start(data_dir).await;
    let vendors = vendors(&node).await;
    node.advance_time(SESSION_MS + 1000).await;
    let gateway = Gateway::open(&node).await;
    loop {
        let list = Query::List(ullage_model::namespace::lookup::ListRequest {
            bucket: gateway.bucket.bucket,
            prefix: String::new(),
            delimiter: String::new(),
            after: None,
            limit: 100,
        });
        let QueryResponse::List(page) = node.query(list).await else {
            panic!("unexpected response to a list query")
        };
        if page.objects.is_empty() {
            break;
        }
        for (key, _) in page.objects {
            gateway.delete(&node, &key).await;
        }
    }
    eventually("all space is free", async || {
        gateway.renew(&node, u64::MAX).await.unwrap();
        for vendor in &vendors {
            vendor.heartbeat(&node).await;
        }
        let spaces = node.vendors().await;
        spaces.iter().all(|(_, _, space)| space.free() == space.capacity)
    })
    .await;
    node.stop(data_dir).await;
}

#[test]
fn acknowledged_changes_survive_kills_and_no_space_leaks() {
    let data_dir = TempDir::new().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut acknowledged = Acknowledged::default();
    for round in 0..ROUNDS {
        run_and_kill(data_dir.path(), 60 + 70 * round, &mut acknowledged);
        runtime.block_on(verify(data_dir.path(), &acknowledged));
    }
    runtime.block_on(clean_up(data_dir.path()));
}
