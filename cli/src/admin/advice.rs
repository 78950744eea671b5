//! Suggests a next step for errors whose message does not include one.

use super::client::{AdminApiError, GatewayUnreachable};
use super::fat::FatCommand;
use super::users::KeyCommand;
use super::{Command, findings};
use reqwest::StatusCode;
use ullage_model::health::Code;
use ullage_protocol::restore::PREVIEW_REASON;

/// Appends a suggested next step to `error`, if one is known.
pub(super) fn with_advice(error: anyhow::Error, command: Option<&Command>) -> anyhow::Error {
    match remedy(&error).or_else(|| not_found_remedy(&error, command?)) {
        Some(remedy) => anyhow::anyhow!("{}\nWhat to do: {remedy}", crate::format_error_chain(&error)),
        None => error,
    }
}

/// Returns advice for errors that any command can encounter.
fn remedy(error: &anyhow::Error) -> Option<&'static str> {
    if let Some(unreachable) = error.downcast_ref::<GatewayUnreachable>() {
        return Some(match unreachable.connected {
            true if unreachable.may_be_tls() => {
                "check that this is the admin port. If it serves TLS, use https:// in the endpoint"
            }
            false if unreachable.is_certificate_rejected() => {
                "use the host name from the gateway's certificate in --endpoint, and pass its CA with --admin-ca FILE"
            }
            true => {
                "check that this is the admin port, and check the gateway's log. The change may still have been applied"
            }
            false if unreachable.is_plain_http() => {
                "this port serves plain HTTP: use http:// in the endpoint"
            }
            false => {
                "start the store (if the systemd service has failed, `sudo journalctl --unit ullage-node` shows why), or specify its location with --data DIR (standalone store or node), --endpoint HOST:PORT or ULLAGE_ADMIN_ENDPOINT"
            }
        });
    }
    let api_error = error.downcast_ref::<AdminApiError>()?;
    Some(match api_error.code.as_str() {
        _ if api_error.message.contains(PREVIEW_REASON) => return None,
        _ if is_starting(error) => {
            "wait until the node has started; `ullage admin status` shows what it is waiting for"
        }
        "" => "set --endpoint to the gateway's admin port, which is 9001 unless admin_listen overrides it",
        "InvalidAccessKeyId" => {
            "use this store's credentials: pass --data DIR (standalone store or node), or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        }
        "SignatureDoesNotMatch" => "use the secret key that belongs to this access key",
        "AccessDenied" => {
            "use the root user's credentials; `ullage admin` without a subcommand shows what yours allow"
        }
        "AuthorizationHeaderMalformed" => "specify the gateway's region with --region or AWS_REGION",
        "RequestTimeTooSkewed" => "correct the clock on this machine or on the gateway",
        "NoRoom" => "run `ullage admin vendor list` to see which vendors have free space",
        "VendorFailed" => {
            "run `ullage admin vendor list` to see whether the vendor is online, and check its log"
        }
        "Unavailable" | "ServiceUnavailable" | "SlowDown" => {
            "try again; if the error persists, check that a majority of the metadata nodes are running, and run `ullage admin doctor`"
        }
        "InternalError" => "check the gateway's log for this request",
        _ => return None,
    })
}

fn is_starting(error: &anyhow::Error) -> bool {
    findings::in_error(error)
        .is_some_and(|status| findings::find(&status.typed, Code::MetadataStarting).is_some())
}

/// Returns advice for a 404 error, unless its message already suggests a command.
fn not_found_remedy(error: &anyhow::Error, command: &Command) -> Option<&'static str> {
    let api_error = error.downcast_ref::<AdminApiError>()?;
    if api_error.status != StatusCode::NOT_FOUND || api_error.message.contains("`ullage ") {
        return None;
    }
    Some(match command {
        Command::Bucket(_) => "`ullage admin bucket list` shows the buckets",
        Command::User(_) | Command::Fat(FatCommand::List { .. }) => {
            "`ullage admin user list` shows the users"
        }
        Command::Key(KeyCommand::Delete { .. }) => "`ullage admin key list` shows the access keys",
        Command::Class(_) => "`ullage admin class list` shows the classes",
        Command::Import(_) => "`ullage admin import status` shows the imports",
        Command::Target(_) => "`ullage admin target list` shows the targets",
        Command::Metad(_) => "`ullage admin metad list` shows the nodes",
        Command::Vendor(_) => "`ullage admin vendor list --all` shows the vendors",
        Command::Reserve(_) => {
            "`ullage admin reserve list`, `ullage admin class list` and `ullage admin user list` show the reservations, classes and users"
        }
        Command::Replication(_) => {
            "`ullage admin bucket list` shows the buckets, and `aws s3api put-bucket-replication` adds replication rules to a bucket"
        }
        Command::Fat(FatCommand::WhatIf(_)) => {
            "`ullage admin class list` and `ullage admin vendor list` show the classes and vendors"
        }
        Command::Fat(_) => {
            "`ullage admin bucket list` shows the buckets, and `aws s3 ls --recursive s3://BUCKET` shows their objects"
        }
        _ => return None,
    })
}
