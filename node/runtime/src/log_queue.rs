//! The queue between the lines of the log and stderr.
//!
//! A write to a pipe waits for its reader, and a node must not stop because a collector has. So one
//! thread writes, and the others only queue their lines. When the queue is full, new lines are
//! dropped and counted. There is one queue in a process, as there is one stderr.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Condvar, LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;

/// The most bytes of lines that wait for the reader of the log.
pub const LOG_QUEUE_BYTES: usize = 1 << 20;

/// Queues each write as one line of the log. It never waits for the reader.
#[derive(Debug, Clone, Copy)]
pub struct LogQueue;

#[derive(Debug)]
struct Waiting {
    lines: VecDeque<Vec<u8>>,
    /// The bytes of these lines, and of the one that is being written.
    bytes: usize,
}

impl LogQueue {
    /// Starts the thread that writes the lines to stderr.
    pub fn start() -> io::Result<Self> {
        // A blocked write must not hold the lock of `io::stderr`, so the thread uses its own file.
        let stderr = File::from(io::stderr().as_fd().try_clone_to_owned()?);
        let thread = thread::Builder::new().name("log".to_owned());
        thread.spawn(move || write_lines(stderr))?;
        Ok(Self)
    }

    /// Waits until all lines are written, but at most a second. Call it before the process ends.
    pub fn drain() {
        let has_lines = |waiting: &mut Waiting| waiting.bytes > 0;
        drop(DRAINED.wait_timeout_while(waiting(), Duration::from_secs(1), has_lines));
    }

    /// Returns the counter of the lines that were lost.
    pub(crate) fn dropped() -> Counter {
        DROPPED.clone()
    }
}

impl Write for LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut waiting = waiting();
        if waiting.bytes + line.len() <= LOG_QUEUE_BYTES {
            waiting.bytes += line.len();
            waiting.lines.push_back(line.to_vec());
            QUEUED.notify_one();
        } else {
            DROPPED.inc();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write_lines(mut stderr: File) {
    let mut reported = 0;
    loop {
        let queued = QUEUED.wait_while(waiting(), |waiting| waiting.lines.is_empty());
        let line = queued
            .unwrap_or_else(PoisonError::into_inner)
            .lines
            .pop_front();
        let line = line.unwrap_or_default();
        let is_written = stderr.write_all(&line).is_ok();
        if !is_written {
            DROPPED.inc();
        }
        let is_drained = {
            let mut waiting = waiting();
            waiting.bytes -= line.len();
            waiting.bytes == 0
        };
        if is_drained {
            DRAINED.notify_all();
        }
        let lines = DROPPED.get() - reported;
        if is_drained && is_written && lines > 0 {
            reported += lines;
            tracing::warn!(
                lines,
                "lines of the log were dropped, because it was not read"
            );
        }
    }
}

fn waiting() -> MutexGuard<'static, Waiting> {
    WAITING.lock().unwrap_or_else(PoisonError::into_inner)
}

static WAITING: Mutex<Waiting> = Mutex::new(Waiting {
    lines: VecDeque::new(),
    bytes: 0,
});
static QUEUED: Condvar = Condvar::new();
static DRAINED: Condvar = Condvar::new();
static DROPPED: LazyLock<Counter> = LazyLock::new(Counter::default);
