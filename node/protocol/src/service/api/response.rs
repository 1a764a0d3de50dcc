//! The bytes of a response.

use bytes::{Bytes, BytesMut};

use super::failure;
use wire::{Response, SessionDone, SessionResponse, WriteResponse};

/// Encodes a response. If it is too large for a message, a smaller one takes its place: the
/// response to a write loses the state of the key, and any other becomes a failure.
#[must_use]
pub fn encode_response(response: &Response) -> Bytes {
    let mut bytes = BytesMut::with_capacity(USUAL_BYTES);
    let Err(error) = wire::encode(response, &mut bytes) else {
        return bytes.freeze();
    };
    let too_large = || Response::Failed(failure::response_too_large(&error));
    let shorter = without_state(response).unwrap_or_else(too_large);
    match wire::encode(&shorter, &mut bytes) {
        Ok(()) => bytes.freeze(),
        // Neither of the two can be too large. A client reports empty bytes as a broken response.
        Err(_) => Bytes::new(),
    }
}

/// Returns the response to a write without the state of the key. `None` if it has no state.
fn without_state(response: &Response) -> Option<Response> {
    let shorten = |written: &WriteResponse| {
        written.state.as_ref()?;
        Some(WriteResponse {
            state: None,
            ..written.clone()
        })
    };
    match response {
        Response::Written(written) => shorten(written).map(Response::Written),
        Response::InSession(session) => match &session.done {
            SessionDone::Written(written) => {
                let done = SessionDone::Written(shorten(written)?);
                let seen = session.seen.clone();
                Some(Response::InSession(Box::new(SessionResponse {
                    seen,
                    done,
                })))
            }
            SessionDone::Read(_) | SessionDone::Scanned(_) => None,
        },
        _ => None,
    }
}

/// Most responses fit into so many bytes.
const USUAL_BYTES: usize = 384;
