//! Refuses a request whose bucket is in a host name that is not under `domain`. Read as a path-style request,
//! `PUT cellar.HOST/photos/cat.jpg` would write to the bucket `photos`.
//!
//! The request alone cannot show that, because `backup.example.com` may be the server's name although a bucket `backup`
//! exists. So the gateway collects its own names, and suspects only hosts that put an existing bucket in front of one. It refuses
//! them instead of serving them: if the host is another name of the server after all, the owner of that bucket would otherwise
//! receive everybody's uploads.

use crate::config::GatewayConfig;
use crate::s3_errors::s3_error;
use http::Method;
use parking_lot::RwLock;
use std::net::Ipv4Addr;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::head::Level;
use ullage_s3_protocol::names::check_bucket_name;
use ullage_s3_protocol::{Head, Result, S3Error};
use ullage_transport::public_tls::PublicTls;

const LEARNED_NAMES_MAX: usize = 64;
/// A name with two labels is a machine under these, and elsewhere an organization's domain.
const PRIVATE_TOP_LEVELS: [&str; 7] = [
    "home",
    "internal",
    "lan",
    "local",
    "localdomain",
    "localhost",
    "test",
];

/// Countries register organizations under these, as in `example.co.uk`.
const COUNTRY_SECOND_LEVELS: [&str; 9] = ["ac", "co", "com", "edu", "gov", "ne", "net", "or", "org"];

/// The names under which clients reach this gateway, in lower case.
#[derive(Debug)]
pub(crate) struct OwnNames {
    domains: Vec<String>,
    /// Their first labels count under any domain, as in `nas.local` and `nas.fritz.box`.
    machine: Vec<String>,
    tls: Option<PublicTls>,
    /// The hosts that the root user has signed since the start, which include those of proxies. Other users could block a host by
    /// signing its parent.
    learned: RwLock<Vec<String>>,
}

impl OwnNames {
    pub(crate) fn new(config: &GatewayConfig, tls: Option<PublicTls>) -> Self {
        let machine = config.host_names.iter().chain(&config.machine_name);
        let machine = machine.map(String::as_str).chain(["localhost"]);
        Self {
            domains: config.domain.iter().map(|it| normalized(it)).collect(),
            machine: machine.filter_map(dns_name).collect(),
            tls,
            learned: RwLock::default(),
        }
    }

    /// Remembers the host of a path-style request that the root user has signed with Version 4.
    pub(super) fn learn(&self, host: &str) {
        let is_new =
            |learned: &[String], name: &String| learned.len() < LEARNED_NAMES_MAX && !learned.contains(name);
        let Some(name) = dns_name(host).filter(|name| is_new(&self.learned.read(), name)) else {
            return;
        };
        let mut learned = self.learned.write();
        if is_new(&learned, &name) {
            learned.push(name);
        }
    }

    /// # Errors
    /// InvalidRequest if the client has put a bucket in the host name, and the head was parsed as path style.
    pub(super) async fn check(&self, store: &Store, head: &Head<'_>) -> Result<()> {
        let Some(name) = dns_name(head.host()).filter(|_| !head.is_virtual_host()) else {
            return Ok(());
        };
        if let Some((bucket, parent)) = self.split(&name) {
            // Creating this bucket would lock the client out of the name that it uses.
            if head.method() == Method::PUT && head.level() == Level::Bucket && head.bucket() == Some(bucket)
            {
                return Err(bucket_in_host(&name, bucket, parent));
            }
            // On the heap, so that the lookup does not enlarge the future of every request.
            match Box::pin(store.settings_cache().bucket(bucket)).await {
                Ok(_) => return Err(bucket_in_host(&name, bucket, parent)),
                Err(Error::Rejected(Rejection::NoSuchBucket)) => {}
                Err(error) => return Err(s3_error(error)),
            }
        }
        // A client would take the list of buckets for an empty list of objects.
        let lists_objects = head.level() == Level::Service && head.has_parameter("list-type");
        match name.split_once('.') {
            Some((bucket, parent)) if lists_objects => Err(bucket_in_host(&name, bucket, parent)),
            _ => Ok(()),
        }
    }

    /// Splits `name` into a possible bucket and one of the own names, unless it is one of them itself.
    fn split<'a>(&self, name: &'a str) -> Option<(&'a str, &'a str)> {
        let certified = self.tls.as_ref().map(PublicTls::dns_names);
        let certified = certified.as_deref().unwrap_or_default();
        let is_listed = |name: &str| {
            let mut listed = self.domains.iter().chain(&self.machine).chain(certified);
            listed.any(|it| it == name)
        };
        let is_machine = |name: &str| self.machine.iter().any(|it| first_label(it) == first_label(name));
        if is_listed(name) {
            return None;
        }
        let is_own = |parent: &str| {
            is_listed(parent)
                || parent.parse::<Ipv4Addr>().is_ok()
                || self.learned.read().iter().any(|it| it == parent)
        };
        let mut splits = name
            .match_indices('.')
            .map(|(at, _)| (&name[..at], &name[at + 1..]));
        splits.find(|(bucket, parent)| {
            check_bucket_name(bucket).is_ok()
                && !is_organization(parent)
                && (is_machine(parent) || (!is_machine(name) && is_own(parent)))
        })
    }
}

fn bucket_in_host(name: &str, bucket: &str, parent: &str) -> S3Error {
    S3Error::invalid_request(format!(
        "The host name {name} begins with the bucket {bucket}, but virtual-hosted-style requests are not enabled for {parent}. \
             Configure the client for path-style requests, or start the server with --domain {parent}. If {name} is the \
             server's own name, use --domain {name} instead."
    ))
}

/// Returns a host without its port, or `None` for an IP address.
fn dns_name(host: &str) -> Option<String> {
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    let is_address = name.contains(['[', ':']) || name.parse::<Ipv4Addr>().is_ok();
    (!is_address).then(|| normalized(name))
}

fn normalized(name: &str) -> String {
    name.trim_matches('.').to_ascii_lowercase()
}

fn first_label(name: &str) -> &str {
    name.split_once('.').map_or(name, |(label, _)| label)
}

/// Returns whether `name` is like `example.com`. Certificates list such a name beside its wildcard, and the hosts below it are
/// servers rather than buckets.
fn is_organization(name: &str) -> bool {
    let mut suffix = name.split('.').skip(1);
    match (suffix.next(), suffix.next(), suffix.next()) {
        (Some(top), None, _) => !PRIVATE_TOP_LEVELS.contains(&top),
        (Some(second), Some(country), None) => country.len() == 2 && COUNTRY_SECOND_LEVELS.contains(&second),
        _ => false,
    }
}
