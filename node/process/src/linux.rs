//! Reads the figures of this process from `/proc`.

use std::time::Duration;

use procfs::process::{LimitValue, Process};
use procfs::{Current, ProcResult, Uptime};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use crate::Usage;

pub(crate) fn read_usage() -> Option<Usage> {
    let stat = Process::myself().ok()?.stat().ok()?;
    let since_boot = Uptime::current().ok()?.uptime_duration();
    Some(Usage {
        cpu: of_ticks(stat.utime + stat.stime),
        memory: stat.rss * procfs::page_size(),
        uptime: since_boot.saturating_sub(of_ticks(stat.starttime)),
    })
}

pub(crate) fn read_metrics() -> ProcResult<Registry> {
    let process = Process::myself()?;
    let stat = process.stat()?;
    let start = procfs::boot_time_secs()? + of_ticks(stat.starttime).as_secs();
    let max_files = match process.limits()?.max_open_files.soft_limit {
        LimitValue::Value(limit) => limit,
        LimitValue::Unlimited => u64::MAX,
    };
    let mut registry = Registry::with_prefix("process");
    let cpu = ConstCounter::new(of_ticks(stat.utime + stat.stime).as_secs_f64());
    registry.register("cpu_seconds", "CPU time, in user and in system mode", cpu);
    for (name, help, number) in [
        (
            "resident_memory_bytes",
            "Memory in use",
            stat.rss * procfs::page_size(),
        ),
        (
            "virtual_memory_bytes",
            "The size of the address space",
            stat.vsize,
        ),
        (
            "open_fds",
            "Open files and sockets",
            process.fd_count()? as u64,
        ),
        ("max_fds", "The limit on those", max_files),
        ("threads", "Threads", stat.num_threads.unsigned_abs()),
        (
            "start_time_seconds",
            "When it started, since the Unix epoch",
            start,
        ),
    ] {
        registry.register(name, help, ConstGauge::new(number as f64));
    }
    Ok(registry)
}

fn of_ticks(ticks: u64) -> Duration {
    Duration::from_millis(ticks.saturating_mul(1_000) / procfs::ticks_per_second().max(1))
}

#[cfg(test)]
mod tests {
    use crate::{Usage, metrics_text};

    #[test]
    fn this_process_has_memory_and_files() {
        assert!(Usage::read().unwrap().memory > 100_000);
        let text = metrics_text();
        for name in ["process_cpu_seconds_total ", "process_open_fds "] {
            assert!(text.contains(name), "{text}");
        }
    }
}
