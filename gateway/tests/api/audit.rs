//! Tests of the audit log: which changes are logged, and what each line contains.

use super::Gateway;
use parking_lot::Mutex;
use serde_json::json;
use std::fmt::{Debug, Write as _};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Collects the audit log lines of all tests in this process.
struct AuditLogCollector;

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let _ = write!(self.0, "{}={value:?} ", field.name());
    }
}

impl Subscriber for AuditLogCollector {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && metadata.target() == ullage_gateway::api::audit::AUDIT
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        LINES.lock().push(line.0);
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

fn has_line_with(fragments: &[&str]) -> bool {
    let lines = LINES.lock();
    lines
        .iter()
        .any(|line| fragments.iter().all(|fragment| line.contains(fragment)))
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_logged_with_operation_and_outcome() {
    tracing::subscriber::set_global_default(AuditLogCollector)
        .expect("no other test should install a global subscriber");
    let gateway = Gateway::start().await;
    let client = gateway.client();
    let created = client.send("PUT", "/audited", &[], b"").await.expect(200);
    let request = |id: Option<&str>| format!("request_id={}", id.expect("missing request ID"));
    let line = [
        request(created.header("x-amz-request-id")),
        "access_key=\"AKROOT\"".into(),
        "operation=\"CreateBucket\" bucket=\"audited\" outcome=\"done\"".into(),
    ];
    assert!(has_line_with(&line.each_ref().map(String::as_str)), "{line:?}");
    client.send("PUT", "/audited/k", &[], b"").await.expect(200);
    let not_empty = client.send("DELETE", "/audited", &[], b"").await;
    not_empty.expect_error(409, "BucketNotEmpty");
    let id = request(not_empty.header("x-amz-request-id"));
    assert!(has_line_with(&[
        &id,
        "operation=\"DeleteBucket\"",
        "outcome=\"BucketNotEmpty\""
    ]));
    client.send("DELETE", "/audited/k", &[], b"").await.expect(204);
    let deleted = client.send("DELETE", "/audited", &[], b"").await.expect(204);
    let id = request(deleted.header("x-amz-request-id"));
    assert!(has_line_with(&[
        &id,
        "operation=\"DeleteBucket\"",
        "bucket=\"audited\"",
        "outcome=\"done\""
    ]));

    let new =
        json!({"name": "ann", "access_key": "AKANN", "secret_key": "never in a log", "policy": "readonly"});
    let admin = gateway.admin_client();
    for (status, outcome) in [(200, "outcome=\"done\""), (409, "outcome=\"Refused\"")] {
        let body = new.to_string();
        let created = admin.send("POST", "/v1/users", &[], body.as_bytes());
        created.await.expect(status);
        let root_user = "user=\"root\"";
        assert!(has_line_with(&[
            root_user,
            "made=\"ann\"",
            "access_key=\"AKANN\"",
            outcome
        ]));
        assert!(has_line_with(&[root_user, "path=\"/v1/users\"", outcome]));
    }
    assert!(!has_line_with(&["never in a log"]));
}
