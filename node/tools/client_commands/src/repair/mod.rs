//! `starling repair`: compares the replicas of all keys, and shows damage.
//!
//! Nodes compare their rows all the time. `repair scrub` makes them do it at once, and faster.

mod vnodes;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Subcommand;
use serde_json::json;

use super::exit::Exit;
use super::output::{Output, Style, TableCell};
use starling::Client;
use starling::wire::{MemberStatus, ScrubStatus};
use views::clock::Stopwatch;
use views::fan_out::{ask_all_nodes, require_one};
use views::report::ClusterReport;
use views::text::{format_age, group_digits};

/// Compare the replicas of all keys, and show damage.
#[derive(Debug, Clone, Copy, Subcommand)]
pub enum RepairCommand {
    /// Show the damage that each node has found, and when it last agreed with the other owners.
    ///
    /// `UNAGREED` is the longest time since a scrub found one of the node's vnodes equal to all
    /// other replicas. It grows during each pass, and is no fault. `RESTORED` counts rows that one
    /// disk had lost, and that were repaired. `GIVEN UP` counts ranges that kept changing, or for
    /// which an owner did not answer; the next pass tries again. `ALARMS` means that the owners
    /// differ and cannot tell which is right: check the disks of all owners.
    Status {
        /// Show each vnode of each node, damaged ones first, then those that were verified longest
        /// ago.
        #[arg(long)]
        vnodes: bool,
    },
    /// Make every node compare all its rows with the other owners now.
    ///
    /// Runs at twenty times the usual speed and without pauses. Waits for the result, with the exit
    /// codes of `verify`.
    Scrub {
        /// How long to wait. The nodes keep working after that.
        #[arg(long, value_name = "DURATION", value_parser = starling::parse_duration,
              default_value = "1h")]
        wait: Duration,
    },
    /// Wait until every node has compared all its rows with the other owners once more.
    ///
    /// Exit code 1 if anything differs or is damaged, 3 if some node did not finish in time.
    Verify {
        /// How long to wait.
        #[arg(long, value_name = "DURATION", value_parser = starling::parse_duration,
              default_value = "1h")]
        wait: Duration,
    },
}

impl RepairCommand {
    /// Runs the command.
    pub async fn run(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        match self {
            Self::Status { vnodes: false } => {
                print(ClusterReport::collect(client).await?.members(), output)?;
                Ok(Exit::Done)
            }
            Self::Status { vnodes: true } => vnodes::show(client, output).await,
            Self::Scrub { wait } => scrub(client, wait, output).await,
            Self::Verify { wait } => verify(client, wait, output).await,
        }
    }
}

async fn scrub(client: &Client, wait: Duration, output: Output) -> anyhow::Result<Exit> {
    for (name, answer) in require_one(ask_all_nodes(client, Client::scrub).await)? {
        if let Err(error) = answer {
            output.note(format_args!(
                "{name} did not start comparing its rows: {error}"
            ));
        }
    }
    verify(client, wait, output).await
}

