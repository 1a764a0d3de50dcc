//! Reads of many keys. The first call of a read then also asks for all other keys of its bucket,
//! and each answer is judged like that of a single read. A key without an answer is read alone.

use super::features::Feature;
use super::monotonic::DurableRead;
use super::requests::Caller;
use super::simulation::Simulation;
use protocol::coordinator::OperationResult;
use protocol::messages::ReadRows;
use protocol::server::{ReadList, RowsWithClock};
use protocol::storage::Stage;
use protocol::vnode::Limits;
use wire::{ReadManyRequest, Request, Response};

impl Simulation {
    /// Adds the other keys to the read of a subject, in runs with such reads.
    pub(super) fn with_other_keys(
        &self,
        client: usize,
        subject: usize,
        request: Request,
    ) -> Request {
        // The check of the quota counts requests, and cannot see how many keys were admitted.
        let is_wanted = self.plan.has(Feature::ManyKeys) && !self.is_tenant(Caller::Client(client));
        match request {
            Request::Read(first) if is_wanted => {
                let others = self.other_subjects(subject).into_iter();
                let others = others.map(|other| self.ledger.subjects[other].key.clone());
                let others = others.collect();
                Request::ReadMany(Box::new(ReadManyRequest { first, others }))
            }
            request => request,
        }
    }

    /// Judges the other keys of such a read, and returns the rest as that of a single read. The
    /// response stays as it is if the first key has no answer.
    pub(super) fn first_of_many(
        &mut self,
        ticket: u64,
        response: Response,
        result: Option<OperationResult>,
    ) -> (Response, Option<OperationResult>) {
        let (answers, done) = match (response, result) {
            (Response::ReadMany(answers), Some(OperationResult::ReadMany(Ok(done)))) => {
                (answers, done)
            }
            (response, Some(OperationResult::ReadMany(done))) => {
                return (response, done.err().map(Err).map(OperationResult::Read));
            }
            single => return single,
        };
        let Some(attempt) = self.attempts.get(&ticket).cloned() else {
            return (Response::ReadMany(answers), None);
        };
        let subject = self.ledger.operations[attempt.operation].subject;
        let subjects = [vec![subject], self.other_subjects(subject)].concat();
        // The results leave out the keys that the API has refused, so only their order tells.
        let done = Vec::from_iter(done.into_iter().flatten());
        if done.len() != answers.iter().flatten().count() {
            return (Response::ReadMany(answers), None);
        }
        let (mut first, mut done) = (None, done.into_iter());
        for (of, answer) in subjects.into_iter().zip(&answers) {
            match answer
                .as_ref()
                .and_then(|answer| Some((answer, done.next()?)))
            {
                Some((answer, done)) if of == subject => first = Some((answer.clone(), done)),
                Some((_, done)) => {
                    self.coverage.count("a key of many was checked");
                    self.observe_read_of(&attempt, of, &done);
                }
                None => self
                    .coverage
                    .count("a key of many was left to a single read"),
            }
        }
        match first {
            Some((answer, done)) => (
                Response::Read(answer),
                Some(OperationResult::Read(Ok(done))),
            ),
            None => (Response::ReadMany(answers), None),
        }
    }

    /// Carries out a list of reads as the runtime does, without the committer.
    pub(super) fn read_list(&mut self, node: usize, mut list: ReadList) {
        let now = self.moment_at(node);
        while let Some(read) = list.next_read(now.time).cloned() {
            let rows = self.read_view(node, &read);
            if let Some(Ok(Ok(rows))) = &rows {
                self.observe_rows(node, &read);
                // A durable clock stands for every key of its vnode.
                let subjects = self.ledger.subjects.iter();
                let subjects = subjects.filter(|subject| subject.vnode == read.vnode);
                let promises = subjects.filter_map(|subject| {
                    Some(DurableRead {
                        prefix: subject.prefix.clone(),
                        durability: read.durable?,
                    })
                });
                for promise in Vec::from_iter(promises) {
                    self.promise_rows(node, &promise, rows);
                }
            }
            list.handle_rows(rows);
        }
        if let Some(stack) = self.stack_mut(node) {
            stack.server.handle_read_list(now, list);
        }
    }

    fn read_view(&self, node: usize, read: &ReadRows) -> Option<RowsWithClock> {
        let here = &self.nodes[node];
        let process = here.process.as_ref()?;
        let vnode = process.manager.vnode(read.vnode)?;
        let needs_committer = (process.batch.iter())
            .any(|batch| batch.touched.contains(&read.vnode))
            || (read.durable.is_some() && vnode.owners().durable() != vnode.clock())
            || (read.needs_missing_causes() && !vnode.missing_causes().is_empty());
        (!needs_committer).then(|| vnode.read(read, &Limits::default(), &Stage::new(&here.engine)))
    }

    fn other_subjects(&self, subject: usize) -> Vec<usize> {
        let subjects = &self.ledger.subjects;
        let is_beside = |other: &usize| subjects[*other].generation == subjects[subject].generation;
        let others = (0..subjects.len()).filter(|&other| other != subject);
        others.filter(is_beside).collect()
    }
}
