//! The thread that writes the cluster's state to the data directory, so that the event loop never
//! waits for a sync.

use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, JoinHandle};

/// The result of writing one state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WrittenState {
    /// The number of the state. All earlier states are outdated.
    pub(crate) number: u64,
    /// Whether the state is on the disk.
    pub(crate) is_persisted: bool,
}

/// The handle of the thread.
#[derive(Debug)]
pub(crate) struct StateWriter {
    sender: Sender<(u64, Vec<u8>)>,
    thread: JoinHandle<()>,
}

impl StateWriter {
    /// Starts the thread. It reports each written state to `finish`.
    pub(crate) fn start(
        directory: PathBuf,
        finish: impl Fn(WrittenState) + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, states) = mpsc::channel();
        let thread = thread::Builder::new().name("cluster state".to_owned());
        let thread = thread.spawn(move || {
            while let Some((number, state)) = newest(&states) {
                let written = super::write(&directory, &state);
                if let Err(error) = &written {
                    tracing::error!(%error, "the cluster's state could not be written");
                }
                finish(WrittenState {
                    number,
                    is_persisted: written.is_ok(),
                });
            }
        })?;
        Ok(Self { sender, thread })
    }

    /// Submits a state. States that wait are replaced by a newer one.
    pub(crate) fn submit(&self, number: u64, state: Vec<u8>) {
        // The thread ends only with this handle.
        self.sender.send((number, state)).ok();
    }

    /// Writes the pending state, and ends the thread.
    pub(crate) fn stop(self) {
        drop(self.sender);
        if self.thread.join().is_err() {
            tracing::error!("the thread that writes the cluster's state had failed");
        }
    }
}

/// Waits for a state, and takes the newest one.
fn newest(states: &Receiver<(u64, Vec<u8>)>) -> Option<(u64, Vec<u8>)> {
    let first = states.recv().ok()?;
    Some(states.try_iter().last().unwrap_or(first))
}
