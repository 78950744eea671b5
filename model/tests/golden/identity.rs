//! Samples of accounts and their users, groups, roles and policies.
