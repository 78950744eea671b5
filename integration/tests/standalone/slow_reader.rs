//! Tests that a slow GET returns the original bytes even if its object is deleted or overwritten while it is
//! being read.

use std::time::Duration;

use ullage_integration::admin_json::{Admin, DEFAULT_CLASS};
use ullage_integration::content::Content;
use ullage_integration::http1::{Body, Connection, Head};
use ullage_integration::s3::{Request, S3};
use ullage_integration::seed;
use ullage_integration::standalone::{Options, Standalone};

const BUCKET: &str = "slow";
/// The slow reader's receive buffer, which limits how much the kernel accepts from the server before the test
/// reads it.
const RECEIVE_BYTES: u32 = 64 << 10;

struct SlowReader {
    connection: Connection,
    head: Head,
    content: Content,
    offset: u64,
}

impl SlowReader {
    async fn start(s3: &S3, key: &str, content: Content) -> anyhow::Result<Self> {
        let mut connection = Connection::open_with_receive_buffer(s3.address(), RECEIVE_BYTES).await?;
        connection
            .send(
                s3.head_bytes(&Request::object("GET", BUCKET, key), 0),
                Body::Empty,
            )
            .await?;
        let head = connection.read_head(false).await?;
        assert_eq!((head.status, head.content_length()), (200, Some(content.length)));
        Ok(Self {
            connection,
            head,
            content,
            offset: 0,
        })
    }

    /// Reads up to offset `end`, checking every byte and pausing after every `pause_every` bytes.
    async fn read_to(&mut self, end: u64, pause_every: u64, pause: Duration) -> anyhow::Result<()> {
        let mut next_pause = self.offset + pause_every;
        while self.offset < end {
            let Some(piece) = self.connection.next_piece(&mut self.head).await? else {
                break;
            };
            assert_eq!(
                self.content.check(self.offset, piece),
                Ok(()),
                "wrong byte after the object changed"
            );
            self.offset += piece.len() as u64;
            if self.offset >= next_pause {
                next_pause += pause_every;
                tokio::time::sleep(pause).await;
            }
        }
        Ok(())
    }

    async fn read_to_end(&mut self) -> anyhow::Result<()> {
        let sixteenth = (self.content.length / 16).max(1);
        self.read_to(u64::MAX, sixteenth, Duration::from_millis(500))
            .await?;
        assert_eq!(
            self.offset, self.content.length,
            "the GET must return the whole object"
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_get_survives_delete_and_overwrite() -> anyhow::Result<()> {
    let seed = seed::announce("slow_get_survives_delete_and_overwrite");
    // The chunks are small, so that their locations span several pages.
    let length = (seed::number_from_env("ULLAGE_TEST_LARGE_MIB", seed::ci_or_all(384, 1024)) << 20) / 4;
    // With a delay, the chunks would survive even if reads did not protect them.
    let standalone = Standalone::start(Options::default().without_deletion_delay()).await?;
    Admin::for_standalone(&standalone)?.run(&[
        "class",
        "set",
        DEFAULT_CLASS,
        "--copies",
        "2",
        "--chunk",
        "1MiB",
    ])?;
    let s3 = standalone.s3()?;
    s3.create_bucket(BUCKET).await?;
    let old = Content::new(seed, "old", length);
    for key in ["deleted", "overwritten"] {
        s3.put_multipart(BUCKET, key, old, 16 << 20).await?;
    }
    let mut deleted_reader = SlowReader::start(&s3, "deleted", old).await?;
    let mut overwritten_reader = SlowReader::start(&s3, "overwritten", old).await?;
    let first = length / 8;
    deleted_reader
        .read_to(first, u64::MAX / 2, Duration::ZERO)
        .await?;
    overwritten_reader
        .read_to(first, u64::MAX / 2, Duration::ZERO)
        .await?;

    s3.delete(BUCKET, "deleted").await?;
    let new = Content::new(seed, "new", 5 << 20);
    s3.put(BUCKET, "overwritten", Body::Content(new)).await?;
    assert_eq!(
        s3.get(BUCKET, "deleted").await?.status(),
        404,
        "the delete must be visible immediately"
    );
    s3.check(BUCKET, "overwritten", new).await?;
    // Run other requests in the meantime, so that the log advances and garbage collection runs.
    for index in 0..50 {
        let content = Content::new(seed, &format!("{index}"), 200_000);
        s3.put(BUCKET, &format!("other/{index}"), Body::Content(content))
            .await?;
        s3.delete(BUCKET, &format!("other/{index}")).await?;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let (one, other) = tokio::join!(deleted_reader.read_to_end(), overwritten_reader.read_to_end());
    one?;
    other?;
    s3.check(BUCKET, "overwritten", new).await
}
