//! Reads a map in slices if it is too large for one message. Concurrent writes can push a document
//! over that limit, and its application must still be able to read and shrink it.

use std::time::Duration;

use serde_bytes::ByteBuf;

use crate::call::{CallOptions, CallReply, Route};
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use ring::NodeId;
use wire::{Outcome, Part, ReadRequest, ReadResponse, Request, Response, State};

/// Sends the read of a whole map. The timeout covers all slices.
pub(super) async fn read_map(
    target: &KeyTarget,
    whole: ReadRequest,
    node: Option<NodeId>,
    timeout: Option<Duration>,
) -> Result<(NodeId, ReadResponse), Error> {
    let clock = target.client.clock();
    let timeout = timeout.unwrap_or_else(|| target.client.profile().default_timeout());
    let deadline = clock.now().saturating_add(timeout);
    let send = |part| {
        let options = CallOptions::read(
            node.map_or(Route::Owners, Route::Node),
            Some(deadline.saturating_sub(clock.now())),
        );
        target.call(
            options,
            Request::Read(ReadRequest {
                part,
                ..whole.clone()
            }),
        )
    };
    let too_large = match send(whole.part.clone()).await {
        Err(error) if error.kind() == ErrorKind::TooLarge => error,
        reply => return response_of(reply?),
    };
    let (mut cursor, mut context) = (ByteBuf::new(), ByteBuf::new());
    let mut state = State::Map(Vec::new());
    let mut ttl_ms = None;
    while state.size() <= MAX_BYTES {
        let (node, slice) = response_of(send(Part::Slice { cursor, context }).await?)?;
        append(&mut state, slice.state);
        ttl_ms = slice.ttl_ms.or(ttl_ms);
        match slice.next {
            Some(next) => (cursor, context) = (next, slice.context),
            None => {
                return Ok((
                    node,
                    ReadResponse {
                        state,
                        ttl_ms,
                        ..slice
                    },
                ));
            }
        }
    }
    Err(too_large)
}

pub(super) fn response_of(reply: CallReply) -> Result<(NodeId, ReadResponse), Error> {
    match reply.response {
        Response::Read(response) => Ok((reply.node, response)),
        _ => Err(Error::unexpected(reply.node, Outcome::NotApplied)),
    }
}

/// Adds the next slice to a state. Only collections can be split between two slices.
fn append(state: &mut State, slice: State) {
    match (state, slice) {
        (State::Set(elements), State::Set(more)) => elements.extend(more),
        (State::List(items), State::List(more)) => items.extend(more),
        (State::Map(fields), State::Map(more)) => {
            for field in more {
                match fields.binary_search_by(|other| {
                    (&other.name, other.kind).cmp(&(&field.name, field.kind))
                }) {
                    Ok(at) => append(&mut fields[at].state, field.state),
                    Err(at) => fields.insert(at, field),
                }
            }
        }
        (state, slice) => *state = slice,
    }
}

/// A read gives up when its slices take this much memory.
const MAX_BYTES: usize = 64 << 20;
