//! Exchanges the one-time link, or the token, for a session.

use axum::Form;
use axum::extract::{Query, State};
use axum::http::{StatusCode, header};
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

pub(super) async fn follow_link(State(gateway): Shared, Query(login): Query<Login>) -> Response {
    match login.code {
        Some(code) if gateway.secrets.use_link(&code) => begin_session(&gateway),
        code => login_page(code.map(|_| "This link was used before, or has expired.")),
    }
}

pub(super) async fn submit_token(State(gateway): Shared, Form(login): Form<Login>) -> Response {
    if login
        .token
        .is_some_and(|token| gateway.secrets.is_token(token.trim()))
    {
        return begin_session(&gateway);
    }
    login_page(Some("This is not the token of the gateway."))
}

fn begin_session(gateway: &Gateway) -> Response {
    let Ok(id) = gateway.secrets.new_session() else {
        return login_page(Some("The gateway has no source of randomness."));
    };
    let secure = if gateway.uses_tls { "; Secure" } else { "" };
    let cookie = format!(
        "{}={id}; Path=/; HttpOnly; SameSite=Strict{secure}",
        gateway.cookie
    );
    ([(header::SET_COOKIE, cookie)], Redirect::to("/")).into_response()
}

pub(crate) fn login_page(error: Option<&str>) -> Response {
    let main = html! {
        section.card.narrow {
            h1 { "Sign in" }
            @if let Some(error) = error { p.banner role="alert" { (error) } }
            p.muted { "Open the link that the gateway has printed, or enter its token." }
            form.fields method="post" action="/login" {
                label.grow { "Token" input name="token" type="password" required autofocus; }
                button.primary { "Sign in" }
            }
        }
    };
    document(StatusCode::UNAUTHORIZED, "Sign in", &html! {}, &main)
}
