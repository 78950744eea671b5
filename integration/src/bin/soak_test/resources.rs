//! Samples memory, descriptors, threads and disk use into `resources.csv`, and checks that they level off.
//!
//! A restart would hide a leak, so only the three processes that are never killed are measured, by their process IDs. The first
//! third of the samples is the warm-up. The other two are compared by their medians, which ignore the peaks of repair and compaction.

use crate::load::Load;
use crate::store::{ADMIN_PORT, FRIEND, HOME, Store, read_metric};
use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use ullage_integration::process::{anonymous_bytes, disk_bytes};
use ullage_integration::settle;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const SAMPLES_PER_REPORT: usize = 12;
/// The allowed growth, in addition to [`Gauge::noise`].
const GROWTH_PERCENT_MAX: u64 = 10;

pub struct Resources {
    series: Vec<Series>,
    file: File,
}

struct Series {
    name: String,
    gauge: Gauge,
    samples: Vec<u64>,
}

enum Gauge {
    MemoryMib(u32),
    /// The part of the memory that is allocated, by the admin address and the name of the service. It excludes fragmentation.
    AllocatedMib(SocketAddr, &'static str),
    Descriptors(u32),
    DedicatedThreads(u32),
    PooledThreads(u32),
    DiskMib(Vec<PathBuf>),
}

impl Resources {
    pub fn new(store: &Store, survivor: usize) -> anyhow::Result<Self> {
        let mut series = Vec::new();
        for (index, service) in [(survivor, "gateway"), (HOME, "agent"), (FRIEND, "agent")] {
            let machine = &store.machines[index];
            let pid = machine.daemon.pid()?;
            let gauges = [
                ("memory MiB", Gauge::MemoryMib(pid)),
                (
                    "allocated MiB",
                    Gauge::AllocatedMib(machine.host.at(ADMIN_PORT), service),
                ),
                ("descriptors", Gauge::Descriptors(pid)),
                ("dedicated threads", Gauge::DedicatedThreads(pid)),
                ("pooled threads", Gauge::PooledThreads(pid)),
                ("data MiB", Gauge::DiskMib(vec![machine.data.clone()])),
            ];
            series.extend(gauges.map(|(name, gauge)| (format!("{} {name}", machine.daemon.name()), gauge)));
        }
        // Repair shifts data between the disks, so only their sum is stable.
        let disks = store.machines.iter().flat_map(|it| &it.disks);
        series.push((
            "all disks MiB".to_owned(),
            Gauge::DiskMib(disks.map(|it| it.path().to_owned()).collect()),
        ));
        Ok(Self {
            series: series
                .into_iter()
                .map(|(name, gauge)| Series {
                    name,
                    gauge,
                    samples: Vec::new(),
                })
                .collect(),
            file: File::create(store.directory.join("resources.csv"))?,
        })
    }

    pub async fn record(mut self, load: Arc<Load>) -> anyhow::Result<Self> {
        while load.runs_until(load.elapsed() + SAMPLE_INTERVAL).await {
            tokio::task::block_in_place(|| self.sample(&load))?;
        }
        Ok(self)
    }

    pub fn report(&self, load: &Load, must_level_off: bool) {
        for series in &self.series {
            let medians = medians_of_thirds(&series.samples);
            let summary = format!("{}, with the medians {medians:?},", series.name);
            if levels_off(medians, series.gauge.noise()) {
                load.log(format!("{summary} levels off"));
            } else if must_level_off {
                load.problem(format!("{summary} keeps growing"));
            } else {
                load.log(format!("{summary} still grows, which a short run allows"));
            }
        }
    }

    fn sample(&mut self, load: &Load) -> anyhow::Result<()> {
        let mut line = Vec::new();
        for series in &mut self.series {
            let value = series.gauge.read()?;
            series.samples.push(value);
            writeln!(self.file, "{},{},{value}", load.elapsed().as_secs(), series.name)?;
            line.push(format!("{} {value}", series.name));
        }
        if self.series[0].samples.len() % SAMPLES_PER_REPORT == 1 {
            load.log(line.join(", "));
        }
        Ok(())
    }
}

impl Gauge {
    fn read(&self) -> anyhow::Result<u64> {
        Ok(match self {
            Self::MemoryMib(pid) => anonymous_bytes(*pid)? >> 20,
            Self::AllocatedMib(address, service) => {
                let name = format!("ullage_{service}_heap_allocated_bytes");
                let bytes = tokio::runtime::Handle::current()
                    .block_on(settle::until(settle::deadline(), async || {
                        read_metric(*address, &name).await
                    }))?;
                format!("{bytes:.0}").parse::<u64>()? >> 20
            }
            Self::Descriptors(pid) => std::fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64,
            Self::DedicatedThreads(pid) => count_threads(*pid, |name| !is_pooled(name))?,
            Self::PooledThreads(pid) => count_threads(*pid, is_pooled)?,
            Self::DiskMib(paths) => paths.iter().map(|it| disk_bytes(it)).sum::<u64>() >> 20,
        })
    }

    /// Returns the growth that one more write buffer, connection pool or file explains.
    fn noise(&self) -> u64 {
        match self {
            Self::MemoryMib(_) | Self::AllocatedMib(..) => 16,
            Self::Descriptors(_) | Self::DedicatedThreads(_) => 8,
            // Tokio's blocking threads take turns, so under load none expires, and the pool keeps the size of its largest burst.
            Self::PooledThreads(_) => 48,
            Self::DiskMib(_) => 64,
        }
    }
}

fn is_pooled(thread_name: &str) -> bool {
    thread_name == "tokio-rt-worker" || thread_name.starts_with("device-")
}

fn count_threads(pid: u32, is_counted: impl Fn(&str) -> bool) -> anyhow::Result<u64> {
    let mut count = 0;
    for task in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        // The thread may have exited since it was listed.
        let name = std::fs::read_to_string(task?.path().join("comm"));
        count += u64::from(name.is_ok_and(|name| is_counted(name.trim_end())));
    }
    Ok(count)
}

fn medians_of_thirds(samples: &[u64]) -> [u64; 3] {
    [0, 1, 2].map(|third| {
        let mut window = samples[samples.len() * third / 3..samples.len() * (third + 1) / 3].to_vec();
        window.sort_unstable();
        window.get(window.len() / 2).copied().unwrap_or(0)
    })
}

fn levels_off([_, middle, last]: [u64; 3], noise: u64) -> bool {
    last <= middle + middle * GROWTH_PERCENT_MAX / 100 + noise
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_warm_up_and_compaction_cycles_but_rejects_leaks() {
        let accepts = |curve: fn(u64) -> u64| {
            levels_off(medians_of_thirds(&(0..600).map(curve).collect::<Vec<_>>()), 16)
        };
        assert!(accepts(|time| time.min(250)));
        assert!(accepts(|time| 300 + time % 70 * 3));
        assert!(accepts(|time| if time > 580 { 900 } else { 300 }));
        assert!(!accepts(|time| 300 + time / 3));
        assert!(!accepts(|time| 300 + time % 70 * 3 + time));
        assert!(!accepts(|time| time.max(400)));
    }
}
