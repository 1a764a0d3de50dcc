//! Splits a request into one part for each key, and assembles the reply.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::commands::{Call, Combine, MAY_BE_APPLIED, Plan, Writes};
use crate::resp::Reply;
use crate::store::Answer;

/// A command's work on keys, or an immediate reply.
pub(super) type Step = Result<Plan, Reply>;

/// A request that is not answered yet.
#[derive(Default)]
pub(super) struct Request {
    unstarted: VecDeque<Part>,
    /// The parts that have no answer yet.
    missing: usize,
    /// One for each call, in the order of the commands.
    replies: Vec<Reply>,
    /// For each command, how many calls it has and how their replies are combined.
    commands: Vec<(usize, Combine)>,
    is_transaction: bool,
    /// The keys whose writes the cluster has carried out.
    written_keys: usize,
    /// The first command checks the connection's WATCH, and has no place in the reply.
    is_watched: bool,
    request_bytes: usize,
    reply_bytes: usize,
}

/// One part of a request: its work, and the positions of its replies.
pub(super) struct Part {
    pub(super) work: Work,
    pub(super) places: Places,
}

pub(super) enum Work {
    /// Calls on one key of a database.
    Key(u8, Bytes, Vec<Call>),
    /// A barrier in the pipeline: earlier requests finish first, and later requests wait.
    Alone(BoxFuture<'static, Reply>),
}

#[derive(Debug)]
pub(super) struct Places {
    indexes: Vec<usize>,
    only_reads: bool,
}

impl Request {
    pub(super) fn answered(reply: Reply) -> Self {
        Self::of_commands(0, vec![Err(reply)])
    }

    pub(super) fn alone(work: BoxFuture<'static, Reply>) -> Self {
        let places = Places {
            indexes: vec![0],
            only_reads: false,
        };
        let work = Work::Alone(work);
        Self {
            unstarted: [Part { work, places }].into(),
            missing: 1,
            ..Self::answered(Reply::Nil)
        }
    }

    pub(super) fn of_commands(database: u8, commands: impl IntoIterator<Item = Step>) -> Self {
        let mut request = Self::default();
        let mut parts = HashMap::new();
        for command in commands {
            match command {
                Ok(Plan { calls, combine }) => {
                    request.commands.push((calls.len(), combine));
                    for call in calls {
                        let next = parts.len();
                        let at = *parts.entry(call.key.clone()).or_insert(next);
                        request.add_call(database, at, call);
                    }
                }
                Err(reply) => {
                    request.commands.push((1, Combine::Only));
                    request.reply_bytes += reply.size();
                    request.replies.push(reply);
                }
            }
        }
        request.missing = parts.len();
        request
    }

    /// Builds a request whose first call checks the connection's WATCH.
    pub(super) fn watched(database: u8, look: Option<Call>, commands: Vec<Step>) -> Self {
        let is_watched = look.is_some();
        let look = look.map(|call| Ok(call.into()));
        Self {
            is_watched,
            ..Self::of_commands(database, look.into_iter().chain(commands))
        }
    }

    /// Makes the reply an array with one element for each command.
    pub(super) fn in_transaction(mut self) -> Self {
        self.is_transaction = true;
        self
    }

    fn add_call(&mut self, database: u8, part: usize, call: Call) {
        if part == self.unstarted.len() {
            self.unstarted.push_back(Part {
                work: Work::Key(database, call.key.clone(), Vec::with_capacity(1)),
                places: Places {
                    indexes: Vec::with_capacity(1),
                    only_reads: true,
                },
            });
        }
        let Part { work, places } = &mut self.unstarted[part];
        places.indexes.push(self.replies.len());
        places.only_reads &= call.writes == Writes::Never;
        self.replies.push(Reply::Nil);
        self.request_bytes += call.size();
        if let Work::Key(.., calls) = work {
            calls.push(call);
        }
    }

    pub(super) fn next_part(&self) -> Option<&Work> {
        self.unstarted.front().map(|part| &part.work)
    }

    pub(super) fn start_part(&mut self) -> Option<Part> {
        self.unstarted.pop_front()
    }

    pub(super) fn handle_answer(&mut self, places: &Places, answer: Answer) {
        let bytes = answer.iter().flatten().map(Reply::size).sum::<usize>();
        let error = match answer {
            Ok(_) if places.only_reads && self.reply_bytes + bytes > Reply::MAX_SIZE => {
                Reply::too_long()
            }
            Ok(replies) => {
                self.reply_bytes += bytes;
                return self.fill(places, replies);
            }
            Err(error) => error,
        };
        // Fail the unstarted keys too: each would take just as long to fail at the cluster.
        let others = std::mem::take(&mut self.unstarted);
        for places in others.iter().map(|part| &part.places).chain([places]) {
            self.fill(places, std::iter::repeat(error.clone()));
        }
    }

