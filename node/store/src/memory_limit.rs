//! Finds out how much memory this process may use before the system throttles or ends it.

use std::fs;
use std::path::Path;

/// The bytes of the machine's memory, or the smallest limit of the control groups around this
/// process if that is less. `None` if neither is known.
pub fn memory_limit() -> Option<u64> {
    let read = |file: &Path| fs::read_to_string(file).ok();
    let of_groups = read("/proc/self/cgroup".as_ref()).and_then(|groups| smallest(&groups, read));
    let of_machine = read("/proc/meminfo".as_ref()).and_then(|text| total(&text));
    of_groups.into_iter().chain(of_machine).min()
}

fn total(meminfo: &str) -> Option<u64> {
    let line = meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    line.trim_end_matches("kB")
        .trim()
        .parse::<u64>()
        .ok()?
        .checked_mul(1_024)
}

/// `groups` has a line for each hierarchy: its number, its controllers, and the path of the group.
fn smallest(groups: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let files = groups.lines().flat_map(|line| {
        let mut parts = line.splitn(3, ':').skip(1);
        let controllers = parts.next();
        let group = parts.next();
        let (root, files) = match controllers {
            Some("") => (Path::new("/sys/fs/cgroup"), ["memory.max", "memory.high"]),
            _ => (
                Path::new("/sys/fs/cgroup/memory"),
                ["memory.limit_in_bytes", "memory.stat"],
            ),
        };
        let limits_memory = controllers
            .is_some_and(|names| names.is_empty() || names.split(',').any(|name| name == "memory"));
        let groups = group.filter(|_| limits_memory).map(Path::new);
        let groups = groups.into_iter().flat_map(Path::ancestors);
        groups.flat_map(move |group| {
            let group = group.strip_prefix("/").unwrap_or(group);
            files.map(|file| root.join(group).join(file))
        })
    });
    // A group without a limit has the word "max" there, or a number beyond all memory.
    let limits = files.filter_map(|file| limit_in(&read(&file)?));
    limits.min()
}

/// In version 1, a container sees the limits of the groups above it only in `memory.stat`.
fn limit_in(text: &str) -> Option<u64> {
    let inherited = text
        .lines()
        .find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::{smallest, total};

    #[test]
    fn the_memory_of_the_machine_is_given_in_kibibytes() {
        assert_eq!(
            total("MemTotal:       2048 kB\nMemFree: 1 kB\n"),
            Some(2 << 20)
        );
    }

    #[test]
    fn the_smallest_limit_around_the_process_counts() {
        let read = |file: &std::path::Path| {
            let limit = match file.to_str()? {
                "/sys/fs/cgroup/memory.max" => "max",
                "/sys/fs/cgroup/services/memory.max" => "300",
                "/sys/fs/cgroup/services/starling/memory.max" => "500",
                "/sys/fs/cgroup/memory/memory.limit_in_bytes" => "9223372036854771712",
                "/sys/fs/cgroup/memory/docker/1/memory.limit_in_bytes" => "400",
                "/sys/fs/cgroup/soft/memory.high" => "200",
                "/sys/fs/cgroup/memory/inner/memory.stat" => "rss 1\nhierarchical_memory_limit 100",
                _ => return None,
            };
            Some(format!("{limit}\n"))
        };
        assert_eq!(smallest("0::/services/starling\n", read), Some(300));
        assert_eq!(smallest("0::/\n", read), None);
        assert_eq!(smallest("0::/soft\n", read), Some(200));
        assert_eq!(smallest("4:memory:/inner\n", read), Some(100));
        let older = "7:pids:/docker/1\n4:memory:/docker/1\n0::/\n";
        assert_eq!(smallest(older, read), Some(400));
        assert_eq!(smallest("", read), None);
    }
}
