//! The checks that use the admin API: the clocks, and the health findings that the store reports.

use super::Report;
use super::fault::Fault;
use crate::admin::client::{AdminApiError, Client, Raw};
use crate::admin::findings;
use crate::escape;
use ullage_admin_api::JsonRequest;
use ullage_admin_api::classes::ListClasses;
use ullage_admin_api::status::{GetStatus, Status};
use ullage_metad::node::DEFAULT_CLASS;
use ullage_model::health::Code;
use ullage_model::limits::CHUNK_BYTES_DEFAULT;
use ullage_s3_client::signing::system_time;
use ullage_s3_protocol::time::UnixMs;

/// The maximum clock skew at which the gateway accepts signatures.
const SKEW_MAX_MS: u64 = 15 * 60 * 1000;
/// The store counts as full when less than this percentage of its capacity is free.
const FREE_PERCENT_MIN: u64 = 5;

/// Information about the store that the smoke test needs.
#[derive(Debug)]
pub(super) struct StoreInfo {
    /// The S3 URL that the gateway reports.
    pub(super) s3: Option<String>,
    /// The gateway's current time.
    pub(super) now: UnixMs,
    /// The plaintext chunk size of the default class.
    pub(super) chunk_bytes: u64,
}

/// Checks the store through the admin API. Returns `None` if no other check can run, because the store cannot be
/// queried, or is the preview of a restore, which neither measures its space nor accepts writes.
pub(super) async fn inspect(client: &Client, report: &mut Report) -> anyhow::Result<Option<StoreInfo>> {
    let Some(now) = check_clock(client, report).await? else {
        return Ok(None);
    };
    let Some(status) = get(client, &GetStatus {}, report).await? else {
        return Ok(None);
    };
    health(&status, report)?;
    if status.typed.is_preview() {
        return Ok(None);
    }
    free_space(&status, report)?;
    let Some(classes) = get(client, &ListClasses {}, report).await? else {
        return Ok(None);
    };
    let standard = classes.typed.iter().find(|class| class.name == DEFAULT_CLASS);
    Ok(Some(StoreInfo {
        s3: status.typed.s3,
        now,
        chunk_bytes: standard.map_or(CHUNK_BYTES_DEFAULT, |class| class.chunk_bytes),
    }))
}

/// Returns the response to `request`, or reports the failure and returns `None`.
async fn get<R: JsonRequest>(
    client: &Client,
    request: &R,
    report: &mut Report,
) -> anyhow::Result<Option<Raw<R::Response>>> {
    let error = match client.call_raw(request).await {
        Ok(response) => return Ok(Some(response)),
        Err(error) => error,
    };
    if let Some(status) = findings::in_error(&error) {
        health(status, report)?;
        return Ok(None);
    }
    let fault = match error.downcast_ref::<AdminApiError>() {
        Some(AdminApiError { code, message, .. }) => {
            Fault::from_error_response("cannot query the store", code, message, &client.access_key())
        }
        None => Fault::new(
            crate::format_error_chain(&error),
            "check that the gateway is running, and check its log",
        ),
    };
    report.fail(&fault)?;
    Ok(None)
}

/// Contacts the gateway and compares its clock with the local one. Returns the gateway's time.
async fn check_clock(client: &Client, report: &mut Report) -> anyhow::Result<Option<UnixMs>> {
    let local_time = system_time();
    let response = match client.get_unsigned(ullage_transport::health::READY).await {
        Ok(response) => response,
        Err(error) => {
            let fault = Fault::no_response(
                "cannot reach the gateway",
                client.endpoint(),
                "--endpoint",
                &error,
            );
            report.fail(&fault)?;
            return Ok(None);
        }
    };
    let date = response.headers().get(reqwest::header::DATE);
    let gateway_time = date.and_then(|date| UnixMs::parse_http_date(date.to_str().ok()?));
    let gateway_time = gateway_time.unwrap_or(local_time);
    if gateway_time.0.abs_diff(local_time.0) > SKEW_MAX_MS {
        let minutes = gateway_time.0.abs_diff(local_time.0) / 60_000;
        let side = if local_time < gateway_time {
            "behind"
        } else {
            "ahead of"
        };
        let problem = format!(
            "this machine's clock is {minutes} minutes {side} the gateway's; signatures are rejected if the skew exceeds 15 minutes"
        );
        let remedy = "correct the wrong clock (`timedatectl` shows whether a clock is synchronized with a time server)";
        report.fail(&Fault::new(problem, remedy))?;
        return Ok(None);
    }
    report.pass(&format!("the gateway responds at {}", client.endpoint()))?;
    Ok(Some(gateway_time))
}

