//! CPU time, memory and disk writes of processes, as the kernel accounts them.
//!
//! `/proc/PID/stat` counts user and system time in ticks of 10 ms (`USER_HZ` is 100 on every Linux
//! that Starling supports), so a run of a few seconds is exact to a few parts in a thousand.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use starling::Client;

/// Reads the port from the configuration file of a node.
pub type PortIn = fn(&Path) -> Option<u16>;

/// Measures the processes of the nodes and this one.
#[derive(Debug)]
pub(super) struct ProcessMonitor {
    pids: Vec<u32>,
    /// How many nodes the cluster has, on this machine or elsewhere.
    node_count: usize,
}

/// Resources used, up to a moment or between two.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ResourceUsage {
    /// CPU time of all nodes together; unknown if one of them is not on this machine.
    pub(super) nodes: Option<Duration>,
    /// CPU time of this process.
    pub(super) client: Option<Duration>,
    /// Resident memory of all nodes together at the moment, in bytes.
    pub(super) nodes_memory: Option<u64>,
    /// Bytes that all nodes together have written to their disks, with those of compactions.
    pub(super) nodes_written: Option<u64>,
    /// How many node processes were found.
    pub(super) processes: usize,
}

impl ProcessMonitor {
    /// Monitors the given processes, or all nodes of the cluster that run on this machine.
    pub(super) fn new(pids: &[u32], client: &Client, port_in: PortIn) -> Self {
        let map = client.topology();
        let node_count = map.nodes().count();
        if !pids.is_empty() {
            return Self {
                pids: pids.to_vec(),
                node_count: pids.len(),
            };
        }
        let addresses = map.nodes().flat_map(|node| &node.addresses);
        let ports = addresses.filter_map(|address| address.rsplit_once(':')?.1.parse().ok());
        let pids = find_nodes(&ports.collect(), port_in);
        Self { pids, node_count }
    }

    /// Returns what the processes have used since they started.
    pub(super) fn usage(&self) -> ResourceUsage {
        let is_all = self.pids.len() == self.node_count;
        let nodes = self.pids.iter().map(|pid| cpu_time(&pid.to_string())).sum();
        let memory = self.pids.iter().map(|pid| memory(*pid)).sum();
        let written = self.pids.iter().map(|pid| written(*pid)).sum();
        ResourceUsage {
            nodes: if is_all { nodes } else { None },
            client: cpu_time("self"),
            nodes_memory: if is_all { memory } else { None },
            nodes_written: if is_all { written } else { None },
            processes: self.pids.len(),
        }
    }
}

impl ResourceUsage {
    /// Returns the CPU time and the writes since an earlier reading, and the memory of this one.
    /// They are unknown if a process has restarted in between.
    pub(super) fn since(&self, earlier: &Self) -> Self {
        let between = |now: Option<Duration>, then: Option<Duration>| now?.checked_sub(then?);
        Self {
            nodes: between(self.nodes, earlier.nodes),
            client: between(self.client, earlier.client),
            nodes_written: (self.nodes_written.zip(earlier.nodes_written))
                .and_then(|(now, then)| now.checked_sub(then)),
            ..*self
        }
    }
}

/// Finds `starling server` processes on this machine whose configuration has one of these ports.
fn find_nodes(ports: &BTreeSet<u16>, port_in: PortIn) -> Vec<u32> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok());
    let is_node =
        |pid: &u32| configured_port(*pid, port_in).is_some_and(|port| ports.contains(&port));
    pids.filter(is_node).collect()
}

fn configured_port(pid: u32, port_in: PortIn) -> Option<u16> {
    let line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let words: Vec<&str> = line
        .split(|byte| *byte == 0)
        .map_while(|word| std::str::from_utf8(word).ok())
        .collect();
    let is_server = words.iter().skip(1).any(|word| *word == "server");
    let config = words
        .iter()
        .position(|word| ["-c", "--config"].contains(word))
        .filter(|_| is_server)?;
    // A relative path is relative to the directory in which that process was started.
    let directory = fs::read_link(format!("/proc/{pid}/cwd")).unwrap_or_default();
    let config: PathBuf = directory.join(words.get(config + 1)?);
    port_in(&config)
}

fn cpu_time(pid: &str) -> Option<Duration> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Adds fields 14 (user) and 15 (system). They are counted from the end of the process name, which
/// may contain spaces and brackets.
fn parse_stat(text: &str) -> Option<Duration> {
    let (_, fields) = text.rsplit_once(')')?;
    let mut fields = fields.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(TICK.saturating_mul(u32::try_from(user + system).ok()?))
}

/// Returns the resident memory, which the kernel counts in pages of 4 KiB.
fn memory(pid: u32) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/statm")).ok()?;
    let pages: u64 = text.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages * 4096)
}

/// Returns the bytes that a process has sent towards a disk. Only its own user may read that.
fn written(pid: u32) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
    let mut lines = text.lines();
    lines.find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok())
}

const TICK: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::{Duration, ResourceUsage, cpu_time, parse_stat};

    #[test]
    fn any_process_name_is_parsed() {
        let text = "7 (a) b (c) S 1 7 7 0 -1 4194560 1 2 3 4 120 30 5 6 20 0 1 0 9";
        assert_eq!(parse_stat(text), Some(Duration::from_millis(1500)));
        assert_eq!(parse_stat("7 (a"), None);
    }

    #[test]
    fn this_process_has_a_cpu_time() {
        assert!(cpu_time("self").is_some());
    }

    #[test]
    fn the_cpu_time_of_a_restarted_process_is_unknown() {
        let usage = |seconds| ResourceUsage {
            nodes: Some(Duration::from_secs(seconds)),
            ..ResourceUsage::default()
        };
        assert_eq!(
            usage(3).since(&usage(1)).nodes,
            Some(Duration::from_secs(2))
        );
        assert_eq!(usage(1).since(&usage(3)).nodes, None);
    }
}
