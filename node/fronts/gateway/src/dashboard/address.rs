//! The parameters of pages: how they are read, written into links, and offered in forms.

use std::collections::BTreeSet;

use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use maud::{Markup, html};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::forms::Encoding;
use crate::monitor::View;
use crate::problem::Problem;
use starling::ClusterMap;

/// The parameters in the address of a page. `T` denies unknown fields, because a page that ignores
/// a parameter seems to answer a question that it has not read.
#[derive(Debug)]
pub(super) struct Address<T>(pub(super) T);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NoParameters {}

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Address<T> {
    type Rejection = Problem;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, Problem> {
        let parameters = Query::try_from_uri(&request.uri).map_err(|rejection| {
            // The beginning of the message speaks of Rust.
            let message = rejection.body_text();
            let cause = message.split_once(": ").map_or("", |(_, cause)| cause);
            let cause = cause.replace(" field `", " parameter `");
            wrong_address(&cause.replace("there are no fields", "this page has none"))
        });
        parameters.map(|Query(parameters)| Self(parameters))
    }
}

pub(super) fn wrong_address(cause: &str) -> Problem {
    Problem::bad_request(format_args!(
        "The address has a wrong parameter, so nothing is shown: {cause}. Correct or remove it."
    ))
}

/// Returns the link to a page.
pub(super) fn link(path: &str, parameters: &impl Serialize) -> String {
    match filled(parameters).join("&") {
        query if query.is_empty() => path.to_owned(),
        query => format!("{path}?{query}"),
    }
}

/// Returns `name=value` for each parameter that is not empty. A form also sends the empty ones.
#[expect(
    clippy::expect_used,
    reason = "a link without them would show another page"
)]
pub(super) fn filled(parameters: &impl Serialize) -> Vec<String> {
    let query = serde_urlencoded::to_string(parameters).expect("parameters are texts and flags");
    let pairs = query.split_terminator('&');
    let pairs = pairs.filter(|pair| !pair.ends_with('='));
    pairs.map(str::to_owned).collect()
}

/// Returns whether an input keeps these bytes as they are. For instance, it drops line breaks.
pub(super) fn fits_input(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok_and(|text| !text.contains(char::is_control))
}

pub(super) fn encoding_field(chosen: Option<Encoding>) -> Markup {
    html! {
        label {
            "Written as"
            select name="encoding" {
                option { "text" }
                option selected[chosen == Some(Encoding::Hex)] { "hex" }
            }
        }
    }
}

/// Returns the names of the buckets without asking a node. The client's map keeps the buckets that
/// were dropped or hidden from the gateway, and the status does not.
pub(super) fn known_buckets<'a>(map: &'a ClusterMap, view: &View) -> Vec<&'a str> {
    let names = map.buckets().map(|bucket| bucket.name.as_str());
    let summary = view.summary.as_ref();
    names
        .filter(|name| summary.is_none_or(|summary| summary.states_of(name).is_some()))
        .collect()
}

/// Also offers the chosen bucket if it is unknown, so that the form does not name another one.
pub(super) fn bucket_options<'a>(mut names: Vec<&'a str>, chosen: &'a str) -> Markup {
    names.extend(Some(chosen).filter(|name| !name.is_empty()));
    html! {
        @for name in BTreeSet::from_iter(names) { option selected[name == chosen] { (name) } }
    }
}
