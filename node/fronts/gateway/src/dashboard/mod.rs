//! The dashboard. Its pages are rendered here by `maud`, which escapes all text. One small script
//! fetches the page again each second, and replaces the parts that are marked as live. Updates
//! pause, with a notice, if they would change the link that has the focus or is under the pointer.

mod address;
mod buckets;
mod contents;
mod demo;
mod find;
mod json;
mod key;
mod keys;
mod layout;
mod load;
mod login;
mod names;
mod nodes;
mod overview;
mod plot;
mod ring;

use std::sync::Arc;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::{get, post};

use crate::state::Gateway;
pub(crate) use layout::fill_with_problem;
pub(crate) use login::ask_to_sign_in;

pub(crate) fn router(is_demo: bool) -> Router<Arc<Gateway>> {
    let asset =
        |kind: &'static str, text: &'static str| get(async move || ([(CONTENT_TYPE, kind)], text));
    let router = Router::new()
        .route("/", get(overview::page))
        .route("/ring", get(ring::page))
        .route("/nodes", get(nodes::page))
        .route("/load", get(load::page))
        .route("/buckets", get(buckets::page))
        .route("/keys", get(keys::page))
        .route("/login", get(login::follow_link).post(login::submit_token))
        .route("/logout", post(login::sign_out))
        .route(
            "/assets/style.css",
            asset("text/css", include_str!("assets/style.css")),
        )
        .route(
            "/assets/live.js",
            asset("text/javascript", include_str!("assets/live.js")),
        )
        .route(
            "/assets/icon.svg",
            asset("image/svg+xml", include_str!("assets/icon.svg")),
        );
    if is_demo {
        router.route("/demo", post(demo::submit))
    } else {
        router
    }
}
