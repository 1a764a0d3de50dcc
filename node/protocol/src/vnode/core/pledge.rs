//! The state that [`crate::node::intents`] keeps in a vnode: its pledge, and its second actor.
//!
//! A vnode without a stored pledge has never voted. So a vnode that starts without its data stores
//! at once that it may have forgotten a pledge. Only the first vnodes of an n, which no owner can
//! have voted in, vote from the start.

use crate::base::keys::{KeyPrefix, pledge_key};
use crate::base::messages::{Intent, Pledge, Report, Term, codec};
use crate::base::storage::{Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crate::vnode::core::{State, Vnode};
use crdt::{Actor, Clock};
use ring::VnodeId;

/// A vnode's part in the choice of intents.
#[derive(Debug, Default)]
pub(super) struct Voter {
    pledge: Pledge,
    /// The store does not know yet that the vnode may have forgotten a pledge.
    has_unstored_loss: bool,
    /// Most owners may have forgotten their pledges, so the vnode waits for an operator.
    pub(super) has_lost_pledges: bool,
    /// The durable clock from before the vote for the intent, if that intent has to do with
    /// lifetimes.
    durable_before: Option<Clock>,
    /// The actor of the intents that this vnode plans. Planned dots may never become events, and
    /// would leave gaps among those of the first actor.
    pub(super) second_actor: Option<Actor>,
}

impl Voter {
    /// Loads the pledge of a vnode that starts with this clock.
    pub(super) fn recover(
        id: VnodeId,
        has_lost_data: bool,
        clock: &Clock,
        source: &dyn Source,
    ) -> Result<Self, SourceError> {
        let key = pledge_key(id);
        let stored = source.get(Table::Meta, &key)?;
        let pledge = stored.as_deref().map(codec::decode::<Pledge>).transpose();
        let pledge = pledge.map_err(|error| SourceError::corrupt(&key, error))?;
        let mut pledge = pledge.unwrap_or_default();
        let has_unstored_loss = has_lost_data && !pledge.may_have_forgotten;
        pledge.may_have_forgotten |= has_lost_data;
        mutant!(ForgottenPledgeVotes => pledge.may_have_forgotten = false);
        let seen_by_planner = clock
            .dots()
            .intersection(pledge.intent.changes.bases.dots());
        Ok(Self {
            durable_before: has_lifetimes(&pledge.intent).then(|| Clock::of(seen_by_planner)),
            pledge,
            has_unstored_loss,
            has_lost_pledges: false,
            second_actor: None,
        })
    }

    /// Lets a vnode vote whose partition has never had a write.
    pub(super) fn found(&mut self) {
        mutant!(FirstVnodeAwaitsSurvey => return);
        self.pledge.may_have_forgotten = false;
        self.has_unstored_loss = false;
    }
}

impl State {
    /// Returns the intent that this vnode has voted for, unless its changes are events here.
    pub(super) fn open_intent(&self) -> Option<&Intent> {
        Some(&self.voter.pledge.intent).filter(|intent| intent.is_open(&self.clock))
    }

    /// Returns the events that this vnode may report as durable while an open intent can still
    /// write into a lifetime. Otherwise the sweep would remove that lifetime meanwhile.
    pub(super) fn durable_before_intent(&self) -> Option<&Clock> {
        mutant!(SweepOvertakesIntent => return None);
        let durable = self.voter.durable_before.as_ref();
        durable.filter(|_| self.open_intent().is_some())
    }

    /// Returns the actors besides the first that may still make events through this vnode.
    pub(super) fn actors_of_intents(&self) -> Vec<Actor> {
        let first_event = self.open_intent().and_then(|it| it.changes.events.first());
        let of_open = first_event.map(|event| event.dot.actor);
        self.voter.second_actor.into_iter().chain(of_open).collect()
    }

    fn store_pledge(&mut self, stage: &mut Stage<'_>) -> Result<(), SourceError> {
        let key = pledge_key(self.id);
        let stored = codec::encode(&self.voter.pledge);
        let stored = stored.map_err(|error| SourceError::senseless(&key, error))?;
        stage.put(Table::Meta, key, stored);
        self.voter.has_unstored_loss = false;
        Ok(())
    }

    /// Stores that the vnode may have forgotten a pledge. That must precede the end of the
    /// catch-up, after which a restart could no longer tell.
    pub(super) fn store_loss_of_pledge(&mut self, stage: &mut Stage<'_>) {
        if self.voter.has_unstored_loss {
            // A pledge can always be encoded.
            _ = self.store_pledge(stage);
        }
    }
}

impl Vnode {
    /// Returns this vnode's greatest promise and last vote.
    pub fn pledge(&self) -> &Pledge {
        &self.state.voter.pledge
    }

    /// Returns the intent that this vnode has voted for, unless its changes are events here.
    pub fn open_intent(&self) -> Option<&Intent> {
        self.state.open_intent()
    }

    pub(crate) fn has_open_intent_on(&self, key: &KeyPrefix) -> bool {
        self.open_intent().is_some_and(|it| it.changes_key(key))
    }

    /// Returns true if the vnode has work on its pledge, even without a request.
    pub(crate) fn has_unsettled_pledge(&self) -> bool {
        let pledge = self.pledge();
        pledge.may_have_forgotten || pledge.intent.has_changes() || self.awaits_pledges()
    }

    /// Returns true if this vnode is being filled, and has yet to hear the other owners' pledges.
    pub(crate) fn awaits_pledges(&self) -> bool {
        mutant!(FilledWithoutPledges => return false);
        self.filling.as_ref().is_some_and(|it| !it.has_pledges)
    }

    pub(crate) fn note_lost_pledges(&mut self, are_lost: bool) {
        self.state.voter.has_lost_pledges = are_lost;
    }

    pub(crate) fn report(&self) -> Box<Report> {
        let pledge = self.pledge();
        Box::new(Report {
            pledge: Pledge {
                intent: pledge.intent.shrunk(self.clock()),
                ..*pledge
            },
            clock: self.clock().clone(),
            is_catching_up: self.is_catching_up(),
        })
    }

    /// Stores the promise to vote in no term before `term`.
    pub(crate) fn promise(&mut self, term: Term, stage: &mut Stage<'_>) -> Result<(), SourceError> {
        let pledge = &mut self.state.voter.pledge;
        pledge.promised = pledge.promised.max(term);
        pledge.intent = pledge.intent.shrunk(&self.state.clock);
        self.state.store_pledge(stage)
    }

    /// Stores a vote for an intent, which implies the promise of its term.
    pub(crate) fn vote(
        &mut self,
        intent: Intent,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        debug_assert!(
            self.clock().dots().covers(&intent.needs),
            "a voter has the events that the intent needs"
        );
        let durable = self.state.durable_before_intent();
        let durable = durable.unwrap_or_else(|| self.state.owners.durable());
        self.state.voter.durable_before = has_lifetimes(&intent).then(|| durable.clone());
        let pledge = &mut self.state.voter.pledge;
        pledge.promised = pledge.promised.max(intent.ballot.0);
        pledge.intent = intent;
        self.state.store_pledge(stage)
    }

    /// Takes over the greatest term and intent of all other owners, whose events are here. A vnode
    /// that may have forgotten a pledge votes from now on, and any other one has ended its fill.
    pub(crate) fn adopt_pledges(
        &mut self,
        others: &[&Pledge],
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let was_voter = !std::mem::take(&mut self.state.voter.pledge.may_have_forgotten);
        if let Some(filling) = self.filling.as_mut().filter(|_| was_voter) {
            filling.has_pledges = true;
        }
        mutant!(SurveyedPledgesIgnored => return self.state.store_pledge(stage));
        let intents = others.iter().map(|pledge| &pledge.intent);
        if let Some(top) = intents.max_by_key(|intent| intent.rank())
            && top.rank() > self.pledge().intent.rank()
        {
            self.vote(top.clone(), stage)?;
        }
        let terms = others.iter().map(|pledge| pledge.promised);
        self.promise(terms.max().unwrap_or_default(), stage)
    }
}

fn has_lifetimes(intent: &Intent) -> bool {
    intent.changes.rows.iter().any(|keyed| {
        keyed.key.lifetime().is_some() || crate::base::lifetimes::is_in_lifetime(&keyed.row)
    })
}
