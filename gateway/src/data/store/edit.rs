//! Commands and questions of edit.
