//! Reads of many keys. Each key is checked and answered by the code of a single read. A key whose
//! read fails gets no answer, so that the client learns the failure from a read of its own.

use std::iter;

use super::accepted::{Accepted, Answer, ResponseFormat};
use super::client_api::ClientApi;
use super::failure::{self, Work};
use crate::coordinator::{ClientOperation, ManyReads, OperationError, OperationResult, ReadDone};
use common::time::Moment;
use wire::{Failure, Part, ReadManyRequest, Response};

impl ClientApi {
    pub(super) fn accept_read_many(
        &self,
        now: Moment,
        request: ReadManyRequest,
    ) -> Result<Accepted, Failure> {
        request.check().map_err(|error| failure::of_limit(&error))?;
        let ReadManyRequest { mut first, others } = request;
        let is_of_one_moment = matches!(
            first.part,
            Part::Whole | Part::Passing(_) | Part::Element(_) | Part::Excerpt(_)
        );
        if first.local || !is_of_one_moment {
            return Err(failure::bad_request(&NOT_TOGETHER));
        }
        self.serving()?.bucket(&first.bucket)?;
        let mut reads = Vec::with_capacity(others.len() + 1);
        let mut formats = Vec::with_capacity(others.len() + 1);
        for key in iter::once(first.key.clone()).chain(others) {
            first.key = key;
            if let Ok(Accepted::Operation {
                operation: ClientOperation::Read(read),
                mut format,
            }) = self.accept_read(now, &first)
            {
                format.certainty = self.certainty;
                reads.push(read);
                formats.push(Some(format));
            } else {
                formats.push(None);
            }
        }
        Ok(match ManyReads::new(reads) {
            Some(many) => {
                Accepted::operation(ClientOperation::ReadMany(many), Answer::Many(formats))
            }
            None => Accepted::Reply(Response::ReadMany(vec![None; formats.len()])),
        })
    }

    /// `done` has the results of the keys with a format, or of the first of them.
    pub(super) fn read_many_response(
        &self,
        formats: &[Option<ResponseFormat>],
        done: Result<Vec<Option<ReadDone>>, OperationError>,
    ) -> Result<Response, Failure> {
        let done = done.map_err(|error| failure::of_operation(error, Work::Read))?;
        let mut done = done.into_iter();
        let answers = formats.iter().map(|format| {
            let format = format.as_ref()?;
            let result = OperationResult::Read(Ok(done.next()??));
            let Response::Read(answer) = self.respond(format, result) else {
                return None;
            };
            Some(answer)
        });
        Ok(Response::ReadMany(answers.collect()))
    }
}

const NOT_TOGETHER: &str = "pages, lengths, estimates and local reads take one key at a time; \
    nothing was read: send a request for each key";
