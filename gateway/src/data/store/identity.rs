//! Commands and questions of accounts and their users, groups, roles and policies.
