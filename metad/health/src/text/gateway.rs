//! Findings that a gateway adds itself, because the leader does not know them or does not respond.

use super::time;
use crate::commands::TEST_ALERT;
use ullage_model::cluster_time::WallTime;
use ullage_model::health::Subject::Cluster;

findings! {
    fn no_quorum() -> MetadataNoQuorum(Cluster) {
        "no leader of the metadata service is responding to this gateway",
        "If a node has just started, give it a minute, because it may be waiting for its disks. \
         Check that more than half of the metadata nodes are running, and that they can reach each other and be reached \
         from the gateway. Their logs show whether a replica is damaged. \
         If other gateways work, check that this one has the same cluster secret or secret file; its log \
         names the cause. If a log reports a rollback, follow docs/operating/metadata-rollback.md. If no log reports one and \
         a majority is permanently lost, add `--recover-alone` to the command of one remaining node."
    }
    fn no_report(error: &str) -> MetadataNoQuorum(Cluster) {
        "the metadata leader does not report the store's health: {error}", "Check the logs of the metadata nodes."
    }
    /// `activity` is what the gateway's own node does, and `advice` is what the operator must do, if anything.
    fn starting(activity: &str, advice: Option<&str>) -> MetadataStarting(Cluster) {
        let wait = "Wait. No action is needed unless the node's log requests one. S3 requests get 503 until the start is complete.";
        let next_step = advice.unwrap_or(wait);
        "this node is starting, and {activity}", "{next_step}"
    }
    fn alerts_failing(cause: &str) -> DeliveryFailing(Cluster) {
        "{cause}", "Check `alert_url` and the network, and then run {TEST_ALERT}."
    }
    fn certificate_expiring(port: &str, expires: WallTime, has_expired: bool) -> CertificateExpiring(Cluster) {
        let (verb, time) = (if has_expired { "expired" } else { "expires" }, time(expires));
        "the TLS certificate of this gateway's {port} port {verb} at {time}",
        "Replace the certificate file and the key file, because clients reject an expired certificate. The gateway loads them without a \
         restart. See docs/runbooks/CertificateExpiring.md."
    }
}