/// Reports the findings in `status`.
fn health(status: &Raw<Status>, report: &mut Report) -> anyhow::Result<()> {
    report.has_health = true;
    report.findings = status.json["findings"].as_array().cloned().unwrap_or_default();
    let findings = findings::in_status(&status.typed);
    let repair_status = status.typed.upkeep.as_ref();
    let summary = repair_status
        .map(|it| escape::line(&it.summary))
        .unwrap_or_default();
    if summary.is_empty() {
        let next_step =
            "Run `ullage admin doctor` again. If this persists, check the logs of the metadata nodes.";
        report.warn("the metadata leader did not report the store's health", next_step)?;
    } else if repair_status.is_some_and(|it| it.healthy || it.checking) {
        report.pass(&summary)?;
    }
    findings.iter().try_for_each(|finding| report.finding(finding))
}

/// Fails the check when the store is almost full. Until then, low space is only the warning `space_low`.
fn free_space(status: &Raw<Status>, report: &mut Report) -> anyhow::Result<()> {
    let (free, capacity) = (status.typed.room.free, status.typed.room.capacity);
    if capacity == 0 {
        if status.typed.has_disks() {
            return report.fail(&Fault::new(
                "no disk offers space",
                "`ullage admin disk list` shows why",
            ));
        }
        let remedy = "start some vendors; `ullage admin invite vendor` prints a join token for one";
        return report.fail(&Fault::new("no vendor offers space", remedy));
    }
    let percent = u128::from(free) * 100 / u128::from(capacity);
    if percent < u128::from(FREE_PERCENT_MIN) {
        let remedy = "add capacity, or delete objects";
        return report.fail(&Fault::new(
            format!("only {percent} % of the capacity is free"),
            remedy,
        ));
    }
    if findings::find(&status.typed, Code::SpaceLow).is_some() {
        return Ok(());
    }
    report.pass(&format!("{percent} % of the capacity is free"))
}

#[cfg(test)]
mod tests {
    use super::{Client, Report, inspect};
    use serde_json::json;
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;
    use ullage_node::credentials::Credentials;

    /// Responds to every request with `body`.
    fn serve(listener: &TcpListener, body: &str) -> std::io::Result<()> {
        loop {
            let (mut stream, _) = listener.accept()?;
            for line in BufReader::new(&stream).lines() {
                if line?.is_empty() {
                    break;
                }
            }
            let length = body.len();
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
            )?;
        }
    }

    #[tokio::test]
    async fn preview_fails_only_with_its_finding() -> anyhow::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let endpoint = listener.local_addr()?.to_string();
        let client = Client::new(&endpoint, "us-east-1", Credentials::generate()?, None)?;
        let finding =
            json!({"code": "restore_preview", "severity": "critical", "unhealthy": true, "cause": "c"});
        let status = json!({"summary": "read-only preview: c", "findings": [finding]}).to_string();
        std::thread::spawn(move || serve(&listener, &status));

        let mut report = Report::default();
        assert!(inspect(&client, &mut report).await?.is_none());
        assert!(report.has_health);
        assert_eq!(report.faults, 1, "{report:?}");
        Ok(())
    }
}
