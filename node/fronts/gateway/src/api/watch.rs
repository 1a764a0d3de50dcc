//! Watches as server-sent events.
//!
//! The gateway never saves a checkpoint by itself. It knows only that an event is in a socket, and
//! a consumer that crashed then would miss it.
//!
//! An `EventSource` connects again by itself, with the same URL and the last id that it has seen.
//! So every stream begins with an id. Where no cursor can be the id, it is [`START_OVER`].

use std::convert::Infallible;
use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{self, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::priority::client_of;
use super::records::Record;
use super::schema::Valid;
use super::session::ROOM;
use super::{BucketPath, header};
use crate::forms::{Contents, Encoding};
use crate::problem::Problem;
use crate::state::{Gateway, Shared};
use ring::QBits;
use starling::{Changes, Event, Kind, Watch};
use views::bytes::{JsonBytes, hex};
use views::record::RecordForm;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct WatchOptions {
    /// Only the keys with this partition key.
    key: Option<String>,
    /// Only the one with this sort key. Send `sort=` for the empty sort key.
    sort: Option<String>,
    /// The first sort key to include.
    from: Option<String>,
    /// The first sort key to exclude.
    to: Option<String>,
    encoding: Option<Encoding>,
    /// `BUCKET/NAME` of the checkpoint to continue from. Not with `key`.
    checkpoint: Option<String>,
    /// Skip the first snapshot. A watch that reconnects may still get `reset` and a snapshot.
    from_now: Option<bool>,
    /// How many owners must hold a change before it is sent.
    #[param(minimum = 1, maximum = 7)]
    r: Option<u8>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct CheckpointPath {
    /// A bucket of registers, and not the watched one.
    bucket: String,
    name: String,
}

/// The cursors of some `position` events.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Checkpoint {
    #[schema(max_items = 4_096)]
    cursors: Vec<String>,
}

/// The data of an event. What does not apply to it is null.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct WatchEvent {
    /// The partition of the ring, whose keys a `reset` makes you forget.
    partition: u32,
    key: Option<JsonBytes>,
    sort: Option<JsonBytes>,
    contents: Option<Contents>,
    /// The same as a plain record, if the bucket had a shape when the stream began.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    record: Option<Record>,
    /// For a write that is based on these contents.
    context: Option<String>,
    /// When all of the key expires, in milliseconds since the Unix epoch.
    expires_ms: Option<u64>,
    part: Option<WatchPart>,
    /// Why the key is `unreadable`.
    error: Option<String>,
}

/// A part of a large key.
#[derive(Debug, Serialize, ToSchema)]
struct WatchPart {
    /// The names that lead to a field of a map, outermost first.
    path: Vec<JsonBytes>,
    kind: &'static str,
    /// Of a set.
    element: Option<JsonBytes>,
    /// Of an item of a list.
    position: Option<String>,
}

/// The data of a `position` event, which follows each batch.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct WatchPosition {
    cursor: String,
    /// Save this cursor in the checkpoint before you read on.
    must_save: bool,
    /// The snapshot is complete, and no partition is behind.
    caught_up: bool,
}

