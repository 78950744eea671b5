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

    /// Fails if the cluster's format level has no imports.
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

    /// Seals the secret key of a source, bound to the import's name and URL.
    pub fn seal_import_secret(&self, name: &str, url: &str, secret: &str) -> WrappedKey {
        let context = &self.engine.context;
        context
            .kek
            .seal_secret(&ImportRow::secret_name(name, url), secret, &*context.random)
    }

    pub fn import_secret(&self, row: &ImportRow) -> Result<Zeroizing<String>, Error> {
        self.engine
            .context
            .kek
            .open_secret(&ImportRow::secret_name(&row.name, &row.url), &row.secret)
    }
}
