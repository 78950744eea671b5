//! Runs openraft's conformance suite for log stores and state machines against the real stores.

use super::{LogStore, StateMachine, Stores, TypeConfig, open};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use ullage_metad_store::Steps;

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let data_dir = tempfile::tempdir().unwrap();
        let Stores { log, machine, .. } = open(data_dir.path(), &Steps::default()).unwrap();
        Ok((data_dir, log, machine))
    }
}

#[tokio::test]
async fn passes_openraft_conformance_suite() {
    Suite::test_all(Builder).await.unwrap();
}
