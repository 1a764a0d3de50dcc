//! Runs every schedule of a few steps: one operation that is sent to two owners, and everything
//! that can happen in between.

use bytes::Bytes;

use super::operation::{RetriedOperation, edit};
use super::run::{RetryOptions, RetryRun};
use super::vnode_on_disk::prefix;
use crdt::Context;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use protocol::vnode::Action;

/// One step of a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScheduleStep {
    /// The operation is sent to this owner. For each owner the client chooses another position for
    /// its list item.
    Try(usize),
    /// Another client removes everything that this owner shows of the key.
    Remove(usize),
    /// Another client replaces the value that this owner shows.
    Overwrite(usize),
    /// The first owner pulls from the second.
    Pull(usize, usize),
    /// This owner restarts.
    Crash(usize),
    /// All owners compare their clocks and do their housekeeping.
    Housekeeping,
}

/// Runs every schedule of `depth` steps that begins with an attempt at the first owner. Returns the
/// number of schedules.
///
/// # Errors
/// The first schedule whose result differs from the oracle's.
pub fn every_schedule(depth: usize) -> Result<usize, String> {
    let mut count = 0;
    let mut schedule = vec![0; depth.saturating_sub(1)];
    loop {
        let steps = schedule.iter().map(|&index| STEPS[index]);
        let steps: Vec<ScheduleStep> = [ScheduleStep::Try(0)].into_iter().chain(steps).collect();
        run(&steps).map_err(|what| format!("{steps:?}: {what}"))?;
        count += 1;
        let Some(place) = schedule.iter().position(|&index| index + 1 < STEPS.len()) else {
            return Ok(count);
        };
        schedule[place] += 1;
        schedule[..place].fill(0);
    }
}

fn run(steps: &[ScheduleStep]) -> Result<(), String> {
    let options = RetryOptions {
        owners: 2,
        loss: 100,
    };
    let mut run = RetryRun::new(0, options);
    let all = vec![
        edit(&["count"], Action::Increment(1)),
        edit(&["value"], Action::Put(Bytes::from_static(b"first"))),
        edit(
            &["set"],
            Action::each(Leaf::Element, vec!["x".into()], &Update::Add),
        ),
        edit(
            &["list"],
            Action::each(
                Leaf::Item,
                vec!["x".into()],
                &Update::Insert("first".into()),
            ),
        ),
        edit(
            &["register"],
            Action::one(Leaf::Register, Update::Assign("first".into())),
        ),
    ];
    run.operations
        .push(RetriedOperation::new(1, KEY, Context::default(), all));
    for &step in steps {
        match step {
            ScheduleStep::Try(at) => {
                run.operations[0].set_list_position(["x", "y"][at]);
                run.attempt(0, at)?;
            }
            ScheduleStep::Remove(at) => {
                run_other_operation(&mut run, at, Action::Clear(None), &[])?
            }
            ScheduleStep::Overwrite(at) => {
                let put = Action::Put(Bytes::from_static(b"second"));
                run_other_operation(&mut run, at, put, &["value"])?;
            }
            ScheduleStep::Pull(to, from) => run.pull_at_once(to, from),
            ScheduleStep::Crash(at) => run.crash(at),
            ScheduleStep::Housekeeping => {
                run.compare(0, 1);
                run.compare(1, 0);
                run.housekeep(0);
                run.housekeep(1);
            }
        }
        run.operations[0].command.age_ms = 1_000;
    }
    run.finish()
}

/// Sends another operation, whose client has read the key from the same owner.
fn run_other_operation(
    run: &mut RetryRun,
    at: usize,
    action: Action,
    names: &[&'static str],
) -> Result<(), String> {
    let seen = run.owners[at].seen(&prefix(KEY));
    let id = 1 + run.operations.len() as u64;
    let operation = RetriedOperation::new(id, KEY, seen, vec![edit(names, action)]);
    run.operations.push(operation);
    run.attempt(run.operations.len() - 1, at)
}

const STEPS: &[ScheduleStep] = &[
    ScheduleStep::Try(0),
    ScheduleStep::Try(1),
    ScheduleStep::Remove(0),
    ScheduleStep::Remove(1),
    ScheduleStep::Overwrite(1),
    ScheduleStep::Pull(0, 1),
    ScheduleStep::Pull(1, 0),
    ScheduleStep::Crash(0),
    ScheduleStep::Housekeeping,
];
const KEY: u8 = 0;
