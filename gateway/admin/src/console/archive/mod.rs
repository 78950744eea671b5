//! Downloads a folder as a zip archive, which is streamed while its objects are read.
//!
//! The format ends with a directory of all entries, so memory grows with their number, but not with their
//! size. The folder is therefore listed first, and a folder that is too large is rejected before the response
//! starts. After that, a failure aborts the connection without sending the directory: the browser reports a
//! failed download, and the partial file is not a valid archive.

mod names;
mod source;
mod writer;

use super::Console;
use super::sign_in::ConsoleUser;
use crate::error::{AdminError, Result};
use crate::response::json;
use http::{Method, Response, StatusCode, header};
use parking_lot::Mutex;
use source::{Object, Source};
use std::collections::BTreeMap;
use std::sync::Arc;
use ullage_gateway::api::io::response_body::ResponseBody;
use ullage_gateway::proxies::Peer;
use ullage_gateway_core::memory::{Budget, MemoryPermit};
use ullage_model::ids::{AccountId, UserId};
use ullage_s3_protocol::Head;
use ullage_s3_protocol::percent::{Slash, encode};

const MIB: u64 = 1024 * 1024;
const OBJECTS_MAX: usize = 100_000;
/// Maximum total length of the keys in one archive.
const KEY_BYTES_MAX: u64 = 10 * MIB;
/// Memory for the archives of one tenant. The largest possible archive needs 112 MiB.
const TENANT_MEMORY: u64 = 128 * MIB;
/// Memory for all archives of a gateway, which one tenant therefore cannot exhaust.
const MEMORY: u64 = 2 * TENANT_MEMORY;
const EXHAUSTED: &str = "the memory budget for zip archives is exhausted";
/// Memory for an archive's buffers and for one page of its listing.
const ARCHIVE_MEMORY: u64 = 4 * MIB;
/// Memory for an entry in the listing, in the zip writer and in the encoded directory, without its name.
const ENTRY_MEMORY: u64 = 700;
/// How many copies of an entry's name can exist at one time.
const NAME_COPIES: u64 = 4;
/// How many objects a check tests for read permission.
const CHECKED_OBJECTS_MAX: usize = 1000;

#[derive(Debug)]
pub(super) struct ArchiveMemory {
    all: Budget,
    /// A tenant is an account, or a user of the first account. Only administrators can create those.
    tenants: Mutex<BTreeMap<UserId, Budget>>,
}

impl ArchiveMemory {
    pub(super) fn new() -> Self {
        Self {
            all: Budget::new(MEMORY, EXHAUSTED),
            tenants: Mutex::default(),
        }
    }

    fn try_reserve(&self, user: UserId, bytes: u64) -> Option<[MemoryPermit; 2]> {
        let account = AccountId::of(user);
        let tenant = if account == AccountId::FIRST {
            user
        } else {
            account.root()
        };
        let mut tenants = self.tenants.lock();
        let own = tenants
            .entry(tenant)
            .or_insert_with(|| Budget::new(TENANT_MEMORY, EXHAUSTED));
        Some([own.try_reserve(bytes)?, self.all.try_reserve(bytes)?])
    }
}

impl Console {
    /// Serves `GET /console/api/zip?bucket=…&prefix=…`. With `check`, it returns only the folder's size or the
    /// error, because a browser does not show why a download failed.
    pub(super) async fn archive(
        &self,
        head: &Head<'_>,
        user: &ConsoleUser<'_>,
        peer: Peer,
    ) -> Result<Response<ResponseBody>> {
        let bucket = head.parameter("bucket")?.filter(|name| !name.is_empty());
        let bucket = bucket.ok_or_else(|| AdminError::invalid("the `bucket` parameter is missing"))?;
        let prefix = head.parameter("prefix")?.unwrap_or_default();
        if !prefix.is_empty() && !prefix.ends_with('/') {
            return Err(AdminError::invalid(
                "the `prefix` parameter must end with a slash",
            ));
        }
        let source = Source {
            s3: Arc::clone(&self.s3),
            signer: self.signer(user, "s3"),
            peer,
            user_agent: head.headers().get(header::USER_AGENT).cloned(),
            bucket: bucket.to_owned(),
        };
        let (objects, memory) = self.list_folder(user.id(), &source, prefix).await?;
        if head.has_parameter("check") {
            return check(&source, &objects).await;
        }
        let folder = prefix.rsplit('/').find(|name| !name.is_empty()).unwrap_or(bucket);
        let file_name = encode(&names::safe_segment(folder), Slash::Encode);
        let names = names::entry_names(&objects, prefix);
        Response::builder()
            .header(header::CONTENT_TYPE, "application/zip")
            .header(
                header::CONTENT_DISPOSITION,
                format!("attachment; filename*=UTF-8''{file_name}.zip"),
            )
            .body(ResponseBody::Streamed(writer::stream(
                source, objects, names, memory,
            )))
            .map_err(|error| AdminError::invalid(error.to_string()))
    }

    async fn list_folder(
        &self,
        user: UserId,
        source: &Source,
        prefix: &str,
    ) -> Result<(Vec<Object>, Vec<MemoryPermit>)> {
        let reserve = |bytes| {
            self.archives.try_reserve(user, bytes).ok_or_else(|| {
                let message = "too many folders are being downloaded from this gateway: try again later";
                AdminError::new(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", message)
            })
        };
        let mut memory = Vec::from(reserve(ARCHIVE_MEMORY)?);
        let (mut objects, mut key_bytes, mut cursor) = (Vec::new(), 0, None::<String>);
        loop {
            let (mut page, next) = source.list(prefix, cursor.as_deref()).await?;
            page.retain(|object| !(object.key == prefix && object.is_folder()));
            let page_bytes: u64 = page.iter().map(|object| object.key.len() as u64).sum();
            key_bytes += page_bytes;
            if objects.len() + page.len() > OBJECTS_MAX || key_bytes > KEY_BYTES_MAX {
                return Err(AdminError::invalid(format!(
                    "an archive is limited to {OBJECTS_MAX} objects and {} MiB of keys: download the subfolders separately, or use an S3 client",
                    KEY_BYTES_MAX / MIB
                )));
            }
            memory.extend(reserve(
                page.len() as u64 * ENTRY_MEMORY + page_bytes * NAME_COPIES,
            )?);
            objects.append(&mut page);
            cursor = next;
            if cursor.is_none() {
                return Ok((objects, memory));
            }
        }
    }
}

async fn check(source: &Source, objects: &[Object]) -> Result<Response<ResponseBody>> {
    let files: Vec<&Object> = objects.iter().filter(|object| !object.is_folder()).collect();
    for object in files.iter().take(CHECKED_OBJECTS_MAX) {
        source.read(Method::HEAD, &object.key).await?;
    }
    let bytes: u64 = files.iter().map(|object| object.bytes).sum();
    json(serde_json::to_vec(
        &serde_json::json!({ "objects": files.len(), "bytes": bytes }),
    ))
}

#[cfg(test)]
mod tests {
    use super::{ArchiveMemory, MIB, TENANT_MEMORY, UserId};

    #[tokio::test]
    async fn one_tenant_cannot_take_the_memory_of_others() {
        let memory = ArchiveMemory::new();
        let _held = memory.try_reserve(UserId(1), TENANT_MEMORY).unwrap();
        assert!(memory.try_reserve(UserId(1), MIB).is_none());
        assert!(memory.try_reserve(UserId(2), TENANT_MEMORY).is_some());
    }
}
