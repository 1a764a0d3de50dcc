//! Carries out a write: its options, its conditions, and its answer.

use std::time::Duration;

use axum::Json;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{AppendHeaders, IntoResponse, Response};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::conditions::{self, Conditions};
use super::session::{InSession, bucket_in, parse_context};
use super::{CONTEXT, KeyPath, header, strong};
use crate::forms::{Contents, Encoding, Scope, parse_duration};
use crate::problem::Problem;
use crate::secrets::lock;
use crate::state::Gateway;
use starling::wire::{Edit, Mutation, NOTHING_SHOWN};
use starling::{
    Bucket, BucketProperties, Context, ErrorKind, Key, Kind, Plain, Siblings, State, Write,
};
use views::clock::Stopwatch;
use views::text::milliseconds;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct WriteOptions {
    /// The sort key.
    pub(super) sort: Option<String>,
    pub(super) encoding: Option<Encoding>,
    /// How many replicas must have the write.
    #[param(minimum = 1, maximum = 7)]
    pub(super) w: Option<u8>,
    pub(super) scope: Option<Scope>,
    pub(super) durability: Option<Durability>,
    /// The time to live, such as `90s` or `7d`; `never` overrides the default of the bucket. In a
    /// bucket with `key_expiry` it is that of the whole key.
    pub(super) ttl: Option<String>,
    /// In a bucket with `key_expiry`: the time to live of only the elements that are added.
    pub(super) element_ttl: Option<String>,
    /// Return what the key holds right after this write. It needs the right `read`.
    pub(super) return_contents: Option<bool>,
}

/// What a write survives at each replica: nothing, `kill -9`, or a power loss.
#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Durability {
    Memory,
    Wal,
    Synced,
}

/// The result of a write.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct Written {
    /// Whether an earlier request with this `Idempotency-Key` had been applied.
    pub(super) repeated: bool,
    /// For the next write, which then replaces this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    context: Option<String>,
    /// The new version of a strong key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) version: Option<String>,
    /// After a write with a time to live in a bucket with `key_expiry`: whether the key exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    exists: Option<bool>,
    /// The milliseconds that it has left then, if it expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    ttl_ms: Option<u64>,
    /// With `return_contents`: what the key holds after the write. It is left out if it is too
    /// large or could not be read in time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    contents: Option<Contents>,
    /// After a value was put without a context: how many other values the key has beside it. It is
    /// left out if that is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    siblings: Option<usize>,
    /// Says in words that the write has made a sibling.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    warning: Option<&'static str>,
}

/// A write whose options are checked, and whose changes are not known yet.
pub(super) struct Writing<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) bucket: Bucket,
    pub(super) properties: BucketProperties,
    pub(super) key: Key,
    pub(super) options: &'a WriteOptions,
    pub(super) ttl: Ttl,
    pub(super) element_ttl: Option<Duration>,
    pub(super) idempotency_key: Option<&'a str>,
    pub(super) context: Option<Context>,
    pub(super) conditions: Conditions,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Ttl {
    OfBucket,
    Never,
    After(Duration),
}

/// Sets the options of a [`Writing`] on one of the client's writes, which share no trait.
macro_rules! with_options {
    ($write:expr, $writing:expr) => {{
        let mut write = match $writing.ttl {
            $crate::api::writing::Ttl::OfBucket => $write,
            $crate::api::writing::Ttl::Never => $write.no_ttl(),
            $crate::api::writing::Ttl::After(ttl) => $write.ttl(ttl),
        };
        if let Some(ttl) = $writing.element_ttl {
            write = write.element_ttl(ttl);
        }
        if let Some(name) = $writing.idempotency_key {
            write = write.idempotency_key(name);
        }
        if let Some(w) = $writing.options.w {
            write = write.w(w);
        }
        if let Some(scope) = $writing.options.scope {
            write = write.scope(scope.into());
        }
        if let Some(durability) = $writing.options.durability {
            write = write.durability(durability.into());
        }
        write
    }};
}
pub(super) use with_options;

impl Written {
    /// Returns the answer to the write of a record, which has no context if it was a repetition.
    pub(super) fn of_record(context: Option<&Context>) -> Response {
        let context = context.map(Context::to_token);
        let header = AppendHeaders(context.clone().map(|context| (CONTEXT, context)));
        let body = Self {
            repeated: context.is_none(),
            context,
            ..Self::default()
        };
        (header, Json(body)).into_response()
    }
}

impl<'a> Writing<'a> {
    pub(super) async fn new(
        gateway: &'a Gateway,
        session: &InSession,
        path: &KeyPath,
        options: &'a WriteOptions,
        headers: &'a HeaderMap,
    ) -> Result<Self, Problem> {
        Ok(Self {
            key: options
                .encoding
                .unwrap_or_default()
                .key(&path.key, options.sort.as_deref())?,
            ttl: match options.ttl.as_deref() {
                None => Ttl::OfBucket,
                Some("never") => Ttl::Never,
                Some(ttl) => Ttl::After(parse_duration(ttl)?),
            },
            element_ttl: options
                .element_ttl
                .as_deref()
                .map(parse_duration)
                .transpose()?,
            idempotency_key: header(headers, "idempotency-key")?,
            context: header(headers, CONTEXT)?.map(parse_context).transpose()?,
            conditions: Conditions::of(headers)?,
            properties: gateway.bucket(&path.bucket).await?,
            bucket: bucket_in(session, gateway, &path.bucket),
            gateway,
            options,
        })
    }

