//! Errors as problem documents (RFC 9457).

use std::fmt::Display;

use axum::body::to_bytes;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use serde::Serialize;
use utoipa::ToSchema;

use starling::{Error, ErrorKind, FailureCode, Outcome};

/// What has failed, what still holds, and what to do.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub(crate) struct Problem {
    /// `urn:starling:` and a name for programs, such as `quorum_not_reached`.
    r#type: Box<str>,
    /// The same in words.
    title: String,
    status: u16,
    pub(crate) detail: String,
    /// The exact cause, if a node has named one, such as `bucket_full` or `over_quota`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    code: Option<Box<str>>,
    /// For a change: whether it was applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) applied: Option<Applied>,
    #[serde(skip)]
    retry_after: Option<u64>,
}

/// `maybe` and `below_quorum`: repeat the change with the same `Idempotency-Key`, and it counts
/// once. A change that is applied below its quorum is not rolled back, and reaches all replicas.
#[derive(Debug, Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Applied {
    No,
    Maybe,
    BelowQuorum,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, kind: &str, detail: impl Display) -> Self {
        Self {
            r#type: format!("urn:starling:{kind}").into(),
            title: kind.replace('_', " "),
            status: status.as_u16(),
            detail: detail.to_string(),
            code: None,
            applied: Some(Applied::No),
            retry_after: matches!(status.as_u16(), 429 | 503 | 504).then_some(1),
        }
    }

    pub(crate) fn bad_request(detail: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", detail)
    }

    pub(crate) fn is(&self, kind: &str) -> bool {
        self.r#type.strip_prefix("urn:starling:") == Some(kind)
    }

    pub(crate) fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.status).unwrap_or(StatusCode::BAD_GATEWAY)
    }

    /// Turns what the router and its extractors refuse into a problem too.
    pub(crate) async fn of_rejection(response: Response) -> Response {
        let status = response.status();
        let kind = response.headers().get(header::CONTENT_TYPE);
        let is_plain = kind.is_none_or(|kind| kind.as_bytes().starts_with(b"text/plain"));
        if !status.is_client_error() || !is_plain || response.extensions().get::<Self>().is_some() {
            return response;
        }
        let (head, body) = response.into_parts();
        let text = to_bytes(body, 64 << 10).await.unwrap_or_default();
        let problem = match status {
            StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => Self::new(
                status,
                "no_route",
                "there is no route with this method and path: see /v1/openapi.json",
            ),
            _ => Self::new(
                status,
                "bad_request",
                reword(&String::from_utf8_lossy(&text)),
            ),
        };
        let mut response = problem.into_response();
        let allowed = head.headers.get(header::ALLOW).cloned();
        response
            .headers_mut()
            .extend(allowed.map(|allowed| (header::ALLOW, allowed)));
        response
    }

    /// Gives a response this problem as its body.
    pub(crate) fn fill(&self, response: &mut Response) {
        let headers = response.headers_mut();
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/problem+json"),
        );
        headers.remove(header::CONTENT_LENGTH);
        headers.extend(
            self.retry_after
                .map(|retry_after| (header::RETRY_AFTER, retry_after.into())),
        );
        if self.is("encoded_body") {
            headers.insert(
                header::ACCEPT_ENCODING,
                HeaderValue::from_static("identity"),
            );
        }
        if self.status == 401 {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        *response.body_mut() = Json(self).into_response().into_body();
    }
}

/// Replaces the beginning of an extractor's message, which speaks of Rust.
fn reword(message: &str) -> String {
    let (beginning, cause) = message.split_once(": ").unwrap_or((message, ""));
    let what = match beginning {
        _ if beginning.contains("Content-Type") => {
            return "send the header `Content-Type: application/json`".to_owned();
        }
        _ if beginning.contains("query") => "a parameter is wrong",
        _ if beginning.contains("parse the request body") => "the body is not JSON",
        _ if beginning.contains("body") => "the body does not fit its schema",
        _ => return message.to_owned(),
    };
    format!("{what}: {cause}; see /v1/openapi.json")
}

/// The guard writes the body: only it knows whether the request was a change.
impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        (self.status(), Extension(self)).into_response()
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let (status, kind) = match error.kind() {
            ErrorKind::BadRequest | ErrorKind::Codec => (StatusCode::BAD_REQUEST, "bad_request"),
            ErrorKind::NotFound => (StatusCode::NOT_FOUND, "not_found"),
            ErrorKind::BadContext => (StatusCode::BAD_REQUEST, "bad_context"),
            ErrorKind::Denied => (StatusCode::FORBIDDEN, "denied"),
            ErrorKind::UnknownBucket => (StatusCode::NOT_FOUND, "unknown_bucket"),
            ErrorKind::WrongKind => (StatusCode::CONFLICT, "wrong_kind"),
            ErrorKind::Conflict => (StatusCode::CONFLICT, "conflict"),
            ErrorKind::Insufficient => (StatusCode::CONFLICT, "insufficient"),
            ErrorKind::NotCurrent => (StatusCode::PRECONDITION_FAILED, "not_current"),
            ErrorKind::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
            ErrorKind::BadOperation => (StatusCode::UNPROCESSABLE_ENTITY, "bad_operation"),
            ErrorKind::Overloaded => (StatusCode::TOO_MANY_REQUESTS, "overloaded"),
            ErrorKind::QuorumNotReached => (StatusCode::SERVICE_UNAVAILABLE, "quorum_not_reached"),
            ErrorKind::Timeout => (StatusCode::GATEWAY_TIMEOUT, "timeout"),
            ErrorKind::SessionLost => (StatusCode::GONE, "session_lost"),
            ErrorKind::SessionBehind => (StatusCode::SERVICE_UNAVAILABLE, "session_behind"),
            ErrorKind::DiskFull => (StatusCode::INSUFFICIENT_STORAGE, "disk_full"),
            _ if error.is_retryable() => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            _ => (StatusCode::BAD_GATEWAY, "node_failed"),
        };
        let mut problem = Self::new(status, kind, &error);
        problem.code = error.code().map(|code| code.as_str().into());
        if error.code() == Some(&FailureCode::BUCKET_FULL) {
            // The type stays, because programs match on it.
            "bucket full".clone_into(&mut problem.title);
        }
        problem.applied = Some(match error.outcome() {
            Outcome::NotApplied => Applied::No,
            Outcome::MaybeApplied => Applied::Maybe,
            Outcome::AppliedBelowQuorum { .. } => Applied::BelowQuorum,
        });
        let asked = error.retry_after().map(|pause| pause.as_secs() + 1);
        problem.retry_after = asked.or(problem.retry_after);
        problem
    }
}
