//! Backups on vendors, restores from them, the deletion delay and `bucket recover`.