async fn verify(client: &Client, wait: Duration, output: Output) -> anyhow::Result<Exit> {
    let watch = Stopwatch::start();
    let first = ClusterReport::collect(client).await?;
    let before: BTreeMap<u64, ScrubStatus> = first
        .members()
        .iter()
        .map(|member| (member.node, member.scrub))
        .collect();
    loop {
        let report = ClusterReport::collect(client).await?;
        let members = report.members();
        let result = judge(&before, members, watch.elapsed());
        if result != ScrubResult::Incomplete || watch.elapsed() >= wait {
            print(members, output)?;
            output.note(match result {
                ScrubResult::Equal => "every node agrees with the other owners on all its rows",
                ScrubResult::Differs => {
                    "some rows differ or are damaged: the logs of the affected nodes have the \
                     details"
                }
                ScrubResult::Incomplete => {
                    "not every node has compared all its rows in time; the nodes keep working: try \
                     again with a longer --wait"
                }
            });
            return Ok(match result {
                ScrubResult::Equal => Exit::Done,
                ScrubResult::Differs => Exit::Failed,
                ScrubResult::Incomplete => Exit::Unavailable,
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The result of comparing all rows of all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ScrubResult {
    Equal,
    Differs,
    Incomplete,
}

/// Judges whether every node has agreed on all its rows since the start, which was `elapsed` ago.
fn judge(
    before: &BTreeMap<u64, ScrubStatus>,
    members: &[MemberStatus],
    elapsed: Duration,
) -> ScrubResult {
    let differs = |member: &MemberStatus| {
        let earlier = before.get(&member.node).copied().unwrap_or_default();
        member.vnodes_quarantined > 0
            || member.scrub.alarms > earlier.alarms
            || member.scrub.restored > earlier.restored
    };
    let has_agreed = |member: &MemberStatus| {
        let unagreed = Duration::from_millis(member.scrub.unagreed_ms);
        member.reachable && unagreed < elapsed
    };
    if members.iter().any(differs) {
        ScrubResult::Differs
    } else if members.iter().all(has_agreed) {
        ScrubResult::Equal
    } else {
        ScrubResult::Incomplete
    }
}

fn print(members: &[MemberStatus], output: Output) -> anyhow::Result<()> {
    if output.is_json() {
        let node = |member: &MemberStatus| {
            json!({
                "node": member.name,
                "reachable": member.reachable,
                "vnodes": member.vnodes,
                "vnodes_quarantined": member.vnodes_quarantined,
                "walked": member.scrub.walked,
                "restored": member.scrub.restored,
                "alarms": member.scrub.alarms,
                "given_up": member.scrub.given_up,
                "unagreed_ms": member.scrub.unagreed_ms,
            })
        };
        let nodes: Vec<_> = members.iter().map(node).collect();
        output.json(&json!({ "v": 1, "nodes": nodes }))?;
        return Ok(());
    }
    let headings = [
        "NODE", "VNODES", "DAMAGED", "SCRUBBED", "RESTORED", "ALARMS", "GIVEN UP", "UNAGREED",
    ];
    output.table(&headings, members.iter().map(row).collect())?;
    Ok(())
}

fn row(member: &MemberStatus) -> Vec<TableCell> {
    let MemberStatus { name, scrub, .. } = member;
    if !member.reachable {
        return vec![
            name.clone().into(),
            TableCell::styled(Style::Error, "unreachable"),
        ];
    }
    let bad = |count: u64| {
        if count > 0 {
            TableCell::styled(Style::Error, group_digits(count))
        } else {
            group_digits(count).into()
        }
    };
    vec![
        name.clone().into(),
        group_digits(u64::from(member.vnodes)).into(),
        bad(u64::from(member.vnodes_quarantined)),
        group_digits(scrub.walked).into(),
        bad(scrub.restored),
        bad(scrub.alarms),
        group_digits(scrub.given_up).into(),
        format_age(scrub.unagreed_ms).into(),
    ]
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::{BTreeMap, Duration, MemberStatus, ScrubResult, ScrubStatus, judge};

    #[test]
    fn rows_are_equal_when_every_node_has_agreed_since_the_start() {
        let elapsed = Duration::from_secs(10);
        let before = BTreeMap::new();
        let result = |members: &[MemberStatus]| judge(&before, members, elapsed);
        let agreed = member(9_000, 0);
        assert_eq!(result(&[agreed.clone(), member(0, 0)]), ScrubResult::Equal);
        assert_eq!(
            result(&[agreed.clone(), member(11_000, 0)]),
            ScrubResult::Incomplete
        );
        let unreachable = MemberStatus {
            reachable: false,
            ..agreed.clone()
        };
        assert_eq!(
            result(&[agreed.clone(), unreachable]),
            ScrubResult::Incomplete
        );
        assert_eq!(
            result(&[agreed.clone(), member(0, 1)]),
            ScrubResult::Differs
        );
        let damaged = MemberStatus {
            vnodes_quarantined: 1,
            ..agreed
        };
        assert_eq!(result(&[damaged]), ScrubResult::Differs);
    }

    #[test]
    fn earlier_alarms_are_not_differences() {
        let old = member(0, 3);
        let before = BTreeMap::from([(old.node, old.scrub)]);
        assert_eq!(
            judge(&before, &[old], Duration::from_secs(1)),
            ScrubResult::Equal
        );
    }

    fn member(unagreed_ms: u64, alarms: u64) -> MemberStatus {
        MemberStatus {
            reachable: true,
            scrub: ScrubStatus {
                alarms,
                unagreed_ms,
                ..ScrubStatus::default()
            },
            ..MemberStatus::default()
        }
    }
}
