//! Formats messages and events as single lines of a trace.

use std::fmt;

use crdt::dots::DotSet;
use protocol::event::Event;
use protocol::messages::{
    Bundle, Cursor, Intent, IntentReply, Kept, PeerReply, PeerRequest, Pledge, Question,
};

/// A summary of a request.
pub(crate) struct RequestSummary<'a>(pub(crate) &'a PeerRequest);

/// A summary of a reply.
pub(crate) struct ReplySummary<'a>(pub(crate) &'a PeerReply);

/// A summary of an event.
pub(crate) struct EventSummary<'a>(pub(crate) &'a Event);

impl fmt::Display for RequestSummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            PeerRequest::Replicate(replicate) => {
                write!(f, "replicate at {:?}", replicate.durability)?;
                replicate
                    .changes
                    .iter()
                    .try_for_each(|c| write!(f, ", {}", EventSummary(&c.event)))
            }
            PeerRequest::Absorb(absorb) => {
                write!(f, "absorb at {:?}", absorb.durability)?;
                bundle(&absorb.bundle, f)
            }
            PeerRequest::Keep(Kept::Changes(replicate)) => {
                f.write_str("keep: ")?;
                RequestSummary(&PeerRequest::Replicate(replicate.clone())).fmt(f)
            }
            PeerRequest::Keep(Kept::Again(again)) => {
                f.write_str("keep: ")?;
                RequestSummary(&PeerRequest::Again(again.clone())).fmt(f)
            }
            PeerRequest::Again(again) => {
                f.write_str("again:")?;
                ranges(&again.dots, f)
            }
            PeerRequest::Read(read) => write!(f, "read of {:?}", read.vnode.partition),
            PeerRequest::Rights(request) => {
                write!(
                    f,
                    "{} rights of {:?}",
                    request.lacking, request.vnode.partition
                )
            }
            PeerRequest::Repair { vnode, .. } => write!(f, "repair of {:?}", vnode.partition),
            PeerRequest::Compare(prints) => write!(f, "compare {} clocks", prints.len()),
            PeerRequest::Pull(pull) => {
                let partition = pull.vnode.partition;
                let incarnation = pull.incarnation;
                write!(f, "pull of {partition:?} for {incarnation:016x}:")?;
                ranges(&pull.want, f)
            }
            PeerRequest::PullKey(pull) => write!(f, "pull of a key of {:?}", pull.vnode.partition),
            PeerRequest::SyncRun(sync, _) => {
                write!(
                    f,
                    "sync of {:?} after {:?}",
                    sync.vnode.partition,
                    sync.from != Cursor::Rows
                )
            }
            PeerRequest::Strong(vnode, call) => write!(f, "{:?}: {call:?}", vnode.partition),
            PeerRequest::Relay(relay) => {
                write!(f, "relay to {:?}, {} needed: ", relay.to, relay.needed)?;
                RequestSummary(&PeerRequest::Replicate(relay.replicate.clone())).fmt(f)
            }
            PeerRequest::CompareKeys(keys) => write!(f, "{} groups of keys", keys.groups.len()),
            PeerRequest::Survey(vnode) => write!(f, "survey of {:?}", vnode.partition),
            PeerRequest::Intent(vnode, call) => {
                write!(f, "{:?}: ", vnode.partition)?;
                match &call.question {
                    Question::Vote(intent) => write!(f, "vote for {}", IntentSummary(intent)),
                    Question::VoteAgain(intent) => write!(f, "again {}", IntentSummary(intent)),
                    question => write!(f, "{question:?}"),
                }
            }
            PeerRequest::Consent(request) => write!(f, "{request:?}"),
            PeerRequest::Journal(copy) => write!(f, "{copy:?}"),
            PeerRequest::Examine(examine) => {
                let ranges = examine.bounds.len().saturating_sub(1);
                write!(
                    f,
                    "content of {ranges} ranges of {:?}",
                    examine.vnode.partition
                )
            }
        }
    }
}

impl fmt::Display for ReplySummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            PeerReply::Acked | PeerReply::AckedExcept(_) => f.write_str("acked"),
            PeerReply::Rows(rows) => {
                let suffix = if rows.catching_up {
                    ", catching up"
                } else {
                    ""
                };
                write!(f, "{} rows{suffix}", rows.rows.len())
            }
            PeerReply::Differences(found) => {
                write!(
                    f,
                    "{} clocks differ, {} unknown",
                    found.differing.len(),
                    found.unknown.len()
                )
            }
            PeerReply::Pulled(pulled) => {
                let trimmed = pulled.trimmed.len();
                write!(f, "pulled, {trimmed} trimmed, more: {}", pulled.more)?;
                bundle(&pulled.bundle, f)
            }
            PeerReply::Run(run) => {
                let (pages, rows) = (run.pages.len(), run.rows);
                write!(
                    f,
                    "{pages} pages of {rows} rows, last: {}",
                    run.next.is_none()
                )
            }
            PeerReply::Examined(examined) => write!(f, "content: {:x?}", examined.digests),
            PeerReply::Strong(reply) => write!(f, "{reply:?}"),
            PeerReply::Relayed(acked) => write!(f, "relayed, acked by {acked:?}"),
            PeerReply::KeysCompared(groups) => write!(f, "{} compared groups", groups.len()),
            PeerReply::Surveyed(holdings) => write!(f, "{holdings:?}"),
            PeerReply::Intent(IntentReply::Report(report)) => {
                let Pledge {
                    promised,
                    intent,
                    may_have_forgotten,
                } = &report.pledge;
                let intent = IntentSummary(intent);
                write!(
                    f,
                    "pledged {promised:?}, {intent}, forgotten: {may_have_forgotten}"
                )
            }
            PeerReply::Intent(reply) => write!(f, "{reply:?}"),
            PeerReply::Consent(clock) | PeerReply::LastConsent(clock) => {
                write!(f, "consent at {clock:?}")
            }
            PeerReply::Journal(rows) => write!(f, "journal of {:?}", rows.events),
            PeerReply::Refused(refusal) => write!(f, "refused: {refusal:?}"),
        }
    }
}

impl fmt::Display for EventSummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Event {
            dot,
            row,
            operation,
            ..
        } = self.0;
        let key = row.as_bytes().get(17..).unwrap_or_default().escape_ascii();
        match operation {
            Some(operation) => {
                let id = operation.id;
                let client = id.client;
                let sequence = id.sequence;
                write!(f, "{dot} c{client}#{sequence} {:?} {key}", operation.effect)
            }
            None => write!(f, "{dot} internal {key}"),
        }
    }
}

fn bundle(bundle: &Bundle, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    write!(f, ", {} rows", bundle.rows.len())?;
    bundle
        .events
        .iter()
        .try_for_each(|event| write!(f, ", {}", EventSummary(event)))
}

fn ranges(dots: &DotSet, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    dots.ranges()
        .try_for_each(|(actor, a, b)| write!(f, " {actor}·{a}..={b}"))
}

struct IntentSummary<'a>(&'a Intent);

impl fmt::Display for IntentSummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (term, sequence) = self.0.ballot;
        let needs = self.0.needs.len();
        write!(
            f,
            "intent {}.{}.{sequence}, needs {needs}",
            term.number, term.node
        )?;
        let mut events = self.0.changes.events.iter();
        events.try_for_each(|event| write!(f, ", {}", EventSummary(event)))
    }
}
