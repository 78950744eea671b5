//! IAM and STS over Amazon's query API, served on the S3 listener. A request sends `Action=…` and its
//! parameters to `/` as a form or a query, and the response is XML. This file defines the order of the
//! checks; `actions.rs` lists the supported actions.
//!
//! A request is authorized against the caller's current permissions, never cached ones, because its effects
//! outlast the cache.

mod actions;
mod arn;
mod call;
mod changes;
mod error;
mod listings;
mod parameters;
mod reads;
mod reports;
mod sts;
mod views;
mod web_identity;

use super::admission;
use super::audit::{AUDIT, AuditLine};
use super::context::ApiContext;
use super::identity::{Identity, identify_signer, reload_user};
use super::io::request_body::RequestBody;
use super::metrics::ServerMetrics;
use super::preview::reject_in_preview;
use crate::api::oidc::ClaimSet;
use crate::api::trace;
use crate::proxies::Peer;
use actions::ActionKind;
use bytes::Bytes;
use call::{Call, Request};
use error::{IamError, Result, STALE};
use futures::future::BoxFuture;
use http::{Method, StatusCode};
use parameters::Parameters;
use reports::Report;
use std::sync::{Arc, OnceLock};
use tracing::info;
use ullage_gateway_core::data::settings::User;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::memory::Budget;
use ullage_model::namespace::identity::{DOCUMENT_BYTES_MAX, Rights};
use ullage_s3_protocol::head::Level;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::xml::XmlWriter;
use ullage_s3_protocol::{Authenticated, BodyPlan, BodyUse, Credential, Head, Reply};

/// The `operation` label of all IAM and STS requests in metrics.
pub(crate) const OPERATION: &str = "IamOrSts";
/// Maximum size of a form: the longest policy with every byte escaped, and the same again for all other
/// parameters.
pub const FORM_BYTES_MAX: u64 = 2 * 3 * DOCUMENT_BYTES_MAX as u64;
/// How many times a request is authorized and submitted again after a concurrent change. Terraform sends ten
/// requests at a time.
const STALE_RETRIES: usize = 16;
/// The parameters that are written to the audit log. They identify what was changed, and never include a
/// document or a secret.
const AUDITED: &[&str] = &[
    "UserName",
    "NewUserName",
    "GroupName",
    "NewGroupName",
    "RoleName",
    "RoleArn",
    "RoleSessionName",
    "Name",
    "PolicyName",
    "PolicyArn",
    "VersionId",
    "PermissionsBoundary",
    "AccessKeyId",
    "Status",
    "Url",
    "OpenIDConnectProviderArn",
    "ClientID",
    "SourceIdentity",
];
/// Each audited parameter is truncated to this length.
const AUDITED_CHARACTERS_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Service {
    Iam,
    Sts,
}

impl Service {
    fn of(work: ActionKind) -> Self {
        match work {
            ActionKind::Session(_)
            | ActionKind::WebIdentity
            | ActionKind::CallerIdentity
            | ActionKind::Report(Report::KeyInfo) => Self::Sts,
            ActionKind::Create(_)
            | ActionKind::Change(..)
            | ActionKind::Read(..)
            | ActionKind::List(_)
            | ActionKind::Report(_) => Self::Iam,
        }
    }

    /// The service's name in signatures and policies.
    fn name(self) -> &'static str {
        match self {
            Self::Iam => "iam",
            Self::Sts => "sts",
        }
    }

    fn document(self, root: &str) -> XmlWriter {
        let version = match self {
            Self::Iam => "2010-05-08",
            Self::Sts => "2011-06-15",
        };
        let mut xml = XmlWriter::new();
        xml.open_with(
            root,
            &format!("xmlns=\"https://{}.amazonaws.com/doc/{version}/\"", self.name()),
        );
        xml
    }
}

/// Returns whether a request is for IAM or STS. Reservation requests also go to `/`, and some clients label
/// every POST as a form.
pub(crate) fn is_iam_request(head: &Head<'_>) -> bool {
    let has_form = || {
        let kind = head.header("content-type").ok().flatten().unwrap_or_default();
        kind.to_ascii_lowercase()
            .starts_with("application/x-www-form-urlencoded")
    };
    head.level() == Level::Service
        && !head.has_parameter("ullage-reservation")
        && match *head.method() {
            Method::POST => head.has_parameter("Action") || has_form(),
            Method::GET => head.has_parameter("Action"),
            _ => false,
        }
}

