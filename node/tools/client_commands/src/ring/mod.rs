//! `starling ring`: shows which nodes own data, and changes it.
//!
//! Every change is staged first. `plan` shows what it moves, and `apply` starts it. The nodes then
//! do the work, whether or not a command is watching.

mod apply;
mod find;
mod owners;
mod plan;
mod risk;
mod transfers;

use std::time::Duration;

use anyhow::bail;
use bytesize::ByteSize;
use clap::Subcommand;

use super::data::KeyArgs;
use super::exit::{Exit, UsageError};
use super::output::Output;
use apply::{AcceptOptions, Change};
use find::{Wanted, find};
use starling::Client;
use starling::wire::{RingRequest, RoleChange};
use views::report::ClusterReport;
use views::ring_view::RingView;

/// Show and change which nodes own data.
#[derive(Debug, Clone, Subcommand)]
pub enum RingCommand {
    /// List the owners of a key, in the order in which they are asked.
    Owners {
        #[command(flatten)]
        target: KeyArgs,
    },
    /// Give new nodes a share of the data. Staged until `apply`.
    Join {
        /// The nodes, which must be running.
        #[arg(required = true, value_name = "NODE")]
        nodes: Vec<String>,
        /// Their weight, relative to the other nodes. The default is in their configuration.
        #[arg(long)]
        weight: Option<u32>,
        /// Their zone. The default is in their configuration.
        #[arg(long)]
        zone: Option<String>,
        #[command(flatten)]
        now: ApplyOption,
    },
    /// Move all data away from nodes that you want to shut down. Staged until `apply`.
    ///
    /// The change waits for a node that is down. Before you stop a node, wait for `ring transfers`,
    /// and until its `HINTS` in `status` are 0. The node can join again later.
    Leave {
        /// The nodes. They must keep running until everything has moved.
        #[arg(required = true, value_name = "NODE")]
        nodes: Vec<String>,
        #[command(flatten)]
        now: ApplyOption,
    },
    /// Replace a node with a new one. Staged until `apply`.
    ///
    /// The new node takes over the weight and the zone of the old node, which shows as unreachable
    /// until the transfer ends.
    Replace {
        /// The old node. If it still answers, it hands over its data first. It can never rejoin.
        lost: String,
        /// The new node, which must be running. It may have the same name.
        new: String,
        #[command(flatten)]
        now: ApplyOption,
    },
    /// Remove nodes permanently; the others take over their copies. Staged until `apply`.
    ///
    /// A node that is down loses its hints, and any writes that no other owner has. So does a node
    /// that goes down for more than ten seconds during its removal. Until a node is removed, `ring
    /// join` cancels the removal.
    ///
    /// Stop a node that was removed while it was cut off. It does not know about its removal, and
    /// answers reads with r = 1 from its old data.
    Remove {
        /// The nodes to remove. A node that still answers hands over its data first. Removed nodes
        /// can never rejoin.
        #[arg(required = true, value_name = "NODE")]
        nodes: Vec<String>,
        #[command(flatten)]
        now: ApplyOption,
    },
    /// Change a node's share of the data. Staged until `apply`.
    Weight {
        /// The node.
        node: String,
        /// Its share, relative to the other nodes. 0 for a node that only answers clients.
        weight: u32,
        #[command(flatten)]
        now: ApplyOption,
    },
    /// Change a node's zone. Staged until `apply`.
    Zone {
        /// The node.
        node: String,
        /// Its failure domain, such as a rack or a room.
        zone: String,
        #[command(flatten)]
        now: ApplyOption,
    },
    /// Show what is staged, what it moves, and what to do next.
    Plan,
    /// Apply the staged changes. A plan that can lose data is refused.
    ///
    /// Without --accept-data-loss, a plan may not remove an unreachable node while most owners of
    /// some key are unreachable, removed, damaged or catching up. Without --accept-fewer-copies, it
    /// may not leave too few nodes for a bucket's default quorum, lower its default w, or add a
    /// region with fewer than n nodes. It may never add a node whose disk refuses writes, or move
    /// data while all owners of a key could be drained nodes. A refusal changes nothing.
    Apply {
        #[command(flatten)]
        accept: AcceptOptions,
    },
    /// Discard the staged changes.
    Revert,
    /// List the most recently applied plans.
    History,
    /// Show the progress of a change, and what it is waiting for.
    ///
    /// Exit code 3 if it does not finish in time.
    Transfers {
        /// How long to wait until everything has moved.
        #[arg(long, value_name = "DURATION", value_parser = starling::parse_duration)]
        wait: Option<Duration>,
    },
    /// Let conditional writes and strong keys continue where most owners have lost their data.
    ///
    /// Such a partition refuses them, because acknowledged writes may be missing. After this
    /// command it continues with what its owners still have: keys can have older values, and a
    /// lease can have two holders for one time to live. Versions and fencing tokens still grow,
    /// provided that the nodes have the right time. `ring remove --accept-data-loss` includes this
    /// step.
    ///
    /// The consent lasts for an hour. Within that hour, every owner must either be removed, or be
    /// up and have caught up. Otherwise `status` asks for the consent again.
    AcceptLoss {
        /// Confirm that acknowledged writes may be lost.
        #[arg(long, required = true)]
        accept_data_loss: bool,
    },
    /// Pause a change. Data stops moving within seconds.
    ///
    /// New writes still reach the new owners. In partitions that are partly moved, additions to
    /// bounded counters cannot be spent until the change goes on. A node that refills its own disk
    /// is not paused.
    Pause,
    /// Resume a paused change.
    Resume,
    /// Limit the rate at which each node receives data during a change.
    ///
    /// Without a limit, a node receives as fast as it can, and gives way to busy clients. With a
    /// limit, it receives at up to that rate, regardless of client load.
    ///
    /// The lowest limit is 100kB. A node that refills its own disk is not limited.
    Limit {
        /// Bytes per second, such as `20MB`, or `none`.
        rate: String,
    },
}

