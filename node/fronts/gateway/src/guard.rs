//! What every request passes: who may ask, from where, and with how large a body.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, TryStreamExt};
use percent_encoding::percent_decode_str;

use crate::dashboard;
use crate::problem::Problem;
use crate::rights::{Needs, login_of_bearer, login_of_session};
use crate::state::{Gateway, Shared};
use crate::trace::run_in_trace;
use listener::{Account, Held, Login, User};

/// Who has asked, and what that needs.
type Allowed = (Login, Needs);
type Admitted = (Request, Option<Allowed>);

pub(crate) async fn guard(State(gateway): Shared, request: Request, next: Next) -> Response {
    let is_change = is_change(request.method(), request.uri().path());
    let path = request.uri().path();
    let is_page = !path.starts_with("/v1") && !PROBES.contains(&path);
    let page = is_page.then(|| request.uri().clone());
    let account = request.extensions().get::<Account>().cloned();
    let mut held = account.map(|account| account.hold(0));
    let mut response = match admit(&gateway, request, held.as_mut()).await {
        Ok((request, allowed)) => {
            let response = Problem::of_rejection(run_in_trace(request, next).await).await;
            allowed.into_iter().fold(response, end_when_lapsed)
        }
        Err(refusal) => *refusal,
    };
    if let Some(mut problem) = response.extensions_mut().remove::<Problem>() {
        problem.applied.take_if(|_| !is_change);
        match page {
            Some(address) => dashboard::fill_with_problem(&mut response, &address, &problem),
            None => problem.fill(&mut response),
        }
    }
    for (name, value) in HEADERS {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    match held {
        Some(held) => hold_until_sent(response, held).await,
        None => response,
    }
}

/// Ends a stream when its password is removed, or its user loses a right that it needs.
fn end_when_lapsed(response: Response, (mut login, needs): Allowed) -> Response {
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let lapses = async move { login.lapses(|user| needs.check(user).is_ok()).await };
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(lapses)))
}

