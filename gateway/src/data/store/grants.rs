//! Commands and questions of owners and access control lists.
