//! Documents that come with requests, and answers as JSON.

use crate::api::admin::Call;
use crate::api::admin::error::{AdminError, Result};
use http::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use ullage_model::{parse_error, text};

/// The document that came with a request.
pub(in crate::api::admin) fn document<T: DeserializeOwned>(call: &Call) -> Result<T> {
    read(&call.document)
}

/// A document, however its author's editor saved it.
pub(in crate::api::admin) fn read<T: DeserializeOwned>(document: &[u8]) -> Result<T> {
    let wrong =
        |error: &dyn std::fmt::Display| AdminError::invalid(format!("the document cannot be read: {error}"));
    let text = text::decode(document).map_err(|error| wrong(&error))?;
    serde_json::from_str(&text).map_err(|error| wrong(&parse_error::redact(&error.to_string())))
}

/// An answer as JSON.
pub(in crate::api::admin) fn json<T: Serialize>(answer: &T) -> Result<Vec<u8>> {
    serde_json::to_vec(answer).map_err(|error| {
        tracing::error!(%error, "cannot write JSON");
        AdminError::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "InternalError",
            "the answer cannot be written",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::read;
    use crate::api::admin::class_views::ClassRule;

    #[test]
    fn documents_are_read_however_they_were_saved() {
        let text = "\u{feff}{\"copies\": 2, \"zones\": 0, \"pieces\": 1, \"chunk_bytes\": \"4 MiB\"}\r\n";
        let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [
            text.as_bytes().to_vec(),
            utf16,
            text.replace("\"4 MiB\"", "4194304").into(),
        ] {
            let rule = read::<ClassRule>(&saved).map(|rule| rule.named("COLD".to_owned()));
            assert_eq!(
                rule.ok().map(|row| row.chunk_bytes),
                Some(4 << 20),
                "{saved:02x?}"
            );
        }
        let refused = read::<ClassRule>(b"{\"copies\": \"\xfc\"}").unwrap_err();
        assert!(refused.message.contains("not UTF-8"), "{}", refused.message);
    }
}
