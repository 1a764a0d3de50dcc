//! The record of where the time of a request went, and the quota for logging such records.

use std::fmt::Write;
use std::time::Duration;

use crate::spans::{Span, SpanKind};
use protocol::api::RequestSummary;
use protocol::time::Time;
use ring::NodeId;
use wire::trace::{Envelope, TraceParent};

/// A client's request, and what it has waited for.
#[derive(Debug)]
pub(super) struct RequestTrace {
    pub(super) summary: RequestSummary,
    /// When the request arrived.
    pub(super) arrived: Time,
    /// When the event loop handled it.
    pub(super) begun: Time,
    /// What the client wants traced.
    pub(super) envelope: Envelope,
    /// The id of the coordinator's span.
    span: u64,
    waits: Vec<Wait>,
}

/// A wait for a peer or for this node's store.
#[derive(Debug)]
struct Wait {
    /// The peer. `None` for this node's store.
    peer: Option<NodeId>,
    since: Time,
    answered: Option<Time>,
}

/// Limits the log of slow requests.
#[derive(Debug)]
pub(super) struct LogQuota {
    /// The most requests that are logged in a second.
    most: u64,
    /// When the next second begins.
    until: Time,
    logged: u64,
    left_out: u64,
}

impl RequestTrace {
    pub(super) fn new(
        summary: RequestSummary,
        envelope: Envelope,
        arrived: Time,
        begun: Time,
    ) -> Self {
        Self {
            summary,
            arrived,
            begun,
            envelope,
            span: envelope.parent.map_or(0, |_| fastrand::u64(1..)),
            waits: Vec::new(),
        }
    }

    /// Returns the coordinator's span, if the request is traced.
    pub(super) fn context(&self) -> Option<TraceParent> {
        self.envelope.parent.map(|parent| TraceParent {
            span: self.span,
            ..parent
        })
    }

    /// Returns the coordinator's span and those of its waits, if the request is traced.
    pub(super) fn spans(
        &self,
        now: Time,
        outcome: &str,
        name_of: impl Fn(NodeId) -> String,
    ) -> Vec<Span> {
        let Some((parent, own)) = self.envelope.parent.zip(self.context()) else {
            return Vec::new();
        };
        let RequestSummary {
            operation, bucket, ..
        } = &self.summary;
        let coordinator = Span {
            id: self.span,
            kind: SpanKind::Server,
            attributes: vec![
                ("db.system.name", "starling".to_owned()),
                ("db.collection.name", bucket.to_string()),
                ("starling.outcome", outcome.to_owned()),
            ],
            has_failed: outcome != "ok",
            ..Span::new(parent, format!("coordinate {operation}"), self.arrived, now)
        };
        let waits = self.waits.iter().map(|wait| {
            let (name, kind) = match wait.peer {
                Some(peer) => (format!("call {}", name_of(peer)), SpanKind::Client),
                None => ("store".to_owned(), SpanKind::Internal),
            };
            let attributes = vec![("starling.answered", wait.answered.is_some().to_string())];
            Span {
                kind,
                attributes,
                ..Span::new(own, name, wait.since, wait.answered.unwrap_or(now))
            }
        });
        let queue = Span::new(own, "queue", self.arrived, self.begun);
        [coordinator, queue].into_iter().chain(waits).collect()
    }

    /// Returns the record as text: a line for each wait, with its beginning and its length.
    pub(super) fn explain(
        &self,
        now: Time,
        here: NodeId,
        name_of: impl Fn(NodeId) -> String,
    ) -> String {
        let ms = |from: Time, to: Time| format!("{:.3} ms", to.since(from).as_secs_f64() * 1e3);
        let RequestSummary {
            operation, bucket, ..
        } = &self.summary;
        let here = name_of(here);
        let took = ms(self.arrived, now);
        let mut text = format!(
            "{operation} of {bucket} {} at {here}: {took}",
            self.summary.key()
        );
        let queue = ("queue".to_owned(), self.arrived, Some(self.begun));
        let waits = self.waits.iter().map(|wait| {
            (
                wait.peer.map_or_else(|| "store".to_owned(), &name_of),
                wait.since,
                wait.answered,
            )
        });
        for (what, since, answered) in [queue].into_iter().chain(waits) {
            let length = answered.map_or_else(|| "no answer yet".to_owned(), |at| ms(since, at));
            // Writing to a string does not fail.
            write!(
                text,
                "\n  +{:>10}  {what:<12} {length}",
                ms(self.arrived, since)
            )
            .unwrap_or_default();
        }
        text
    }

