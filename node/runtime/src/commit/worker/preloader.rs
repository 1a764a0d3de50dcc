//! Reads what the replica will need soon, in a thread of its own, so that it is in memory by then.

use std::io;
use std::sync::mpsc::{self, SyncSender};
use std::thread::{self, JoinHandle};

use crate::commit::shared_store::SharedStore;
use protocol::replica::ReadAhead;

/// The handle of the thread.
pub(in crate::commit) struct Preloader {
    sender: SyncSender<ReadAhead>,
    thread: JoinHandle<()>,
}

impl Preloader {
    /// Starts the thread.
    ///
    /// # Errors
    /// When the operating system has no thread left.
    pub(in crate::commit) fn start(store: SharedStore) -> io::Result<Self> {
        let (sender, wanted) = mpsc::sync_channel::<ReadAhead>(MOST_WAITING);
        let thread = thread::Builder::new().name("preloader".to_owned());
        let thread = thread.spawn(move || {
            while let Ok(read) = wanted.recv() {
                // If something cannot be read, the replica finds that, too.
                read.run(&*store.borrow()).ok();
            }
        })?;
        Ok(Self { sender, thread })
    }

    /// Has something read. Drops it if the disk is so slow that others wait already.
    pub(super) fn submit(&self, read: ReadAhead) {
        self.sender.try_send(read).ok();
    }

    /// Ends the thread, which keeps the store open.
    pub(super) fn stop(self) {
        drop(self.sender);
        if self.thread.join().is_err() {
            tracing::error!("the thread that reads ahead had failed");
        }
    }
}

/// What waits beside the read that is under way.
const MOST_WAITING: usize = 4;
