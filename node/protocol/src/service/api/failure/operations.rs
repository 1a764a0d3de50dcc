//! The failure for each error of an operation.

use std::fmt;

use super::strong::of_strong;
use super::{
    OVERLOAD_PASSES_MS, OWNER_IS_HEARD_MS, OWNERS_RETURN_MS, RECORDS_EXPIRE_MS, RIGHTS_MOVE_MS,
    busy, refused, starting, time_unknown, with_code,
};
use crate::base::messages::Refusal;
use crate::coordinator::OperationError;
use crate::mutants::mutant;
use crate::vnode::core::Rejected;
use ring::{NodeId, Region};
use wire::{Failure, FailureCode, FailureKind, Outcome};

/// What the failed operation was. Only a write can have been applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Read,
    Write,
}

/// Returns the failure for an error of the coordinator.
pub(crate) fn of_operation(error: OperationError, work: Work) -> Failure {
    match error {
        OperationError::NotOwner => of_refusal(Refusal::NotOwner, work),
        OperationError::Overloaded => of_refusal(Refusal::Overloaded, work),
        // Clients of every release answer this kind by asking the next owner at once.
        OperationError::Lagging => Failure {
            code: Some(FailureCode::LAGGING),
            ..refused(FailureKind::ShuttingDown, LAGGING)
        },
        OperationError::Unavailable {
            reachable,
            required,
        } => unreachable(
            &format_args!("{reachable} of the key's owners"),
            required,
            match work {
                Work::Read => "or ask for fewer replicas",
                Work::Write => "ask for fewer replicas, or allow stand-ins with a sloppy write",
            },
        ),
        OperationError::RegionUnavailable { .. } => {
            refused(FailureKind::Unavailable, REGION_UNREACHABLE)
        }
        OperationError::TooFewOwners { owners, required } => too_few_owners(owners, required),
        OperationError::TooFewStandIns {
            owners,
            stand_ins,
            required,
        } => unreachable(
            &format_args!("{owners} of the key's owners and {stand_ins} stand-ins"),
            required,
            "or ask for fewer replicas",
        ),
        OperationError::Strong(failure) => of_strong(failure, work),
        OperationError::Rejected(rejected) => of_rejected(rejected),
        OperationError::FinallyRejected(rejected) => Failure {
            is_final: true,
            ..of_rejected(rejected)
        },
        OperationError::Refused(refusal) => of_refusal(refusal, work),
        OperationError::TooFewAnswers {
            answered,
            required,
            timed_out,
            ..
        } => too_few_answers(answered, required, timed_out),
        OperationError::Unconfirmed { holding, required } => unconfirmed(holding, required),
        OperationError::SessionBehind => session_behind(),
        OperationError::SessionLost => refused(FailureKind::SessionLost, SESSION_LOST),
        OperationError::Unknown => Failure {
            outcome: Outcome::MaybeApplied,
            ..refused(
                FailureKind::Timeout,
                "the node could not confirm the write in time; it may have been \
                 applied, and would then reach all replicas: try again with the same operation id",
            )
        },
        OperationError::Unfinished => unfinished(),
        OperationError::BelowQuorum { acks, required, .. } => below_quorum(acks, required),
    }
}

/// Says in which region an operation that spans several has failed.
pub(crate) fn in_region(region: &Region, failure: Failure) -> Failure {
    let message = format!("in region {region}, {}", failure.message);
    Failure { message, ..failure }
}

const REGION_UNREACHABLE: &str = "too few of the key's owners can be reached; nothing was done: \
                                  try again later, or ask for a quorum in the local region only";
const SESSION_BEHIND: &str = "the owners that answered in time do not hold everything that the \
                              session has seen; nothing was done: try again, allow more time, or \
                              continue without the session";
const SESSION_LOST: &str = "all owners answered, and none holds what the session has seen: a disk \
                            or a machine has lost it; nothing was done: start a new session";

const OWNERS_DIFFER: &str = "the key's owners have not caught up with each other, and this owner \
    lacks what the write depends on; nothing was changed: try again";
const TOO_MANY_ROWS: &str = "the key's rows do not fit in one response; nothing was changed: read \
                             it in pages, or read single elements";
const DROPPED: &str = "the bucket was just emptied or dropped, and the request reached its earlier \
             contents; nothing of it remains: try again";
const DISK_FULL: &str = "the node's disk is full; nothing was written, but reads and deletes still \
                         work: delete data, or add space to the nodes that `starling status` \
                         names; they then accept writes again automatically";
