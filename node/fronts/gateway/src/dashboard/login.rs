//! Exchanges the one-time link, or the token, for a session, and ends a session.
//!
//! A browser has one session for a cluster, so a sign-in replaces the previous session, and a
//! failed sign-in ends it. Signing out only removes the cookie.

use axum::Form;
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use maud::html;
use serde::{Deserialize, Serialize};

use super::address::{Address, NoParameters, link};
use super::layout::{document, is_page, root_of};
use crate::rights::{log_in, session_in, viewers};
use crate::secrets::{cookie_name, new_session};
use crate::state::{Gateway, Shared};
use listener::{Access, Login};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Parameters {
    /// The code of the one-time link.
    code: Option<String>,
    /// The page that the browser has asked for before it was signed in.
    next: String,
}

#[derive(Debug, Deserialize)]
pub(super) struct Proof {
    token: Option<String>,
}

/// Answers a request for a page that has come without a valid session.
pub(crate) fn ask_to_sign_in(gateway: &Gateway, request: &Parts) -> Response {
    let wanted = request.uri.path_and_query().map_or("", |it| it.as_str());
    let ended = session_in(gateway, &request.headers).map(|_| "Your session has ended.");
    let next = wanted.strip_prefix('/').unwrap_or_default();
    login_page(&root_of(&request.uri), next, ended)
}

pub(super) async fn follow_link(
    State(gateway): Shared,
    Address(Parameters { code, next }): Address<Parameters>,
    headers: HeaderMap,
) -> Response {
    let redeemed = code.as_ref().filter(|code| gateway.link.redeem(code));
    // The link is printed for the operator, so it opens as much as any password does.
    let reads_all = |login: &Login| {
        login
            .user()
            .is_some_and(|it| it.has_bucket("*", Access::Read))
    };
    match redeemed.and_then(|_| viewers(&gateway).max_by_key(reads_all)) {
        Some(viewer) => begin_session(&gateway, &viewer, &headers, &next),
        None => {
            let error = code.map(|_| "This link was used before, or has expired.");
            login_page("./", &next, error)
        }
    }
}

pub(super) async fn submit_token(
    State(gateway): Shared,
    headers: HeaderMap,
    extensions: Extensions,
    Address(Parameters { next, .. }): Address<Parameters>,
    Form(form): Form<Proof>,
) -> Response {
    let login = log_in(&gateway, &form.token.unwrap_or_default(), &extensions).await;
    let error = match login.and_then(|login| Some((login.user()?.sees_dashboard(), login))) {
        Some((true, login)) => return begin_session(&gateway, &login, &headers, &next),
        Some((false, _)) => "This password does not open the dashboard.",
        None => "This is not the token of the gateway.",
    };
    // A user who fails to sign in must not go on as the previous user.
    let ended = set_session(&gateway, None, &headers);
    (ended, login_page("./", &next, Some(error))).into_response()
}

pub(super) async fn sign_out(
    State(gateway): Shared,
    _: Address<NoParameters>,
    headers: HeaderMap,
) -> Response {
    (set_session(&gateway, None, &headers), Redirect::to("./")).into_response()
}

fn begin_session(gateway: &Gateway, login: &Login, headers: &HeaderMap, next: &str) -> Response {
    let begun = set_session(gateway, Some(login), headers);
    // Anybody can write a link with `next`, so it must not lead to another site.
    let next = if is_page(next) { next } else { "./" };
    (begun, Redirect::to(next)).into_response()
}

/// Returns the header that replaces the browser's session with one of `login`, or with none.
fn set_session(
    gateway: &Gateway,
    login: Option<&Login>,
    headers: &HeaderMap,
) -> [(HeaderName, String); 1] {
    // A proxy may have ended TLS.
    let says_https = |name| {
        headers
            .get(name)
            .is_some_and(|value| value.as_bytes().starts_with(b"https"))
    };
    let is_secure = gateway.uses_tls || says_https("origin") || says_https("x-forwarded-proto");
    // The dashboard may be served below several paths, which must not keep a session each.
    // With `Lax`, a link from a ticket opens its page. The guard checks the origin of every change.
    let cookie = format!(
        "{}={}; Path=/; HttpOnly; SameSite=Lax{}{}",
        cookie_name(&gateway.client),
        login.map(new_session).unwrap_or_default(),
        if is_secure { "; Secure" } else { "" },
        if login.is_none() { "; Max-Age=0" } else { "" }
    );
    [(header::SET_COOKIE, cookie)]
}

fn login_page(root: &str, next: &str, error: Option<&str>) -> Response {
    let parameters = Parameters {
        code: None,
        next: next.to_owned(),
    };
    let main = html! {
        section.card.narrow {
            h1 { "Sign in" }
            @if let Some(error) = error { p.banner role="alert" { (error) } }
            p.muted {
                "Open the link that the gateway has printed, or enter its token or your password."
            }
            form.fields method="post" action={ (root) (link("login", &parameters)) } {
                label.grow { "Token" input name="token" type="password" required autofocus; }
                button.primary { "Sign in" }
            }
        }
    };
    document(StatusCode::UNAUTHORIZED, root, "Sign in", &html! {}, &main)
}