    /// Leaves out the parts that only read, since nobody will get the reply.
    pub(super) fn skip_reads(&mut self) {
        let before = self.unstarted.len();
        self.unstarted.retain(|part| !part.places.only_reads);
        self.missing -= before - self.unstarted.len();
    }

    fn fill(&mut self, places: &Places, replies: impl IntoIterator<Item = Reply>) {
        self.missing -= 1;
        for (&index, reply) in places.indexes.iter().zip(replies) {
            self.replies[index] = reply;
        }
        let has_failed = places
            .indexes
            .iter()
            .any(|&index| self.replies[index].is_refusal() || is_uncertain(&self.replies[index]));
        self.written_keys += usize::from(!places.only_reads && !has_failed);
    }

    pub(super) fn is_answered(&self) -> bool {
        self.missing == 0
    }

    /// Estimates the memory of the request and its replies.
    pub(super) fn size(&self) -> usize {
        self.request_bytes + self.reply_bytes
    }

    /// Returns the error of a transaction that failed in Starling. The reply must be an error,
    /// because clients treat an array as success, and nil as a conflict that is worth a retry.
    fn failure(&self) -> Option<Reply> {
        let uncertain = self.replies.iter().find(|reply| is_uncertain(reply));
        let failed = uncertain.or_else(|| self.replies.iter().find(|reply| reply.is_refusal()))?;
        let why = failed.error_text()?;
        Some(match self.written_keys {
            0 if uncertain.is_some() => failed.clone(),
            0 => Reply::Refusal(format!("EXECABORT nothing was done: {why}")),
            keys => Reply::Error(format!(
                "INCOMPLETE the transaction has written only {keys} of its keys; for another key: \
                 {why}"
            )),
        })
    }

    pub(super) fn into_reply(self) -> Reply {
        if self.is_transaction
            && let Some(failure) = self.failure()
        {
            return failure;
        }
        let mut replies = self.replies.into_iter();
        let mut combined = (self.commands.into_iter())
            .map(|(count, combine)| combine.apply(replies.by_ref().take(count).collect()));
        let verdict = self.is_watched.then(|| combined.next()).flatten();
        match verdict.filter(|verdict| *verdict != Reply::OK) {
            _ if !self.is_transaction => combined.next().unwrap_or(Reply::Nil),
            Some(verdict) => verdict,
            None => Reply::Array(combined.collect()),
        }
    }
}

fn is_uncertain(reply: &Reply) -> bool {
    reply
        .error_text()
        .is_some_and(|text| text.starts_with(MAY_BE_APPLIED))
}

#[cfg(test)]
mod tests {
    use super::{Bytes, Reply, Request};
    use crate::commands::Command;

    fn of_keys(name: &'static str, count: usize) -> Request {
        let keys = (0..count).map(|key| Bytes::from(key.to_string()));
        let words = Vec::from_iter([Bytes::from(name)].into_iter().chain(keys));
        let plan = Command::of(&words).unwrap().plan(&words).unwrap();
        Request::of_commands(0, vec![plan])
    }

    #[test]
    fn the_parts_of_a_large_request_may_end_in_any_order() {
        let mut request = of_keys("DEL", 100_000);
        let parts = Vec::from_iter(std::iter::from_fn(|| request.start_part()));
        for (number, part) in parts.iter().rev().enumerate() {
            assert!(!request.is_answered());
            request.handle_answer(&part.places, Ok(vec![(number % 4 == 0).into()]));
        }
        assert!(request.is_answered());
        assert_eq!(request.into_reply(), Reply::Integer(25_000));
    }

    #[test]
    fn a_request_ends_with_the_first_key_that_the_cluster_fails() {
        let mut request = of_keys("DEL", 1_000);
        let [first, second] = [(); 2].map(|()| request.start_part().unwrap());
        request.handle_answer(&second.places, Err(Reply::Error("TRYAGAIN".to_owned())));
        assert!(request.next_part().is_none() && !request.is_answered());
        request.handle_answer(&first.places, Ok(vec![Reply::Integer(1)]));
        let expected = "ERR the command has succeeded for only 1 of its 1000 keys";
        assert!(matches!(request.into_reply(), Reply::Error(text) if text.starts_with(expected)));
    }

    #[test]
    fn a_transaction_fails_as_a_whole_unless_redis_would_fail_the_command() {
        let (full, wrong) = (
            Reply::Refusal("OOM full".to_owned()),
            Reply::error("as in Redis"),
        );
        for (first, second, code) in [
            (&full, &full, Some("EXECABORT")),
            (&Reply::Integer(1), &full, Some("INCOMPLETE")),
            (&wrong, &wrong, None),
        ] {
            let mut request = of_keys("DEL", 2).in_transaction();
            for reply in [first, second] {
                let part = request.start_part().unwrap();
                request.handle_answer(&part.places, Ok(vec![reply.clone()]));
            }
            assert_eq!(
                request
                    .into_reply()
                    .error_text()
                    .and_then(|text| text.split(' ').next()),
                code
            );
        }
    }
}
