//! The gate for a new format: whether the cluster has turned it on.
//!
//! A version knows two formats: its own, [`Gate::SUPPORTED`], and that of the release before it,
//! [`Gate::OLDEST`]. It keeps writing and sending what that release reads, so an upgrade can be
//! rolled back. When every node with a role reports that it supports the new format, an operator
//! opens the gate with `starling upgrade finish`. It never closes again. The format's number is the
//! first byte of the agreed state, so a node that does not support it refuses the state, from its
//! peers and from its disk.
//!
//! Compare [`Gate::format`] before storing or sending anything that the previous release would
//! refuse or misunderstand. Nodes hear of the gate at different times, so each must read the new
//! format before it writes it.
//!
//! Data in a format before [`Gate::OLDEST`] is raised to that one when its node starts.

use serde::{Deserialize, Serialize};

/// The format that a cluster uses. The greater one wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Gate {
    /// The format.
    pub format: u8,
    /// When an upgrade last opened the gate, or 0. Releases up to 0.7.0 set it only for format 3.
    pub opened_ms: u64,
}

impl Gate {
    /// The format of 0.7.0, and the oldest one that a running node uses.
    pub const OLDEST: u8 = 9;
    /// The newest format of this version.
    pub const SUPPORTED: u8 = 10;
    /// The format from which the owners choose conditional writes, and no longer need consents.
    pub const INTENTS: u8 = 10;
    /// The format from which the changes of one write are sent and logged without repeating what
    /// they share.
    pub const COMPACT: u8 = 10;
    /// The format from which nodes list the documents that lack an indexed field, and take filters.
    pub const LACKING: u8 = 10;
    /// The format from which the record of a bucket can have a shape.
    pub const SHAPES: u8 = 10;

    /// Returns the gate of a cluster that was created in this format.
    pub const fn of_format(format: u8) -> Self {
        Self {
            format,
            opened_ms: 0,
        }
    }
}