const OWNERS_FULL: &str = "too many owners of the key have a full disk for the write to reach its \
                           quorum; nothing was written, but reads and deletes still work: delete \
                           data, or add space to the nodes that `starling status` names";

fn too_few_answers(answered: u8, required: u8, timed_out: bool) -> Failure {
    if timed_out {
        refused(
            FailureKind::Timeout,
            format!(
                "{answered} of {required} replicas answered in time; nothing was changed: try \
                 again, or allow more time"
            ),
        )
    } else {
        refused(
            FailureKind::QuorumNotReached,
            format!(
                "{answered} of {required} replicas answered and the others failed or are \
                 catching up; nothing was changed: try again, or ask for fewer replicas"
            ),
        )
    }
}

fn unconfirmed(holding: u8, required: u8) -> Failure {
    refused(
        FailureKind::QuorumNotReached,
        format!(
            "{holding} of {required} owners hold what a monotonic read would return, and the \
             others could not fetch it in time; nothing was returned: try again, allow more time, \
             or read without `monotonic`"
        ),
    )
}

fn below_quorum(acks: u8, required: u8) -> Failure {
    let message = format!(
        "only {acks} of the requested {required} replicas have the write; it is not rolled back \
         and will reach all of them: try again with the same operation id to wait for more"
    );
    mutant!(BelowQuorumCalledNotApplied => return refused(FailureKind::QuorumNotReached, message));
    Failure {
        outcome: Outcome::AppliedBelowQuorum { acks, required },
        ..refused(FailureKind::QuorumNotReached, message)
    }
}

fn unfinished() -> Failure {
    Failure {
        outcome: Outcome::MaybeApplied,
        ..refused(
            FailureKind::Unavailable,
            "the key is too large to be deleted at once, and only a part of it is gone: send the \
             delete again to finish it",
        )
    }
}

fn too_few_owners(owners: u8, required: u8) -> Failure {
    let message = format!(
        "{required} replicas were asked for, but the nodes here are enough for only {owners}; \
         nothing was done: ask for at most {owners}, or let more nodes join"
    );
    let failure = refused(FailureKind::Unavailable, message);
    with_code(FailureCode::TOO_FEW_OWNERS, failure)
}

fn unreachable(reached: &dyn fmt::Display, required: u8, instead: &str) -> Failure {
    refused(
        FailureKind::Unavailable,
        format!(
            "{reached} can be reached, but {required} are needed; nothing was done: try again \
             later, {instead}"
        ),
    )
}

