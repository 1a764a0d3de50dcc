//! Prints the result of a benchmark.

use std::time::Duration;

use bytesize::ByteSize;
use hdrhistogram::Histogram;
use serde_json::{Value, json};

use super::cpu::ResourceUsage;
use super::worker::OperationTally;
use super::{BenchOptions, Output};
use crate::output::{Style, TableCell};
use starling::Durability;
use views::text::{group_digits, per_second, quantity, seconds};

/// The result of a benchmark.
pub(super) struct BenchReport<'a> {
    options: &'a BenchOptions,
    durability: &'static str,
    tally: &'a OperationTally,
    elapsed: Duration,
    used: ResourceUsage,
    /// Operations that were due, and did not start.
    missed: u64,
}

impl<'a> BenchReport<'a> {
    pub(super) fn new(
        options: &'a BenchOptions,
        durability: Durability,
        tally: &'a OperationTally,
        elapsed: Duration,
        used: ResourceUsage,
        missed: u64,
    ) -> Self {
        Self {
            options,
            durability: durability.name(),
            tally,
            elapsed,
            used,
            missed,
        }
    }

    pub(super) fn print(&self, output: Output) -> anyhow::Result<()> {
        self.warn_of_absent_keys(output);
        self.warn_of_missed_operations(output);
        if output.is_json() {
            output.json(&self.to_json())?;
            return Ok(());
        }
        let options = self.options;
        output.line(format_args!(
            "{}   {} operations in {}   {} keys{}, {} values, concurrency {}{}, {}",
            options.workload.name(),
            group_digits(self.tally.operations()),
            seconds(self.elapsed),
            group_digits(options.keys()),
            self.elements(),
            options.value_size,
            options.concurrency(),
            self.target_rate(),
            self.durability
        ))?;
        let names = options.workload.names();
        let mut rows = Vec::new();
        for (name, latencies) in [
            (names.read, &self.tally.reads),
            (names.write, &self.tally.writes),
        ] {
            if !latencies.is_empty() {
                rows.push(self.row(name, latencies));
            }
        }
        output.table(&["", "ops/s", "p50", "p95", "p99", "p99.9", "max"], rows)?;
        self.print_elements(output)?;
        self.print_processor(output)?;
        for (message, count) in &self.tally.errors {
            let error = format!("{} failed: {message}", quantity(*count, "operation"));
            output.note(output.styled(Style::Error, error));
        }
        Ok(())
    }

    /// Such gets cost less than others, so the figures are not those that the user wants.
    fn warn_of_absent_keys(&self, output: Output) {
        if self.tally.not_found > 0 {
            let warning = format!(
                "{} of {} gets found no value: omit --no-load, or pass the --prefix, --bucket and \
                 --keys of a run that wrote all these keys",
                group_digits(self.tally.not_found),
                group_digits(self.tally.reads.len())
            );
            output.note(output.styled(Style::Warning, warning));
        }
    }

    /// They would have had the longest latencies, so the figures look better than they are.
    fn warn_of_missed_operations(&self, output: Output) {
        if self.missed > 0 {
            let warning = format!(
                "the rate was not reached: the latencies leave out {} that came due and did not \
                 start before the end",
                quantity(self.missed, "operation")
            );
            output.note(output.styled(Style::Warning, warning));
        }
    }

    /// Returns the number of elements of each key, if the workload has any.
    fn elements(&self) -> String {
        match self.options.workload.elements(self.options.elements).count {
            0 => String::new(),
            count => format!(" of {} elements", group_digits(count)),
        }
    }

    /// Returns the rate that was requested, if any.
    fn target_rate(&self) -> String {
        self.options.rate.map_or_else(String::new, |rate| {
            format!(", target {} ops/s", group_digits(u64::from(rate)))
        })
    }

    fn print_elements(&self, output: Output) -> anyhow::Result<()> {
        if self.tally.elements == 0 {
            return Ok(());
        }
        let micros = |used: Option<Duration>| {
            self.per_thousand_elements(used)
                .map_or_else(|| "unknown".to_owned(), |micros| format!("{micros:.0}"))
        };
        output.line(format_args!(
            "elements {}   per second {}   CPU-µs per 1,000 elements   nodes {}   client {}   \
             total {}",
            group_digits(self.tally.elements),
            self.rate(self.tally.elements),
            micros(self.used.nodes),
            micros(self.used.client),
            micros(self.total_cpu())
        ))?;
        Ok(())
    }

