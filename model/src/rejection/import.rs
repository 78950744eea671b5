//! The reasons for rejecting a command of an import, or a write to one of its buckets.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ImportProblem {
    #[error("the bucket is read-only until its import from another store has finished")]
    ReadOnly,
    #[error("the import does not exist; `ullage admin import status` lists all imports")]
    NoSuchImport,
    #[error("import {0} already exists; see `ullage admin import status {0}`, or choose another name")]
    Exists(String),
    #[error(
        "an import's name must have 1 to 63 letters, digits, dots, hyphens or underscores, and start with a letter or digit"
    )]
    InvalidName,
    #[error("there are already {0} imports; delete one that has ended with `ullage admin import remove`")]
    TooMany(usize),
    #[error("the import's settings or progress report exceed {0} bytes")]
    TooLarge(usize),
    #[error("the import has already been finished or cancelled")]
    Ended,
    #[error("the import has not ended; finish or cancel it first")]
    NotEnded,
    #[error("the import's final pass is running; wait for it, or stop it with `ullage admin import pause`")]
    Finishing,
    #[error("another gateway has taken over the import, or the operator has changed it")]
    NotClaimed,
    #[error(
        "bucket {0} already exists in this store. An import can take over only an empty bucket of the root user that \
         has no lifecycle rules and no other import"
    )]
    BucketInUse(String),
    #[error("the source enabled versioning after this pass had started; the next pass imports the version")]
    NeedsVersioning,
    #[error("the source lists this version ID more than once")]
    DuplicateVersion,
}
