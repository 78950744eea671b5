//! The text that is sealed in an import's row: the source's secret key, followed by one line for each option.
//! Without options it is only the key, which is all that gateways below `IMPORT_OPTIONS_LEVEL` understand.

use zeroize::Zeroizing;

const SESSION_TOKEN: &str = "session-token=";
const OPAQUE_ETAGS: &str = "opaque-etags";

/// The values must not contain line breaks.
pub(crate) struct SourceSecret<'a> {
    pub(crate) key: &'a str,
    pub(crate) session_token: Option<&'a str>,
    pub(crate) opaque_etags: bool,
}

impl<'a> SourceSecret<'a> {
    pub(crate) fn parse(text: &'a str) -> Self {
        let (key, options) = text.split_once('\n').unwrap_or((text, ""));
        Self {
            key,
            session_token: options.lines().find_map(|line| line.strip_prefix(SESSION_TOKEN)),
            opaque_etags: options.lines().any(|line| line == OPAQUE_ETAGS),
        }
    }

    pub(crate) fn to_text(&self) -> Zeroizing<String> {
        let mut parts = vec![self.key];
        if let Some(token) = self.session_token {
            parts.extend(["\n", SESSION_TOKEN, token]);
        }
        if self.opaque_etags {
            parts.extend(["\n", OPAQUE_ETAGS]);
        }
        Zeroizing::new(parts.concat())
    }
}
