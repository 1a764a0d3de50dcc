//! The steps of a fold: announce the merged share, move the totals, and remove the old shares.

use std::ops::ControlFlow;

use xxhash_rust::xxh3::xxh3_64;

use super::Barrier;
use crate::base::event::Event;
use crate::base::fingerprint;
use crate::base::keys::RowKey;
use crate::base::messages::{Change, KeyedRow};
use crate::base::storage::{Source, SourceError, Stage, Table, decode_keyed, versions_of};
use crate::mutants::mutant;
use crate::vnode::core::State;
use crate::vnode::core::state::EventOrigin;
use crate::vnode::core::write::share_of;
use crate::vnode::counters::garbage_collection::removal_of;
use crdt::dots::DotSet;
use crdt::kinds::counter::{self, Share};
use crdt::kinds::{Leaf, extremum};
use crdt::window::{Window as Lifetime, WindowId as LifetimeId};
use crdt::{Actor, Dot, Hlc, Row};

/// Folds the counters of a vnode.
pub(crate) struct Folder<'a> {
    pub(in crate::vnode::core) state: &'a mut State,
}

/// The share of an ended actor.
struct Ended {
    key: RowKey,
    actor: Actor,
    row: Row,
    share: Share,
    /// The share was also at rest at the previous barrier, so no message about the share is still
    /// in flight.
    is_old: bool,
}

/// A share to write, and the lifetime that its version belongs to.
type Planned = (RowKey, Share, Option<Lifetime>);