/// Whether a change is only staged.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct ApplyOption {
    /// Apply it immediately, together with everything that is staged.
    #[arg(long)]
    apply: bool,
    #[command(flatten)]
    accept: AcceptOptions,
}

impl RingCommand {
    /// Runs the command.
    pub async fn run(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        let transfers = |is_paused, bytes_per_second| RingRequest::Transfers {
            is_paused,
            bytes_per_second,
        };
        let request = match self {
            Self::Owners { target } => return owners::show(client, &target, output).await,
            Self::Transfers { wait } => return transfers::show(client, wait, output).await,
            Self::Plan | Self::History => RingRequest::Show,
            Self::Revert => RingRequest::Revert,
            Self::AcceptLoss { .. } => RingRequest::AcceptLoss,
            Self::Pause => transfers(Some(true), None),
            Self::Resume => transfers(Some(false), None),
            Self::Limit { ref rate } => transfers(None, Some(parse_rate(rate)?)),
            Self::Apply { accept } => {
                let cluster = ClusterReport::collect(client).await?;
                return Change::new(client, &cluster)?.apply(accept, output).await;
            }
            Self::Join { now, .. }
            | Self::Leave { now, .. }
            | Self::Replace { now, .. }
            | Self::Remove { now, .. }
            | Self::Weight { now, .. }
            | Self::Zone { now, .. } => {
                let cluster = ClusterReport::collect(client).await?;
                let mut change = Change::new(client, &cluster)?;
                let changes = self.changes(&change.view)?;
                return change.stage(changes, now, output).await;
            }
        };
        let cluster = ClusterReport::collect(client).await?;
        let mut change = Change::new(client, &cluster)?;
        let view = change.send(request).await?;
        match self {
            Self::History => plan::history(view, output),
            Self::AcceptLoss { .. } => {
                output.note(
                    "for an hour, conditional writes and strong keys whose owners have lost data \
                     continue with what is left, once all owners are up and have caught up; \
                     `starling status` shows which keys still wait",
                );
                Ok(Exit::Done)
            }
            Self::Plan | Self::Revert => plan::show(view, output),
            _ => transfers::print(view, output).map(|()| Exit::Done),
        }
    }

    /// Returns the changes of roles that this command wants.
    fn changes(self, view: &RingView<'_>) -> anyhow::Result<Vec<RoleChange>> {
        let owner = |name: &str| find(view, name, Wanted::Member);
        Ok(match self {
            Self::Join {
                nodes,
                weight,
                zone,
                ..
            } => {
                let join = |name: &String| {
                    Ok(RoleChange::Join {
                        node: find(view, name, Wanted::Guest)?.0,
                        weight,
                        zone: zone.clone(),
                    })
                };
                nodes.iter().map(join).collect::<anyhow::Result<_>>()?
            }
            Self::Leave { nodes, .. } => {
                let leave = |name: &String| {
                    Ok(RoleChange::Leave {
                        node: owner(name)?.0,
                    })
                };
                nodes.iter().map(leave).collect::<anyhow::Result<_>>()?
            }
            Self::Replace { lost, new, .. } => vec![RoleChange::Replace {
                lost: owner(&lost)?.0,
                new: find(view, &new, Wanted::Guest)?.0,
            }],
            Self::Remove { nodes, .. } => {
                let remove = |name: &String| {
                    Ok(RoleChange::Remove {
                        node: owner(name)?.0,
                    })
                };
                nodes.iter().map(remove).collect::<anyhow::Result<_>>()?
            }
            Self::Weight { node, weight, .. } => vec![RoleChange::Weight {
                node: owner(&node)?.0,
                weight,
            }],
            Self::Zone { node, zone, .. } => vec![RoleChange::Zone {
                node: owner(&node)?.0,
                zone,
            }],
            Self::Owners { .. }
            | Self::Plan
            | Self::Apply { .. }
            | Self::Revert
            | Self::History
            | Self::AcceptLoss { .. }
            | Self::Transfers { .. }
            | Self::Pause
            | Self::Resume
            | Self::Limit { .. } => Vec::new(),
        })
    }
}

/// Returns the bytes per second. 0 means no limit.
fn parse_rate(text: &str) -> anyhow::Result<u64> {
    let why = match text.parse::<ByteSize>() {
        _ if text == "none" => return Ok(0),
        Ok(ByteSize(rate)) if rate >= MIN_RATE => return Ok(rate),
        Ok(_) => "too slow",
        Err(_) => "not a rate",
    };
    bail!(UsageError(format!(
        "{text:?} is {why}; nothing was changed: use at least 100kB (per second), or none"
    )))
}

/// The lowest limit. Below it, a change would practically stall, which is what `pause` is for.
const MIN_RATE: u64 = 100_000;
