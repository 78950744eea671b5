//! Tests what declared metrics export, and that the reference page describes them.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod reference_page;

use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry, TextEncoder};
use ullage_metrics::{Declared as _, GaugeSeries as _, collect_on_scrape, doubling, metrics};

metrics! {
    struct Reads {
        /// Reads,
        /// by outcome.
        ///
        /// This paragraph is not help.
        #[metric("reads_total", labels("kind" = ["a", "b"], "outcome" = ["good", "failed"]))]
        reads: IntCounterVec,
        /// Errors.
        #[metric("errors_total", labels("device", "kind" = ["a"]))]
        errors: IntCounterVec,
        /// Duration.
        #[metric("read_seconds", buckets = doubling::<3>(0.5))]
        seconds: Histogram,
    }
    internal {
        good_a: IntCounter = reads.with_label_values(&["a", "good"]),
    }
}

metrics! {
    struct Space {
        /// Free bytes.
        #[metric("free_bytes", labels("vendor"))]
        free: IntGaugeVec,
        /// Lag.
        #[metric("lag_seconds")]
        lag: IntGaugeVec,
    }
}

metrics! {
    struct Expiry {
        /// Expiry.
        #[metric("<service>_expiry", labels("use"))]
        time: IntGauge,
    }
}

fn page(registry: &Registry) -> String {
    TextEncoder::new().encode_to_string(&registry.gather()).unwrap()
}

fn series(registry: &Registry) -> Vec<String> {
    let page = page(registry);
    let lines = page.lines().filter(|line| !line.starts_with('#'));
    lines.map(str::to_owned).collect()
}

#[test]
fn exports_declared_help_buckets_and_known_series() {
    let registry = Registry::new();
    Reads::register(&registry).unwrap().good_a.inc();
    let expected = r#"# HELP read_seconds Duration.
# TYPE read_seconds histogram
read_seconds_bucket{le="0.5"} 0
read_seconds_bucket{le="1"} 0
read_seconds_bucket{le="2"} 0
read_seconds_bucket{le="+Inf"} 0
read_seconds_sum 0
read_seconds_count 0
# HELP reads_total Reads, by outcome.
# TYPE reads_total counter
reads_total{kind="a",outcome="failed"} 0
reads_total{kind="a",outcome="good"} 1
reads_total{kind="b",outcome="failed"} 0
reads_total{kind="b",outcome="good"} 0
"#;
    assert_eq!(page(&registry), expected);
}

#[test]
fn rejects_second_registration() {
    let registry = Registry::new();
    Space::register(&registry).unwrap();
    assert!(Space::register(&registry).is_err());
    assert!(collect_on_scrape::<Space>(&registry, &[], Some).is_err());
}

#[test]
fn scrape_exports_only_what_it_has_read() {
    let registry = Registry::new();
    let mut scrapes = 0;
    let read = move |space: Space| {
        scrapes += 1;
        space.free.add(&[&format!("v{scrapes}")], 7);
        if scrapes == 1 {
            space.free.add(&["v1"], u64::MAX);
            space.lag.set(&[], 3);
        }
        (scrapes < 3).then_some(space)
    };
    collect_on_scrape(&registry, &[], read).unwrap();
    let saturated = format!("free_bytes{{vendor=\"v1\"}} {}", i64::MAX as f64);
    assert_eq!(series(&registry), [saturated.as_str(), "lag_seconds 3"]);
    assert_eq!(series(&registry), ["free_bytes{vendor=\"v2\"} 7"]);
    assert_eq!(page(&registry), "");
}

#[test]
fn constants_complete_names_and_labels() {
    let registry = Registry::new();
    for purpose in ["admin", "s3"] {
        collect_on_scrape::<Expiry>(&registry, &[("service", "gateway"), ("use", purpose)], Some).unwrap();
    }
    assert_eq!(
        series(&registry),
        ["gateway_expiry{use=\"admin\"} 0", "gateway_expiry{use=\"s3\"} 0"]
    );
    assert!(Expiry::create(&[("use", "s3")]).is_err());
    assert!(Expiry::create(&[("service", "gateway")]).is_err());
}
