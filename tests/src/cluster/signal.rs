//! The signals that tests send to nodes.

/// A signal for the process of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// `SIGTERM`: shut down cleanly.
    Terminate,
    /// `SIGHUP`: reload the certificates.
    Hangup,
    /// `SIGSTOP`: freeze.
    Stop,
    /// `SIGCONT`: resume.
    Continue,
}

impl Signal {
    /// Returns the option of `kill` that sends it.
    pub(super) fn option(self) -> &'static str {
        match self {
            Self::Terminate => "-TERM",
            Self::Hangup => "-HUP",
            Self::Stop => "-STOP",
            Self::Continue => "-CONT",
        }
    }
}