    /// Records that the request begins to wait.
    pub(super) fn begin_wait(&mut self, now: Time, peer: Option<NodeId>) {
        self.waits.push(Wait {
            peer,
            since: now,
            answered: None,
        });
    }

    /// Records that a wait has ended.
    pub(super) fn end_wait(&mut self, now: Time, peer: Option<NodeId>) {
        let mut open = self.waits.iter_mut().filter(|wait| wait.answered.is_none());
        if let Some(wait) = open.find(|wait| wait.peer == peer) {
            wait.answered = Some(now);
        }
    }

    /// Returns how long the request was in the queue of this node's store or in the store.
    pub(super) fn store(&self, now: Time) -> Duration {
        let own = self.waits.iter().filter(|wait| wait.peer.is_none());
        own.map(|wait| wait.answered.unwrap_or(now).since(wait.since))
            .sum()
    }

    /// Returns how long each peer took, in the order of the calls.
    pub(super) fn peers(&self, now: Time, name_of: impl Fn(NodeId) -> String) -> String {
        let peers = self.waits.iter().filter_map(|wait| {
            let name = name_of(wait.peer?);
            Some(match wait.answered {
                Some(answered) => format!("{name} {} ms", answered.since(wait.since).as_millis()),
                None => format!(
                    "{name} no answer in {} ms",
                    now.since(wait.since).as_millis()
                ),
            })
        });
        peers.collect::<Vec<_>>().join(", ")
    }
}

impl LogQuota {
    pub(super) fn new(most: u64) -> Self {
        Self {
            most,
            until: Time::default(),
            logged: 0,
            left_out: 0,
        }
    }

    /// Returns whether one more request may be logged. If not, it is counted.
    pub(super) fn admits(&mut self, now: Time) -> bool {
        if now >= self.until {
            self.until = now.after(Duration::from_secs(1));
            self.logged = 0;
        }
        let is_admitted = self.logged < self.most;
        self.logged += u64::from(is_admitted);
        self.left_out += u64::from(!is_admitted);
        is_admitted
    }

    /// Returns how many requests were not logged, once their second is over.
    pub(super) fn poll_left_out(&mut self, now: Time) -> Option<u64> {
        let is_due = self.left_out > 0 && now >= self.until;
        is_due.then(|| std::mem::take(&mut self.left_out))
    }
}

/// More lines say nothing new, and cost time while the node is slow.
pub(super) const MAX_PER_SECOND: u64 = 10;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Envelope, LogQuota, MAX_PER_SECOND, NodeId, RequestSummary, RequestTrace, Time};
    use wire::{InspectRequest, Key, Request};

    fn at(milliseconds: u64) -> Time {
        Time::at(Duration::from_millis(milliseconds))
    }

    #[test]
    fn a_trace_shows_how_long_each_peer_took() {
        let summary = RequestSummary::of(&Request::Inspect(InspectRequest {
            bucket: "carts".to_owned(),
            key: Key::from("ada"),
            timeout_ms: 1,
        }));
        let mut trace = RequestTrace::new(
            summary.expect("it has a key"),
            Envelope::default(),
            at(0),
            at(5),
        );
        let [quick, silent] = [NodeId(2), NodeId(3)].map(Some);
        trace.begin_wait(at(5), None);
        trace.end_wait(at(25), None);
        trace.begin_wait(at(25), quick);
        trace.begin_wait(at(25), silent);
        trace.end_wait(at(37), quick);
        // The request waits for the store again.
        trace.begin_wait(at(100), None);
        assert_eq!(trace.store(at(110)), Duration::from_millis(30));
        let said = trace.peers(at(1_025), |node| format!("n{}", node.0));
        assert_eq!(said, "n2 12 ms, n3 no answer in 1000 ms");
    }

    #[test]
    fn some_slow_requests_are_logged_per_second_and_the_others_are_counted() {
        let mut quota = LogQuota::new(MAX_PER_SECOND);
        let admitted = (0..1_000).filter(|&ms| quota.admits(at(ms)));
        assert_eq!(u64::try_from(admitted.count()), Ok(MAX_PER_SECOND));
        assert_eq!(quota.poll_left_out(at(999)), None);
        assert_eq!(quota.poll_left_out(at(1_000)), Some(990));
        assert_eq!(quota.poll_left_out(at(2_000)), None);
        assert!(quota.admits(at(2_000)));
    }
}