/// A request for which [`is_iam_request`] is true, and the parts of the gateway that it uses.
#[derive(Debug)]
pub struct IncomingIamRequest<'a> {
    pub shared: &'a ApiContext,
    pub store: &'a Store,
    pub metrics: &'a ServerMetrics,
    pub head: &'a Head<'a>,
    pub peer: Peer,
    pub request_id: u64,
    /// For a sign-in to the console: the ID token's claims together with those from the UserInfo endpoint.
    pub console_claims: Option<&'a ClaimSet>,
    /// Memory budget for the form, which must be read before its signature can be verified.
    pub memory: &'a Budget,
}

impl<'a> IncomingIamRequest<'a> {
    /// Handles the request. Every error is converted to a response.
    pub(crate) fn respond(self, body: &'a mut RequestBody) -> BoxFuture<'a, Reply> {
        Box::pin(async move {
            match self.read(body).await {
                Ok(form) => self.respond_to_form(form).await,
                Err(error) => self.with_headers(error_response(Service::Iam, &error, &self.id())),
            }
        })
    }

    /// Like [`IncomingIamRequest::respond`], for a request whose body has already been read.
    pub fn respond_to_form(self, form: Bytes) -> BoxFuture<'a, Reply> {
        Box::pin(async move {
            let reply = match self.request(&form) {
                Err(error) => error_response(Service::Iam, &error, &self.id()),
                Ok(request) => match self.perform(&request, &form).await {
                    Ok(document) => Reply::xml(document),
                    Err(error) => error_response(Service::of(request.work), &error, &request.id),
                },
            };
            self.with_headers(reply)
        })
    }

    fn id(&self) -> String {
        format!("{:016X}", self.request_id)
    }

    fn with_headers(&self, reply: Reply) -> Reply {
        reply.with_headers([
            ("content-type", "text/xml".to_owned()),
            ("x-amzn-requestid", self.id()),
        ])
    }

    async fn read(&self, body: &mut RequestBody) -> Result<Bytes> {
        let body_use = BodyUse::Document {
            bytes_max: FORM_BYTES_MAX,
            checksummed: false,
        };
        let plan = BodyPlan::new(self.head, &Authenticated::anonymous(self.head)?, body_use)?;
        Ok(body.document(plan, self.memory).await?)
    }

    fn request(&self, form: &[u8]) -> Result<Request<'a>> {
        let parameters = Parameters::parse(self.head, form)?;
        let name = parameters.get("Action").ok_or_else(|| {
            IamError::bad_request("MissingAction", "The request is missing the Action parameter.")
        })?;
        let (action, work) = actions::find(name).ok_or_else(|| actions::unsupported_error(name))?;
        trace::note(|record| record.operation = Some(action.to_owned()));
        Ok(Request {
            shared: self.shared,
            store: self.store,
            id: self.id(),
            action,
            work,
            parameters,
            peer: self.peer,
            user_agent: self.head.header("user-agent").ok().flatten(),
            now: self.shared.clock.wall(),
            console_claims: self.console_claims,
            web_subject: OnceLock::new(),
            created_key: OnceLock::new(),
        })
    }

    async fn perform(&self, request: &Request<'_>, form: &[u8]) -> Result<String> {
        if !request.work.is_read() {
            reject_in_preview(self.store)?;
        }
        if matches!(request.work, ActionKind::WebIdentity) {
            // Verify the token first, so that unauthenticated clients cannot write to the audit log.
            let claims = web_identity::verify(request).await?;
            return audited(request, None, Box::pin(web_identity::assume(request, &claims))).await;
        }
        let signer = self
            .authenticate(request, form)
            .await
            .inspect_err(trace::note_error)
            .inspect_err(|error| self.metrics.record_rejection(error))?;
        let signer = signer.ok_or_else(|| {
            IamError::new(
                StatusCode::FORBIDDEN,
                "MissingAuthenticationToken",
                "The request is not signed.",
            )
        })?;
        admission::admit(self.store, &signer).await?;
        let work = Box::pin(run_as_signer(request, &signer));
        match request.work.is_read() {
            true => work.await,
            false => audited(request, Some(&user_of(&signer)), work).await,
        }
    }

    async fn authenticate(
        &self,
        request: &Request<'_>,
        form: &[u8],
    ) -> ullage_s3_protocol::Result<Option<Identity<'a>>> {
        let service = Service::of(request.work).name();
        let Some(credential) = Credential::of_query_api(self.head, service, form, UnixMs(request.now.0))?
        else {
            reject_in_preview(self.store)?;
            return Ok(None);
        };
        let signer = identify_signer(self.shared, self.store, &credential).await?;
        credential.verify(signer.secret(), &self.shared.signing_keys)?;
        signer.record_use(self.shared, self.store, service);
        Ok(Some(signer))
    }
}

