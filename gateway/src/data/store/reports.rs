//! Commands and questions of access logs and inventories.
