//! Background work that needs plaintext or secrets, and is therefore done by gateways.
//!
//! [`outbox`] claims the queues of targets, and delivers their entries through [`replication`] and
//! [`notifications`]. [`reports`] runs [`access_log`] and [`inventory`], which write objects into buckets.
//! [`import`] copies buckets from other stores. [`alerts`] notifies the owner of problems.
//! The APIs may use workers; workers reach the S3 API only through [`context::Host`].

pub(crate) mod access_log;
pub(crate) mod alerts;
pub(crate) mod context;
mod failure;
pub mod import;
pub(crate) mod inventory;
mod notifications;
pub mod outbound;
pub mod outbox;
mod replication;
mod report_metrics;
pub(crate) mod reports;

/// Converts `LastModifiedDate` to `last_modified_date`.
fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}
