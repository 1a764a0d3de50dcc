//! Sessions in the header `Starling-Session`, and the size of the headers that can grow.

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::priority::client_of;
use super::{CONTEXT, header};
use crate::problem::Problem;
use crate::state::{Gateway, Shared};
use starling::{Bucket, Context, Session};
use views::bytes::{hex, parse_hex};

/// The session of a request, if it has one.
pub(super) type InSession = Option<Extension<Session>>;

/// Returns a bucket whose operations are part of the request's session.
pub(super) fn bucket_in(session: &InSession, gateway: &Gateway, name: &str) -> Bucket {
    match session {
        Some(Extension(session)) => session.bucket(name),
        None => client_of(gateway).bucket(name),
    }
}

/// Resumes the session of a request, and returns its new state with any answer: a 404 has read too.
pub(super) async fn pass_on(
    State(gateway): Shared,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let session = header(request.headers(), SESSION)?
        .map(|text| resume(&gateway, text))
        .transpose()?;
    if let Some(session) = &session {
        request.extensions_mut().insert(session.clone());
    }
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    let mut room = ROOM;
    if let Some(session) = session {
        // Hexadecimal digits would take half as much room again.
        let text = URL_SAFE_NO_PAD.encode(parse_hex(&session.token()).unwrap_or_default());
        let value = HeaderValue::try_from(text)
            .ok()
            .filter(|value| value.len() <= room);
        let value = value.unwrap_or(HeaderValue::from_static(TOO_LONG));
        room -= value.len();
        headers.insert(SESSION, value);
    }
    // Without the header, a caller might go on to delete what it has never seen.
    if headers
        .get(CONTEXT)
        .is_some_and(|context| context.len() > room)
    {
        headers.insert(CONTEXT, HeaderValue::from_static(TOO_LONG));
    }
    Ok(response)
}

/// Reads a context from a header or a body.
pub(super) fn parse_context(text: &str) -> Result<Context, Problem> {
    let bad = |detail: &dyn std::fmt::Display| {
        Problem::new(StatusCode::BAD_REQUEST, "bad_context", detail)
    };
    if text == TOO_LONG {
        return Err(bad(&LONG_CONTEXT));
    }
    Context::from_token(text).map_err(|error| bad(&error))
}

fn resume(gateway: &Gateway, text: &str) -> Result<Session, Problem> {
    match text {
        "new" => Ok(client_of(gateway).session()),
        TOO_LONG => Err(Problem::new(StatusCode::GONE, "session_lost", LONG_SESSION)),
        _ => {
            let token = hex(&URL_SAFE_NO_PAD.decode(text).unwrap_or_default());
            Ok(client_of(gateway).resume(&token)?)
        }
    }
}

/// The characters that a session and a context may have together. By default, nginx takes 4 KiB for
/// all headers of a response.
pub(super) const ROOM: usize = 3_300;
const SESSION: &str = "starling-session";
/// Stands for a value that does not fit. It is refused when it comes back.
const TOO_LONG: &str = "too-long";
const LONG_CONTEXT: &str = "the context was too long for a header; nothing was written: take \
                            `context` from the JSON of a read, and send it in the body of a POST";
const LONG_SESSION: &str = "the session has used too many partitions for a header; nothing was \
                            done: start a new session with `Starling-Session: new`";
