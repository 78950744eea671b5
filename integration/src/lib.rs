//! Whole-cluster tests of Ullage, and the harness that they share.
//!
//! The tests in `tests/` start the real binary as a child process and use it the way its users do: through S3
//! over TCP, `ullage admin` and files on disk. They do not call the services' code, with two exceptions:
//! `tests/cluster/identities.rs` iterates over the route tables, and the simulator runs the services
//! directly.
//!
//! - [`standalone`] runs `ullage standalone` and [`cluster`] runs a cluster of separate processes. Both
//!   consist of [`daemon`]s that can be started, killed and restarted.
//! - [`nodes`] runs `ullage node`, and [`disks`] gives each node mounts that can die, hang and be replaced.
//! - [`single_server`] runs one node with four disks and default settings, which is what clients are tested against.
//! - [`friend`] runs `ullage vendor join` and `run`, as the owner of an offered disk does.
//! - [`http1`], [`credentials`] and [`s3`] are the client. It is hand-written so that a test can send
//!   requests that no library would (half a body, a bad signature, a key named `..`) and so that the load
//!   generator is cheap.
//! - [`content`] generates bodies that can be verified byte by byte without keeping them.
//! - [`traffic`] generates seeded load, [`history`] records the acknowledged operations, and [`validate`]
//!   checks the store against that record. [`linearizability`] checks keys that several clients share.
//! - [`faults`] injects disk and process faults. [`process`] and [`syscalls`] observe disks and processes
//!   from outside. [`damage`] corrupts data directories at random.
//! - [`clients`] runs third-party tools such as aws, boto3 and rclone. [`trees`] creates directory trees for
//!   them to store.
//! - [`admin_json`] runs `ullage admin` and calls the admin API. [`layout`] is the only module that knows the
//!   layout of the data directory. [`metrics`] parses `/metrics`.
//! - [`settle`] and [`vendor_backup`] wait for background work. [`seed`] provides the random seed of a test.
//! - [`preview`] waits for the preview of a restore, and accepts it.
//! - [`retry`] lists the faults during which a request may be retried.
//! - [`latencies`] computes quantiles of response times.
//!
//! Only the benchmark (`bench/`) depends on this crate.

pub mod admin_json;
pub mod clients;
pub mod cluster;
pub mod content;
pub mod credentials;
pub mod daemon;
pub mod damage;
pub mod disks;
pub mod faults;
pub mod friend;
pub mod history;
pub mod http1;
pub mod latencies;
pub mod layout;
pub mod linearizability;
pub mod metrics;
pub mod nodes;
pub mod preview;
pub mod process;
pub mod retry;
pub mod s3;
pub mod seed;
pub mod settle;
pub mod single_server;
pub mod standalone;
pub mod syscalls;
pub mod traffic;
pub mod trees;
pub mod validate;
pub mod vendor_backup;