/// Counts an answer for its connection until it is sent. A stream is made only as it is read.
async fn hold_until_sent(response: Response, mut held: Held) -> Response {
    struct Counted {
        bytes: Bytes,
        _held: Held,
    }
    impl AsRef<[u8]> for Counted {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    if response.body().size_hint().exact().is_none() {
        return response;
    }
    let (head, body) = response.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.unwrap_or_default();
    held.resize(bytes.len());
    let counted = Bytes::from_owner(Counted { bytes, _held: held });
    Response::from_parts(head, Body::from(counted))
}

/// Returns the request with its whole body, or the answer that refuses it.
async fn admit(
    gateway: &Gateway,
    request: Request,
    mut held: Option<&mut Held>,
) -> Result<Admitted, Box<Response>> {
    let refuse =
        |status, kind, detail: &str| Box::new(Problem::new(status, kind, detail).into_response());
    let (mut head, body) = request.into_parts();
    let path = head.uri.path();
    let headers = &head.headers;
    let is_change = is_change(&head.method, path);
    let is_api = path.starts_with("/v1/");
    let addressee = text(headers, header::HOST).unwrap_or_default();
    // A page elsewhere can make its own name resolve to this address.
    if !PROBES.contains(&path) && !is_own_name(addressee, &gateway.settings.hosts) {
        return Err(refuse(
            StatusCode::MISDIRECTED_REQUEST,
            "unknown_host",
            UNKNOWN_NAME,
        ));
    }
    let is_foreign = match headers.get(header::ORIGIN) {
        Some(origin) => !is_own_origin(origin, headers, &gateway.settings.hosts),
        None => is_change && !is_api,
    };
    if is_foreign {
        return Err(refuse(StatusCode::FORBIDDEN, "foreign_origin", FOREIGN));
    }
    let allowed = match is_public(path) {
        true => None,
        false => Some(authorise(gateway, &head, is_change).await?),
    };
    if is_change && gateway.settings.is_read_only && !SESSIONS.contains(&path) {
        return Err(refuse(StatusCode::FORBIDDEN, "read_only", READ_ONLY));
    }
    // The parser of parameters would replace such bytes, and make two keys one.
    if percent_decode_str(head.uri.query().unwrap_or_default())
        .decode_utf8()
        .is_err()
    {
        return Err(refuse(
            StatusCode::BAD_REQUEST,
            "bad_request",
            "a parameter is not UTF-8: send it with encoding=hex",
        ));
    }
    let limit = if is_api { MAX_BODY } else { 8 << 10 };
    // Before the body is read, which answers `Expect: 100-continue`.
    check_body_headers(headers, limit).map_err(|problem| Box::new(problem.into_response()))?;
    let allowed = allowed.map(|(user, allowed)| {
        head.extensions.insert(user);
        allowed
    });
    let read = async {
        let (mut chunks, mut bytes) = (body.into_data_stream(), Vec::new());
        while let Some(chunk) = chunks.try_next().await.ok()? {
            (bytes.len() + chunk.len() <= limit).then(|| bytes.extend_from_slice(&chunk))?;
            held.iter_mut().for_each(|held| held.resize(bytes.len()));
        }
        Some(bytes)
    };
    match tokio::time::timeout(PATIENCE, read).await {
        Ok(Some(bytes)) => Ok((Request::from_parts(head, Body::from(bytes)), allowed)),
        Ok(None) => Err(refuse(
            StatusCode::PAYLOAD_TOO_LARGE,
            "too_large",
            TOO_LARGE,
        )),
        Err(_) => Err(refuse(
            StatusCode::REQUEST_TIMEOUT,
            "slow_request",
            TOO_SLOW,
        )),
    }
}

async fn authorise(
    gateway: &Gateway,
    request: &Parts,
    is_change: bool,
) -> Result<(Arc<User>, Allowed), Box<Response>> {
    let is_api = request.uri.path().starts_with("/v1/");
    let login = match is_api {
        true => login_of_bearer(gateway, request).await,
        false => login_of_session(gateway, &request.headers),
    };
    let Some((user, login)) = login.and_then(|login| Some((login.user()?, login))) else {
        return Err(Box::new(match is_api {
            true => Problem::new(StatusCode::UNAUTHORIZED, "no_token", NO_TOKEN).into_response(),
            false => dashboard::ask_to_sign_in(gateway, request),
        }));
    };
    let needs = Needs::of(request, is_change);
    needs.check(&user).map_err(IntoResponse::into_response)?;
    Ok((user, (login, needs)))
}

/// A read of many keys is a `POST` only because it has a body.
fn is_change(method: &Method, path: &str) -> bool {
    let below_bucket = path
        .strip_prefix("/v1/buckets/")
        .and_then(|rest| rest.split_once('/'));
    !method.is_safe() && below_bucket.is_none_or(|(_, rest)| rest != "read")
}

/// Refuses a body that would be too large, or that would be stored in another form than was meant.
fn check_body_headers(headers: &HeaderMap, limit: usize) -> Result<(), Problem> {
    let has_other_than = |name, allowed: &[u8]| {
        let lines = headers.get_all(name).iter();
        let mut items = lines
            .flat_map(|line| line.as_bytes().split(|&byte| byte == b','))
            .map(<[u8]>::trim_ascii);
        items.any(|item| !item.is_empty() && !item.eq_ignore_ascii_case(allowed))
    };
    let length =
        text(headers, header::CONTENT_LENGTH).and_then(|length| length.parse::<u64>().ok());
    let (status, kind, detail) = if has_other_than(header::EXPECT, b"100-continue") {
        (
            StatusCode::EXPECTATION_FAILED,
            "bad_request",
            "Expect can only be 100-continue",
        )
    } else if has_other_than(header::CONTENT_ENCODING, b"identity") {
        (StatusCode::UNSUPPORTED_MEDIA_TYPE, "encoded_body", ENCODED)
    } else if has_other_than(header::TRANSFER_ENCODING, b"chunked") {
        (StatusCode::NOT_IMPLEMENTED, "encoded_body", ENCODED)
    } else if headers.contains_key(header::CONTENT_RANGE) {
        (
            StatusCode::BAD_REQUEST,
            "bad_request",
            "a value is written whole: leave out Content-Range",
        )
    } else if length.is_some_and(|length| length > limit as u64) {
        (StatusCode::PAYLOAD_TOO_LARGE, "too_large", TOO_LARGE)
    } else {
        return Ok(());
    };
    Err(Problem::new(status, kind, detail))
}

/// A proxy may change the scheme, and drop the port from `Host` or replace that header.
fn is_own_origin(origin: &HeaderValue, headers: &HeaderMap, names: &[String]) -> bool {
    // Browsers send this only to HTTPS and to localhost. No page can forge it.
    if let Some(site) = headers.get("sec-fetch-site") {
        return site == "same-origin";
    }
    let addressee = text(headers, header::HOST).unwrap_or_default();
    let origin = origin
        .to_str()
        .ok()
        .and_then(|text| text.split_once("://")?.1.parse::<Authority>().ok());
    origin.is_some_and(|origin| {
        let mut names = names.iter().map(String::as_str).chain([addressee]);
        origin == addressee || names.any(|name| name.eq_ignore_ascii_case(origin.host()))
    })
}

fn is_own_name(header: &str, names: &[String]) -> bool {
    let authority = header
        .parse::<Authority>()
        .ok()
        .filter(|_| !header.contains('@'));
    authority.is_some_and(|authority| {
        let name = authority.host();
        let mut names = names.iter().map(String::as_str).chain(["localhost"]);
        name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || names.any(|allowed| allowed.eq_ignore_ascii_case(name))
    })
}

fn is_public(path: &str) -> bool {
    SESSIONS.contains(&path) || PROBES.contains(&path) || path.starts_with("/assets/")
}

fn text(headers: &HeaderMap, name: header::HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// How long a client may take for a header or a body, stay idle, or not read.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// Enough for the largest value in hexadecimal digits.
const MAX_BODY: usize = 4 << 20;
/// These change only the cookie of a browser.
const SESSIONS: [&str; 2] = ["/login", "/logout"];
const PROBES: [&str; 3] = ["/livez", "/readyz", "/metrics"];
const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src \
         'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];
const UNKNOWN_NAME: &str = "the gateway does not know this host name: start it with --host NAME";
const FOREIGN: &str = "pages of other sites cannot use the gateway: call it from your server";
const NO_TOKEN: &str = "the token is missing or wrong: send `Authorization: Bearer TOKEN`";
const READ_ONLY: &str = "the gateway was started with --read-only: use another gateway for changes";
const TOO_LARGE: &str = "the body is cut off, or has more than 4 MiB: send less";
const ENCODED: &str = "the gateway does not decompress a body: send it without an encoding";
const TOO_SLOW: &str = "the body did not arrive within 30 seconds: send it again";
