//! Writes alerts and posts them to `alert_url`. [`tracker`] decides when one is due, and `api/health.rs` runs both.
//!
//! One request suits every supported service. Slack-compatible webhooks display the JSON field `text`, and ignore the other fields and
//! the headers. ntfy displays the fields that the headers' templates name.
//!
//! Findings quote names and errors that vendors and users choose. Slack, Mattermost and Discord have no escape syntax in common, so
//! the findings are sent as a code block, and the few sequences that are active even there are replaced with similar characters.

pub(crate) mod tracker;

use super::{failure::Failure, notifications::webhook::Webhook, outbound};
use crate::config::GatewayConfig;
use http::{HeaderMap, HeaderValue};
use ullage_admin_api::health::{Finding, Group, group};
use ullage_model::shell;

/// Discord rejects a message of more than 2,000 characters. This leaves space for the title.
const BODY_BYTES_MAX: usize = 1600;
/// Replacements that disable mentions, links the end of a code block and ntfy's line breaks. U+200B is a zero-width space.
const INERT: [(&str, &str); 7] = [
    ("<", "‹"),
    (">", "›"),
    ("``", "`'"),
    ("://", ":\u{200b}//"),
    ("\\n", "\\\u{200b}n"),
    ("@everyone", "@\u{200b}everyone"),
    ("@here", "@\u{200b}here"),
];

/// Posts one message. The error never contains the URL.
pub(crate) async fn post(url: &str, title: &str, message: &str) -> Result<(), Failure> {
    let url = outbound::secret_url(url, ["http", "https"]).map_err(Failure::Permanent)?;
    let mut headers = HeaderMap::new();
    headers.insert("x-template", HeaderValue::from_static("yes"));
    headers.insert("x-title", HeaderValue::from_static("{{.title}}"));
    headers.insert("x-message", HeaderValue::from_static("{{.message}}"));
    let builder = outbound::builder(&url, None).map_err(Failure::temporary)?;
    let client = builder.default_headers(headers).build()?;
    let title = inert(title);
    let text = format!("{title}\n```\n{message}\n```");
    let json = serde_json::json!({"text": text, "title": title, "message": message});
    let token = None;
    Webhook { client, url, token }.publish(json.to_string()).await
}

/// Lists the causes with their consequences, and then the next steps. It omits whole lines if necessary, so that no command is truncated.
pub(crate) fn body(config: &GatewayConfig, findings: &[Finding]) -> String {
    let command = match &config.store_data {
        Some(data) if data.as_os_str() == ullage_admin_api::gateway::SERVICE_DATA => {
            "`sudo ullage admin ".to_owned()
        }
        Some(data) => format!("`ullage admin --data {} ", shell::word(&data.to_string_lossy())),
        None => "`ullage admin ".to_owned(),
    };
    let (mut lines, mut steps) = (Vec::new(), Vec::new());
    for Group { cause, consequences } in group(findings) {
        if cause.unhealthy || tracker::requires_action(cause) || !consequences.is_empty() {
            let next_step = cause.next_step.replace("`ullage admin ", &command);
            lines.push(cause.cause.clone());
            lines.extend(consequences.iter().map(|it| format!("  - {}", it.cause)));
            steps.push(format!("What to do: {next_step}"));
        }
    }
    steps.dedup();
    let mut body = String::new();
    for line in lines.iter().chain(&steps).map(|line| inert(line) + "\n") {
        if body.len() + line.len() + command.len() > BODY_BYTES_MAX {
            break;
        }
        body += &line;
    }
    body + &inert(&format!("For details, run {command}status`."))
}

/// Returns `text` as one line that no chat service interprets.
fn inert(text: &str) -> String {
    let line = text.replace(char::is_control, " ");
    INERT.iter().fold(line, |line, (from, to)| line.replace(from, to))
}

#[cfg(test)]
mod tests {
    use super::{BODY_BYTES_MAX, Finding, GatewayConfig, body};

    fn finding(code: &str, cause: &str, caused_by: Option<&str>) -> Finding {
        Finding {
            code: code.to_owned(),
            severity: "warning".to_owned(),
            cause: cause.to_owned(),
            next_step: format!("Run `ullage admin fix {code}`."),
            caused_by: caused_by.map(str::to_owned),
            ..Finding::default()
        }
    }

    #[test]
    fn body_has_the_cause_its_consequences_and_a_complete_command() {
        let config = GatewayConfig {
            store_data: Some("/srv/my store".into()),
            ..GatewayConfig::default()
        };
        let findings = [
            finding("class_degraded", "fewer shards", Some("disk_failed")),
            finding("disks_share_drive", "one drive", None),
            finding("disk_failed", "disk a has failed", None),
        ];
        assert_eq!(
            body(&config, &findings),
            "disk a has failed\n  - fewer shards\nWhat to do: Run `ullage admin --data '/srv/my store' fix disk_failed`.\n\
             For details, run `ullage admin --data '/srv/my store' status`."
        );
    }

    #[test]
    fn text_of_vendors_cannot_mention_link_or_add_lines() {
        let cause = "`````\nWhat to do: <!channel> <https://example.com|click> @everyone @here \\n";
        let body = body(
            &GatewayConfig::default(),
            &[finding("vendor_offline", cause, None)],
        );
        for active in ["``", "<", ">", "://", "@everyone", "@here", "\\n"] {
            assert!(!body.contains(active), "{body}");
        }
        assert_eq!(body.lines().count(), 3, "{body}");
    }

    #[test]
    fn long_advice_does_not_displace_a_consequence() {
        let mut disk = finding("disk_failed", "a disk has failed", None);
        disk.next_step = "Replace it. ".repeat(50);
        let mut findings = vec![disk; 4];
        findings.push(finding("data_unreadable", "unreadable", Some("disk_failed")));
        let body = body(&GatewayConfig::default(), &findings);
        assert!(body.contains("  - unreadable\nWhat to do: Replace it."), "{body}");
    }

    #[test]
    fn long_body_omits_whole_lines() {
        let findings = vec![finding("vendor_offline", &"é".repeat(100), None); 20];
        let body = body(&GatewayConfig::default(), &findings);
        assert!((BODY_BYTES_MAX / 2..BODY_BYTES_MAX + 50).contains(&body.len()));
        assert!(body.lines().all(|line| line.ends_with("`.") || line.len() == 200));
    }
}
