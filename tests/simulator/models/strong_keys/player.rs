//! Plays a trace on the nodes A to D. `traces.txt` explains the steps.

use std::ops::ControlFlow;
use std::time::Duration;

use protocol::keys::{RowKey, StrongRow};
use protocol::retries::RetryWindow;
use protocol::storage::{KeyRange, Source, Table};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::change::Phase;
use ring::{ClusterId, Layout, NodeId, QBits, ReplicaCount, Ring, RingState, Roles};
use simulator::history::History;
use simulator::rings::of_equal_nodes;
use simulator::sim::disk::Image;
use simulator::step_cluster::StepCluster;
use wire::{LeaseAction, LeaseTurn, LeaseWaiter, Precondition, StrongAction, StrongResponse};

const ALL: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
const KEY: &str = "k";
const TTL_MS: u32 = 3_000;
/// A key that expires. The history does not know it.
const NAME: &str = "name";
const RESERVED_MS: u32 = 20_000;

pub struct Player {
    cluster: StepCluster,
    history: History,
    /// The version that the client has seen last.
    version: u64,
    sequence: u64,
    /// The attempt whose answer has not reached the client.
    unanswered: Option<Attempt>,
    /// Whether the last attempt that the client has waited for was answered.
    has_succeeded: bool,
    /// Whether its answer has granted the lease.
    is_granted: bool,
    backup: Option<Image>,
}

#[derive(Clone)]
struct Attempt {
    sequence: u64,
    action: StrongAction,
    /// Its number in the history, unless it is about the lease.
    operation: Option<usize>,
    ticket: u64,
    sent: Duration,
}

impl Player {
    /// Returns the first violation.
    pub fn play(trace: &str) -> Result<(), String> {
        let mut config = VnodeManagerConfig::default();
        config.limits.retry_window = RetryWindow::of_milliseconds(30_000);
        config.call_timeout = Duration::from_secs(2);
        config.scrub_rows = 0;
        if !trace.contains("repair") {
            config.pull_delay = Duration::from_secs(3_600);
        }
        let mut player = Self {
            cluster: StepCluster::with_strong_keys(4, ring(0, 0, 0), config),
            history: History::default(),
            version: 0,
            sequence: 0,
            unanswered: None,
            has_succeeded: false,
            is_granted: false,
            backup: None,
        };
        let first = ["put A", "ok"]
            .into_iter()
            .filter(|_| !trace.contains("unused"));
        for step in first.chain(trace.split(';')) {
            let words: Vec<&str> = step.split_whitespace().collect();
            let played = player.step(&words).and_then(|()| {
                player
                    .history
                    .check_keys()
                    .and(player.history.check_lease())
            });
            played.map_err(|what| format!("at `{}`: {what}", step.trim()))?;
        }
        Ok(())
    }

