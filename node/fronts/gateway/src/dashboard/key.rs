//! One key: what a reader sees, the sort keys under it, and what each replica has.

use std::time::Duration;

use maud::{Markup, html};

use super::address::link;
use super::contents::Extent;
use super::keys::{Choice, Shown, sort_keys};
use super::layout::{badge, failure, prose};
use super::names::{key_name, name};
use super::ring::Place;
use crate::problem::Problem;
use crate::state::Gateway;
use redis_front::{Contents as RedisContents, database_of};
use starling::wire::{NOTHING_SHOWN, ReplicaState, RowState};
use starling::{BucketProperties, Error, ErrorKind, Inspection, Key, Kind, State};
use views::Style;
use views::bucket::BucketKind;
use views::clock::wall;
use views::record::RecordForm;
use views::text::{format_age, format_ttl, milliseconds, path_text, quantity};

/// The state of a key that exists, and the time that it has left.
type Stored = (State, Option<Duration>);

pub(super) async fn show(
    gateway: &Gateway,
    bucket: &str,
    key: &Key,
    extent: &Extent,
) -> Result<Shown, Problem> {
    let inspection = gateway.client.inspect(bucket, key).await?;
    let Inspection {
        bucket, replicas, ..
    } = &inspection;
    // With the replicas that answer, so that the page also works below the quorum.
    let counts = |replica: &&ReplicaState| replica.error.is_empty() && !replica.catching_up;
    let answering = u8::try_from(replicas.iter().filter(counts).count()).unwrap_or(u8::MAX);
    // The r of a strong bucket is 0.
    let r = answering.min(bucket.r).max(1);
    let below = async {
        match key.sort.is_empty() && !bucket.is_strong() {
            true => sort_keys(gateway, bucket, key, &Choice::default(), r).await,
            false => Ok(None),
        }
    };
    let shaped = RecordForm::of_shape(&gateway.client, &bucket.name);
    let (stored, below, shaped) = tokio::join!(read(gateway, bucket, key, r), below, shaped);
    let shaped = shaped?;
    let only_has_sort_keys = matches!((&stored, &below), (Ok(None), Ok(Some(_))));
    let own_bytes = match &stored {
        Ok(Some((state, _))) => state.size(),
        Err(error) if error.kind() == ErrorKind::TooLarge => usize::MAX,
        Ok(None) | Err(_) => 0,
    };
    let listed_bytes = below.iter().flatten().map(|list| list.bytes_read);
    let bytes_read = listed_bytes.fold(own_bytes, usize::saturating_add);
    let markup = html! {
        section.card {
            div.heading {
                h2.name { (key_name(key)) }
                span.muted {
                    (BucketKind::of(bucket)) " · "
                    a href=(link("ring", &Place::of(&bucket.name, &key.partition))) {
                        "partition " (inspection.partition)
                    }
                }
            }
            @if r < bucket.r {
                p.banner {
                    "A read needs " (bucket.r) " replicas, and this page shows only "
                    (quantity(r.into(), "replica")) ". Recent writes may be missing."
                }
            }
            @match stored {
                Ok(Some((state, ttl))) => {
                    (contents(bucket, shaped.as_ref(), key, state, extent))
                    @if let Some(ttl) = ttl { p.muted { "Expires in " (format_ttl(ttl)) } }
                },
                Ok(None) if only_has_sort_keys => p { "Everything here has a sort key." },
                Ok(None) => p { "This key does not exist." (absence_note(bucket)) },
                Err(error) => p.banner { (prose(&error.to_string())) },
            }
        }
        @match below {
            Ok(list) => (list.map(|list| list.markup).unwrap_or_default()),
            Err(problem) => (failure(&format!("Cannot list the sort keys: {}", problem.detail))),
        }
        @if !only_has_sort_keys { (replica_cards(&inspection, extent)) }
    };
    Ok(Shown { markup, bytes_read })
}

/// Returns `None` if the key does not exist.
async fn read(
    gateway: &Gateway,
    bucket: &BucketProperties,
    key: &Key,
    r: u8,
) -> Result<Option<Stored>, Error> {
    let client = &gateway.client;
    if bucket.is_strong() {
        let found = client.strong(&bucket.name).get_with_ttl(key).await?;
        return Ok(
            found.map(|(found, ttl)| (State::Register(Some(found.value.to_vec().into())), ttl))
        );
    }
    let keys = client.bucket(&bucket.name);
    let found = keys.state(key, bucket.kind).r(r).await?;
    let exists = match found.value() {
        // These kinds have the same state at 0 or off as without any write.
        State::Counter(_) | State::Flag(_) | State::Estimate(_) => {
            found.context().fingerprint() != Some(NOTHING_SHOWN)
        }
        state => state.is_something(),
    };
    let ttl = found.ttl();
    Ok(exists.then(|| (found.into_value(), ttl)))
}

