//! The standard metrics of a process (Prometheus docs, "Writing client libraries", "Process metrics").
//!
//! The kubert-prometheus-process crate provides the same metrics, but requires an older version of prometheus-client.

use std::fmt;
use std::fs;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::exemplar::Exemplar;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use crate::util::clock;

/// The unit of CPU time in /proc/PID/stat: `USER_HZ`, which is 100 on every architecture that the image is built for.
const TICKS_PER_SECOND: f64 = 100.0;

/// Reads /proc on each scrape. A value that cannot be read is not exported.
#[derive(Debug)]
struct Process;

/// Registers the metrics under the prefix `process`.
pub(super) fn register(registry: &mut Registry) {
    let registry = registry.sub_registry_with_prefix("process");
    let started: Gauge = Gauge::default();
    started.set(clock::now().as_second());
    let help = "Start time of the process since 1970";
    registry.register_with_unit("start_time", help, Unit::Seconds, started);
    registry.register_collector(Box::new(Process));
}

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        if let Some(seconds) = cpu_seconds(&read("/proc/self/stat")) {
            let help = "User and system CPU time spent.";
            let mut counter = encoder.encode_descriptor("cpu", help, Some(&Unit::Seconds), MetricType::Counter)?;
            counter.encode_counter(&seconds, None::<&Exemplar<NoLabelSet, f64>>)?;
        }

        if let Some(size) = kibibytes(&read("/proc/self/status"), "VmRSS:") {
            encode_gauge(
                &mut encoder,
                "resident_memory",
                "Resident memory.",
                Some(&Unit::Bytes),
                size * 1024,
            )?;
        }

        if let Ok(entries) = fs::read_dir("/proc/self/fd") {
            // Do not count the descriptor that is used to read the directory.
            let count = entries.count().saturating_sub(1) as u64;
            encode_gauge(&mut encoder, "open_fds", "Open file descriptors.", None, count)?;
        }

        if let Some(limit) = max_open_files(&read("/proc/self/limits")) {
            let help = "Maximum number of open file descriptors.";
            encode_gauge(&mut encoder, "max_fds", help, None, limit)?;
        }

        Ok(())
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn encode_gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<&Unit>,
    value: u64,
) -> fmt::Result {
    encoder
        .encode_descriptor(name, help, unit, MetricType::Gauge)?
        .encode_gauge(&value)
}

/// Parses the CPU time from fields 14 and 15 of /proc/PID/stat.
///
/// The second field is the program's name in parentheses, which may contain any character, so counting starts after it.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let (_, fields) = stat.rsplit_once(") ")?;
    let mut times = fields.split(' ').skip(11).take(2).map(str::parse::<u32>);
    let user = times.next()?.ok()?;
    let system = times.next()?.ok()?;
    Some((f64::from(user) + f64::from(system)) / TICKS_PER_SECOND)
}

/// Parses a size from /proc/PID/status.
fn kibibytes(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().strip_suffix(" kB")?.parse().ok()
}

/// Parses the soft limit on open files from /proc/PID/limits.
fn max_open_files(limits: &str) -> Option<u64> {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_memory_and_file_limit_are_parsed_from_proc_files() {
        let stat = "7 (a) b (c)) S 1 7 7 0 -1 4194560 900 0 12 0 250 50 0 0 20 0 9 0 5000 1000 200 1";
        assert_eq!(cpu_seconds(stat), Some(3.0));
        assert_eq!(cpu_seconds(""), None);

        assert_eq!(kibibytes("Name:\ta\nVmRSS:\t    2048 kB\n", "VmRSS:"), Some(2048));

        let limits = "Limit    Soft Limit   Hard Limit   Units\nMax open files    1024    4096    files\n";
        assert_eq!(max_open_files(limits), Some(1024));
        assert_eq!(
            max_open_files("Max open files    unlimited    unlimited    files"),
            None
        );
    }
}