    fn step(&mut self, words: &[&str]) -> Result<(), String> {
        let cluster = &mut self.cluster;
        match *words {
            ["repair" | "unused"] => {}
            ["net", ref groups @ ..] => self.divide(groups),
            ["wait", ms] => cluster.advance_in_steps(number(ms) / 50, 50),
            ["restart", at] => cluster.restart(node(at)),
            ["power", at] => cluster.lose_power(node(at)),
            ["wipe", at] => cluster.replace_disk(node(at)),
            ["stall", at] => cluster.stall_disk(node(at)),
            ["resume", at] => cluster.resume_disk(node(at)),
            ["older", at] => cluster.add_uptime(node(at), Duration::from_secs(600)),
            ["clock", at, minutes] => {
                let ahead_ms = minutes.parse::<i64>().expect("a number") * 60_000;
                nodes(at).for_each(|at| cluster.set_clock(at, ahead_ms));
            }
            ["backup", at] => self.backup = Image::of(cluster.engine(node(at))).ok(),
            ["restore", at] => cluster.restore(node(at), self.backup.as_ref().expect("a backup")),
            ["pull", at, from] => cluster.pull_strong(node(at), node(from), KEY),
            ["delay", at] => cluster.delay_votes(node(at)),
            ["deliver"] => cluster.deliver_votes(),
            ["accept"] => cluster.accept_loss(),
            ["ring", at, oldest, newest, reads] => {
                let ring = ring(number(oldest), number(newest), number(reads));
                nodes(at).for_each(|at| cluster.set_ring_of(at, ring.clone()));
            }
            ["fill"] => return self.fill(),
            ["claim", at] => {
                let ticket = cluster.send_strong(node(at), "another key", 0, StrongAction::Get);
                self.has_succeeded = cluster.await_strong(ticket).is_ok();
            }
            ["ok"] => return require(self.has_succeeded, "the attempt has failed"),
            ["fails"] => return require(!self.has_succeeded, "the attempt has succeeded"),
            ["granted"] => return require(self.is_granted, "the lease is not free"),
            ["reserve", at] => {
                let action = StrongAction::Write {
                    value: Some(b"taken".to_vec().into()),
                    condition: Precondition::Absent,
                    ttl_ms: Some(RESERVED_MS),
                    extended_ttl: None,
                };
                self.sequence += 1;
                let ticket = cluster.send_strong(node(at), NAME, self.sequence, action);
                let answer = cluster.await_strong(ticket);
                self.has_succeeded = matches!(
                    answer,
                    Ok(StrongResponse::Written {
                        is_applied: true,
                        ..
                    })
                );
            }
            ["vacant"] => {
                return require(
                    ALL.iter().all(|&at| self.is_vacant(at)),
                    "something is left",
                );
            }
            ["takeovers", most] => {
                let count: u64 = ALL.iter().map(|&at| cluster.manager(at).takeovers()).sum();
                return require(count <= number(most), &format!("there were {count}"));
            }
            ["answer"] => return self.receive(&self.unanswered.clone().expect("an attempt")),
            ["again", at] => {
                let attempt = self.send(self.unanswered.clone().expect("an attempt"), at);
                return self.receive(&attempt);
            }
            ["leave", at] => {
                let waiter = self.unanswered.clone().expect("an attempt");
                let action = StrongAction::Lease(LeaseAction::Release);
                let attempt = self.send(Attempt { action, ..waiter }, at);
                return self.receive(&attempt);
            }
            [verb, at] => return self.begin(verb, at),
            _ => panic!("unknown step {words:?}"),
        }
        Ok(())
    }

    fn begin(&mut self, verb: &str, at: &str) -> Result<(), String> {
        self.sequence += 1;
        let value = Some(self.sequence.to_string().into_bytes().into());
        let write = |value, condition| StrongAction::Write {
            value,
            condition,
            ttl_ms: None,
            extended_ttl: None,
        };
        let acquire = |wait_ms| {
            StrongAction::Lease(LeaseAction::Acquire {
                ttl_ms: TTL_MS,
                note: String::new(),
                wait_ms,
            })
        };
        let action = match verb.trim_end_matches(['!', '&']) {
            "get" => StrongAction::Get,
            "put" => write(value, Precondition::None),
            "create" => write(value, Precondition::Absent),
            "cas" => write(value, Precondition::Version(self.version)),
            "del" => write(None, Precondition::None),
            "lock" => acquire(None),
            "queue" => acquire(Some(TTL_MS)),
            _ => panic!("unknown step {verb}"),
        };
        let is_lease = matches!(action, StrongAction::Lease(_));
        let operation = (!is_lease).then(|| self.history.call(0, action.clone()));
        let attempt = self.send(
            Attempt {
                sequence: self.sequence,
                action,
                operation,
                ticket: 0,
                sent: Duration::ZERO,
            },
            at,
        );
        if !verb.ends_with(['!', '&']) {
            return self.receive(&attempt);
        }
        if verb.ends_with('!') {
            self.has_succeeded = self.cluster.await_strong(attempt.ticket).is_ok();
        }
        self.unanswered = Some(attempt);
        Ok(())
    }

    fn send(&mut self, attempt: Attempt, at: &str) -> Attempt {
        let sent = self.cluster.now().time.since_start();
        let action = attempt.action.clone();
        let ticket = self
            .cluster
            .send_strong(node(at), KEY, attempt.sequence, action);
        Attempt {
            ticket,
            sent,
            ..attempt
        }
    }