    /// A condition such as `If-Match: *` is checked by a read, and the write demands the tag that
    /// was read. If another write comes between the two, the condition may still hold, so it is
    /// checked again.
    pub(super) async fn send(&self, edits: &[Edit]) -> Result<Response, Problem> {
        let is_fixed = self.conditions == Conditions::default() || self.fixed_tag()?.is_some();
        let began = Stopwatch::start();
        let mut spread = 1;
        loop {
            let round = Stopwatch::start();
            let sent = if self.properties.is_strong() {
                strong::write(self, edits).await?
            } else {
                self.write(edits).await?
            };
            match sent {
                Err(error) if error.kind() == ErrorKind::NotCurrent && !is_fixed => {}
                sent => return Ok(sent?),
            }
            if began.elapsed() > LONGEST_CONTENTION {
                return Err(Problem::new(
                    StatusCode::TOO_MANY_REQUESTS,
                    "overloaded",
                    CONTENDED,
                ));
            }
            spread = WIDEST_SPREAD.min(2 * spread);
            tokio::time::sleep(
                (round.elapsed() * spread)
                    .min(LONGEST_PAUSE)
                    .mul_f64(fastrand::f64()),
            )
            .await;
        }
    }

    /// Returns the tag that the conditions demand, if that is known without a read.
    pub(super) fn fixed_tag(&self) -> Result<Option<Option<u64>>, Problem> {
        self.conditions.fixed_tag(self.idempotency_key.is_some())
    }

    async fn write(&self, edits: &[Edit]) -> Result<Sent, Problem> {
        let puts_value = edits
            .iter()
            .any(|edit| edit.kind == Kind::Value && matches!(edit.mutation, Mutation::Put(_)));
        let mut context = self.context.clone();
        let mut fingerprint = None;
        if self.conditions != Conditions::default() {
            let found = self.bucket.state(&self.key, self.properties.kind).await?;
            let tag = self.conditions.tag_in(found.context())?;
            let required = match self.fixed_tag()? {
                Some(required) => required,
                None if self.conditions.check(tag)? => tag,
                None => return Err(conditions::failed()),
            };
            fingerprint = Some(required.unwrap_or(NOTHING_SHOWN));
            // With this context, the write replaces the values that have this fingerprint.
            context = context.or_else(|| puts_value.then(|| found.context().clone()));
        }
        let write = || {
            let write = with_options!(self.bucket.change_all(&self.key, edits.to_vec()), self);
            let write = context.iter().fold(write, Write::context);
            fingerprint
                .into_iter()
                .fold(write, Write::only_if_fingerprint)
        };
        let keeps_siblings =
            self.properties.kind == Kind::Value && self.properties.siblings != Siblings::Latest;
        let is_blind = puts_value && keeps_siblings && context.is_none();
        let returns_contents = self.options.return_contents == Some(true);
        let written = if returns_contents {
            write().return_value().await
        } else if is_blind {
            self.write_and_try_to_read(write).await
        } else {
            write().await
        };
        Ok(written.map(|written| {
            let siblings = match written.state() {
                Some(State::Value(values)) if is_blind => Some(values.len().saturating_sub(1)),
                _ => None,
            };
            let context = written.context().to_token();
            let body = Written {
                repeated: written.is_repeated(),
                context: Some(context.clone()),
                version: None,
                exists: written.exists(),
                ttl_ms: written.ttl().map(milliseconds),
                contents: written
                    .state()
                    .filter(|_| returns_contents)
                    .cloned()
                    .map(Contents::from),
                siblings,
                warning: siblings
                    .filter(|&siblings| siblings > 0)
                    .map(|_| MADE_A_SIBLING),
            };
            ([(CONTEXT, context)], Json(body)).into_response()
        }))
    }

    /// Asks for the state after a write, unless the gateway may not read the bucket.
    async fn write_and_try_to_read(
        &self,
        write: impl Fn() -> Write<Plain>,
    ) -> Result<starling::Written, starling::Error> {
        let name = &self.properties.name;
        let is_recent = |denial: &Stopwatch| denial.elapsed() < DENIAL_LIFE;
        if !lock(&self.gateway.write_only)
            .get(name)
            .is_some_and(is_recent)
        {
            match write().return_value().await {
                Err(error) if error.kind() == ErrorKind::Denied => {}
                written => return written,
            }
            // Each denial is a line in the audit log.
            let mut write_only = lock(&self.gateway.write_only);
            write_only.retain(|_, denial| is_recent(denial));
            write_only.insert(name.clone(), Stopwatch::start());
        }
        write().await
    }
}

/// The answer to a write that was sent, or the cluster's refusal.
pub(super) type Sent = Result<Response, starling::Error>;

impl From<Durability> for starling::Durability {
    fn from(durability: Durability) -> Self {
        match durability {
            Durability::Memory => Self::Memory,
            Durability::Wal => Self::Wal,
            Durability::Synced => Self::Synced,
        }
    }
}

/// How long a conditional write retries after conflicts before it answers 429. A tenth would allow
/// only a few rounds at `LONGEST_PAUSE`; much more would run into the timeouts of proxies.
const LONGEST_CONTENTION: Duration = Duration::from_secs(10);
/// The longest pause between two rounds, as a multiple of the last round's duration.
const WIDEST_SPREAD: u32 = 32;
/// Caps the pause after a slow round, so that many retries fit into `LONGEST_CONTENTION`.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// How long the gateway remembers that it may not read a bucket. Each new try adds a line to the
/// audit log, but until then a newly granted right brings no warnings about siblings.
const DENIAL_LIFE: Duration = Duration::from_secs(600);
const CONTENDED: &str = "other writes of the key came first for 10 seconds; nothing was written: \
                         try again, or leave out the condition";
const MADE_A_SIBLING: &str = "the write had no context, so the key keeps its other values as \
                              siblings: to replace them, send the Starling-Context of a read";
