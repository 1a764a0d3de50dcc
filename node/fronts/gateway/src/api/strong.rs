//! Writes a strong key.

use axum::Json;
use axum::response::{AppendHeaders, IntoResponse};

use super::conditions::{self, Conditions, etag};
use super::priority::client_of;
use super::writing::{Sent, Ttl, Writing, Written};
use crate::problem::Problem;
use starling::StrongCall;
use starling::wire::{Edit, Mutation};

pub(super) async fn write(writing: &Writing<'_>, edits: &[Edit]) -> Result<Sent, Problem> {
    let Writing { options, key, .. } = writing;
    if options.w.is_some()
        || options.durability.is_some()
        || options.return_contents == Some(true)
        || writing.element_ttl.is_some()
        || writing.context.is_some()
    {
        return Err(Problem::bad_request(
            "a strong key takes no w, durability, element_ttl, return_contents or context: use \
             If-Match",
        ));
    }
    let mutation = match edits {
        [edit] if edit.path.is_empty() => Some(&edit.mutation),
        _ => None,
    };
    let value = match mutation {
        Some(Mutation::Put(value)) => Some(value),
        Some(Mutation::Delete) => None,
        _ => {
            return Err(Problem::bad_request(
                "a strong key takes one `put` or `delete`",
            ));
        }
    };
    let bucket = client_of(writing.gateway).strong(&writing.properties.name);
    // `Some(None)` if the key must not exist.
    let required = if writing.conditions == Conditions::default() {
        None
    } else if let Some(fixed) = writing.fixed_tag()?
        // A delete cannot demand that a strong key is missing.
        && (value.is_some() || fixed.is_some())
    {
        Some(fixed)
    } else {
        let version = bucket.get(key).await?.map(|found| found.version);
        if !writing.conditions.check(version)? {
            return Err(conditions::failed());
        }
        Some(version)
    };
    let write = match (value, required) {
        (Some(value), Some(None)) => bucket.create(key, value),
        (Some(value), _) => bucket.put(key, value),
        (None, Some(None)) => return Ok(Ok(Json(Written::default()).into_response())),
        (None, _) => bucket.delete(key),
    };
    let mut write = required
        .flatten()
        .into_iter()
        .fold(write, StrongCall::if_version);
    if let Ttl::After(ttl) = writing.ttl {
        write = write.ttl(ttl);
    }
    let written = writing
        .idempotency_key
        .into_iter()
        .fold(write, StrongCall::idempotency_key)
        .await;
    Ok(written.map(|written| {
        let version = value.map(|_| written.version());
        let mut body = Written::default();
        body.repeated = written.is_repeated();
        body.version = version.map(|version| version.to_string());
        (
            AppendHeaders(version.map(|version| ("etag", etag(version)))),
            Json(body),
        )
            .into_response()
    }))
}
