//! Findings about the metadata nodes, their mirrors and their key.

use super::{after, time, when};
use crate::commands::DISKS;
use crate::facts::KeyProblem;
use std::time::Duration;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::restore::RestoreRow;
use ullage_model::health::{Code, Finding, Subject, Subject::Cluster};
use ullage_model::units::{count, format_bytes};
use ullage_protocol::machine::MirrorStatus;

const LAST_FAILURE: &str = "; the last failure was on ";
const LET_IT_CATCH_UP: &str = "Keep the other metadata nodes running until it has caught up. If it makes no progress, check its log, \
    its disk and its link to the leader.";

findings! {
    fn no_quorum(online: usize, voters: usize) -> MetadataNoQuorum(Cluster) {
        let voters = count(voters, "voter");
        "the metadata service has lost its quorum: {online} of {voters} online",
        "Start the metadata nodes that are offline, or restore the network between them."
    }
    fn two_nodes() -> MetadataTwoNodes(Cluster) {
        "the metadata service has two nodes and tolerates no failure: the store stops if a voter fails",
        "Start a third metadata node, and add its address to `peers` on every node."
    }
    fn offline(address: &str, has_no_spare: bool, is_rolled_back: bool) -> MetadataNodeOffline(node(address)) {
        let risk = when(has_no_spare, "; the store stops if one more fails");
        let next_step = match is_rolled_back {
            true => "Keep its data, which may hold the lost writes. Start it if it is stopped. The leader does not contact a node that has \
                a newer history.",
            false => "Start the node again. If its disk is lost, start it with an empty data directory (for `ullage node`, empty only \
                DATA/metad).",
        };
        "metadata node {address} does not respond{risk}", "{next_step}"
    }
    fn behind(address: &str, entries: u64) -> MetadataNodeBehind(node(address)) {
        "metadata node {address} is {entries} log entries behind and cannot acknowledge writes", "{LET_IT_CATCH_UP}"
    }
    fn joining(address: &str, entries: u64) -> MetadataNodeJoining(node(address)) {
        "metadata node {address} is {entries} log entries behind and does not vote yet", "{LET_IT_CATCH_UP}"
    }
    fn disk_full(address: &str, refuses_writes: bool) -> MetadataDiskFull(node(address)) {
        let effect = if refuses_writes { "are refused, while reads and deletes continue" } else { "continue on the other nodes" };
        "the disk of metadata node {address} is full; writes {effect}",
        "Enlarge the volume, or delete other files from its file system. Delete nothing in the node's data directory."
    }
    fn disk_filling(address: &str) -> MetadataDiskFilling(node(address)) {
        "the disk of metadata node {address} is nearly full, and will soon refuse writes",
        "Enlarge the volume, delete other files from its file system, or delete objects. Delete nothing in the node's data directory."
    }
    fn sync_slow(address: &str, mean: Duration) -> MetadataSyncSlow(node(address)) {
        let ms = mean.as_millis();
        "metadata node {address} takes {ms} ms to sync its log, which can delay every write",
        "Check its disk, and any disk with a metadata mirror, for errors and other load. If the disk is too busy, move the metadata to an \
         SSD or a disk of its own."
    }
    fn sync_stalled(address: &str, running: Duration) -> MetadataSyncStalled(node(address)) {
        let seconds = running.as_secs();
        "metadata node {address} has waited {seconds} s for a sync of its log, and cannot store writes",
        "Check its disk and the kernel log. If the disk has failed, replace the node."
    }
    fn cloned(address: &str, clones: &str) -> MetadataCloned(node(address)) {
        "metadata node {address} has found two nodes that have the same ID, at {clones}, so no copy is deleted",
        "Cloned data directories have probably formed a second cluster. Stop all machines of the one that clients do not use, and keep their \
         data. If the finding remains, delete the file known-clones in this node's metadata directory. See docs/operating/scaling.md."
    }
    fn damaged(address: &str, damage: &str) -> MetadataNodeDamaged(node(address)) {
        "the replica of metadata node {address} is damaged: {damage}",
        "Keep it running, and start all other metadata nodes. It is rebuilt automatically once they have a majority without it, its disk has \
         space for a second replica, and it keeps fewer than three old ones. If all replicas are damaged, restore a backup."
    }
    fn known_clones_unreadable(address: &str, error: &str) -> MetadataNodeDamaged(node(address)) {
        "no leader can start replicating to metadata node {address}: {error}",
        "Check its disk, stop any cloned cluster, and delete the file known-clones in this node's metadata directory."
    }
    fn scrub_failing(address: &str, error: &str) -> MetadataScrubFailing(node(address)) {
        "metadata node {address} cannot scrub its replica, so damage may go unnoticed: {error}",
        "Check its disk, its free space and its limit of open files. The scrub is retried every 10 minutes."
    }
    fn rebuilt(address: &str, kept: &[String], restored: Option<&RestoreRow>) -> MetadataNodeRebuilt(node(address)) {
        let period = restored.map(|it| format!("{} and {}", time(it.origin.time), time(WallTime(it.founded))));
        let (kept, undone) = (kept.join(", "), after("; the store's last restore undid any writes between ", period));
        "metadata node {address} has replaced an unusable replica, and keeps it in {kept}{undone}",
        "Read the cause in the file `quarantine` there, and check the disk. Delete that directory once the store is healthy."
    }
    fn mirror_unreachable(address: &str, mirrors: &MirrorStatus) -> MetadataMirrorUnreachable(node(address)) {
        let failure = after(LAST_FAILURE, mirrors.last_failure.as_ref());
        "changes are refused, and so are reads if a write was interrupted, because too few disks are reachable to record that a metadata \
         mirror is out of date{failure}",
        "Mount or replace the disks, and list them all with --disk. If they will never return, start the node once with \
         `--metadata-mirror false`."
    }
    fn mirror_degraded(address: &str, mirrors: &MirrorStatus) -> MetadataMirrorDegraded(node(address)) {
        let (current, wanted) = (mirrors.current.len(), mirrors.wanted);
        let failure = after(LAST_FAILURE, mirrors.last_failure.as_ref());
        "the metadata has {current} of {wanted} current mirrors{failure}",
        "A new mirror is written automatically. If this finding remains, run {DISKS}, and replace the failed disks or free space on one."
    }
    fn inline_space_full(budget: u64, noun: &str) -> InlineSpaceFull(Cluster) {
        let budget = format_bytes(budget);
        "the {budget} for small objects in the metadata are used up, so new ones are stored on {noun}s",
        "No action is required. Expect slower requests for new small objects, and allow space for them on {noun}s. The limit follows the \
         free space for the metadata, and the size of the disks that hold its mirrors and backups."
    }
    fn data_disks_full(hold_chunks: bool) -> DataDisksFull(Cluster) {
        let remedy = match hold_chunks {
            true => "Delete large objects, delete other files from the disks, or add disks.",
            false => "Delete other files from the disks, or add disks with at least 200 MiB free beyond `keep_free`.",
        };
        "the disks have no space for the metadata's mirrors or backup to grow; writes are refused, while reads and deletes continue",
        "{remedy} {DISKS} shows which are full."
    }
    fn file_limit(limit: usize, vendors: usize) -> MetadataFileLimit(Cluster) {
        "the metadata leader's limit on open files allows {limit} connections, and there are {vendors} vendors",
        "Raise the hard limit to 65536 on all metadata nodes (`LimitNOFILE` or `ulimit -Hn`), and restart them."
    }
    fn key_unreadable(address: &str) -> KeySharesDegraded(node(address)) {
        "the secret file is missing or unreadable, so the key depends on its shares on the data disks",
        "Put the file back, or recover it with `ullage keygen --node FILE --from-disks PATH...`."
    }
}