pub(super) fn of_rejected(rejected: Rejected) -> Failure {
    let too_large = |message: String| refused(FailureKind::TooLarge, message);
    match rejected {
        Rejected::TooManySiblings { limit } => too_large(format!(
            "the key has reached its limit of {limit} concurrent values; nothing was written: read \
             it, and write one value with the context of that read. The limit is the lower of the \
             bucket's siblings and the node's `limits.siblings`"
        )),
        Rejected::TooManyRows { limit } => with_code(
            FailureCode::TOO_MANY_ROWS,
            too_large(format!(
                "the operation touches more than {limit} rows; nothing was written: change the \
             key in smaller batches, or delete it by itself, without context or condition"
            )),
        ),
        Rejected::SiblingsTooLarge { limit } => siblings_too_large(limit),
        Rejected::TooManyBytes => too_many_bytes(),
        Rejected::RewritesTooMuch { limit } => too_large(format!(
            "the operation touches more than {limit} bytes of values that its context does not \
             cover; nothing was written: read the key again, or change it in smaller steps"
        )),
        Rejected::KeyTooLarge => too_large(
            "the key is larger than the write allows; nothing was written: remove something \
             from it"
                .to_owned(),
        ),
        Rejected::TooLate { window_ms } => too_late(window_ms),
        Rejected::OperationReused => refused(
            FailureKind::BadOperation,
            "the operation id was already used for a different change; this change was not \
             applied: give every operation its own id",
        ),
        Rejected::NotOfKind => refused(
            FailureKind::WrongKind,
            "this data type does not support the operation; nothing was written: use one that it \
             supports",
        ),
        Rejected::CounterOverflow => refused(
            FailureKind::BadRequest,
            "the counter would overflow 64 bits; nothing was written: add less, or reset the \
             counter",
        ),
        Rejected::Insufficient {
            asked,
            available,
            value,
        } => insufficient(asked, available, value),
        Rejected::OutOfReach {
            asked,
            value,
            away,
            waits_for,
        } => rights_out_of_reach(asked, value, away, waits_for),
        Rejected::NotWhole { waits_for } => not_fully_synced(waits_for),
        Rejected::NotCurrent => refused(
            FailureKind::NotCurrent,
            "the key is not as the condition of the write requires; nothing was written: read \
             the key, and decide again",
        ),
        Rejected::KeyMissing => with_code(
            FailureCode::KEY_MISSING,
            refused(FailureKind::NotCurrent, KEY_MISSING),
        ),
        Rejected::ValueExpires => Failure::value_expires(),
        Rejected::CounterChanged => refused(FailureKind::NotCurrent, COUNTER_CHANGED),
        Rejected::OldContext => with_code(
            FailureCode::OLD_CONTEXT,
            refused(FailureKind::NotCurrent, OLD_CONTEXT),
        ),
        Rejected::ExpiredSinceFirstTry => expired_since_first_try(),
        Rejected::OwnersDiffer | Rejected::Unheard => {
            refused(FailureKind::Unavailable, OWNERS_DIFFER)
        }
        Rejected::NoVotes => refused(
            FailureKind::Unavailable,
            "most owners of the key have not voted for this conditional write in time: they may be \
             overloaded or down, or one has a new disk and waits for all others; nothing was \
             written: try again, and see `starling status`, which names `ring accept-loss` if \
             that is needed",
        ),
        Rejected::TimeUnknown => time_unknown(),
        Rejected::StillCopying => still_copying(),
        Rejected::DiskFull => refused(FailureKind::DiskFull, DISK_FULL),
        Rejected::OwnersFull => refused(FailureKind::DiskFull, OWNERS_FULL),
        Rejected::TooManyRecords { limit } => busy(
            RECORDS_EXPIRE_MS,
            format!(
                "the node has reached its limit of {limit} operation records, which it keeps to \
                 recognise retries; nothing was written: try again later"
            ),
        ),
    }
}

/// An earlier attempt of the operation may have been applied.
fn expired_since_first_try() -> Failure {
    Failure {
        outcome: Outcome::MaybeApplied,
        ..refused(
            FailureKind::BadOperation,
            "the key has expired since the first attempt, which may have extended it; this attempt \
             was not applied: send the write again as a new operation",
        )
    }
}

fn too_late(window_ms: u64) -> Failure {
    Failure {
        outcome: Outcome::MaybeApplied,
        ..refused(
            FailureKind::BadOperation,
            format!(
                "the operation was first tried over {window_ms} ms ago, too long ago to tell \
                 whether it was applied; this attempt was not: read the key to find out"
            ),
        )
    }
}

/// The node has restarted. Another owner may not have, and can take the write.
fn not_fully_synced(waits_for: NodeId) -> Failure {
    Failure {
        retry_after_ms: OWNER_IS_HEARD_MS,
        code: Some(FailureCode::STARTING),
        ..refused(
            FailureKind::Unavailable,
            format!(
                "the node has restarted and cannot change bounded counters until it has caught up \
                 with node {waits_for}; nothing was written: try again when that node can be \
                 reached, or ask another owner"
            ),
        )
    }
}

/// If the counter's total is too low, a retry does not help. Otherwise the rest is on its way to
/// this node.
fn insufficient(asked: u64, available: u64, value: u64) -> Failure {
    if value < asked {
        return refused(
            FailureKind::Insufficient,
            format!(
                "cannot spend {asked}, because only {value} is left; nothing was spent: add to the \
                 counter first"
            ),
        );
    }
    Failure {
        retry_after_ms: RIGHTS_MOVE_MS,
        ..refused(
            FailureKind::Insufficient,
            format!(
                "cannot spend {asked} yet: {value} is left, but this node may only spend \
                 {available} of it; nothing was spent: more is on its way, so try again in a moment"
            ),
        )
    }
}

/// The counter has enough, but the reachable owners may not spend it.
fn rights_out_of_reach(asked: u64, value: u64, away: u64, waits_for: NodeId) -> Failure {
    let why = if away > 0 {
        format!("of which {away} can be spent only by owners that are unreachable")
    } else {
        "which was added recently and can be spent once every owner has it".to_owned()
    };
    Failure {
        retry_after_ms: OWNERS_RETURN_MS,
        ..refused(
            FailureKind::Insufficient,
            format!(
                "cannot spend {asked} yet: {value} is left, {why}; nothing was spent: try again \
                 when node {waits_for} can be reached"
            ),
        )
    }
}

