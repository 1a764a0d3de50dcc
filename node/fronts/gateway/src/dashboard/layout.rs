//! What all pages have in common.

use axum::http::header::CONTENT_LENGTH;
use axum::http::{StatusCode, Uri};
use axum::response::{Html, IntoResponse, Response};
use maud::{DOCTYPE, Markup, html};

use crate::monitor::View;
use crate::problem::Problem;
use common::health::Verdict;
use listener::User;
use views::Style;
use views::status::{MemberSummary, Summary};
use views::text::{format_age, milliseconds};

/// Returns a whole page. `root` leads from its address to that of the first page.
pub(super) fn document(
    status: StatusCode,
    root: &str,
    title: &str,
    header: &Markup,
    main: &Markup,
) -> Response {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Starling" }
                link rel="icon" href={ (root) "assets/icon.svg" };
                link rel="stylesheet" href={ (root) "assets/style.css" };
                script type="module" src={ (root) "assets/live.js" } {}
            }
            body {
                a.skip href="#main" { "Skip to the content" }
                header {
                    span.brand { img src={ (root) "assets/icon.svg" } alt=""; "Starling" }
                    (header)
                }
                p #offline .banner role="alert" hidden {
                    "This page is out of date: the gateway does not answer."
                }
                p #ended .banner role="alert" hidden {
                    "This page is out of date: your session has ended. "
                    a href="" { "Sign in again" }
                }
                p #paused .banner role="status" hidden {
                    "Updates are paused, so that the link under the pointer or the focus stays."
                }
                main #main { (main) }
            }
        }
    };
    (status, Html(page.into_string())).into_response()
}

/// Returns a page with the navigation, and beside it the verdict and who is signed in.
pub(super) fn page(title: &str, user: &User, view: &View, main: &Markup) -> Response {
    let (style, word) = verdict(view);
    let header = html! {
        nav aria-label="Pages" {
            @for (name, path) in PAGES {
                a href=(path) aria-current=[(name == title).then_some("page")] { (name) }
            }
        }
        div #verdict data-live role="status" { (badge(style, word)) }
        // Live, because another tab may sign in as somebody else.
        form #user data-live method="post" action="logout" {
            span.muted { "Signed in as " strong { (user.name()) } }
            button { "Sign out" }
        }
    };
    document(StatusCode::OK, "./", title, &header, main)
}

/// Gives a response a page about a problem as its body.
pub(crate) fn fill_with_problem(response: &mut Response, address: &Uri, problem: &Problem) {
    let (title, detail) = match problem.is("no_route") {
        true => ("No such page", "The dashboard has no page at this address."),
        false => ("Refused", problem.detail.as_str()),
    };
    let root = root_of(address);
    let main = html! {
        section.card.narrow {
            h1 { (title) }
            (failure(detail))
            a href=(root) { "Go to the overview" }
        }
    };
    let (head, body) = document(problem.status(), &root, title, &html! {}, &main).into_parts();
    response.headers_mut().remove(CONTENT_LENGTH);
    response.headers_mut().extend(head.headers);
    *response.body_mut() = body;
}

/// Returns the relative link from an address to the first page. A mistyped one may lie deeper.
pub(super) fn root_of(address: &Uri) -> String {
    match address.path().matches('/').count() {
        0 | 1 => "./".to_owned(),
        slashes => "../".repeat(slashes - 1),
    }
}

/// Returns whether a relative link leads to one of the pages.
pub(super) fn is_page(link: &str) -> bool {
    let path = link.split('?').next().unwrap_or_default();
    link.bytes().all(|byte| byte.is_ascii_graphic()) && PAGES.iter().any(|page| page.1 == path)
}

pub(super) fn verdict(view: &View) -> (Style, &'static str) {
    let current = view
        .summary
        .as_ref()
        .filter(|_| view.outdated_for().is_none());
    match current.map(|summary| summary.verdict) {
        None => (Style::Dim, "Unknown"),
        Some(Verdict::Healthy) => (Style::Good, "OK"),
        Some(Verdict::Degraded) => (Style::Warning, "Degraded"),
        Some(Verdict::Unavailable) => (Style::Error, "Unavailable"),
    }
}

/// Shows what needs the status, after saying why that is missing or old.
pub(super) fn with_summary(view: &View, show: impl FnOnce(&Summary) -> Markup) -> Markup {
    html! {
        @if let Some(error) = &view.error {
            p.banner { "Cannot get the status: " (prose(error)) }
        }
        @if let Some(age) = view.outdated_for() {
            p.banner {
                "Out of date: this is the last known state, from "
                (format_age(milliseconds(age))) " ago."
            }
        }
        @match &view.summary {
            Some(summary) => div.stack.outdated[view.outdated_for().is_some()] { (show(summary)) },
            None if view.error.is_none() => p.muted { "Asking the nodes…" },
            None => {}
        }
    }
}

pub(super) fn plan_notice() -> Markup {
    prose("A plan is staged. Nothing moves before `starling ring apply`.")
}

pub(super) fn failure(message: &str) -> Markup {
    html! { p.banner role="alert" { (prose(message)) } }
}

/// A state has a shape and a word beside its colour.
pub(super) fn badge(style: Style, text: &str) -> Markup {
    html! { span class={ "badge " (tone(style)) } { (text) } }
}

pub(super) fn member_badge(view: &View, member: &MemberSummary) -> Markup {
    match view.outdated_for() {
        Some(_) => badge(Style::Dim, &format!("was {}", member.state)),
        None => badge(member.style, &member.state),
    }
}

pub(super) fn tone(style: Style) -> &'static str {
    match style {
        Style::Good => "good",
        Style::Warning => "warning",
        Style::Error => "error",
        Style::Bold | Style::Dim => "neutral",
    }
}

/// Shows a message of the commands, in which code stands between backticks.
pub(super) fn prose(text: &str) -> Markup {
    html! {
        @for (at, piece) in text.trim_start_matches("→ ").split('`').enumerate() {
            @if at % 2 == 1 { code { (piece) } } @else { (piece) }
        }
    }
}

/// All links are relative, so that the dashboard works below any path.
const PAGES: [(&str, &str); 6] = [
    ("Overview", "./"),
    ("Ring", "ring"),
    ("Nodes", "nodes"),
    ("Load", "load"),
    ("Buckets", "buckets"),
    ("Keys", "keys"),
];
