//! Work beside requests: notifications and replication.