pub(super) fn of_refusal(refusal: Refusal, work: Work) -> Failure {
    // A batch that the store reported as failed may still be found in its log.
    let after_store_failure = match work {
        Work::Read => Outcome::NotApplied,
        Work::Write => Outcome::MaybeApplied,
    };
    match refusal {
        Refusal::NotOwner => refused(
            FailureKind::NotOwner,
            "the node does not own the key; nothing was done: refresh the topology and retry at an \
             owner",
        ),
        Refusal::Starting => starting(),
        Refusal::DiskFull => Failure {
            outcome: after_store_failure,
            ..refused(
                FailureKind::DiskFull,
                "the node's disk filled up during the write; reads still work, and the write may \
                 yet be recovered from its log: add space, and try again with the same operation \
                 id; the node needs no restart",
            )
        },
        Refusal::Storage => Failure {
            outcome: after_store_failure,
            ..refused(
                FailureKind::Storage,
                "the node's store failed; other replicas are not affected: try again, and check \
                 the node's log",
            )
        },
        Refusal::Malformed => refused(
            FailureKind::BadRequest,
            "a replica could not decode the request; nothing was done: check that all nodes run \
             the same version",
        ),
        Refusal::Overloaded => busy(
            OVERLOAD_PASSES_MS,
            "the node is overloaded; nothing was done: try again later",
        ),
        Refusal::Behind => refused(
            FailureKind::QuorumNotReached,
            "a replica lacks earlier increments and is fetching them; nothing was done there: try \
             again",
        ),
        Refusal::Quarantined => refused(
            FailureKind::Storage,
            "the node's copy of this part of the data is damaged and out of use until it is \
             refilled from the other owners; nothing was done: retry at another owner",
        ),
        Refusal::UnknownArchive => unknown_archive(),
        Refusal::Dropped => refused(FailureKind::Unavailable, DROPPED),
        Refusal::HintsFull => busy(
            OVERLOAD_PASSES_MS,
            "no owner can be reached, and the node that would stand in has reached its hint limit, \
             or has kept some for too long; nothing was done: bring the owners back, and see \
             `starling hints list`",
        ),
        Refusal::TooLarge => refused(FailureKind::TooLarge, TOO_MANY_ROWS),
    }
}

fn siblings_too_large(limit: usize) -> Failure {
    let message = format!(
        "the concurrent values of the key would take more than {limit} bytes together; nothing \
         was written: read the key, and write one value with the context of that read"
    );
    let failure = refused(FailureKind::TooLarge, message);
    with_code(FailureCode::SIBLINGS_TOO_LARGE, failure)
}

/// The rows of a write do not fit into the message to the other owners.
pub(crate) fn too_many_bytes() -> Failure {
    let message = format!(
        "the changed rows would take more than {} bytes, because each element and field is stored \
         with its whole key; nothing was written: change the key in smaller batches, or delete it \
         by itself, without context or condition",
        wire::MAX_MESSAGE
    );
    let failure = refused(FailureKind::TooLarge, message);
    with_code(FailureCode::TOO_MANY_ROWS, failure)
}

pub(crate) fn session_behind() -> Failure {
    refused(FailureKind::SessionBehind, SESSION_BEHIND)
}

pub(crate) fn unknown_archive() -> Failure {
    refused(
        FailureKind::Unavailable,
        "the node has not yet copied the old history that this context refers to; nothing was \
         written: retry at another owner, or read the key again for a new context",
    )
}

fn still_copying() -> Failure {
    Failure {
        outcome: Outcome::MaybeApplied,
        ..refused(
            FailureKind::Unavailable,
            "an earlier attempt of the write was applied, but this node is still copying it and \
             cannot confirm it: try again with the same operation id",
        )
    }
}

const LAGGING: &str = "the node does not keep up with the other owners; nothing was done: retry at \
                       another owner, and see `starling status`";

const COUNTER_CHANGED: &str = "a counter has changed since the read that gave the context, and \
    cannot be removed in part; nothing was written: read the key again, and pass the new context";
const OLD_CONTEXT: &str = "the context covers only one copy of a write that was retried long \
    ago; nothing was written: read the key, and pass the new context";
const KEY_MISSING: &str = "the key does not exist; nothing was written: create it first";
