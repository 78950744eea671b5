//! Downloads that continue for more than an hour after their object was overwritten or deleted.

use super::CHUNK;
use crate::support::harness::{Harness, ROOT, Setup, into_error};
use bytes::Bytes;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::sleep;
use ullage_gateway_core::data::get::ObjectStream;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::data::store::{CompleteRequest, NewUpload, PartSummary};
use ullage_gateway_core::error::{AbortReason, Error};
use ullage_model::checksum::Etag;
use ullage_model::fat::query;
use ullage_model::fat::retained::DELAY_MS_DEFAULT;
use ullage_model::limits::{PART_BYTES_MIN, READER_MS};
use ullage_model::namespace::request::{Conditions, ListedPart};
use ullage_model::namespace::rows::Metadata;

/// Stores an object with a manifest of three parts, and returns its bytes.
async fn put_parts(harness: &Harness, key: &str) -> Bytes {
    let bucket = bucket_ref(&harness.bucket);
    let new = NewUpload {
        actor: ROOT,
        bucket,
        key: key.to_owned(),
        class: "STANDARD".to_owned(),
        metadata: Metadata::default(),
        checksum: None,
        reservation: None,
    };
    let upload = harness.store.create_upload(new).await.unwrap();
    let (mut whole, mut parts) = (Vec::new(), Vec::new());
    for (number, bytes) in (1..).zip([PART_BYTES_MIN + 1, PART_BYTES_MIN + 2, 100]) {
        let body = harness.body(bytes);
        let part = harness.put_part(key, upload, number, &body).await.unwrap();
        whole.extend_from_slice(&body);
        parts.push(ListedPart {
            number,
            etag: part.etag,
            checksum: None,
        });
    }
    let request = CompleteRequest {
        actor: ROOT,
        bucket,
        key: key.to_owned(),
        upload,
        parts,
        conditions: Conditions::default(),
        expected_bytes: None,
    };
    let combine = |_: &[PartSummary]| Ok::<_, Infallible>((Etag::Multipart([9; 16], 3), None));
    let completed = harness.store.complete_upload(&request, combine).await;
    completed.map_err(into_error).unwrap();
    whole.into()
}

struct Download {
    stream: ObjectStream,
    expected: Bytes,
}

impl Download {
    async fn open(harness: &Harness, key: &str, expected: &Bytes) -> Self {
        Self {
            stream: harness.open_stream(key).await,
            expected: expected.clone(),
        }
    }

    async fn step(&mut self) -> Result<(), Error> {
        let bytes = self.stream.next().await?.expect("the object ended early");
        assert!(bytes == self.expected.split_to(bytes.len()));
        Ok(())
    }

    async fn finish(&mut self) -> Result<(), Error> {
        while !self.expected.is_empty() {
            self.step().await?;
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn download_continues_while_its_deleted_data_is_retained_and_does_not_pin_it() {
    let harness = Harness::new(Setup::default()).await;
    harness.store.set_deletion_delay(DELAY_MS_DEFAULT).await.unwrap();
    let single = harness.body(4 * CHUNK);
    harness.put("single", &single).await.unwrap();
    let parts = put_parts(&harness, "parts").await;
    let mut downloads = [
        Download::open(&harness, "single", &single).await,
        Download::open(&harness, "parts", &parts).await,
        Download::open(&harness, "parts", &parts).await,
    ];
    harness.put("single", &harness.body(1)).await.unwrap();
    harness.delete("parts").await.unwrap();
    for _ in 0..2 {
        for download in &mut downloads {
            download.step().await.unwrap();
        }
        sleep(Duration::from_millis(READER_MS / 2 + 60_000)).await;
    }
    assert!(
        harness
            .metad
            .read(|rows| query::garbage_entries(rows, 1).unwrap().is_empty()),
        "the manifest has not been collected"
    );
    let [single, parts, slowest] = &mut downloads;
    single.finish().await.unwrap();
    parts.finish().await.unwrap();

    harness.store.set_deletion_delay(0).await.unwrap();
    sleep(Duration::from_secs(60)).await;
    harness.wait_until_consistent().await;
    assert_eq!(harness.copies_stored(), 0);
    assert_eq!(
        slowest.finish().await,
        Err(Error::ReadAborted(AbortReason::DataDeleted))
    );
}