/// In IAM, the holder of the gateways' root keys is only the root user of the first account.
fn user_of(signer: &Identity<'_>) -> Arc<User> {
    match signer {
        Identity::Root(keys) => Arc::new(User::new(
            Rights::of_first_root(),
            &keys.access_key,
            keys.secret_key.clone(),
        )),
        Identity::User(user) => Arc::clone(user),
    }
}

/// Authorizes and performs the request, and retries if the caller or the entity changed concurrently.
async fn run_as_signer(request: &Request<'_>, signer: &Identity<'_>) -> Result<String> {
    let mut tries = 0;
    loop {
        let user = match signer {
            Identity::Root(_) => user_of(signer),
            Identity::User(user) => reload_user(request.store, user).await?,
        };
        match dispatch(&Call { request, user }).await {
            Err(error) if error.code == STALE && tries < STALE_RETRIES => tries += 1,
            result => return result,
        }
    }
}

async fn dispatch(call: &Call<'_>) -> Result<String> {
    let work: BoxFuture<'_, Result<String>> = match call.work {
        ActionKind::CallerIdentity => return Ok(sts::caller_identity(call)),
        ActionKind::WebIdentity => {
            return Err(IamError::denied(
                "This action requires an ID token, not a signature.",
            ));
        }
        ActionKind::Create(kind) => Box::pin(changes::create(call, kind)),
        ActionKind::Change(kind, edit) => Box::pin(changes::change(call, kind, edit)),
        ActionKind::Read(kind, aspect) => Box::pin(reads::read(call, kind, aspect)),
        ActionKind::List(target) => Box::pin(listings::list(call, target)),
        ActionKind::Report(report) => Box::pin(reports::report(call, report)),
        ActionKind::Session(credentials) => Box::pin(sts::credentials(call, credentials)),
    };
    call.check_credentials()?;
    work.await
}

async fn audited(
    request: &Request<'_>,
    user: Option<&User>,
    work: BoxFuture<'_, Result<String>>,
) -> Result<String> {
    let line = AuditLine::new(|outcome| {
        let format_parameter = |name: &&str| {
            Some(format!(
                "{name}={:.AUDITED_CHARACTERS_MAX$}",
                request.parameters.get(name)?
            ))
        };
        let parameters: Vec<String> = AUDITED.iter().filter_map(format_parameter).collect();
        let caller = user.and_then(|user| user.principal().arn());
        info!(
            target: AUDIT,
            request_id = %request.id,
            access_key = user.map(|user| user.access_key.as_str()),
            caller = caller.as_ref().or(request.web_subject.get()),
            operation = request.action,
            parameters = parameters.join(" "),
            made_key = request.created_key.get(),
            outcome,
            "IAM or STS change request"
        );
    });
    line.during(work, |error| error.code).await
}

fn error_response(service: Service, error: &IamError, request_id: &str) -> Reply {
    trace::note(|record| {
        record.error = Some(error.code.to_owned());
        if error.status == StatusCode::FORBIDDEN {
            record.reason.get_or_insert_with(|| error.message.clone());
        }
    });
    let mut xml = service.document("ErrorResponse");
    xml.open("Error");
    xml.text(
        "Type",
        if error.status.is_server_error() {
            "Receiver"
        } else {
            "Sender"
        },
    );
    xml.text("Code", error.code);
    // Messages echo the client's input, and clients' XML parsers reject control characters even when they are
    // escaped.
    xml.text("Message", &error.message.replace(char::is_control, " "));
    xml.close("Error");
    xml.text("RequestId", request_id);
    xml.close("ErrorResponse");
    Reply {
        status: error.status,
        ..Reply::xml(xml.finish())
    }
}
