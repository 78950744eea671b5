//! What the configurations that a bucket has by id have in common: how they are named, stored, read, listed and deleted.
