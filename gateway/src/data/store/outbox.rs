//! Commands and questions of notifications and replication.
