//! Parses a form (`multipart/form-data`) from the connection. The fields are read first, in limited
//! memory, and the file is then exposed as a streaming body. Anything after the file is ignored.

use super::request_body::ByteSource;
use bytes::Bytes;
use futures::{Stream, stream};
use multer::{Field, Multipart};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use ullage_s3_protocol::form::FormFields;
use ullage_s3_protocol::limits::{FORM_FIELDS_BYTES_MAX, FORM_HEAD_BYTES_MAX};
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

/// The field whose value is the object.
const FILE: &str = "file";
/// While the fields are being read, the parser receives at most this many bytes at a time.
const SLICE_BYTES: usize = 4096;

/// A form that has been read up to the start of its file.
pub(crate) struct Form<'a> {
    /// The fields before the file, with `${filename}` replaced by the file's name.
    pub(crate) fields: FormFields,
    pub(crate) file: FormFile<'a>,
}

/// A form's file. Reading fails unless the data ends with the form's boundary.
pub(crate) struct FormFile<'a>(Field<'a>);

/// Memory needed to read the fields: one copy as received, and one as parsed.
pub(crate) const FORM_MEMORY: u64 = 2 * FORM_HEAD_BYTES_MAX;

/// Extracts the multipart boundary from the content type.
///
/// # Errors
/// PreconditionFailed if the content type is not that of a form.
pub(crate) fn boundary(content_type: Option<&str>) -> Result<String> {
    let boundary = content_type.and_then(|text| multer::parse_boundary(text).ok());
    boundary
        .ok_or_else(|| S3Error::precondition("Bucket POST must be of the enclosure-type multipart/form-data"))
}

impl<'a> Form<'a> {
    /// Reads the fields up to the file.
    ///
    /// # Errors
    /// MalformedPOSTRequest; MaxPostPreDataLengthExceeded; InvalidArgument; the errors of reading the body.
    pub(crate) async fn read<S: ByteSource>(body: &'a mut S, boundary: String) -> Result<Self> {
        let left = Arc::new(AtomicU64::new(FORM_HEAD_BYTES_MAX));
        let form = Multipart::new(wire(body, Arc::clone(&left)), boundary);
        let form = read_fields(form).await?;
        // The remaining bytes belong to the file, whose size is limited by the POST policy.
        left.store(u64::MAX, Ordering::Relaxed);
        Ok(form)
    }
}

async fn read_fields(mut form: Multipart<'_>) -> Result<Form<'_>> {
    let mut fields = FormFields::default();
    loop {
        let field = form.next_field().await.map_err(form_error)?.ok_or_else(|| {
            S3Error::argument(FILE, "", "POST requires exactly one file upload per request.")
        })?;
        let name = field.name().unwrap_or("").to_owned();
        if name.is_empty() {
            return Err(ErrorCode::MalformedPOSTRequest.into());
        }
        if name.eq_ignore_ascii_case(FILE) {
            fields.set_filename(field.file_name().unwrap_or(""))?;
            let file = FormFile(field);
            return Ok(Form { fields, file });
        }
        let value = field.bytes().await.map_err(form_error)?;
        let value = String::from_utf8(value.into())
            .map_err(|_| S3Error::argument(&name, "", "Form fields must be valid UTF-8."))?;
        fields.add(&name, value)?;
    }
}

/// Streams the body to the multipart parser. It yields between pieces, because the parser buffers everything
/// that is immediately available. Before the file, the data is passed in small slices, up to `left` bytes in
/// total.
fn wire<S: ByteSource>(body: &mut S, left: Arc<AtomicU64>) -> impl Stream<Item = Result<Bytes>> + Send {
    stream::unfold((body, Bytes::new(), left), |(body, mut rest, left)| async move {
        tokio::task::yield_now().await;
        if rest.is_empty() {
            match body.read().await {
                Ok(Some(data)) => rest = data,
                Ok(None) => return None,
                Err(error) => return Some((Err(error), (body, rest, left))),
            }
        }
        let allowed = left.load(Ordering::Relaxed);
        if allowed == u64::MAX {
            let data = std::mem::take(&mut rest);
            return Some((Ok(data), (body, rest, left)));
        }
        let slice = rest.split_to(rest.len().min(SLICE_BYTES));
        match allowed.checked_sub(slice.len() as u64) {
            Some(allowed) => {
                left.store(allowed, Ordering::Relaxed);
                Some((Ok(slice), (body, rest, left)))
            }
            None => {
                let error = S3Error::from(ErrorCode::MaxPostPreDataLengthExceeded);
                Some((Err(error), (body, rest, left)))
            }
        }
    })
}

impl ByteSource for FormFile<'_> {
    async fn read(&mut self) -> Result<Option<Bytes>> {
        self.0.chunk().await.map_err(form_error)
    }
}

/// Converts a parser error. Errors from the connection itself are passed through unchanged.
fn form_error(error: multer::Error) -> S3Error {
    match error {
        multer::Error::StreamReadFailed(error) => match error.downcast::<S3Error>() {
            Ok(error) => *error,
            Err(_) => ErrorCode::IncompleteBody.into(),
        },
        multer::Error::IncompleteFieldData { .. } | multer::Error::IncompleteStream => {
            ErrorCode::IncompleteBody.into()
        }
        _ => ErrorCode::MalformedPOSTRequest.into(),
    }
}

