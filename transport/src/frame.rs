//! Length-prefixed messages within a streaming body. Each consists of its length (4 bytes, big-endian) and
//! that many bytes. Unframed bytes may follow the last message.

use bytes::{Buf, Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http_body::Body;
use http_body_util::BodyExt;

/// The size of the length prefix.
const LENGTH_BYTES: usize = 4;

/// The reason why a stream of messages ended early.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The connection failed, or ended in the middle of a message.
    #[error("connection interrupted: {0}")]
    Broken(String),
    /// A message exceeds the receiver's size limit.
    #[error("a message of {bytes} bytes exceeds the limit of {limit} bytes")]
    TooLong { bytes: usize, limit: usize },
}

/// Returns `message` with its length prefix.
///
/// # Panics
/// If it is 4 GiB or longer. No real message comes close.
#[must_use]
pub fn framed(message: &[u8]) -> Bytes {
    let length =
        u32::try_from(message.len()).unwrap_or_else(|_| panic!("cannot frame a message of 4 GiB or more"));
    let mut bytes = BytesMut::with_capacity(LENGTH_BYTES + message.len());
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(message);
    bytes.freeze()
}

/// Returns a stream of the messages in `body`, each of at most `limit` bytes. It ends with the body, or after
/// the first error.
pub fn messages<B>(body: B, limit: usize) -> BoxStream<'static, Result<Bytes, FrameError>>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: std::fmt::Display,
{
    stream::unfold(Some(FrameReader::new(body)), move |reader| async move {
        let mut reader = reader?;
        match reader.message(limit).await {
            Ok(Some(message)) => Some((Ok(message), Some(reader))),
            Ok(None) => None,
            Err(error) => Some((Err(error), None)),
        }
    })
    .boxed()
}

/// Reads messages, and any unframed bytes after them, from a body.
#[derive(Debug)]
pub struct FrameReader<B> {
    body: B,
    /// Bytes that were received but not yet returned.
    rest: Bytes,
}

impl<B> FrameReader<B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: std::fmt::Display,
{
    pub fn new(body: B) -> Self {
        Self {
            body,
            rest: Bytes::new(),
        }
    }

    /// Reads the next message, of at most `limit` bytes. Returns `None` at the end of the body.
    ///
    /// # Errors
    /// If the body fails or ends in the middle of a message, or the message is too long. The reader must not
    /// be used afterwards.
    pub async fn message(&mut self, limit: usize) -> Result<Option<Bytes>, FrameError> {
        if self.rest.is_empty() {
            match self.data().await? {
                Some(data) => self.rest = data,
                None => return Ok(None),
            }
        }
        let mut length = self.read_exact(LENGTH_BYTES).await?;
        let bytes = length.get_u32() as usize;
        if bytes > limit {
            return Err(FrameError::TooLong { bytes, limit });
        }
        self.read_exact(bytes).await.map(Some)
    }

    /// Returns the next non-empty run of bytes as it arrived, or `None` at the end of the body.
    pub async fn data(&mut self) -> Result<Option<Bytes>, FrameError> {
        if !self.rest.is_empty() {
            return Ok(Some(std::mem::take(&mut self.rest)));
        }
        while let Some(frame) = self.body.frame().await {
            let frame = frame.map_err(|error| FrameError::Broken(error.to_string()))?;
            if let Ok(data) = frame.into_data()
                && !data.is_empty()
            {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// Reads exactly `count` bytes.
    ///
    /// # Errors
    /// If the body fails or ends early.
    pub async fn read_exact(&mut self, count: usize) -> Result<Bytes, FrameError> {
        if self.rest.len() >= count {
            return Ok(self.rest.split_to(count));
        }
        // The buffer grows with the bytes received, not with the announced length.
        let mut bytes = BytesMut::from(std::mem::take(&mut self.rest));
        while bytes.len() < count {
            let Some(mut data) = self.data().await? else {
                return Err(FrameError::Broken(format!(
                    "the body ended {} bytes too early",
                    count - bytes.len()
                )));
            };
            let part = data.split_to(data.len().min(count - bytes.len()));
            bytes.extend_from_slice(&part);
            self.rest = data;
        }
        Ok(bytes.freeze())
    }
}
