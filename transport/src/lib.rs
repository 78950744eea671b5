//! Communication between Ullage's services: a network abstraction that a simulator can replace, mutual TLS
//! with identities issued by the cluster's own CA, and typed calls over HTTP/2. This crate contains nothing
//! specific to one service: routes and messages are defined by the services and by `ullage_protocol`.

mod activity;
pub mod api;
mod body;
pub mod ca_probe;
pub mod certificate_authority;
pub mod client;
pub mod cluster_cas;
pub mod credentials;
pub mod direct_metad;
mod drain_rate;
pub mod expiry;
mod flow_control;
mod forward;
pub mod frame;
mod handshakes;
pub mod health;
pub mod identity;
pub mod join_key;
pub mod link;
pub mod metad_call;
pub mod metad_nodes;
pub mod metrics_token;
pub mod network;
pub mod node_metrics;
pub mod public_tls;
pub mod rate_limiter;
mod read_ahead;
pub mod resources;
pub mod reverse;
pub mod secret_file;
pub mod server;
pub mod startup;
pub mod supervisor;
pub mod ticks;
mod tls;
pub mod trusted_cas;
mod unbuffered;
pub mod vendor_names;

pub use tls::install_default_tls_provider;