const _: () = assert!(FORM_FIELDS_BYTES_MAX as u64 + SLICE_BYTES as u64 <= FORM_HEAD_BYTES_MAX);

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, any, proptest};
    use proptest::{prop_assert, prop_assert_eq, prop_oneof};

    const CONTENT_TYPE: &str = "multipart/form-data; boundary=edge";

    #[test]
    fn rejects_content_type_without_form_boundary() {
        for content_type in [None, Some("text/plain"), Some("multipart/form-data")] {
            assert!(boundary(content_type).is_err(), "{content_type:?}");
        }
    }

    /// Returns the bytes in pieces, cycling through the given lengths.
    struct Pieces(Bytes, Vec<usize>, usize);

    impl ByteSource for Pieces {
        async fn read(&mut self) -> Result<Option<Bytes>> {
            if self.0.is_empty() {
                return Ok(None);
            }
            let length = self.1.get(self.2 % self.1.len().max(1)).copied().unwrap_or(1);
            self.2 += 1;
            Ok(Some(self.0.split_to(length.clamp(1, self.0.len()))))
        }
    }

    /// Parses a form and returns its fields and its file.
    fn read(form: &[u8], pieces: Vec<usize>) -> Result<(FormFields, Vec<u8>)> {
        let mut source = Pieces(Bytes::copy_from_slice(form), pieces, 0);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build();
        runtime.expect("the runtime should start").block_on(async {
            let Form { fields, mut file } = Form::read(&mut source, boundary(Some(CONTENT_TYPE))?).await?;
            let mut bytes = Vec::new();
            while let Some(data) = file.read().await? {
                bytes.extend_from_slice(&data);
            }
            Ok((fields, bytes))
        })
    }

    fn form(fields: &[(String, String)], file: &[u8]) -> Vec<u8> {
        let mut form = Vec::new();
        for (name, value) in fields {
            let part =
                format!("--edge\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
            form.extend_from_slice(part.as_bytes());
        }
        form.extend_from_slice(
            b"--edge\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\n",
        );
        form.extend_from_slice(file);
        form.extend_from_slice(b"\r\n--edge--\r\n");
        form
    }

    /// Generates bytes that often contain part of a boundary, but never a complete one.
    fn file() -> impl Strategy<Value = Vec<u8>> {
        let piece = prop_oneof![
            vec(any::<u8>(), 0..9),
            proptest::sample::select(vec![
                "\r",
                "\n",
                "\r\n",
                "\r\n-",
                "\r\n--",
                "\r\n--edg",
                "--edge",
                "-"
            ])
            .prop_map(|text| text.as_bytes().to_vec()),
        ];
        vec(piece, 0..20).prop_map(|pieces| pieces.concat()).prop_filter(
            "contains a complete boundary",
            |bytes| {
                // The end of the file may look like the start of the boundary that follows it.
                !bytes.windows(8).any(|window| window == b"\r\n--edge")
            },
        )
    }

    fn lengths() -> impl Strategy<Value = Vec<usize>> {
        vec(prop_oneof![4 => 1..12_usize, 1 => 12..9000_usize], 1..6)
    }

    proptest! {
        #[test]
        fn form_parses_however_it_is_split(
            names in proptest::collection::btree_map("[a-z]{1,8}x", "[ -~]{0,20}", 0..5),
            file in file(),
            lengths in lengths(),
        ) {
            let fields: Vec<(String, String)> = names.into_iter().collect();
            let (read, bytes) = read(&form(&fields, &file), lengths).expect("the form should parse");
            prop_assert_eq!(bytes, file);
            for (name, value) in &fields {
                prop_assert_eq!(read.get(name), Some(value.as_str()));
            }
        }

        #[test]
        fn rejects_truncated_form(file in file(), lengths in lengths(), cut in 9..200_usize) {
            let whole = form(&[("key".to_owned(), "k".to_owned())], &file);
            let end = whole.len().saturating_sub(cut);
            prop_assert!(read(&whole[..end], lengths).is_err());
        }

        #[test]
        fn parser_does_not_panic_on_arbitrary_input(
            noise in vec(prop_oneof![
                vec(any::<u8>(), 0..30),
                proptest::sample::select(vec![
                    "--edge", "\r\n", "--", "Content-Disposition: form-data", "; name=\"file\"", "; name=key", ":",
                ]).prop_map(|text| text.as_bytes().to_vec()),
            ], 0..30),
            lengths in lengths(),
        ) {
            let _ = read(&noise.concat(), lengths);
        }
    }

    #[test]
    fn limits_size_of_data_before_the_file() {
        let code = |form: &[u8]| read(form, vec![7000]).map(|_| ()).map_err(|error| error.code());
        let field = |bytes: usize| form(&[("key".to_owned(), "k".repeat(bytes))], b"x");
        assert_eq!(code(&field(20_000)), Ok(()));
        let too_long = Err(ErrorCode::MaxPostPreDataLengthExceeded);
        for bytes in [20 * 1024, 40_000, 10_000_000] {
            assert_eq!(code(&field(bytes)), too_long, "{bytes}");
        }
        // A part with endless headers, a form that never starts, and an excessive number of parts.
        let endless = format!("--edge\r\nContent-Disposition: {}", "x".repeat(10_000_000));
        assert_eq!(code(endless.as_bytes()), too_long);
        assert_eq!(code(&vec![b'-'; 10_000_000]), too_long);
        let many: Vec<_> = (0..100_000)
            .map(|n| (format!("x-ignore-{n}"), String::new()))
            .collect();
        assert_eq!(code(&form(&many, b"x")), too_long);
    }
}
