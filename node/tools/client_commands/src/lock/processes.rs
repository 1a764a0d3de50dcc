//! The processes of this machine, as `/proc` lists them. Other systems than Linux have none.

use std::collections::BTreeSet;
use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid};

/// A process at one moment.
#[derive(Clone, Copy)]
pub(super) struct Process {
    pub(super) id: Pid,
    parent: Pid,
    pub(super) group: Pid,
    pub(super) session: Pid,
    /// The process has ended, and its parent has not reaped it.
    is_zombie: bool,
}

/// Makes this process the parent of its descendants whose own parent ends, so that they remain its
/// descendants.
pub(super) fn adopt_orphans() {
    #[cfg(target_os = "linux")]
    nix::sys::prctl::set_child_subreaper(true).unwrap_or_default();
}

/// Returns the running descendants of this process, except for the `excluded` ones and theirs.
pub(super) fn descendants(excluded: &BTreeSet<Pid>) -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let all = entries.filter_map(|entry| read(entry.file_name().to_str()?.parse().ok()?));
    let mut others = Vec::from_iter(all.filter(|process| !excluded.contains(&process.id)));
    let (mut found, mut parents) = (Vec::new(), vec![getpid()]);
    while let Some(parent) = parents.pop() {
        for child in others.extract_if(.., |process| process.parent == parent) {
            parents.push(child.id);
            found.push(child);
        }
    }
    found.retain(|process| !process.is_zombie);
    found
}

/// Stops or kills each process that `find` returns, also those that are started meanwhile.
pub(super) fn halt(signal: Signal, find: impl Fn() -> Vec<Process>) {
    let mut halted = BTreeSet::new();
    for _ in 0..MOST_SEARCHES {
        let mut running = find();
        running.retain(|process| halted.insert(process.id));
        if running.is_empty() {
            break;
        }
        for process in running {
            kill(process.id, signal).unwrap_or_default();
        }
    }
}

fn read(id: i32) -> Option<Process> {
    let stat = fs::read(format!("/proc/{id}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // These fields follow the name, which may hold anything.
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    let is_zombie = fields.next()? == "Z";
    let mut next_id = || fields.next()?.parse().ok().map(Pid::from_raw);
    Some(Process {
        id: Pid::from_raw(id),
        parent: next_id()?,
        group: next_id()?,
        session: next_id()?,
        is_zombie,
    })
}

/// A process of another user, as under `sudo`, takes no signal and may start others for ever.
const MOST_SEARCHES: usize = 16;