pub(crate) fn key(address: &str, problem: &KeyProblem) -> Finding {
    let at_risk = |code, reason: &str, next_step: &str| {
        let cause = format!("the store would not survive the loss of the secret file, because {reason}");
        Finding::new(code, node(address), cause, next_step)
    };
    let unshared = |reason, next_step| at_risk(Code::KeyNotShared, reason, next_step);
    match problem {
        KeyProblem::KeptElsewhere => unshared(
            "a file that is not on the drive of / or --data is kept only there",
            "Keep a copy of the file off this machine, or move it to the system disk.",
        ),
        KeyProblem::TooFewDrives => unshared(
            "its shares need two working data disks on drives of their own",
            "Add or replace a disk. Until then, keep a copy of the file off this machine.",
        ),
        KeyProblem::AwaitsPeers => unshared(
            "the other nodes in --peers do not vote yet",
            "Start them. If this is the only machine, list only its own address in --peers.",
        ),
        KeyProblem::Unreadable => key_unreadable(address),
        KeyProblem::WriteFailed(failure) => at_risk(
            Code::KeySharesDegraded,
            &format!("its shares cannot be written: {failure}"),
            "Replace that disk or free space on it. Until then, keep a copy of the file off this machine.",
        ),
    }
}

fn node(address: &str) -> Subject {
    Subject::MetadataNode(address.to_owned())
}
