//! Copies by reference. A whole-object copy reads one key and writes another at the same instant. A copy into
//! a part of a multipart upload reads at one instant and writes at a later one.

use super::{Client, ROOT, TIMEOUT, conditions, etag_of, expect_value, md5_of, put_outcome};
use crate::linearizability::{Action, Condition, Value};
use rand::RngExt;
use ullage_gateway_core::data::get::{Lookup, ObjectName};
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::error::Error;
use ullage_model::checksum::Etag;
use ullage_model::namespace::request::{CopyObject, CopyPart, CopySource};
use ullage_model::namespace::rows::{BucketRow, VersionRow};
use ullage_model::rejection::Rejection;

impl Client {
    /// Copies `from` to `to`. One copy in three is conditional on `to` being absent.
    ///
    /// # Panics
    /// If the ETag in the response differs from that of the source version.
    pub(super) async fn copy(&mut self, bucket: &BucketRow, from: &str, to: &str) {
        if from == to {
            return;
        }
        let name = ObjectName {
            bucket: bucket.bucket,
            key: from.to_owned(),
            version: None,
            request_id: self.history.instant(),
        };
        let lookup = tokio::time::timeout(TIMEOUT, self.store.head(bucket, &name)).await;
        let Ok(Ok(Lookup::Found(source))) = lookup else {
            return;
        };
        let value = expect_value(from, &source.version.etag);
        let condition = match self.random.random_range(0..3) {
            0 => Condition::IfAbsent,
            _ => Condition::Always,
        };
        let write = |done| Action::Write {
            value,
            condition,
            done,
        };
        let pending = self.history.begin(self.number, to, write(None));
        let invoked = self.history.instant();
        let spec = CopySpec {
            bucket,
            from,
            to,
            value,
            condition,
        };
        let in_parts = self.random.random_bool(0.3);
        let copying = async {
            match in_parts {
                true => self.copy_in_parts(&spec, &source.version, invoked).await,
                false => self.copy_whole(&spec, source.version, invoked).await,
            }
        };
        let Ok(copied) = tokio::time::timeout(TIMEOUT, copying).await else {
            return;
        };
        if copied == Err(Error::Rejected(Rejection::SourceChanged)) {
            return self.history.discard(&pending);
        }
        self.record_result(
            &pending,
            put_outcome(&copied).map(|done| write(Some(done))),
            &copied,
        );
    }

    async fn copy_whole(&self, spec: &CopySpec<'_>, source: VersionRow, invoked: u64) -> Result<(), Error> {
        let copy = self.store.copy(CopyObject {
            actor: ROOT,
            source: bucket_ref(spec.bucket),
            source_key: spec.from.to_owned(),
            version: CopySource::Current(source.version),
            target: bucket_ref(spec.bucket),
            key: spec.to.to_owned(),
            conditions: conditions(spec.condition),
            random: self.store.random_number(),
            now: self.store.wall(),
            metadata: source.metadata,
            checksum: None,
        });
        let copied = copy.await?;
        assert_eq!(
            copied.etag,
            etag_of(spec.value),
            "the copy of {} has the wrong ETag",
            spec.from
        );
        self.history
            .read(self.number, spec.from, invoked, Some(spec.value));
        Ok(())
    }

    async fn copy_in_parts(
        &self,
        spec: &CopySpec<'_>,
        source: &VersionRow,
        invoked: u64,
    ) -> Result<(), Error> {
        let upload = self.create_upload(spec.bucket, spec.to).await?;
        let copy = self.store.copy_part(CopyPart {
            actor: ROOT,
            source: bucket_ref(spec.bucket),
            source_key: spec.from.to_owned(),
            version: CopySource::Current(source.version),
            first: 0,
            bytes: source.bytes,
            target: bucket_ref(spec.bucket),
            key: spec.to.to_owned(),
            upload,
            number: 1,
            now: self.store.wall(),
            etag: Etag::Md5(md5_of(spec.value)),
            checksum: None,
        });
        copy.await?;
        self.history
            .read(self.number, spec.from, invoked, Some(spec.value));
        self.complete(spec.bucket, spec.to, upload, 1, spec.value, spec.condition)
            .await
    }
}

/// The source, destination and condition of a copy.
struct CopySpec<'a> {
    bucket: &'a BucketRow,
    from: &'a str,
    to: &'a str,
    value: Value,
    condition: Condition,
}