/// Follows a key, a range or a bucket: a snapshot, and then the changes.
///
/// The events are `changed`, `removed`, `part_changed`, `part_removed`, `cleared`, `unreadable` and
/// `reset`, whose data is a `WatchEvent`. `position` follows each batch, with a `WatchPosition`.
/// `problem` ends the stream.
///
/// A watch with `key` resumes from `Last-Event-ID` within 10 minutes. A watch of the bucket resumes
/// from its `checkpoint` within 24 hours, and without one it starts over after a reconnect. Events
/// of strong keys have no `ETag`.
///
/// A watch also starts over if its checkpoint belongs to another bucket or cluster, as after a
/// restore. First every partition gets a `reset` with a cursor that you must save. Then the
/// snapshots follow, each with its usual `reset`.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}/watch",
    params(BucketPath, WatchOptions, ("Last-Event-ID" = Option<String>, Header, nullable = false)),
    responses((
        status = 200,
        description = "Events.",
        body = String,
        content_type = "text/event-stream",
    )),
)]
pub(super) async fn watch(
    State(gateway): Shared,
    Path(path): Path<BucketPath>,
    Query(options): Query<WatchOptions>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let full = || {
        Problem::new(
            StatusCode::TOO_MANY_REQUESTS,
            "overloaded",
            "the gateway has 256 watches: use another gateway",
        )
    };
    let permit = Arc::clone(&gateway.watches)
        .try_acquire_owned()
        .ok()
        .ok_or_else(full)?;
    let last_id = header(&headers, "last-event-id")?;
    let mut watch = options.watch(&gateway, &path.bucket, last_id).await?;
    let shaped = RecordForm::of_shape(&gateway.client, &path.bucket).await?;
    if shaped.is_some() {
        watch = watch.without_parts();
    }
    let opening = sse::Event::default().id(last_id.unwrap_or(START_OVER));
    // Other snapshots begin with a reset by themselves.
    let mut owes_reset = last_id == Some(START_OVER) && options.sort.is_some();
    // Wait for the first result, so that most refusals get an HTTP status. During an outage, the
    // stream begins anyway and waits.
    let first = tokio::time::timeout(Duration::from_secs(5), watch.try_next())
        .await
        .ok();
    let first = first.transpose()?.flatten();
    let has_ids = options.key.is_some();
    let mut events = move |changes: Changes, is_caught_up| {
        let reset = std::mem::take(&mut owes_reset)
            .then(|| convert(changes.partition(), Event::Reset, None));
        Vec::from_iter(reset.into_iter().chain(events(
            changes,
            is_caught_up,
            has_ids,
            shaped.as_ref(),
        )))
    };
    let first = first.map(|changes| events(changes, watch.is_caught_up()));
    let rest = stream::unfold(
        (watch, permit, events),
        |(mut watch, permit, mut events)| async move {
            let next = match watch.try_next().await.transpose()? {
                Ok(changes) => events(changes, watch.is_caught_up()),
                Err(error) => {
                    let mut problem = Problem::from(error);
                    problem.applied = None;
                    vec![event("problem", &problem)]
                }
            };
            Some((next, (watch, permit, events)))
        },
    );
    let all = stream::iter([vec![opening]].into_iter().chain(first))
        .chain(rest)
        .flat_map(stream::iter)
        .take_until(gateway.stopping())
        .map(Ok::<_, Infallible>);
    // Otherwise nginx holds events back until its buffer is full.
    let unbuffered = [("x-accel-buffering", "no")];
    Ok((unbuffered, Sse::new(all).keep_alive(KeepAlive::default())).into_response())
}