fn absence_note(bucket: &BucketProperties) -> &'static str {
    match bucket.kind {
        _ if bucket.is_strong() => " A lease with this name would appear only in the replicas.",
        Kind::Counter => " A counter that was reset or deleted leaves nothing behind either.",
        Kind::Flag => " A flag that was turned off leaves nothing behind either.",
        _ => "",
    }
}

fn contents(
    bucket: &BucketProperties,
    shaped: Option<&RecordForm>,
    key: &Key,
    state: State,
    extent: &Extent,
) -> Markup {
    if matches!(extent, Extent::Whole) && state.size() > MAX_WHOLE {
        return failure(TOO_LARGE);
    }
    let of_front = database_of(&bucket.name).map(|_| state.clone());
    if let Some(value) = of_front.and_then(RedisContents::of_state) {
        return extent.as_in_redis(&value);
    }
    let record = shaped.and_then(|form| form.record_of_state(key, &state));
    let with_kinds = extent.contents(&state.into());
    match record.and_then(|record| serde_json::to_vec(&record).ok()) {
        Some(json) => html! { (extent.value(&json)) h3 { "Fields as stored" } (with_kinds) },
        None => with_kinds,
    }
}

fn replica_cards(inspection: &Inspection, extent: &Extent) -> Markup {
    let replicas = &inspection.replicas;
    let answering = replicas.iter().filter(|replica| replica.error.is_empty());
    let is_alone = !inspection.equal && answering.count() == 1;
    // A replica that lacks nothing may still miss a delete, or a write that a silent one has.
    let (without_lack, verdict) = match inspection.equal {
        true => ((Style::Good, "up to date"), inspection.verdict.as_str()),
        false if is_alone => ((Style::Warning, "not compared"), ALONE),
        false => ((Style::Dim, "answered"), inspection.verdict.as_str()),
    };
    html! {
        h2 { "Replicas" }
        p.muted { (prose(verdict)) }
        div.columns { @for state in replicas { (replica(state, without_lack, extent)) } }
    }
}

/// A node cuts off the rows and values of a large key, so a card cannot count those that it omits.
fn replica(replica: &ReplicaState, without_lack: (Style, &str), extent: &Extent) -> Markup {
    let (style, state) = match replica {
        _ if !replica.error.is_empty() => (Style::Error, "no answer"),
        _ if replica.catching_up => (Style::Warning, "catching up"),
        _ if !replica.lacks.is_empty() => (Style::Warning, "behind"),
        _ if replica.rows.is_empty() => (Style::Dim, "has nothing"),
        _ => without_lack,
    };
    html! {
        section.card.replica {
            div.heading { h3 { (replica.name) } (badge(style, state)) }
            @if !replica.error.is_empty() { p.muted { (replica.error) } }
            @if !replica.lacks.is_empty() {
                p { "Lacks " (extent.first(&replica.lacks, ROWS).join(", ")) }
                (extent.rest(replica.lacks.len(), ROWS, "more version"))
            }
            @for one in extent.first(&replica.rows, ROWS) { (row(one, extent)) }
            (extent.uncounted_rest(replica.rows.len(), ROWS))
        }
    }
}

fn row(row: &RowState, extent: &Extent) -> Markup {
    let now_ms = milliseconds(wall());
    html! {
        @if !row.path.is_empty() || !row.part.is_empty() {
            p.name {
                @if !row.path.is_empty() { (name(path_text(&row.path).as_bytes())) " " }
                (row.leaf)
                @if !row.part.is_empty() { " " (name(&row.part)) }
            }
        }
        div.siblings {
            @for version in extent.first(&row.versions, ROWS) {
                div {
                    @if !version.body.is_empty() { (extent.cut_text(&version.body)) }
                    small.muted {
                        (version.dot) " · " (format_age(now_ms.saturating_sub(version.hlc_ms))) " \
                            ago"
                        @if let Some(at) = version.expires_ms {
                            " · expires in " (format_age(at.saturating_sub(now_ms)))
                        }
                    }
                }
            }
        }
        (extent.rest(row.versions.len(), ROWS, "more version"))
    }
}

/// The most rows of a replica, and versions of a row.
const ROWS: usize = 20;
/// Escapes and indentation make a page several times as large as the contents.
const MAX_WHOLE: usize = 8 << 20;
const ALONE: &str = "Only one replica has answered, so it may lack writes that the others have.";
const TOO_LARGE: &str =
    "This key holds more than 8 MiB, which is too much for a page. Read it with `starling get`.";
