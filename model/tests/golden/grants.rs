//! Samples of owners and access control lists.
