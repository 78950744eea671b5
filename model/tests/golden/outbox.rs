//! Samples of notifications and replication.