impl Folder<'_> {
    /// Takes the due steps until the read budget `rows_left` is spent. Returns the new events.
    pub(crate) fn fold(
        &mut self,
        hlc: Hlc,
        rows_left: &mut usize,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let mut made = Vec::new();
        let Some(mut barrier) = self.state.rows.folds.last.clone() else {
            return Ok(made);
        };
        // Include duplicates that were found after the survey.
        (barrier.duplicated).extend(self.state.records.duplicates.dots().actors());
        while *rows_left > 0
            && let Some(counter) = self.state.rows.folds.due.pop_first()
        {
            let mut shares = read_shares(&counter, stage)?;
            shares.retain(|keyed| !self.state.rows.clears.is_dropped(&keyed.key));
            *rows_left = rows_left.saturating_sub(shares.len().max(1));
            // Shares of different lifetimes expire separately, and so are folded separately.
            shares.sort_by_key(|keyed| keyed.key.lifetime_of_share());
            for shares in
                shares.chunk_by(|a, b| a.key.lifetime_of_share() == b.key.lifetime_of_share())
            {
                if self.state.needs_step(shares, 1) {
                    self.state.rows.folds.waiting.insert(counter.clone());
                    let ended = self.ended(shares, &barrier)?;
                    made.extend(self.take_step(hlc, ended, &barrier, stage)?);
                }
            }
        }
        Ok(made)
    }

    /// Decodes the shares that are safe to fold according to `barrier`.
    fn ended(&self, shares: &[KeyedRow], barrier: &Barrier) -> Result<Vec<Ended>, SourceError> {
        let before = self.state.rows.folds.before_last.as_ref();
        let mut ended = Vec::new();
        for KeyedRow { key, row } in shares {
            if let Some(actor) = key.actor().filter(|&actor| barrier.is_at_rest(actor, row)) {
                ended.push(Ended {
                    key: key.clone(),
                    actor,
                    row: row.clone(),
                    share: share_of(key, row)?,
                    is_old: before.is_some_and(|before| before.is_at_rest(actor, row)),
                });
            }
        }
        Ok(ended)
    }

    /// Takes the next step for the ended shares of a single lifetime, and removes old shares that
    /// are reset.
    fn take_step(
        &mut self,
        hlc: Hlc,
        ended: Vec<Ended>,
        barrier: &Barrier,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        debug_assert!(
            ended.is_sorted_by(|a, b| a.key.lifetime_of_share() == b.key.lifetime_of_share()),
            "shares of different lifetimes are never merged"
        );
        let (reset, others): (Vec<_>, Vec<_>) =
            ended.into_iter().partition(|ended| ended.share.is_reset());
        let planned = self.plan(others, barrier, stage)?;
        let mut made = self.write_together(hlc, planned, stage)?;
        for Ended { key, row, .. } in reset.iter().filter(|ended| ended.is_old).take(MAX_SHARES) {
            let removal = removal_of(row, self.state.next_dot());
            made.push(self.state.own_change(hlc, key, removal, stage)?);
        }
        Ok(made)
    }

    /// Plans the announcement or the move of shares that are not reset.
    fn plan(
        &self,
        ended: Vec<Ended>,
        barrier: &Barrier,
        stage: &Stage<'_>,
    ) -> Result<Vec<Planned>, SourceError> {
        debug_assert!(
            ended.iter().all(|ended| !ended.share.is_reset()),
            "a reset share is removed, not folded"
        );
        let (void, mut counting): (Vec<_>, Vec<_>) =
            ended.into_iter().partition(|ended| ended.share.is_void());
        counting.truncate(MAX_SHARES);
        // The name is deterministic, so a void share of this actor is an earlier announcement of
        // the same fold.
        let actor = self.name(&counting, barrier);
        let (announced, void): (Vec<_>, Vec<_>) =
            void.into_iter().partition(|ended| ended.actor == actor);
        let sum = counting.iter().map(|ended| ended.share.value());
        let sum = i64::try_from(sum.fold(0, i128::saturating_add));
        let mut planned = Vec::new();
        if let ([first, _, ..], Ok(sum)) = (&counting[..], sum) {
            let id = first.key.lifetime_of_share();
            let key = first.key.share_of(actor).in_lifetime(id);
            let lifetime = open_lifetime(&key, id, stage)?;
            let mut folded = Share::default();
            folded.add(1, sum);
            let is_announced = !announced.is_empty();
            mutant!(MovedUnannounced => {
                let moved = counting.iter().map(Ended::reset);
                return Ok([(key, folded, lifetime)].into_iter().chain(moved).collect());
            });
            if lifetime.is_some() != id.is_some() {
                // The lifetime is closed or gone. The sweep removes all shares of a closed
                // lifetime.
            } else if is_announced {
                // Move: the sum starts to count in the same batch that resets the old shares.
                planned.push((key, folded, lifetime));
                planned.extend(counting.iter().map(Ended::reset));
                return Ok(planned);
            } else if stage.row(&key)?.versions().is_empty() {
                // Announce: write the sum as cancelled, which leaves the counter's value unchanged.
                folded.cancel(1, sum);
                return Ok(vec![(key, folded, lifetime)]);
            }
        }
        // Reset void shares only after a second barrier. Such a share may be the announcement of an
        // ended first owner, whose move is still in flight.
        let spent = void.iter().filter(|ended| ended.is_old).take(MAX_SHARES);
        planned.extend(spent.map(Ended::reset));
        Ok(planned)
    }

    /// Derives the actor of the merged share from the versions of `shares` and the running actors.
    fn name(&self, shares: &[Ended], barrier: &Barrier) -> Actor {
        let running = barrier.running.iter();
        let running = running.fold(0, |hash: u64, actor| hash.wrapping_add(actor.nonce));
        let hash = shares.iter().fold(running, |hash, ended| {
            fingerprint::with_row(hash, &ended.key, &ended.row)
        });
        Actor {
            node: self.state.actor.node,
            nonce: xxh3_64(&hash.to_be_bytes()),
        }
    }

    /// Writes shares over all versions of their rows, in one atomic batch.
    fn write_together(
        &mut self,
        hlc: Hlc,
        planned: Vec<Planned>,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        debug_assert!(
            planned.len() <= MAX_SHARES + 1,
            "the resets and the merged share fit into a message"
        );
        let Dot { counter: first, .. } = self.state.next_dot();
        let last = first + (planned.len() as u64).saturating_sub(1);
        let mut made = Vec::with_capacity(planned.len());
        for (row, share, lifetime) in planned {
            let dot = self.state.next_dot();
            let before = stage.row(&row)?;
            let delta = Row::write(
                dot,
                counter::version(&share, hlc, None),
                versions_of(&before),
            );
            let delta = lifetime.into_iter().fold(delta, Row::in_window);
            let event = Event {
                dot,
                row,
                first,
                last,
                hlc,
                operation: None,
                covers: DotSet::default(),
            };
            (self.state).apply(&event, before, &delta, EventOrigin::Other, stage);
            made.push(Change { event, delta });
        }
        Ok(made)
    }
}

impl Ended {
    fn reset(&self) -> Planned {
        let mut share = self.share.clone();
        share.reset();
        (self.key.clone(), share, None)
    }
}

/// Reads the shares of a counter that have versions.
fn read_shares(counter: &RowKey, stage: &Stage<'_>) -> Result<Vec<KeyedRow>, SourceError> {
    let (from, to) = counter.prefix().leaf_range(&counter.path(), Leaf::Share);
    let mut shares = Vec::new();
    stage.try_scan(Table::Data, &from, &to, &mut |key, stored| {
        let keyed = decode_keyed(key, stored)?;
        shares.extend((!keyed.row.versions().is_empty()).then_some(keyed));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(shares)
}

/// Reads lifetime `id` of the client key that `key` belongs to; `None` if the lifetime is closed or
/// gone.
fn open_lifetime(
    key: &RowKey,
    id: Option<LifetimeId>,
    stage: &Stage<'_>,
) -> Result<Option<Lifetime>, SourceError> {
    let Some(id) = id else {
        return Ok(None);
    };
    let end = extremum::end(&stage.row(&key.prefix().lifetime(id))?);
    Ok(end
        .filter(|end| !end.is_closed())
        .map(|end| Lifetime { id, end }))
}

/// The most shares that one step changes, so that its events fit into a message.
const MAX_SHARES: usize = 512;
