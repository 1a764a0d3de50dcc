//! Checks the machine of a node, which need not run.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::Mode;
use rustix::process::{Resource, getrlimit};

use super::{DAY, Finding, Report};
use crate::cli::node_commands::config::{ConfigPath, seeds_mismatch};
use client_commands::text::shell_word;
use runtime::FILES_NEEDED;
use runtime::config::Config;
use starling::{Client, Tls};
use views::clock;

/// Returns the configuration, if it can be read.
pub(super) fn check(file: &ConfigPath, report: &mut Report) -> Option<Config> {
    let invalid =
        |what: String| Finding::new(what, "correct that, and run `starling config check`");
    report.add(
        "UDP buffers",
        udp_buffers(|name| fs::read_to_string(format!("/proc/sys/net/core/{name}")).ok()),
    );
    report.add("open files", open_files());
    let (config, mut problems) = match file.load() {
        Ok(loaded) => loaded,
        Err(error) => {
            report.add("configuration", [invalid(error.to_string())]);
            return None;
        }
    };
    let checked = runtime::check(&config);
    if let Ok(checked) = &checked {
        let stopped = Finding::new("the node of this machine is not running", START);
        report.add("service", (!checked.is_running).then_some(stopped));
    }
    problems.extend(match checked {
        Ok(checked) => seeds_mismatch(&config).filter(|_| !checked.has_cluster),
        Err(error) => Some(error.to_string()),
    });
    report.add("configuration", problems.into_iter().map(invalid));
    let now = clock::wall();
    let tls = Tls::ca_file(&config.tls.ca).identity_files(&config.tls.cert, &config.tls.key);
    let expiries = Client::builder().tls(tls).certificate_expiries();
    let near = expiries
        .iter()
        .filter(|expiry| expiry.at.as_secs() < now.as_secs() + 30 * DAY);
    report.add(
        "certificates here",
        near.map(|expiry| Finding::new(expiry.describe(now), expiry.remedy())),
    );
    report.add("space here", space(&config));
    report.add("data directory", readable_data(&config.node.data_dir));
    Some(config)
}

fn udp_buffers(read: impl Fn(&str) -> Option<String>) -> Option<Finding> {
    let limits = ["rmem_max", "wmem_max"].map(|name| read(name)?.trim().parse::<u64>().ok());
    let least = limits
        .into_iter()
        .flatten()
        .min()
        .filter(|&bytes| bytes < UDP_BUFFER)?;
    Some(Finding::new(
        format!(
            "the kernel allows {} KiB, so bursts lose packets",
            least >> 10
        ),
        format!(
            "sudo sysctl -w net.core.rmem_max={UDP_BUFFER} net.core.wmem_max={UDP_BUFFER}, and \
             restart the node"
        ),
    ))
}

fn open_files() -> Option<Finding> {
    let allowed = getrlimit(Resource::Nofile)
        .maximum
        .filter(|&limit| limit < FILES_NEEDED)?;
    Some(Finding::new(
        format!("a process may open {allowed}, and a node needs {FILES_NEEDED}"),
        "ulimit -n 65536 as root, or LimitNOFILE=65536 in `sudo systemctl edit starling`",
    ))
}

fn space(config: &Config) -> Option<Finding> {
    let directory = config
        .node
        .data_dir
        .ancestors()
        .find(|ancestor| ancestor.exists())?;
    let reserve = config.storage.for_machine(directory).reserve;
    let wanted = 2 * reserve.bytes() as u64;
    let free = store::free_bytes(directory)
        .ok()
        .filter(|&free| free < wanted)?;
    Some(Finding::new(
        format!(
            "{} MiB are free, and writes stop at storage.reserve, {}",
            free >> 20,
            reserve
        ),
        format!(
            "df -h {}, and free up space there or enlarge the disk",
            shell_word(&directory.to_string_lossy())
        ),
    ))
}

/// Finds a store that every user may read. Nodes up to 0.6.0 left theirs so in a directory that
/// they had not created.
fn readable_data(directory: &Path) -> Option<Finding> {
    let allows = |path: &Path, mode| {
        fs::metadata(path).is_ok_and(|found| Mode::from_raw_mode(found.mode()).contains(mode))
    };
    let mut entries = fs::read_dir(directory).ok()?.flatten();
    let is_readable =
        allows(directory, Mode::XOTH) && entries.any(|entry| allows(&entry.path(), Mode::ROTH));
    is_readable.then(|| {
        Finding::new(
            format!(
                "{} is open to all users of this machine",
                directory.display()
            ),
            "close that directory with `chmod o-rwx`",
        )
    })
}

const START: &str = "start the service, such as by `sudo systemctl start starling`";
const UDP_BUFFER: u64 = 4 << 20;

#[cfg(test)]
mod tests {
    use super::udp_buffers;

    #[test]
    fn the_smaller_limit_of_udp_buffers_counts() {
        let sending = |limit: &str| {
            udp_buffers(|name| {
                Some(
                    if name == "wmem_max" {
                        limit
                    } else {
                        "4194304\n"
                    }
                    .to_owned(),
                )
            })
        };
        assert!(sending("212992\n").unwrap().what.contains("208 KiB"));
        assert!(sending("4194304\n").is_none());
    }
}