/// Saves how far a consumer of a bucket has come.
///
/// Send the cursor of a `position` after you have applied the events before it. You may skip some,
/// but not one with `must_save`. Each cursor replaces the saved cursor of its partition, and the
/// others stay.
#[utoipa::path(
    post,
    path = "/v1/buckets/{bucket}/checkpoints/{name}",
    params(CheckpointPath),
    request_body = Checkpoint,
    responses((status = 204, description = "They are saved.")),
)]
pub(super) async fn save_checkpoint(
    State(gateway): Shared,
    Path(path): Path<CheckpointPath>,
    Valid(body): Valid<Checkpoint>,
) -> Result<StatusCode, Problem> {
    let partitions = gateway.client.topology().partitions();
    let numbered = body.cursors.into_iter().map(|cursor| {
        let partition = cursor
            .split_once(':')
            .and_then(|(number, _)| number.parse::<u32>().ok());
        // After a restore, a reset may name a partition that only the old cluster had.
        let is_reset = cursor.ends_with(':');
        Some((
            partition.filter(|&partition| partition < partitions || is_reset)?,
            cursor,
        ))
    });
    let last: Option<std::collections::BTreeMap<_, _>> = numbered.collect();
    let bucket = client_of(&gateway).bucket(path.bucket);
    for (partition, cursor) in
        last.ok_or_else(|| Problem::bad_request("expected the cursor of a `position` event"))?
    {
        let register = bucket.register((&path.name, partition.to_string()));
        if partition >= partitions {
            register.delete().await?;
            continue;
        }
        // With the context, it overwrites the last one whatever the clocks of the nodes say.
        register
            .set(cursor)
            .context(register.read().await?.context())
            .await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

impl WatchOptions {
    async fn watch(
        &self,
        gateway: &Gateway,
        name: &str,
        last_id: Option<&str>,
    ) -> Result<Watch, Problem> {
        // A second connection that skipped its snapshot would leave a gap.
        let skips_snapshot = self.from_now == Some(true) && last_id.is_none();
        let last_id = last_id.filter(|&id| id != START_OVER);
        let bucket = gateway.client.bucket(name);
        let encoding = self.encoding.unwrap_or_default();
        let decode = |text: &Option<String>| {
            text.as_deref()
                .map(|text| encoding.decode(text))
                .transpose()
        };
        let watch = match (
            &self.key,
            &self.sort,
            decode(&self.from)?,
            decode(&self.to)?,
            &self.checkpoint,
        ) {
            (Some(key), Some(sort), None, None, None) => bucket
                .watch_key(encoding.key(key, Some(sort))?)
                .resume(last_id),
            (Some(key), None, from, to, None) => {
                let range = (
                    Bound::Included(from.unwrap_or_default()),
                    to.map_or(Bound::Unbounded, Bound::Excluded),
                );
                bucket
                    .watch_range::<Vec<u8>>(encoding.decode(key)?, range)
                    .resume(last_id)
            }
            (None, None, None, None, Some(checkpoint)) if last_id.is_none() => bucket
                .watch()
                .resume_or_reset(saved(gateway, name, checkpoint).await?),
            (None, None, None, None, None) if last_id.is_none() => {
                bucket.watch().keep(Duration::from_secs(600))
            }
            _ => return Err(Problem::bad_request(COMBINATIONS)),
        };
        let watch = if skips_snapshot {
            watch.from_now()
        } else {
            watch
        };
        Ok(self.r.into_iter().fold(watch, Watch::r))
    }
}

/// Returns the cursors of a checkpoint, which a Rust program could have saved as well.
async fn saved(gateway: &Gateway, watched: &str, checkpoint: &str) -> Result<Vec<String>, Problem> {
    let named = checkpoint
        .split_once('/')
        .filter(|(bucket, _)| *bucket != watched);
    let (bucket, name) = named.ok_or_else(|| {
        Problem::bad_request("a checkpoint is BUCKET/NAME, in another bucket of registers")
    })?;
    let registers = gateway
        .client
        .bucket(bucket)
        .scan_states(name, Kind::Register);
    // The cluster of a restored checkpoint may have had more partitions than this one.
    let most = QBits::MAX.partition_count() as usize;
    let registers = registers.limit(most).collect().await?;
    let cursors = registers
        .into_iter()
        // A Rust program keeps a note beside its cursors.
        .filter(|register| register.key.sort.iter().all(u8::is_ascii_digit))
        .filter_map(|register| match register.read.into_value() {
            starling::State::Register(Some(cursor)) => {
                Some(String::from_utf8_lossy(&cursor).into_owned())
            }
            _ => None,
        });
    Ok(cursors.collect())
}

fn events(
    changes: Changes,
    is_caught_up: bool,
    has_ids: bool,
    shaped: Option<&RecordForm>,
) -> Vec<sse::Event> {
    let partition = changes.partition();
    let cursor = changes.cursor();
    let position = WatchPosition {
        cursor: cursor.to_owned(),
        must_save: changes.must_save(),
        caught_up: is_caught_up,
    };
    let id = if has_ids && cursor.len() <= ROOM {
        cursor
    } else {
        START_OVER
    };
    let position = event("position", &position).id(id);
    let events = changes.into_events().into_iter();
    events
        .map(|event| convert(partition, event, shaped))
        .chain([position])
        .collect()
}

fn convert(partition: u32, change: Event, shaped: Option<&RecordForm>) -> sse::Event {
    let mut data = WatchEvent {
        partition,
        ..WatchEvent::default()
    };
    let (name, key, part, state) = match change {
        Event::Changed {
            key,
            value,
            context,
            expires,
        } => {
            let since = expires.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
            data.expires_ms = since.and_then(|since| since.as_millis().try_into().ok());
            data.context = context.map(|context| context.to_token());
            data.record = Record::beside(shaped, &key, &value);
            ("changed", key, None, Some(value))
        }
        Event::Removed { key } => ("removed", key, None, None),
        Event::PartChanged { key, part, value } => ("part_changed", key, Some(part), Some(value)),
        Event::PartRemoved { key, part } => ("part_removed", key, Some(part), None),
        Event::Cleared { key } => ("cleared", key, None, None),
        Event::Unreadable { key, error } => {
            data.error = Some(error.to_string());
            ("unreadable", key, None, None)
        }
        _ => return event("reset", &data),
    };
    data.key = Some(JsonBytes::of(&key.partition));
    data.sort = Some(JsonBytes::of(&key.sort));
    data.contents = state.map(Contents::from);
    data.part = part.map(|part| {
        let is_list = part.kind == Kind::List;
        WatchPart {
            path: part.path.iter().map(JsonBytes::of).collect(),
            kind: part.kind.name(),
            position: part
                .element
                .as_ref()
                .filter(|_| is_list)
                .map(|position| hex(position)),
            element: part.element.filter(|_| !is_list).map(JsonBytes::of),
        }
    });
    event(name, &data)
}

#[expect(clippy::expect_used, reason = "an empty event would hide a change")]
fn event(name: &str, data: &impl Serialize) -> sse::Event {
    let json = serde_json::to_string(data).expect("the keys of an event are strings");
    sse::Event::default().event(name).data(json)
}

/// The id after which a watch continues from its checkpoint, or else with a reset and a snapshot.
const START_OVER: &str = "start-over";
const COMBINATIONS: &str = "watch a key with key and sort, a range with key, from and to, or the \
                            bucket; a bucket resumes from checkpoint, the others by Last-Event-ID";
