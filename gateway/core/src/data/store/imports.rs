//! Commands and queries for imports from other stores.

use super::Store;
use crate::error::Error;
use ullage_model::ids::ImportId;
use ullage_model::namespace::import::{
    Import, ImportCommand, ImportRow, ImportedBucket, ReportEntry, ReportList, is_restored,
};
use ullage_model::namespace::rows::WrappedKey;
use ullage_model::typed::{import_query, session_command};
use zeroize::Zeroizing;

/// The sealed part of an import's row. Its plaintext is the key, followed by one line for each option, so the values must not
/// contain line breaks.
#[derive(Default)]
pub struct SourceSecret {
    pub key: Zeroizing<String>,
    pub session_token: Option<Zeroizing<String>>,
    pub opaque_etags: bool,
}

const SESSION_TOKEN: &str = "session-token=";
const OPAQUE_ETAGS: &str = "opaque-etags";

impl Store {
    /// Returns whether the command must be repeated to finish its work.
    pub async fn change_import(&self, command: ImportCommand) -> Result<bool, Error> {
        let is_operators = matches!(command, ImportCommand::Start(_) | ImportCommand::Control(..));
        let more = self
            .submit(session_command::Import(Box::new(command)), None)
            .await?;
        if is_operators {
            self.import_changes.notify_one();
        }
        Ok(more)
    }

    /// Waits until the operator starts or changes an import through this gateway.
    pub async fn import_changed(&self) {
        self.import_changes.notified().await;
    }

    pub async fn imports(&self) -> Result<Vec<Import>, Error> {
        self.query(import_query::All).await
    }

    pub fn is_restored_import(&self, import: ImportId) -> bool {
        is_restored(import, self.engine.keeper.session().epoch)
    }

    pub async fn imported_buckets(&self, import: ImportId) -> Result<Vec<ImportedBucket>, Error> {
        self.query(import_query::Buckets(import)).await
    }

    /// Returns a page of a list that starts at entry number `from`, and the length of the list.
    pub async fn import_report(
        &self,
        import: ImportId,
        list: ReportList,
        from: u64,
    ) -> Result<(Vec<ReportEntry>, u64), Error> {
        self.query(import_query::Report { import, list, from }).await
    }

    /// Seals the secret of a source, bound to the import's name and URL.
    pub fn seal_import_secret(&self, name: &str, url: &str, secret: &SourceSecret) -> WrappedKey {
        let context = &self.engine.context;
        context.kek.seal_secret(
            &ImportRow::secret_name(name, url),
            &secret.encode(),
            &*context.random,
        )
    }

    pub fn import_secret(&self, row: &ImportRow) -> Result<SourceSecret, Error> {
        let name = ImportRow::secret_name(&row.name, &row.url);
        let text = self.engine.context.kek.open_secret(&name, &row.secret)?;
        Ok(SourceSecret::decode(&text))
    }
}

impl SourceSecret {
    fn decode(text: &str) -> Self {
        let (key, options) = text.split_once('\n').unwrap_or((text, ""));
        let token = options.lines().find_map(|line| line.strip_prefix(SESSION_TOKEN));
        Self {
            key: key.to_owned().into(),
            session_token: token.map(|token| token.to_owned().into()),
            opaque_etags: options.lines().any(|line| line == OPAQUE_ETAGS),
        }
    }

    fn encode(&self) -> Zeroizing<String> {
        let mut parts = vec![self.key.as_str()];
        if let Some(token) = &self.session_token {
            parts.extend(["\n", SESSION_TOKEN, token.as_str()]);
        }
        if self.opaque_etags {
            parts.extend(["\n", OPAQUE_ETAGS]);
        }
        Zeroizing::new(parts.concat())
    }
}

#[cfg(test)]
mod tests {
    use super::SourceSecret;

    #[test]
    fn source_secret_keeps_its_stored_form() {
        for (text, token, opaque_etags) in [
            ("key", None, false),
            ("key\nopaque-etags", None, true),
            ("key\nsession-token=a=\nopaque-etags", Some("a="), true),
        ] {
            let secret = SourceSecret::decode(text);
            assert_eq!(*secret.key, "key");
            assert_eq!(secret.session_token.as_deref().map(String::as_str), token);
            assert_eq!(secret.opaque_etags, opaque_etags);
            assert_eq!(*secret.encode(), text);
        }
    }
}
