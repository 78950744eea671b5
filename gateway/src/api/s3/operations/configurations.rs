//! Shared code for bucket configurations that are identified by an ID: naming, storing, reading, listing and
//! deleting them.

use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::{Body, Call, audited};
use futures::{FutureExt as _, TryFutureExt as _};
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_model::namespace::reports::{
    CONFIGURATION_BYTES_MAX, ConfigurationKind, Frequency, SetConfiguration,
};
use ullage_s3_protocol::configurations::{ConfigurationRequest, ListConfigurationsRequest};
use ullage_s3_protocol::responses::deleted;
use ullage_s3_protocol::xml::{Element, XmlWriter};
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

/// The size limit for a configuration in a request body.
pub(super) const BODY_BYTES_MAX: u64 = CONFIGURATION_BYTES_MAX as u64;
/// Configurations per page, as in S3.
const PAGE_SIZE: usize = 100;

/// Declares the four operations (put, get, list and delete) for one kind of configuration.
macro_rules! by_id {
    ($family:ident, $name:literal, $parameter:literal, $reads:ident, $writes:ident, $put:expr, $support:expr) => {{
        use super::configurations::BODY_BYTES_MAX;
        use super::operation::{Handler, Support, Work, document, respond, respond_without_body};
        use crate::api::s3::route::Verb::{Delete, Get, Put};
        use ullage_s3_policy::Action;
        use ullage_s3_protocol::configurations::{ConfigurationRequest, ListConfigurationsRequest};
        use ullage_s3_protocol::requests::needs::RequiredPermissions;
        &[
            Operation {
                support: $support,
                parameters: &["id"],
                body: document(BODY_BYTES_MAX),
                work: Work::Handler(&Handler {
                    read: ConfigurationRequest::read,
                    needs: |it| RequiredPermissions::of_bucket(Action::$writes, &it.bucket),
                    perform: |call, body, it| respond($put(call, body, it)),
                }),
                ..Operation::new(concat!("PutBucket", $name), Put.bucket(&[$parameter]))
            },
            Operation {
                support: Support::Yes("returns NoSuchConfiguration if none exists"),
                work: Work::Handler(&Handler {
                    read: ConfigurationRequest::read,
                    needs: |it| RequiredPermissions::of_bucket(Action::$reads, &it.bucket),
                    perform: |call, body, it| respond_without_body(body, $family.get(call, it)),
                }),
                ..Operation::new(concat!("GetBucket", $name), Get.bucket(&[$parameter]).with("id"))
            },
            Operation {
                support: Support::Yes("100 per page"),
                parameters: &["continuation-token"],
                work: Work::Handler(&Handler {
                    read: ListConfigurationsRequest::read,
                    needs: |it| RequiredPermissions::of_bucket(Action::$reads, &it.bucket),
                    perform: |call, body, it| respond_without_body(body, $family.list(call, it)),
                }),
                ..Operation::new(concat!("ListBucket", $name, "s"), Get.bucket(&[$parameter]))
            },
            Operation {
                support: Support::Yes("returns NoSuchConfiguration if none exists"),
                parameters: &["id"],
                work: Work::Handler(&Handler {
                    read: ConfigurationRequest::read,
                    needs: |it| RequiredPermissions::of_bucket(Action::$writes, &it.bucket),
                    perform: |call, body, it| respond_without_body(body, $family.delete(call, it)),
                }),
                ..Operation::new(concat!("DeleteBucket", $name), Delete.bucket(&[$parameter]))
            },
        ]
    }};
}
pub(super) use by_id;

/// One kind of configuration, with the root elements of its XML documents.
#[derive(Clone, Copy, Debug)]
pub(super) struct Family {
    pub(super) kind: ConfigurationKind,
    pub(super) root: &'static str,
    pub(super) list_root: &'static str,
}

impl Family {
    /// Parses the body of a PUT, whose `Id` must match the ID in the request.
    pub(super) async fn parse_body(self, body: Body<'_>, request: &ConfigurationRequest) -> Result<Element> {
        request.check_id()?;
        let root = Element::parse(&body.document().await?, self.root)?;
        if root.required("Id")?.as_str()?.trim() != request.id {
            return Err(ErrorCode::IdMismatch.into());
        }
        Ok(root)
    }

    pub(super) async fn get(self, call: &Call<'_>, request: &ConfigurationRequest) -> Result<Reply> {
        match load(call, &request.bucket, self.kind, &request.id, 1)
            .await?
            .pop()
        {
            Some((id, document)) if id == request.id => Ok(Reply::xml(document)),
            _ => Err(S3Error::from(ErrorCode::NoSuchConfiguration).with("BucketName", &request.bucket)),
        }
    }

    pub(super) async fn list(self, call: &Call<'_>, request: &ListConfigurationsRequest) -> Result<Reply> {
        let from = request.token.as_deref().unwrap_or("");
        let found = load(call, &request.bucket, self.kind, from, PAGE_SIZE + 1).await?;
        let page = found.iter().take(PAGE_SIZE);
        let page = page.map(|(_, document)| Element::parse(document.as_bytes(), self.root));
        let page = page.collect::<Result<Vec<_>>>()?;
        Ok(Reply::xml(XmlWriter::document(self.list_root, |xml| {
            xml.optional_text("ContinuationToken", request.token.as_deref());
            for configuration in &page {
                configuration.write(xml);
            }
            xml.boolean("IsTruncated", found.len() > PAGE_SIZE);
            if let Some((next, _)) = found.get(PAGE_SIZE) {
                xml.text("NextContinuationToken", next);
            }
        })))
    }

    pub(super) async fn delete(self, call: &Call<'_>, request: &ConfigurationRequest) -> Result<Reply> {
        request.check_id()?;
        set(call, request, self.kind, None, None).await?;
        Ok(deleted())
    }
}

/// Returns the IDs and documents of up to `limit` configurations, starting at the ID `from`.
pub(super) async fn load(
    call: &Call<'_>,
    bucket: &str,
    kind: ConfigurationKind,
    from: &str,
    limit: usize,
) -> Result<Vec<(String, String)>> {
    let found = call.run_authorized(bucket, |_, bucket| async move {
        Ok(call.store.configurations(&bucket, kind, from, limit).await?)
    });
    found.await.map_err(operation_error)
}

/// Stores a validated configuration, or deletes it if `root` is `None`.
pub(super) async fn set(
    call: &Call<'_>,
    request: &ConfigurationRequest,
    kind: ConfigurationKind,
    root: Option<&Element>,
    frequency: Option<Frequency>,
) -> Result<()> {
    let result = call.run_authorized(&request.bucket, |actor, bucket| async move {
        let set = SetConfiguration {
            actor,
            bucket: bucket_ref(&bucket),
            kind,
            id: request.id.clone(),
            document: root.map(Element::to_document),
            frequency,
            now: call.shared.clock.wall(),
        };
        Ok(call.store.set_configuration(set).await?)
    });
    audited(call, &request.bucket, result.map_err(operation_error).boxed()).await
}
