//! Gives compactions a smaller share of the processor than requests.
//!
//! They last up to seconds, and most of them can wait. At the usual priority, requests of clients
//! wait instead. If the processor has no time left, the node accepts fewer writes until they have
//! caught up. Flushes keep the usual priority: a few write buffers are all the slack that they
//! have, so beside a busy program the node would refuse writes within a second.

use std::fs;
use std::io;

use rustix::io::Errno;
use rustix::process::{Pid, setpriority_process};

/// Lowers the priority of all threads in this process that compact. RocksDB starts them
/// when a database is opened. Its own setting has only the lowest priority, at which a busy machine
/// would hardly ever compact.
pub(super) fn lower() -> io::Result<()> {
    let threads = threads_named(COMPACTING)?;
    threads.into_iter().try_for_each(lower_thread)
}

fn lower_thread(thread: Pid) -> io::Result<()> {
    // To Linux, a thread is a process too.
    match setpriority_process(Some(thread), NICENESS) {
        // The thread of a subcompaction inherits the name, and may have ended by now.
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Returns the threads with a name.
fn threads_named(wanted: &str) -> io::Result<Vec<Pid>> {
    let mut found = Vec::new();
    for thread in fs::read_dir("/proc/self/task")? {
        let thread = thread?;
        // Other threads may end in the meantime.
        let name = fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
        let id = thread.file_name().to_str().and_then(|id| id.parse().ok());
        if name.trim_end() == wanted
            && let Some(id) = id.and_then(Pid::from_raw)
        {
            found.push(id);
        }
    }
    Ok(found)
}

const COMPACTING: &str = "rocksdb:low";
/// Half the time of a busy thread with the usual priority. With a tenth, compactions starved.
const NICENESS: i32 = 3;

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::{env, thread};

    use rustix::process::{Pid, getpriority_process};

    use super::{COMPACTING, NICENESS, lower_thread, threads_named};
    use crate::{RocksConfig, RocksEngine};

    const ALONE: &str = "STARLING_TEST_ALONE";

    /// Runs the current test as the only test of a new process.
    fn run_alone() {
        let output = Command::new(env::current_exe().expect("the test binary"))
            .args(["--exact", thread::current().name().expect("a test name")])
            .env(ALONE, "yes")
            .output()
            .expect("a process");
        let report = String::from_utf8_lossy(&output.stdout);
        // The exit code is also 0 if no test has that name.
        assert!(report.contains(" 1 passed;"), "{report}");
    }

    #[test]
    fn a_thread_that_has_ended_is_skipped() {
        let unused = Pid::from_raw(i32::MAX).expect("a positive id");
        lower_thread(unused).expect("no error");
    }

    #[test]
    fn compactions_have_a_lower_priority_and_flushes_do_not() {
        // All databases of a process share RocksDB's threads. Another test that is still opening
        // its database adds threads with the usual priority.
        if env::var_os(ALONE).is_none() {
            return run_alone();
        }
        let directory = tempfile::tempdir().expect("a temporary directory");
        let _engine = RocksEngine::open(directory.path(), RocksConfig::default());
        let usual = getpriority_process(None).expect("a priority");
        for (name, niceness) in [(COMPACTING, NICENESS), ("rocksdb:high", usual)] {
            let threads = threads_named(name).expect("its threads");
            assert!(!threads.is_empty(), "{name}");
            for thread in threads {
                assert_eq!(getpriority_process(Some(thread)), Ok(niceness), "{name}");
            }
        }
    }
}