    fn print_processor(&self, output: Output) -> anyhow::Result<()> {
        let micros = |used: Option<Duration>| {
            self.per_operation(used)
                .map_or_else(|| "unknown".to_owned(), |micros| format!("{micros:.1}"))
        };
        let memory = self
            .used
            .nodes_memory
            .map_or_else(|| "unknown".to_owned(), |bytes| ByteSize(bytes).to_string());
        output.line(format_args!(
            "CPU-µs per operation   nodes {}   client {}   total {}   memory of the nodes {memory}",
            micros(self.used.nodes),
            micros(self.used.client),
            micros(self.total_cpu())
        ))?;
        if let Some(bytes) = self.written_per_operation() {
            let bytes = group_digits(bytes);
            output.line(format_args!("bytes to disk per operation   nodes {bytes}"))?;
        }
        if self.used.nodes.is_none() {
            output.note(format_args!(
                "the CPU time of the nodes is unknown: {} of their processes were found on this \
                 machine. If they all run here, list them with --pids",
                self.used.processes
            ));
        }
        Ok(())
    }

    fn row(&self, name: &str, latencies: &Histogram<u64>) -> Vec<TableCell> {
        let mut row = vec![name.into(), self.rate(latencies.len()).into()];
        for (quantile, least) in QUANTILES {
            let value = latency(latencies.value_at_quantile(quantile));
            row.push(if latencies.len() < least { "-" } else { &value }.into());
        }
        row.push(latency(latencies.max()).into());
        row
    }

    fn rate(&self, count: u64) -> String {
        per_second(count, self.elapsed)
    }

    fn total_cpu(&self) -> Option<Duration> {
        Some(self.used.nodes? + self.used.client?)
    }

    /// Returns the CPU time per successful operation, in microseconds.
    fn per_operation(&self, used: Option<Duration>) -> Option<f64> {
        micros_per(used, self.tally.operations())
    }

    fn written_per_operation(&self) -> Option<u64> {
        let written = self.used.nodes_written?;
        written.checked_div(self.tally.operations())
    }

    /// Returns the CPU time per thousand elements read, in microseconds.
    fn per_thousand_elements(&self, used: Option<Duration>) -> Option<f64> {
        micros_per(used, self.tally.elements).map(|micros| micros * 1000.0)
    }

    fn to_json(&self) -> Value {
        let latencies = |latencies: &Histogram<u64>| {
            json!({
                "operations": latencies.len(),
                "p50_us": latencies.value_at_quantile(0.5),
                "p95_us": latencies.value_at_quantile(0.95),
                "p99_us": latencies.value_at_quantile(0.99),
                "p999_us": latencies.value_at_quantile(0.999),
                "max_us": latencies.max(),
            })
        };
        json!({
            "v": 1,
            "workload": self.options.workload.name(),
            "keys": self.options.keys(),
            "elements": self.options.workload.elements(self.options.elements).count,
            "value_size": self.options.value_size.as_u64(),
            "concurrency": self.options.concurrency(),
            "rate": self.options.rate,
            "r": self.options.r,
            "w": self.options.w,
            "durability": self.durability,
            "seconds": self.elapsed.as_secs_f64(),
            "operations": self.tally.operations(),
            "reads": latencies(&self.tally.reads),
            "writes": latencies(&self.tally.writes),
            "errors": self.tally.errors,
            "missed": self.missed,
            "not_found": self.tally.not_found,
            "cpu_us_per_operation": {
                "nodes": self.per_operation(self.used.nodes),
                "client": self.per_operation(self.used.client),
                "together": self.per_operation(self.total_cpu()),
            },
            "elements_read": self.tally.elements,
            "cpu_us_per_thousand_elements": {
                "nodes": self.per_thousand_elements(self.used.nodes),
                "client": self.per_thousand_elements(self.used.client),
                "together": self.per_thousand_elements(self.total_cpu()),
            },
            "nodes_memory_bytes": self.used.nodes_memory,
            "disk_bytes_per_operation": self.written_per_operation(),
        })
    }
}

fn micros_per(used: Option<Duration>, count: u64) -> Option<f64> {
    let count = u32::try_from(count).ok().filter(|count| *count > 0)?;
    Some(used?.as_secs_f64() * 1e6 / f64::from(count))
}

fn latency(micros: u64) -> String {
    if micros < 1000 {
        format!("{micros} µs")
    } else {
        format!("{}.{:02} ms", micros / 1000, micros % 1000 / 10)
    }
}

/// Each with the operations that it needs: ten of them lie beyond a high percentile.
const QUANTILES: [(f64, u64); 4] = [(0.5, 1), (0.95, 200), (0.99, 1_000), (0.999, 10_000)];

#[cfg(test)]
mod tests {
    use super::latency;

    #[test]
    fn latencies_are_shown_in_a_suitable_unit() {
        assert_eq!(latency(7), "7 µs");
        assert_eq!(latency(12_345), "12.34 ms");
    }
}
