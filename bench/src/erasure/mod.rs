//! Compares a 4+2 erasure-coded class with three copies. Each class gets its own cluster of the same shape,
//! so that disk usage, traffic and memory can be attributed to it. Throughput is measured in interleaved
//! rounds. Repair and conversion change a cluster permanently, so they are measured last, and only once.

mod memory;
mod report;
mod subject;

use std::time::Duration;

use anyhow::{Context as _, ensure};

use crate::arguments::Erasure;
use crate::compare::Comparison;
use crate::run::PreparedWorkload;
use crate::workload::{Spec, Workload};
use memory::PeakMemory;
use report::{Both, ErasureReport};
use subject::Subject;

const OBJECT_BYTES: u64 = 16 << 20;
const CONNECTIONS: usize = 8;

/// Runs the benchmark and prints its report. Fails if any request failed.
pub fn run(options: &Erasure) -> anyhow::Result<()> {
    std::fs::create_dir_all(&options.directory).context("cannot create the data directory")?;
    // An error only means that the directory was already set.
    let _ = tempfile::env::override_temp_dir(&options.directory);
    let report = measure(options)?;
    match options.json {
        true => println!("{}", serde_json::to_string_pretty(&report)?),
        false => print!("{}", report.table()),
    }
    let error = report.first_error();
    ensure!(error.is_none(), "a request failed: {}", error.unwrap_or_default());
    Ok(())
}

fn measure(options: &Erasure) -> anyhow::Result<ErasureReport> {
    let runtime = tokio::runtime::Runtime::new().context("cannot start the Tokio runtime")?;
    let objects = options.size.div_ceil(OBJECT_BYTES).max(1);
    let stored_bytes = objects * OBJECT_BYTES;
    let mut coded = Subject::start(&runtime, "4+2", stored_bytes)?;
    let mut copies = Subject::start(&runtime, "3 copies", stored_bytes)?;
    coded.use_erasure_coding()?;
    let memory = (
        PeakMemory::watch(coded.gateway_pid()?),
        PeakMemory::watch(copies.gateway_pid()?),
    );

    eprintln!("storing {objects} objects in each cluster …");
    let get = spec(Workload::Get, objects, options);
    let (mut coded_objects, coded_disk) = coded.store(&get)?;
    let (mut copied_objects, copies_disk) = copies.store(&get)?;
    let coded_used = coded.used_bytes()?;

    eprintln!("PUT …");
    let put = measure_puts(
        &coded,
        &copies,
        &spec(Workload::Put, objects, options),
        options.rounds,
    )?;
    eprintln!("GET …");
    let mut gets = |name| {
        Comparison::of_prepared(
            name,
            &mut coded_objects,
            Some(&mut copied_objects),
            options.rounds,
        )
    };
    let get = gets("GET 16 MiB")?;
    eprintln!("GET with two vendors down …");
    let degraded_get = coded.with_two_vendors_down(|| gets("GET 16 MiB, two vendors of 4+2 down"))?;
    let gateway_peak_bytes = Both {
        coded: memory.0.finish()?,
        copies: memory.1.finish()?,
    };

    eprintln!("repair …");
    let repair = Both {
        coded: coded.lose_vendor()?,
        copies: copies.lose_vendor()?,
    };
    eprintln!("conversion …");
    let conversion_seconds = copies.convert(coded_used)?.as_secs_f64();
    Ok(ErasureReport {
        stored_bytes,
        disk_bytes: Both {
            coded: coded_disk,
            copies: copies_disk,
        },
        throughput: vec![put, get, degraded_get],
        repair,
        conversion_seconds,
        gateway_peak_bytes,
    })
}

fn spec(workload: Workload, objects: u64, options: &Erasure) -> Spec {
    let mut spec = Spec::new(workload, OBJECT_BYTES, CONNECTIONS);
    spec.keys = objects;
    spec.limit.time = Duration::from_secs(options.seconds);
    if workload == Workload::Put {
        spec.limit.operations = objects;
    }
    spec
}

/// Deletes each round's objects before the next round, so that the disk does not fill up and garbage
/// collection does not compete with a measurement.
fn measure_puts(
    coded: &Subject<'_>,
    copies: &Subject<'_>,
    spec: &Spec,
    rounds: u32,
) -> anyhow::Result<Comparison> {
    let mut result = Comparison {
        name: "PUT 16 MiB".to_owned(),
        spec: spec.clone(),
        goal: None,
        a: Vec::new(),
        b: Vec::new(),
        ratios: Vec::new(),
    };
    let one_round = |subject: &Subject<'_>| {
        let mut workload = PreparedWorkload::new(&subject.target, spec, "put")?;
        let summary = workload.run()?;
        workload.clean_up()?;
        subject.wait_for_deletions()?;
        anyhow::Ok(summary)
    };
    for _ in 0..rounds {
        let (a, b) = (one_round(coded)?, one_round(copies)?);
        result.ratios.push(a.bytes_per_second / b.bytes_per_second);
        result.a.push(a);
        result.b.push(b);
    }
    Ok(result)
}
