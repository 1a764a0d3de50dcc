//! Lets flushes and compactions use mainly the processor time that nothing else needs.
//!
//! They last up to seconds, and most of them can wait. At the usual priority, requests of clients
//! wait instead, and all owners of a key flush at about the same time. If the processor has no time
//! left, the node accepts fewer writes until they have caught up.

use std::fs;
use std::io;
use std::path::PathBuf;

use rustix::process::{Pid, setpriority_process};

/// Lowers the priority of all threads in this process that flush or compact. RocksDB starts them
/// when a database is opened. Its own setting has only the lowest priority, at which a busy machine
/// would hardly ever compact.
pub(super) fn lower() -> io::Result<()> {
    for name in [FLUSHING, COMPACTING] {
        for (thread, _) in threads_named(name)? {
            // To Linux, a thread is a process too.
            setpriority_process(Some(thread), NICENESS)?;
        }
    }
    Ok(())
}

/// Returns the threads with a name, and where the system describes them.
fn threads_named(wanted: &str) -> io::Result<Vec<(Pid, PathBuf)>> {
    let mut found = Vec::new();
    for thread in fs::read_dir("/proc/self/task")? {
        let thread = thread?;
        // Other threads may end in the meantime.
        let name = fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
        let id = thread.file_name().to_str().and_then(|id| id.parse().ok());
        if name.trim_end() == wanted
            && let Some(id) = id.and_then(Pid::from_raw)
        {
            found.push((id, thread.path()));
        }
    }
    Ok(found)
}

const FLUSHING: &str = "rocksdb:high";
const COMPACTING: &str = "rocksdb:low";
/// About a tenth of the time that a busy thread with the usual priority gets.
const NICENESS: i32 = 10;

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{COMPACTING, FLUSHING, NICENESS, threads_named};
    use crate::store::{RocksConfig, RocksEngine};

    #[test]
    fn flushes_and_compactions_have_a_lower_priority() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let _engine = RocksEngine::open(directory.path(), RocksConfig::default());
        let threads = [FLUSHING, COMPACTING].map(|name| threads_named(name).expect("its threads"));
        assert!(threads.iter().all(|threads| !threads.is_empty()));
        for (thread, path) in threads.concat() {
            let status = fs::read_to_string(path.join("stat")).expect("its status");
            let (_, fields) = status.rsplit_once(')').expect("its name");
            let niceness = fields.split_whitespace().nth(16);
            assert_eq!(niceness, Some(NICENESS.to_string().as_str()), "{thread:?}");
        }
    }
}
