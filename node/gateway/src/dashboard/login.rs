//! Exchanges the one-time link, or the token, for a session.

use axum::Form;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use maud::html;
use serde::Deserialize;

use super::layout::document;
use crate::state::{Gateway, Shared};

#[derive(Debug, Deserialize)]
pub(super) struct Login {
    code: Option<String>,
    token: Option<String>,
}

pub(super) async fn follow_link(
    State(gateway): Shared,
    Query(login): Query<Login>,
    headers: HeaderMap,
) -> Response {
    match login.code {
        Some(code) if gateway.secrets.use_link(&code) => begin_session(&gateway, &headers),
        code => login_page(code.map(|_| "This link was used before, or has expired.")),
    }
}

pub(super) async fn submit_token(
    State(gateway): Shared,
    headers: HeaderMap,
    Form(login): Form<Login>,
) -> Response {
    if login
        .token
        .is_some_and(|token| gateway.secrets.is_token(token.trim()))
    {
        return begin_session(&gateway, &headers);
    }
    login_page(Some("This is not the token of the gateway."))
}

fn begin_session(gateway: &Gateway, headers: &HeaderMap) -> Response {
    // A proxy may have ended TLS.
    let says_https = |name| {
        headers
            .get(name)
            .is_some_and(|value| value.as_bytes().starts_with(b"https"))
    };
    let is_secure = gateway.uses_tls || says_https("origin") || says_https("x-forwarded-proto");
    // Without `Path`, the browser uses the directory in which it sees the dashboard.
    let cookie = format!(
        "{}={}; HttpOnly; SameSite=Strict{}",
        gateway.secrets.cookie_name(),
        gateway.secrets.new_session(),
        if is_secure { "; Secure" } else { "" }
    );
    ([(header::SET_COOKIE, cookie)], Redirect::to("./")).into_response()
}

pub(crate) fn login_page(error: Option<&str>) -> Response {
    let main = html! {
        section.card.narrow {
            h1 { "Sign in" }
            @if let Some(error) = error { p.banner role="alert" { (error) } }
            p.muted { "Open the link that the gateway has printed, or enter its token." }
            form.fields method="post" action="login" {
                label.grow { "Token" input name="token" type="password" required autofocus; }
                button.primary { "Sign in" }
            }
        }
    };
    document(StatusCode::UNAUTHORIZED, "Sign in", &html! {}, &main)
}
