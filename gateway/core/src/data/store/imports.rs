//! Commands and queries for imports from other stores.

use super::Store;
use crate::error::Error;
use ullage_model::command::SessionCommand;
use ullage_model::ids::ImportId;
use ullage_model::namespace::import::{
    Import, ImportCommand, ImportQuery, ImportResponse, ImportRow, ImportedBucket, ReportEntry, ReportList,
    is_restored,
};
use ullage_model::namespace::rows::WrappedKey;
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;
use zeroize::Zeroizing;

impl Store {
    pub async fn change_import(&self, command: ImportCommand) -> Result<Reply, Error> {
        let is_operators = matches!(command, ImportCommand::Start(_) | ImportCommand::Control(..));
        let reply = Box::pin(self.submit(SessionCommand::Import(Box::new(command)), None)).await?;
        if is_operators {
            self.import_changes.notify_one();
        }
        Ok(reply)
    }

    /// Waits until the operator starts or changes an import through this gateway.
    pub async fn import_changed(&self) {
        self.import_changes.notified().await;
    }

    /// Fails if the cluster's format level has no imports.
    pub async fn imports(&self) -> Result<Vec<Import>, Error> {
        let response = self.query(Query::Import(ImportQuery::All)).await?;
        expect_response!(response, QueryResponse::Import(ImportResponse::All(all)) => all, "list imports")
    }

    pub fn is_restored_import(&self, import: ImportId) -> bool {
        is_restored(import, self.engine.keeper.session().epoch)
    }

    pub async fn imported_buckets(&self, import: ImportId) -> Result<Vec<ImportedBucket>, Error> {
        let response = self.query(Query::Import(ImportQuery::Buckets(import))).await?;
        expect_response!(response, QueryResponse::Import(ImportResponse::Buckets(all)) => all, "list imported buckets")
    }

    /// Returns a page of a list that starts at entry number `from`, and the length of the list.
    pub async fn import_report(
        &self,
        import: ImportId,
        list: ReportList,
        from: u64,
    ) -> Result<(Vec<ReportEntry>, u64), Error> {
        match self
            .query(Query::Import(ImportQuery::Report { import, list, from }))
            .await?
        {
            QueryResponse::Import(ImportResponse::Report(entries, length)) => Ok((entries, length)),
            _ => Err(Error::UnexpectedResponse("list an import's problems")),
        }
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