    fn receive(&mut self, attempt: &Attempt) -> Result<(), String> {
        let answer = self.cluster.await_strong(attempt.ticket);
        self.has_succeeded = answer.is_ok();
        self.is_granted = answer
            .as_ref()
            .is_ok_and(|answer| answer.own_token().is_some());
        match (answer, attempt.operation) {
            (Ok(response), Some(operation)) => {
                if let StrongResponse::Entry { version, .. }
                | StrongResponse::Written { version, .. } = response
                {
                    self.version = version;
                }
                return self.history.answer(operation, response);
            }
            (Ok(response), None) => {
                let now = self.cluster.now().time.since_start();
                let ttl = Duration::from_millis(TTL_MS.into());
                let mut waiter = LeaseWaiter::new(attempt.sent, ttl, String::new(), Duration::ZERO);
                if let LeaseTurn::Held(tenure) = waiter.handle_answer(now, response.own_token()) {
                    // The client's clock is as slow as the guarantee allows.
                    let until = now + tenure.time_left(now).unwrap_or_default() * 100 / 98;
                    self.history
                        .hold(attempt.sequence, tenure.fencing_token(), now..until);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Lets only the nodes reach each other that are together in a group.
    fn divide(&mut self, groups: &[&str]) {
        self.cluster.heal();
        for (one, other) in ALL.iter().flat_map(|&one| ALL.map(|other| (one, other))) {
            let has = |group: &str, node| nodes(group).any(|member| member == node);
            if one < other
                && !groups
                    .iter()
                    .any(|group| has(group, one) && has(group, other))
            {
                self.cluster.cut_link(one, other);
            }
        }
    }

    fn fill(&mut self) -> Result<(), String> {
        let filled = self.cluster.run_phase(Phase::Fill(layouts()[1].id()));
        assert!(filled.is_some(), "the vnodes were not filled");
        let vnode = self.cluster.manager(node("D")).vnode(self.cluster.vnode());
        require(
            vnode.is_some_and(|vnode| vnode.is_voter()),
            "D is filled and does not vote",
        )
    }

    /// Has the node no row but that of the term, no record, and no mark of a tombstone?
    fn is_vacant(&self, at: NodeId) -> bool {
        let mut left = 0;
        for table in [Table::Data, Table::Records, Table::Meta] {
            let scanned =
                self.cluster
                    .engine(at)
                    .scan_range(table, KeyRange::ALL, &mut |key, _| {
                        left += usize::from(match table {
                            Table::Data => RowKey::decode(key)
                                .is_ok_and(|row| row.strong() != Some(StrongRow::Term)),
                            Table::Meta => key.starts_with(b"vacant"),
                            _ => true,
                        });
                        ControlFlow::Continue(())
                    });
            scanned.expect("no fault is injected");
        }
        left == 0
    }
}

/// Returns three layouts in a row, with the owners ABC, ACD and BCD.
fn layouts() -> Vec<Layout> {
    let ring = of_equal_nodes(
        ClusterId(1),
        4,
        QBits::new(0).expect("one partition"),
        ReplicaCount::DEFAULT,
    );
    let mut last = Layout::clone(ring.layout());
    let next = |owners| {
        let tables = (1..=3).map(|n| vec![nodes(owners).take(n).collect()]);
        last = last
            .with_owners(&Roles::new(), tables.collect())
            .expect("the nodes have roles");
        last.clone()
    };
    ["ABC", "ACD", "BCD"].map(next).into()
}

fn ring(oldest: u64, newest: u64, reads: u64) -> Ring {
    let layouts = layouts();
    let layout = |index| layouts[usize::try_from(index).expect("an index")].clone();
    let mut state = RingState::new(layout(oldest));
    state.add(layout(newest));
    state.ring(ClusterId(1), layout(reads).id())
}

fn nodes(letters: &str) -> impl Iterator<Item = NodeId> {
    letters
        .bytes()
        .map(|letter| ALL[usize::from(letter - b'A')])
}

fn node(letter: &str) -> NodeId {
    nodes(letter).next().expect("a node")
}

fn number(word: &str) -> u64 {
    word.parse().expect("a number")
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| otherwise.to_owned())
}
