//! The bytes of a response.

use bytes::{Bytes, BytesMut};

use super::failure;
use wire::{
    BackupChange, BackupResponse, Response, SessionDone, SessionResponse, WatchEvent,
    WatchResponse, WriteResponse,
};

/// Encodes a response. If it has more than `limit` bytes, a smaller one takes its place: the
/// response to a write loses the state of the key, a page of a watch or a backup names its largest
/// key as unreadable, and any other response becomes a failure.
pub fn encode_response(response: &Response, limit: usize) -> Bytes {
    let mut bytes = BytesMut::with_capacity(USUAL_BYTES);
    let Err(error) = wire::encode_within(response, limit, &mut bytes) else {
        return bytes.freeze();
    };
    let too_large = failure::response_too_large(&error);
    let shorter =
        without_state(response).or_else(|| without_largest_key(response, &too_large.message));
    let mut bytes = BytesMut::new();
    for response in shorter.into_iter().chain([Response::Failed(too_large)]) {
        if wire::encode_within(&response, limit, &mut bytes).is_ok() {
            break;
        }
    }
    // A client reports empty bytes as a broken response.
    bytes.freeze()
}

/// Returns a page of changes whose largest key is unreadable, so that this key does not stop all
/// others. `None` for any other response.
#[expect(clippy::wildcard_enum_match_arm, reason = "only these hold changes")]
fn without_largest_key(response: &Response, reason: &str) -> Option<Response> {
    match response {
        Response::Watch(WatchResponse::Page(page)) => {
            let mut page = page.clone();
            let events = page.events.iter_mut();
            let largest = events.max_by_key(|event| wire::encode_own(event).len())?;
            if let WatchEvent::Changed { key, .. } | WatchEvent::Part { key, .. } = largest {
                let (key, message) = (key.clone(), reason.to_owned());
                *largest = WatchEvent::Unreadable { key, message };
            }
            Some(Response::Watch(WatchResponse::Page(page)))
        }
        Response::Backup(BackupResponse::Page(page)) => {
            let mut page = page.clone();
            let entries = page.entries.iter_mut();
            let largest = entries.max_by_key(|entry| wire::encode_own(entry).len())?;
            largest.change = BackupChange::Unreadable(reason.to_owned());
            Some(Response::Backup(BackupResponse::Page(page)))
        }
        _ => None,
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
